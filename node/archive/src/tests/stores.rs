//! The behaviour of particular object stores, played by a scripted S3 server on loopback.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};

use crate::*;

fn response(status: u16, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"e\"\r\nContent-Length: {length}\r\n\r\n{body}")
}

/// Returns a bucket whose server passes the head of each request, in lower case, to `respond`.
fn scripted(variables: &[(&str, &str)], mut respond: impl FnMut(&str) -> String + Send + 'static) -> Bucket {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let credentials = [("AWS_ACCESS_KEY_ID", "my-user"), ("AWS_SECRET_ACCESS_KEY", "my-secret")];
    let variables = credentials.iter().chain(variables);
    let options = BucketOptions {
        endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
        max_retries: Some(0),
        variables: Some(
            variables
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
        ),
        outage: Some(OutagePolicy {
            timeout: Duration::from_secs(120),
            report: |_, _| {},
        }),
        ..BucketOptions::default()
    };
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten().map(BufReader::new) {
            let mut head = String::new();
            while client.read_line(&mut head).unwrap() > 2 {}
            head.make_ascii_lowercase();
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            client.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            client.get_mut().write_all(respond(&head).as_bytes()).unwrap();
        }
    });
    Bucket::open(&"s3://backups".parse().unwrap(), &options).unwrap()
}

#[tokio::test]
async fn uploads_have_the_checksum_that_object_lock_requires() {
    // This is the SHA-256 of "abc" in FIPS 180.
    let checksum = "x-amz-checksum-sha256: ungwv48bz+pbqudexa4ii7adyaowf3qctbd/yfiafa0=";
    let locked = move |head: &str| response(if head.contains(checksum) { 200 } else { 400 }, "");
    scripted(&[], locked).put("k", "abc".into()).await.unwrap();
    let without = scripted(&[("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED")], locked);
    without.put("k", "abc".into()).await.unwrap_err();
}

#[tokio::test]
async fn an_error_keeps_the_explanation_but_no_credential() {
    for (body, expected) in [
        (
            "<Code>Bad</Code><Message>Expecting &apos;eu-west-1&apos;.\nRequestId:1</Message><Token>t</Token>",
            "400 Bad: Expecting 'eu-west-1'",
        ),
        (
            "<Message>my-user or ASIAABCDEFGHIJKLMNOP lacks s3:AbortMultipartUpload</Message>",
            "400: [redacted] or [redacted] lacks s3:AbortMultipartUpload",
        ),
        (
            r#"{"error": {"message": "Billing is disabled"}}"#,
            "400: Billing is disabled",
        ),
        ("quota exceeded\n", "400: quota exceeded"),
        ("<html>my-user</html>", "400"),
    ] {
        let error = scripted(&[], move |_| response(400, body))
            .put("k", "v".into())
            .await
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("s3://backups/k: the server responded with {expected}")
        );
    }
}

#[tokio::test]
async fn a_wrong_region_names_the_option() {
    let error = scripted(&[], |_| response(301, ""))
        .list_directories("")
        .await
        .unwrap_err();
    assert!(error.to_string().contains("--bucket-region"), "{error}");
}

#[tokio::test]
async fn a_read_is_repeated_after_a_server_error_and_a_broken_response() {
    let whole = response(200, "value");
    // This server ignores the range with which the download is resumed.
    let mut responses = [response(502, ""), whole.replace("value", "va"), whole.clone(), whole].into_iter();
    let bucket = scripted(&[], move |_| responses.next().unwrap());
    bucket.wait_for_first_response();
    assert_eq!(bucket.get("k").await.unwrap(), "value");
}

/// Returns the response with the bytes of `object` from `start` on.
fn partial_response(object: &str, start: usize) -> String {
    let range = format!(
        "Content-Range: bytes {start}-{}/{}\r\nETag",
        object.len() - 1,
        object.len()
    );
    response(206, &object[start..]).replace("ETag", &range)
}

fn range_start(head: &str) -> Option<usize> {
    head.split_once("range: bytes=")?.1.split_once('-')?.0.parse().ok()
}

#[tokio::test]
async fn a_download_continues_where_it_broke_off() {
    let bucket = scripted(&[], |head| {
        let start = range_start(head);
        let whole = start.map_or(response(200, "value"), |start| partial_response("value", start));
        // Each connection delivers one byte.
        whole[..whole.len() - 4 + start.unwrap_or(0)].to_owned()
    });
    assert_eq!(bucket.get("k").await.unwrap(), "value");
    assert_eq!(bucket.get_range("k", 1..5).await.unwrap(), "alue");
}

