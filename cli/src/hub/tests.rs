//! Against a hub in this process.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use super::*;
use crate::http_client::test_server::serve;

const MODEL: Recommended = Recommended {
    name: "small",
    repository: "someone/small",
    licence: "MIT",
    purpose: "",
    megabytes: 1,
    files: &["config.json", "onnx/model.onnx"],
};
const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";

/// Serves one repository. Large files are elsewhere, as on the real hub, and the first answers with them break off
/// half-way.
struct FakeHub {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

fn large() -> Vec<u8> {
    (0..300_000_u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect()
}

impl FakeHub {
    fn start(breaks: usize, ranges: bool, digest: Option<&str>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let sha256 = digest.map_or_else(
            || crate::text::hex(ring::digest::digest(&ring::digest::SHA256, &large()).as_ref()),
            str::to_owned,
        );
        let (seen, breaks) = (requests.clone(), AtomicUsize::new(breaks));
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                answer(stream.unwrap(), &seen, &sha256, &breaks, ranges);
            }
        });
        Self { url, requests }
    }

    async fn fetch(&self, folder: &Path) -> Result<(), CliError> {
        fetch(&format!("{}/", self.url), &MODEL, "main", folder).await
    }

    fn requests_of(&self, path: &str) -> Vec<String> {
        self.requests.lock().unwrap().iter().filter(|line| line.contains(path)).cloned().collect()
    }
}

fn answer(mut stream: TcpStream, seen: &Mutex<Vec<String>>, sha256: &str, breaks: &AtomicUsize, ranges: bool) {
    let lines: Vec<String> =
        BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(path) = lines.first().and_then(|line| line.split(' ').nth(1)) else { return };
    let range = lines.iter().find_map(|line| line.to_lowercase().strip_prefix("range: bytes=").map(str::to_owned));
    let begin: usize = range.as_deref().and_then(|range| range.strip_suffix('-')?.parse().ok()).unwrap_or(0);
    seen.lock().unwrap().push(format!("{path} {begin}"));
    let large = large();
    let tree = serde_json::json!([
        {"type": "directory", "oid": "x", "size": 0, "path": "onnx"},
        {"type": "file", "oid": "ce013625030ba8dba906f756967f9e9ca394464a", "size": 6, "path": "config.json"},
        {"type": "file", "oid": "y", "size": 130, "path": "onnx/model.onnx",
         "lfs": {"oid": sha256, "size": large.len(), "pointerSize": 130}},
    ]);
    let resolve = format!("/someone/small/resolve/{COMMIT}");
    let (status, body) = match path {
        "/api/models/someone/small/revision/main" => ("200 OK", format!(r#"{{"sha": "{COMMIT}"}}"#).into_bytes()),
        _ if path == format!("/api/models/someone/small/tree/{COMMIT}?recursive=true") => {
            ("200 OK", tree.to_string().into_bytes())
        }
        _ if path == format!("{resolve}/config.json") => ("200 OK", b"hello\n".to_vec()),
        _ if path == format!("{resolve}/onnx/model.onnx") => ("302 Found\r\nlocation: /elsewhere", Vec::new()),
        "/elsewhere" if begin > 0 && ranges => ("206 Partial Content", large[begin..].to_vec()),
        "/elsewhere" => ("200 OK", large),
        _ => ("404 Not Found", Vec::new()),
    };
    write!(stream, "HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len()).unwrap();
    let breaks_off =
        path == "/elsewhere" && breaks.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1)).is_ok();
    stream.write_all(&body[..if breaks_off { body.len() / 2 } else { body.len() }]).unwrap();
}

fn record(folder: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(folder.join("omma-model.json")).unwrap()).unwrap()
}

#[tokio::test]
async fn a_download_that_breaks_off_goes_on() {
    for (ranges, last) in [(true, "/elsewhere 225000"), (false, "/elsewhere 150000")] {
        let (hub, home) = (FakeHub::start(2, ranges, None), tempfile::tempdir().unwrap());
        let folder = home.path().join("models/small");
        hub.fetch(&folder).await.unwrap();
        assert_eq!(std::fs::read(folder.join("onnx/model.onnx")).unwrap(), large());
        assert_eq!(std::fs::read(folder.join("config.json")).unwrap(), b"hello\n");
        let record = record(&folder);
        assert_eq!((&record["revision"], &record["licence"]), (&COMMIT.into(), &"MIT".into()));
        assert_eq!(record["files"]["config.json"], "git:ce013625030ba8dba906f756967f9e9ca394464a");
        let asked = hub.requests_of("/elsewhere");
        assert_eq!((asked.len(), asked.last().map(String::as_str)), (3, Some(last)), "{asked:?}");
        assert_eq!(std::fs::read_dir(folder.join("onnx")).unwrap().count(), 1, "nothing unfinished is left");
        assert_eq!(std::fs::read_dir(home.path().join("models")).unwrap().count(), 1);
    }
}

