//! An in-memory web server that also implements the read operations of S3.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[derive(Debug, Default)]
struct Files {
    /// Bytes and version by path.
    files: BTreeMap<String, (Vec<u8>, u32)>,
    versions: u32,
    fetched: Vec<String>,
    /// Whether listings claim to be truncated.
    truncates: bool,
}

/// A handle to the server, which stops with the test's runtime.
pub(crate) struct WebServer {
    address: SocketAddr,
    files: Arc<Mutex<Files>>,
}

impl WebServer {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let web = Self {
            address: listener.local_addr().unwrap(),
            files: Arc::default(),
        };
        let files = web.files.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(handle_connection(stream, files.clone()));
            }
        });
        web
    }

    pub(crate) fn url(&self, name: &str) -> String {
        format!("http://{}/{name}", self.address)
    }

    pub(crate) fn put(&self, path: &str, bytes: impl AsRef<[u8]>) {
        let mut files = self.files.lock().unwrap();
        files.versions += 1;
        let version = files.versions;
        files.files.insert(path.to_owned(), (bytes.as_ref().to_vec(), version));
    }

    pub(crate) fn delete(&self, path: &str) {
        self.files.lock().unwrap().files.remove(path);
    }

    pub(crate) fn truncate_lists(&self) {
        self.files.lock().unwrap().truncates = true;
    }

    /// Returns the sorted paths that were fetched since the previous call.
    pub(crate) fn fetched(&self) -> Vec<String> {
        let mut fetched = std::mem::take(&mut self.files.lock().unwrap().fetched);
        fetched.sort_unstable();
        fetched
    }
}

async fn handle_connection(mut stream: TcpStream, files: Arc<Mutex<Files>>) {
    let mut request = Vec::new();
    let mut part = [0; 4096];
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        match stream.read(&mut part).await {
            Ok(0) | Err(_) => return,
            Ok(read) => request.extend_from_slice(&part[..read]),
        }
    }

    let request = String::from_utf8(request).unwrap();
    let target = request.split(' ').nth(1).unwrap().trim_start_matches('/');
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = path.replace("%20", " ");
    let response = if query.contains("list-type=2") {
        list_objects(&files.lock().unwrap(), &path, query)
    } else {
        get_object(&mut files.lock().unwrap(), path, &request)
    };
    // The client may have disconnected.
    let _ = stream.write_all(&response).await;
}

fn get_object(files: &mut Files, path: String, request: &str) -> Vec<u8> {
    let Some((bytes, version)) = files.files.get(&path).cloned() else {
        return response("404 Not Found", "", b"<Error><Code>NoSuchKey</Code></Error>");
    };
    let range = request.lines().find_map(|line| {
        let (name, value) = line.split_once(": bytes=")?;
        let (first, last) = value.split_once('-')?;
        name.eq_ignore_ascii_case("range")
            .then_some((first.parse::<usize>().ok()?, last.parse::<usize>().ok()?))
    });

    files.fetched.push(path);
    let headers = format!(
        "ETag: \"{version}\"\r\nLast-Modified: Tue, 01 Oct 2024 10:00:{:02} GMT\r\n",
        version % 60
    );
    match range {
        None => response("200 OK", &headers, &bytes),
        Some((first, last)) => {
            let last = last.min(bytes.len() - 1);
            let range = format!("{headers}Content-Range: bytes {first}-{last}/{}\r\n", bytes.len());
            response("206 Partial Content", &range, &bytes[first..=last])
        }
    }
}

fn list_objects(files: &Files, bucket: &str, query: &str) -> Vec<u8> {
    let prefix = query
        .split('&')
        .find_map(|part| part.strip_prefix("prefix="))
        .unwrap_or_default()
        .replace("%2F", "/");
    let mut text = format!("<ListBucketResult><IsTruncated>{}</IsTruncated>", files.truncates);
    for (path, (bytes, version)) in &files.files {
        let key = path.strip_prefix(&format!("{}/", bucket.trim_end_matches('/')));
        if let Some(key) = key.filter(|key| key.starts_with(&prefix)) {
            let time = format!("2024-10-01T10:00:{:02}.000Z", version % 60);
            let size = bytes.len();
            write!(
                text,
                "<Contents><Key>{key}</Key><LastModified>{time}</LastModified><ETag>\"{version}\"</ETag><Size>{size}</Size></Contents>"
            )
            .unwrap();
        }
    }
    response("200 OK", "", format!("{text}</ListBucketResult>").as_bytes())
}

fn response(status: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "HTTP/1.1 {status}\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}
