//! Waits of this node for changes of keys, with a normal watch.

use std::future::poll_fn;
use std::task::{Poll, ready};

use bytes::Bytes;
use storage::machine::Revision;
use storage::machine::watch::{Request, Told, Wants, WatchError};
use tonic::Status;

use super::dispatcher::Command;
use super::of_closed;
use crate::Api;
use crate::error::not_served;

impl Api {
    /// Resolves when a key from `key` on and before `range_end` (or only `key`, if that is empty) has changed after `revision`, or
    /// when the store was compacted beyond `revision`; the caller must read again in both cases.
    pub(crate) async fn changed(&self, key: &Bytes, range_end: &Bytes, revision: Revision) -> Result<(), Status> {
        let watches = self.watches.as_ref().ok_or_else(|| not_served("watching"))?;
        let seat = watches.open(false).await?;
        watches.ask(Command::Watch(
            seat.number,
            Request {
                key: key.clone(),
                range_end: range_end.clone(),
                start: revision.0 + 1,
                watch: 0,
                wants: Wants {
                    puts: true,
                    deletions: true,
                    previous: false,
                },
                progress: false,
                fragment: false,
            },
        ))?;
        poll_fn(|context| {
            loop {
                let told = match ready!(seat.mailbox.poll(context)) {
                    Ok(delivery) => delivery.letter.told,
                    Err(closed) => return Poll::Ready(Err(of_closed(closed))),
                };
                return Poll::Ready(match told {
                    Told::Created(_) | Told::Progress(_) => continue,
                    Told::Refused(WatchError::TooMany) => {
                        Err(Status::resource_exhausted("etcdserver: too many requests"))
                    }
                    Told::Events { .. } | Told::Compacted { .. } | Told::Refused(_) | Told::Cancelled(_) => Ok(()),
                });
            }
        })
        .await
    }
}
