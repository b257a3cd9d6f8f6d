//! A hub with one repository, in this process.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use serde_json::{Value, json};

use crate::text::hex;

pub(super) const REPOSITORY: &str = "someone/small";
pub(super) const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";

/// Files by their paths.
pub(super) type Files = Vec<(&'static str, Vec<u8>)>;

/// The hub's digest of a file.
pub(super) fn digest_of(path: &str, bytes: &[u8]) -> String {
    if path.ends_with(".safetensors") {
        return hex(digest(&SHA256, bytes).as_ref());
    }
    hex(digest(
        &SHA1_FOR_LEGACY_USE_ONLY,
        &[format!("blob {}\0", bytes.len()).as_bytes(), bytes].concat(),
    )
    .as_ref())
}

/// What goes wrong with the weights.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Faults {
    /// The number of answers that break off half-way.
    pub(super) breaks: usize,
    pub(super) ignores_ranges: bool,
    pub(super) flips_a_bit: bool,
}

/// Weights are behind a redirect to `/elsewhere`, as on the real hub.
pub(super) struct FakeHub {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl FakeHub {
    pub(super) fn start(files: Files, mut faults: Faults) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let hub = Self {
            url: format!("http://{}/", listener.local_addr().unwrap()),
            requests: Arc::default(),
        };
        let requests = hub.requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                answer(stream.unwrap(), &files, &mut faults, &requests);
            }
        });
        hub
    }

    /// The requests whose paths contain `part`, each as its path and the first byte that it asked for.
    pub(super) fn requests_of(&self, part: &str) -> Vec<String> {
        self.requests
            .lock()
            .iter()
            .filter(|line| line.contains(part))
            .cloned()
            .collect()
    }
}

fn tree(files: &Files) -> Value {
    let entry = |(path, bytes): &(&str, Vec<u8>)| {
        let oid = digest_of(path, bytes);
        let size = bytes.len();
        match path.ends_with(".safetensors") {
            true => json!({ "type": "file", "path": path, "oid": "x", "size": 1, "lfs": { "oid": oid, "size": size } }),
            false => json!({ "type": "file", "path": path, "oid": oid, "size": size }),
        }
    };
    files
        .iter()
        .map(entry)
        .chain([json!({ "type": "directory", "path": "onnx", "oid": "y" })])
        .collect()
}

fn answer(mut stream: TcpStream, files: &Files, faults: &mut Faults, requests: &Mutex<Vec<String>>) {
    let lines: Vec<String> = BufReader::new(&stream)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let Some(path) = lines.first().and_then(|line| line.split(' ').nth(1)) else {
        return;
    };
    let range = lines
        .iter()
        .find_map(|line| line.to_lowercase().strip_prefix("range: bytes=").map(str::to_owned));
    let begin: usize = range
        .as_deref()
        .and_then(|range| range.strip_suffix('-')?.parse().ok())
        .unwrap_or(0);
    requests.lock().push(format!("{path} {begin}"));
    // Those of OCR are other names of the same repository.
    let as_own = |path: String, source: &omma_ocr::DownloadSource| {
        path.replace(source.repository, REPOSITORY)
            .replace(source.commit, COMMIT)
    };
    let path = &omma_ocr::DEFAULT_MODEL_SOURCES.iter().fold(path.to_owned(), as_own);
    let api = path.strip_prefix(&format!("/api/models/{REPOSITORY}/"));
    let file = |prefix: &str| files.iter().find(|(name, _)| path.strip_prefix(prefix) == Some(name));
    let (file, weights) = (file(&format!("/{REPOSITORY}/resolve/{COMMIT}/")), file("/elsewhere/"));
    let (status, mut body) = match (api, file, weights) {
        (Some("revision/main" | "revision/refs%2Fpr%2F3"), ..) => {
            ("200 OK".into(), json!({ "sha": COMMIT }).to_string().into())
        }
        (Some(api), ..) if api == format!("tree/{COMMIT}") => ("200 OK".into(), tree(files).to_string().into()),
        (_, Some((name, _)), _) if name.ends_with(".safetensors") => {
            (format!("302 Found\r\nlocation: /elsewhere/{name}"), Vec::new())
        }
        (.., Some((_, bytes))) if begin > 0 && !faults.ignores_ranges => {
            ("206 Partial Content".into(), bytes[begin..].to_vec())
        }
        (_, Some((_, bytes)), _) | (.., Some((_, bytes))) => ("200 OK".into(), bytes.clone()),
        _ => ("404 Not Found".into(), Vec::new()),
    };
    write!(
        stream,
        "HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    )
    .unwrap();
    if weights.is_some() {
        body[0] ^= u8::from(faults.flips_a_bit);
        if faults.breaks > 0 {
            faults.breaks -= 1;
            body.truncate(body.len() / 2);
        }
    }
    stream.write_all(&body).unwrap();
}
