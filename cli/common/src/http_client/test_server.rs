//! A web server or proxy for tests. Other crates include this file, because a feature would make cargo compile them twice.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Starts a server, and returns its URL. `answer` gets the target and the whole head of a request. It returns the status,
/// with headers in further lines, and the body.
pub(crate) async fn serve(mut answer: impl FnMut(&str, &str) -> (String, Vec<u8>) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut stream, mut request) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut request).await.unwrap_or(0) > "\r\n".len() {}
            let (head, body) = answer(request.split(' ').nth(1).unwrap_or_default(), &request);
            let head = format!("HTTP/1.1 {head}\nConnection: close\nContent-Length: {}\n\n", body.len());
            // The client may have gone.
            let _ = stream
                .write_all(&[head.replace('\n', "\r\n").as_bytes(), &body].concat())
                .await;
        }
    });
    format!("http://{address}")
}
