//! Tests requests that a proxy has split into different frames than the client sent.

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::RangeRequest;

use crate::support::Cluster;

/// This exceeds the number of empty frames that hyper tolerates before it assumes a flood.
const CALLS: usize = 150;

#[tokio::test]
async fn a_connection_survives_many_calls_with_empty_frames() {
    let cluster = Cluster::start(1, "majority").await;
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", cluster.members[0].clients)).await;
    let socket = socket.expect("it listens");
    socket.set_nodelay(true).expect("TCP");
    let (mut client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
    tokio::spawn(connection);
    let message = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    }
    .encode_to_vec();
    let whole = [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat();
    let (prefix, none) = (&whole[..5], &[][..]);
    let shapes: [&[&[u8]]; 4] = [
        &[&whole, none],
        &[&whole, none, none],
        &[none, &whole],
        &[prefix, none, &message, none, none],
    ];
    for (shape, frames) in shapes.into_iter().enumerate() {
        for call in 0..CALLS {
            // The fast path serves this call, unless its frames are unusual.
            let request = http::Request::post("http://node/etcdserverpb.KV/Range");
            let request = request
                .header("content-type", "application/grpc")
                .header("te", "trailers");
            let answered = async {
                client = client.clone().ready().await?;
                let (answer, mut body) = client.send_request(request.body(()).expect("valid"), false)?;
                for (number, frame) in (1..).zip(frames) {
                    body.send_data(Bytes::copy_from_slice(frame), number == frames.len())?;
                }
                let mut answer = answer.await?.into_body();
                while answer.data().await.transpose()?.is_some() {}
                answer.trailers().await
            };
            let trailers = answered.await;
            let trailers = trailers.unwrap_or_else(|error| panic!("shape {shape}, call {call}: {error}"));
            assert_eq!(trailers.expect("an answer")["grpc-status"], "0");
        }
    }
}
