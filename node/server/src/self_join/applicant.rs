//! The node with the empty disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use base::failure::{Failure, during};
use engine::guard::readmission;
use quorum::{Configuration, Member, NodeId, Proposal};
use rustix::fs::{Access, access};
use settings::Settings;
use storage::{Content, Store};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use transport::{Credentials, PeerAddress, call};

use super::{Question, Verdict, promotion};
use crate::group::options::identity;
use crate::options;

/// After this time the process ends: its supervisor shows the reason, and starts it with the settings of that time.
const PERSISTENCE: Duration = Duration::from_secs(120);

/// Timeout for an answer; longer than a sponsor works on one.
const ANSWER: Duration = Duration::from_secs(45);

/// Pause between two rounds of calls.
const AGAIN: Duration = Duration::from_secs(1);

/// Gets an identity and makes the data folder, if the disk is empty and the settings say so. `may_found` says whether the node may begin as a
/// founder; so does the result.
pub(crate) async fn enter(settings: &mut Settings, may_found: bool) -> Result<bool, Failure> {
    let is_empty = matches!(Store::found(&settings.data_dir), Content::Nothing | Content::HalfMade);
    let Some(wish) = settings
        .self_join
        .clone()
        .filter(|_| is_empty && settings.introduced.is_none())
    else {
        return Ok(may_found);
    };
    let caller = Dialer::new(settings)?;
    let founder = settings.member().cloned();
    if founder.is_some() && may_found && !caller.has_run().await {
        return Ok(true);
    }
    check_writable(&settings.data_dir)?;
    let me = founder.or(wish.newcomer).expect("a node is a founder or a newcomer");
    info!(node = %me.node, "the disk is empty: asking the other nodes for a new identity");
    let (genesis, introduced) = caller.ask_for_admission(me).await.map_err(|reason| {
        Failure(format!(
            "there is no data in {}, and the cluster does not admit this node: {reason}",
            settings.data_dir.display()
        ))
    })?;
    let checked = |proposal| Configuration::new(proposal).map_err(during("the answer of a peer"));
    (settings.genesis, settings.introduced) = (checked(genesis)?, Some(checked(introduced)?));
    let me = options::me(settings)?;
    info!(incarnation = %me.incarnation, "this node has got a new identity");
    Store::create(&settings.data_dir, &identity(settings, me)).map_err(during("cannot make the data folder"))?;
    let noted = settings.keep_beginning().and_then(|()| promotion::note(settings));
    noted.map_err(during("cannot write down in the data folder what the node began with"))?;
    Ok(false)
}

/// An identity would be wasted on a disk that takes no data.
fn check_writable(dir: &Path) -> Result<(), Failure> {
    let nearest = dir.ancestors().find(|place| place.exists()).unwrap_or(Path::new("."));
    access(nearest, Access::WRITE_OK).map_err(during(format!("cannot write to {}", nearest.display())))
}

/// Calls the other founders.
#[derive(Clone)]
struct Dialer {
    credentials: Credentials,
    from: std::net::SocketAddr,
    founders: Vec<PeerAddress>,
}

impl Dialer {
    fn new(settings: &Settings) -> Result<Dialer, Failure> {
        let files = &settings.certificates;
        let credentials = Credentials::load(&files.authority, &files.certificate, &files.key);
        let others = settings.genesis.members().iter();
        let founders = others
            .filter(|member| member.node != settings.node)
            .map(|member| PeerAddress {
                node: member.node,
                address: settings.dial.get(&member.node).unwrap_or(&member.address).clone(),
            });
        Ok(Dialer {
            credentials: credentials.map_err(during("the certificates"))?,
            from: settings.listen.peers,
            founders: founders.collect(),
        })
    }

    async fn ask(&self, peer: &PeerAddress, question: &Question) -> Result<Verdict, String> {
        let question = serde_json::to_vec(question).expect("a question is plain data");
        let answer = timeout(ANSWER, call(&self.credentials, self.from, peer, &question)).await;
        let answer = answer.map_err(|_elapsed| "it has not answered in time".to_owned())??;
        serde_json::from_slice(&answer).map_err(|error| format!("its answer makes no sense: {error}"))
    }

    /// All founders at once, each with its answer.
    fn ask_all_whether_it_has_run(&self) -> JoinSet<(PeerAddress, Result<Verdict, String>)> {
        let ask = |peer: &PeerAddress| {
            let (caller, peer) = (self.clone(), peer.clone());
            async move {
                let answer = caller.ask(&peer, &Question::HasRun).await;
                (peer, answer)
            }
        };
        self.founders.iter().map(ask).collect()
    }

    /// Whether a founder that answers knows that this one has run.
    async fn has_run(&self) -> bool {
        let mut asked = self.ask_all_whether_it_has_run();
        while let Some(answer) = asked.join_next().await {
            if let Ok((_, Ok(Verdict::HasRun(true)))) = answer {
                return true;
            }
        }
        false
    }

    /// The first configuration of the log, and the one that has made this node a member.
    async fn ask_for_admission(&self, me: Member) -> Result<(Proposal, Proposal), String> {
        let (begun, by_hand) = (Instant::now(), readmission(me.node));
        let question = Question::Admit(me);
        let mut reasons: BTreeMap<NodeId, String> = BTreeMap::new();
        while begun.elapsed() < PERSISTENCE && !self.founders.is_empty() {
            // The first question finds the founders that answer, nearest first. Two must never work on the second at once.
            let mut found = self.ask_all_whether_it_has_run();
            while let Some(Ok((peer, there))) = found.join_next().await {
                let answer = match there {
                    Ok(_) => self.ask(&peer, &question).await,
                    silent => silent,
                };
                let reason = match answer {
                    Ok(Verdict::Admitted { genesis, introduced }) => return Ok((*genesis, *introduced)),
                    Ok(Verdict::Never(reason)) => return Err(reason),
                    Ok(Verdict::Later(reason)) | Err(reason) => reason,
                    Ok(Verdict::HasRun(_)) => "it has answered another question".to_owned(),
                };
                if reasons.insert(peer.node, reason.clone()).as_ref() != Some(&reason) {
                    warn!(peer = %peer.node, %reason, "this node is not admitted yet");
                }
            }
            sleep(AGAIN).await;
        }
        let reasons = reasons.iter().map(|(node, reason)| format!("node {node}: {reason}. "));
        Err(format!(
            "{}If this is a founder of a new cluster, start it with --bootstrap. Otherwise start it again, or admit it by hand. {by_hand}",
            String::from_iter(reasons)
        ))
    }
}