#[tokio::test]
async fn a_download_does_not_join_two_versions_of_an_object() {
    let old = response(200, "value")
        .replace("value", "va")
        .replace("\"e\"", "\"old\"");
    let mut responses = [old, partial_response("other", 2), response(200, "other")].into_iter();
    assert_eq!(
        scripted(&[], move |_| responses.next().unwrap())
            .get("k")
            .await
            .unwrap(),
        "other"
    );
}

#[tokio::test]
async fn a_refused_write_succeeds_only_if_the_bucket_has_its_content() {
    for refusal in [
        response(403, "<Code>RetentionPolicyNotMet</Code>"),
        response(409, "<Code>BlobImmutableDueToPolicy</Code>"),
    ] {
        let bucket = scripted(&[], move |head| match range_start(head) {
            _ if head.starts_with("put") => refusal.clone(),
            _ if head.contains("/missing") => response(404, ""),
            Some(start) => partial_response("value", start),
            None => response(200, "value"),
        });
        for (key, content, is_stored) in [("k", "value", true), ("k", "other", false), ("missing", "value", false)] {
            assert_eq!(bucket.put(key, content.into()).await.is_ok(), is_stored);
            let mut upload = bucket.upload(key);
            upload.write(content.into()).await.unwrap();
            assert_eq!(upload.finish().await.is_ok(), is_stored);
        }
        assert_eq!(bucket.create("k", "value".into()).await, Ok(false));
        bucket.create("missing", "value".into()).await.unwrap_err();
    }
}

#[tokio::test]
async fn a_failed_part_is_repeated_without_the_earlier_ones() {
    let mut parts = [(1, 200), (2, 500), (2, 200)].into_iter();
    let bucket = scripted(&[], move |head| {
        if !head.contains("partnumber=") {
            return response(200, "<Result><UploadId>1</UploadId><ETag>e</ETag></Result>");
        }
        let (number, status) = parts.next().unwrap();
        assert!(head.contains(&format!("partnumber={number}")), "{head}");
        response(status, "")
    });
    let mut upload = bucket.upload("k");
    upload.write(vec![1; 17 << 20].into()).await.unwrap();
    assert_eq!(upload.finish().await, Ok(17 << 20));
}

#[tokio::test]
async fn a_store_without_conditional_writes_does_not_overwrite_either() {
    let mut exists = false;
    let bucket = scripted(&[], move |head| match head {
        _ if head.contains("if-none-match") => response(501, "<Code>NotImplemented</Code>"),
        _ if head.starts_with("head") => response(if exists { 200 } else { 404 }, ""),
        _ => response(if std::mem::replace(&mut exists, true) { 400 } else { 200 }, ""),
    });
    assert_eq!(bucket.create("k", "1".into()).await, Ok(true));
    assert_eq!(bucket.create("k", "2".into()).await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn a_listing_times_out_only_if_it_makes_no_progress() {
    for (seconds, expected) in [(20, Ok(30)), (3600, Err(BucketErrorKind::Unreachable))] {
        let config = ThrottleConfig {
            wait_list_per_entry: Duration::from_secs(seconds),
            ..ThrottleConfig::default()
        };
        let store = Arc::new(ThrottledStore::new(InMemory::new(), config));
        let bucket = Bucket::with_store(&"s3://backups".parse().unwrap(), store);
        for number in 0..30 {
            bucket.put(&format!("log/{number}"), "v".into()).await.unwrap();
        }
        let listed = bucket.list("log", "", |_| Some(())).await;
        assert_eq!(
            listed.map(|objects| objects.len()).map_err(|error| error.kind),
            expected
        );
    }
}

/// Starts two large uploads, removes one as if its process had been killed, and then tries to finish both.
pub(super) async fn assert_only_abandoned_uploads_are_removed(bucket: &Bucket) {
    let [mut old, mut new] = ["bases/old", "bases/new"].map(|key| bucket.upload(key));
    for upload in [&mut old, &mut new] {
        upload.write(vec![1; 17 << 20].into()).await.unwrap();
    }
    bucket
        .remove_partial_uploads("bases", |name| name == "old")
        .await
        .unwrap();
    old.finish().await.unwrap_err();
    assert_eq!(new.finish().await, Ok(17 << 20));
    bucket.remove_partial_uploads("bases", |_| true).await.unwrap();
    let left = bucket.list("bases", "", |name| Some(name.to_owned())).await.unwrap();
    assert_eq!(left.iter().map(|object| &object.name).collect::<Vec<_>>(), ["new"]);
}

#[test]
fn abandoned_uploads_are_removed_from_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let reader = super::keyspace::local_reader(dir.path());
    reader.block_on(assert_only_abandoned_uploads_are_removed(reader.bucket()));
    assert_eq!(std::fs::read_dir(dir.path().join("bases")).unwrap().count(), 1);
}
