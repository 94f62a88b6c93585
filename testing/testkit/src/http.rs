//! A minimal HTTP/1.1 client, which is independent of the client that the commands use.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A complete response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The status line and the headers, each with its line ending.
    pub head: String,
    /// The body as it was sent: a chunked body is not decoded.
    pub body: String,
}

/// Sends a request such as `GET /health` to a port on loopback, with headers such as `Origin: null`. The default `Host`
/// is `localhost`. Returns `None` if the server does not respond.
pub async fn http_request(port: u16, request: &str, headers: &[&str], body: &str) -> Option<HttpResponse> {
    let mut text = format!(
        "{request} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n",
        body.len()
    );
    if !headers.iter().any(|header| header.starts_with("Host:")) {
        text.push_str("Host: localhost\r\n");
    }
    text.extend(headers.iter().flat_map(|header| [*header, "\r\n"]));
    text.extend(["\r\n", body]);

    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    stream.write_all(text.as_bytes()).await.ok()?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.ok()?;
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some(HttpResponse {
        status: head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?,
        head: format!("{head}\r\n"),
        body: body.to_owned(),
    })
}