#[tokio::test]
async fn the_next_run_goes_on_too() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("small");
    // What a run that was killed leaves behind.
    let digest = FakeHub::start(0, true, None);
    let unfinished = home.path().join("small.unfinished");
    std::fs::create_dir_all(unfinished.join("onnx")).unwrap();
    std::fs::write(unfinished.join("config.json"), "hello\n").unwrap();
    let sha256 = crate::text::hex(ring::digest::digest(&ring::digest::SHA256, &large()).as_ref());
    std::fs::write(unfinished.join(format!("onnx/model.onnx.{}.part", &sha256[..16])), &large()[..299_999]).unwrap();
    digest.fetch(&folder).await.unwrap();
    assert_eq!(digest.requests_of("/elsewhere"), ["/elsewhere 299999"]);
    assert_eq!(digest.requests_of("config.json"), Vec::<String>::new());
    assert_eq!(std::fs::read(folder.join("onnx/model.onnx")).unwrap(), large());
}

#[tokio::test]
async fn files_with_a_wrong_digest_are_deleted() {
    let (hub, home) = (FakeHub::start(0, true, Some(&"ab".repeat(32))), tempfile::tempdir().unwrap());
    let folder = home.path().join("small");
    let error = hub.fetch(&folder).await.unwrap_err();
    assert!(error.to_string().starts_with("onnx/model.onnx does not have the digest sha256:abab"), "{error}");
    assert!(!folder.exists());
    assert_eq!(std::fs::read_dir(home.path().join("small.unfinished/onnx")).unwrap().count(), 0);
}

#[tokio::test]
async fn missing_files_and_branches_are_named() {
    let (hub, home) = (FakeHub::start(0, true, None), tempfile::tempdir().unwrap());
    let folder = home.path().join("x");
    let other = Recommended { files: &["gone.onnx"], ..MODEL };
    let error = fetch(&hub.url, &other, "main", &folder).await.unwrap_err();
    assert!(matches!(&error, CliError::Failed(why) if why.contains("gone.onnx")), "{error}");
    let error = fetch(&hub.url, &MODEL, "no-such-branch", &folder).await.unwrap_err();
    assert!(matches!(&error, CliError::Failed(why) if why.contains("404")), "{error}");
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let error = fetch(&format!("http://{nobody}"), &MODEL, "main", home.path()).await.unwrap_err();
    assert!(matches!(error, CliError::Unavailable(_)), "{error}");
}

#[tokio::test]
async fn an_invalid_listing_is_an_error_and_writes_nothing() {
    let home = tempfile::tempdir().unwrap();
    let long = "a".repeat(5000);
    for bad in ["/../../../x", "", "é", "a\0b", &"/".repeat(40), &long] {
        for (commit, digest) in [(bad, COMMIT), (COMMIT, bad)] {
            let file = |path| json!({ "type": "file", "path": path, "oid": digest, "size": u64::MAX });
            let (revision, tree) = (json!({ "sha": commit }), MODEL.files.iter().map(file).collect::<Value>());
            let answer =
                move |path: &str| if path.contains("/tree/") { tree.to_string() } else { revision.to_string() };
            let hub = serve(move |path, _| ("200 OK".to_owned(), answer(path).into())).await;
            let error = fetch(&hub.replace("://", "://me:secret@"), &MODEL, "main", &home.path().join("x")).await;
            let error = error.unwrap_err().to_string();
            assert!(error.contains("its listing is not valid") && !error.contains("secret"), "{error}");
        }
    }
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0);
}

#[tokio::test]
#[ignore = "fetches 88 MB from the real hub"]
async fn the_real_hub_answers_as_expected() {
    let home = tempfile::tempdir().unwrap();
    let files = &["config.json", "preprocessor_config.json", "model.safetensors"];
    let model = Recommended { repository: "facebook/dinov2-small", files, ..MODEL };
    fetch("https://huggingface.co", &model, "main", &home.path().join("x")).await.unwrap();
    let record = record(&home.path().join("x"));
    assert!(record["files"]["model.safetensors"].as_str().unwrap().starts_with("sha256:"), "{record}");
    assert!(home.path().join("x/model.safetensors").metadata().unwrap().len() > 80 << 20);
}
