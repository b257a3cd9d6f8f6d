#[path = "../../../../common/src/http_client/test_server.rs"]
mod test_server;

use std::io::Write;

use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use omma_cli_common::http_client::without_password;

use super::*;

const PNG: &[u8] = b"\x89PNG\r\n\x1a\n0123";
const TIME: &str = "Tue, 01 Oct 2024 10:00:00 GMT";

/// Starts a web server with fixed responses, and returns its address.
async fn serve() -> String {
    let mut was_busy = false;
    test_server::serve(move |path, request| {
        let (head, body): (&str, &[u8]) = match path {
            "/a.png?size=1" if request.contains("if-modified-since") => ("304 Not Modified", b""),
            "/a.png?size=1" => ("200 OK\nLast-Modified: Tue, 01 Oct 2024 10:00:00 GMT", PNG),
            "/moved" => ("302 Found\nLocation: a.png?size=1", b""),
            "/circle" => ("302 Found\nLocation: /circle", b""),
            "/file" => ("302 Found\nLocation: file:///etc/passwd", b""),
            "/accent" => ("302 Found\nLocation: /café", b""),
            "/cookie" if !request.contains("seen=1") => ("302 Found\nLocation: /cookie\nSet-Cookie: seen=1", b""),
            "/page" => ("200 OK\nContent-Type: text/html", b"<html>"),
            "/page.jpg" => ("200 OK\nContent-Type: image/jpeg", b"\n<html>"),
            // "me" with the password "a@b".
            "/secret" if !request.contains("Basic bWU6YUBi") => ("401 Unauthorized", b""),
            "/busy" if !std::mem::replace(&mut was_busy, true) => ("503 Service Unavailable\nRetry-After: 1", b""),
            "/busy" | "/secret" | "/cookie" | "/caf%C3%A9" => ("200 OK", PNG),
            _ => ("404 Not Found", b""),
        };
        (head.to_owned(), body.to_vec())
    })
    .await
}

#[tokio::test]
async fn downloads_images_and_classifies_errors() {
    let server = serve().await;
    let client = WebClient::new().unwrap();
    let get = async |path: &str, previous_stat| client.get(&format!("{server}{path}"), previous_stat).await;
    let mtime_nanos = httpdate::parse_http_date(TIME)
        .unwrap()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_nanos() as u64;
    let stat = FileStat {
        bytes: PNG.len() as u64,
        mtime_nanos,
    };
    for path in ["/a.png?size=1", "/a.png?size=1#part", "/moved"] {
        assert_eq!(get(path, None).await, Ok(Some((PNG.into(), stat))), "{path}");
    }
    assert_eq!(get("/a.png?size=1#part", Some(stat)).await, Ok(None));
    assert_eq!(
        get("/moved", Some(stat)).await,
        Ok(Some((PNG.into(), stat))),
        "the redirect's target may have changed"
    );
    for path in ["/busy", "/accent", "/cookie"] {
        assert!(matches!(get(path, None).await, Ok(Some(_))), "{path}");
    }
    for (path, reason) in [
        ("/none", "the server returned 404 Not Found"),
        ("/circle", "the server redirected more than 10 times"),
        ("/file", "the URL cannot be used: file is not supported"),
        ("/page", "is not an image, but text/html"),
        ("/page.jpg", "is not an image, but a web page"),
        ("/secret", "the server returned 401 Unauthorized"),
    ] {
        assert_eq!(get(path, None).await, Err(FetchError::Permanent(reason.into())));
    }
    let secret = format!("{server}/secret").replace("://", "://me:a%40b@");
    assert!(matches!(client.get(&secret, None).await, Ok(Some(_))));
    assert_eq!(without_password(&secret), format!("{server}/secret"));
    assert_eq!(without_password("https://a/B c.jpg"), "https://a/B c.jpg");
    assert!(matches!(
        client.get("ftp://a/b", None).await,
        Err(FetchError::Permanent(_))
    ));
}

#[tokio::test]
async fn size_limit_applies_after_decompression() {
    let gzip = |bytes: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let mut deflate = ZlibEncoder::new(Vec::new(), Compression::fast());
    deflate.write_all(PNG).unwrap();
    let bomb = gzip(&[PNG, &vec![0; MAX_DOWNLOAD_BYTES]].concat());
    assert!(bomb.len() < MAX_DOWNLOAD_BYTES / 100);
    for (encoding, body, expected) in [
        ("gzip", gzip(PNG), Ok(Some(PNG.len()))),
        ("deflate", deflate.finish().unwrap(), Ok(Some(PNG.len()))),
        (
            "gzip",
            bomb,
            Err(FetchError::Permanent("is larger than 128 MiB".into())),
        ),
    ] {
        let server = test_server::serve(move |_, _| (format!("200 OK\nContent-Encoding: {encoding}"), body.clone()));
        let result = WebClient::new().unwrap().get(&server.await, None).await;
        assert_eq!(
            result.map(|result| result.map(|(bytes, _)| bytes.len())),
            expected,
            "{encoding}"
        );
    }
}

#[tokio::test]
async fn timeout_is_not_retried() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = WebClient {
        download_timeout: Duration::from_millis(50),
        ..WebClient::new().unwrap()
    };
    let result = client
        .get(&format!("http://{}/a.png", listener.local_addr().unwrap()), None)
        .await;
    assert!(
        matches!(&result, Err(FetchError::Permanent(reason)) if reason.contains("took more")),
        "{result:?}"
    );
}

#[tokio::test]
async fn slow_download_is_aborted_early() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/a.png", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        assert!(std::io::Read::read(&mut stream, &mut [0; 4096]).unwrap() > 0);
        stream
            .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 3000\r\n\r\n")
            .unwrap();
        while stream.write_all(b"x").is_ok() {
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    let result = WebClient {
        grace_period: Duration::from_millis(50),
        ..WebClient::new().unwrap()
    }
    .get(&url, None)
    .await;
    assert_eq!(
        result,
        Err(FetchError::Permanent("the server sent less than 4 KiB/s".into()))
    );
}
