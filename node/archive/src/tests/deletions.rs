//! H17: deletions at each provider, against a server on loopback that has one object.

use std::cell::Cell;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Bucket, BucketErrorKind, BucketOptions};

thread_local! {
    pub(crate) static IS_MUTATED: Cell<bool> = const { Cell::new(false) };
}

const URLS: [&str; 3] = ["s3://backups", "gs://backups", "az://backups"];

/// A response to a deletion that leaves the object.
#[derive(Copy, Clone)]
enum Fault {
    /// The deletion has this status, even inside a batch.
    Status(u16),
    /// The whole request has the status 404.
    UnknownRequest,
    /// The response to a batch has no result.
    EmptyBatch,
}

struct Server {
    has_object: bool,
    faults: Vec<Fault>,
}

impl Server {
    /// Returns the status and the body of the response.
    fn respond(&mut self, method: &str) -> (u16, String) {
        if method == "HEAD" {
            return (if self.has_object { 200 } else { 404 }, String::new());
        }
        let status = match self.faults.pop() {
            Some(Fault::Status(status)) => status,
            Some(Fault::UnknownRequest) => return (404, String::new()),
            Some(Fault::EmptyBatch) => return (202, "--b--\r\n".to_owned()),
            None if std::mem::take(&mut self.has_object) => 202,
            None => 404,
        };
        if method == "DELETE" {
            return (status, String::new());
        }
        let part = format!("Content-ID: 0\r\n\r\nHTTP/1.1 {status} Status\r\nContent-Length: 0\r\n\r\n");
        (202, format!("--b\r\n{part}\r\n--b--\r\n"))
    }

    fn serve(&mut self, stream: &TcpStream) {
        let mut reader = BufReader::new(stream);
        let lines = (&mut reader).lines().map(Result::unwrap);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).unwrap();

        let (status, body) = self.respond(head[0].split(' ').next().unwrap());
        let response = format!(
            "HTTP/1.1 {status} Status\r\nConnection: close\r\nContent-Type: multipart/mixed; boundary=b\r\n\
             ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        reader.into_inner().write_all(response.as_bytes()).unwrap();
    }
}

/// Deletes the object twice, and checks that a success is true.
async fn delete(url: &str, faults: &[Fault]) -> Result<(), BucketErrorKind> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let server = Arc::new(Mutex::new(Server {
        has_object: true,
        faults: faults.to_vec(),
    }));
    let shared = server.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            shared.lock().serve(&stream.unwrap());
        }
    });

    // With these credentials, no client looks for a cloud's metadata service.
    let google = r#"{"disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": ""}"#;
    let variables = [
        ("AWS_ACCESS_KEY_ID", "dummy"),
        ("AWS_SECRET_ACCESS_KEY", "dummy"),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", google),
        ("AZURE_STORAGE_ACCOUNT_NAME", "dummy"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "ZHVtbXk="),
    ];
    let options = BucketOptions {
        endpoint: Some(endpoint),
        max_retries: Some(2),
        variables: Some(
            variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        ),
        ..BucketOptions::default()
    };
    let bucket = Bucket::open(&url.parse().unwrap(), &options).unwrap();
    bucket.delete("object").await.map_err(|error| error.kind)?;
    assert!(!server.lock().has_object, "{url} still has the deleted object");
    assert_eq!(bucket.delete("object").await, Ok(()), "{url}");
    Ok(())
}

#[tokio::test]
async fn a_deletion_is_repeated_a_few_times_after_transient_failures_only() {
    for url in URLS {
        for (statuses, expected) in [
            (&[503, 429][..], Ok(())),
            (&[503; 3], Err(BucketErrorKind::ServerError)),
            (&[403], Err(BucketErrorKind::Denied)),
        ] {
            let faults = Vec::from_iter(statuses.iter().copied().map(Fault::Status));
            assert_eq!(delete(url, &faults).await, expected, "{url} {statuses:?}");
        }
    }
}

#[tokio::test]
async fn a_deletion_fails_if_the_object_remains() {
    for url in URLS {
        for fault in [Fault::UnknownRequest, Fault::Status(404)] {
            assert_eq!(delete(url, &[fault]).await, Err(BucketErrorKind::Unsupported), "{url}");
        }
    }
    assert!(delete("az://backups", &[Fault::EmptyBatch]).await.is_err());
}

#[test]
#[should_panic(expected = "still has the deleted object")]
fn the_mutant_that_believes_the_response_is_detected() {
    IS_MUTATED.set(true);
    a_deletion_fails_if_the_object_remains();
}
