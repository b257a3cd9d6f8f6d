//! An in-process fake of the Hugging Face Hub that serves one repository.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use omma_cli_common::text::hex;
use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use serde_json::{Value, json};

pub(super) const REPOSITORY: &str = "someone/small";
pub(super) const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";

/// Pairs of a file's path and its content.
pub(super) type Files = Vec<(&'static str, Vec<u8>)>;

/// Computes a file's digest as the Hub does: SHA-256 for Git LFS files, and the Git object ID otherwise.
pub(super) fn hub_digest(path: &str, bytes: &[u8]) -> String {
    if path.ends_with(".safetensors") {
        return hex(digest(&SHA256, bytes).as_ref());
    }
    hex(digest(
        &SHA1_FOR_LEGACY_USE_ONLY,
        &[format!("blob {}\0", bytes.len()).as_bytes(), bytes].concat(),
    )
    .as_ref())
}

/// Faults to inject into downloads of weight files.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Faults {
    /// The number of responses to cut off halfway.
    pub(super) truncated_responses: usize,
    /// Whether to send the whole file despite a Range header.
    pub(super) ignores_ranges: bool,
    /// Whether to corrupt the first byte of each response.
    pub(super) flips_a_bit: bool,
}

/// The fake server. Like the real Hub, it redirects requests for weight files, in this case to `/elsewhere`.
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
                handle_request(stream.unwrap(), &files, &mut faults, &requests);
            }
        });
        hub
    }

    /// Returns the requests whose path contains `pattern`, each formatted as "PATH RANGE_START".
    pub(super) fn requests_matching(&self, pattern: &str) -> Vec<String> {
        self.requests
            .lock()
            .iter()
            .filter(|line| line.contains(pattern))
            .cloned()
            .collect()
    }
}

/// Builds the response of the Hub's `tree` endpoint, which lists a repository's files. The object IDs "x" and "y" are
/// placeholders that the client must ignore.
fn tree(files: &Files) -> Value {
    let entry = |(path, bytes): &(&str, Vec<u8>)| {
        let oid = hub_digest(path, bytes);
        let size = bytes.len();
        if path.ends_with(".safetensors") {
            json!({ "type": "file", "path": path, "oid": "x", "size": 1, "lfs": { "oid": oid, "size": size } })
        } else {
            json!({ "type": "file", "path": path, "oid": oid, "size": size })
        }
    };
    files
        .iter()
        .map(entry)
        .chain([json!({ "type": "directory", "path": "onnx", "oid": "y" })])
        .collect()
}

fn handle_request(mut stream: TcpStream, files: &Files, faults: &mut Faults, requests: &Mutex<Vec<String>>) {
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
    let range_start: usize = range
        .as_deref()
        .and_then(|range| range.strip_suffix('-')?.parse().ok())
        .unwrap_or(0);
    requests.lock().push(format!("{path} {range_start}"));

    // Serve the OCR repositories as aliases of the fake repository.
    let mut path = path.to_owned();
    for source in omma_ocr::DEFAULT_MODEL_SOURCES {
        path = path
            .replace(source.repository, REPOSITORY)
            .replace(source.commit, COMMIT);
    }

    let api_path = path.strip_prefix(&format!("/api/models/{REPOSITORY}/"));
    let find_file = |prefix: &str| files.iter().find(|(name, _)| path.strip_prefix(prefix) == Some(name));
    let file = find_file(&format!("/{REPOSITORY}/resolve/{COMMIT}/"));
    let redirected_file = find_file("/elsewhere/");
    let (status, mut body) = match (api_path, file, redirected_file) {
        (Some("revision/main" | "revision/refs%2Fpr%2F3"), ..) => {
            ("200 OK".into(), json!({ "sha": COMMIT }).to_string().into())
        }
        (Some(api_path), ..) if api_path == format!("tree/{COMMIT}") => {
            ("200 OK".into(), tree(files).to_string().into())
        }
        (_, Some((name, _)), _) if name.ends_with(".safetensors") => {
            (format!("302 Found\r\nlocation: /elsewhere/{name}"), Vec::new())
        }
        (.., Some((_, bytes))) if range_start > 0 && !faults.ignores_ranges => {
            ("206 Partial Content".into(), bytes[range_start..].to_vec())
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
    if redirected_file.is_some() {
        if faults.flips_a_bit {
            body[0] ^= 1;
        }
        if faults.truncated_responses > 0 {
            faults.truncated_responses -= 1;
            body.truncate(body.len() / 2);
        }
    }
    stream.write_all(&body).unwrap();
}
