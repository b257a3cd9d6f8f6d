//! `omma index` of videos, buckets, URLs and folders that change, against a server of the public API in this process.

// Helpers of tests fail by panicking, as tests do.
#![allow(clippy::unwrap_used)]

mod folders;
mod model;
mod owners;
mod proxies;
mod remote;
mod reruns;
#[path = "../../client/tests/support/mod.rs"]
mod support;
mod web;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use support::{FakeServer, Faults};
use tempfile::TempDir;
use web::Web;

/// A server, and a disk with the folder `album`.
struct Place {
    server: FakeServer,
    disk: TempDir,
}

impl Place {
    async fn new() -> Self {
        let place = Self {
            server: FakeServer::start(Faults::default()).await,
            disk: tempfile::tempdir().unwrap(),
        };
        std::fs::create_dir(place.disk.path().join("album")).unwrap();
        place
    }

    /// Writes a file that was last changed an hour ago.
    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        let path = self.disk.path().join("album").join(name);
        std::fs::write(&path, bytes).unwrap();
        age(&path);
    }

    fn remove(&self, name: &str) {
        std::fs::remove_file(self.disk.path().join("album").join(name)).unwrap();
    }

    fn omma(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_omma"));
        command
            .args(words)
            .env("OMMA_ENDPOINT", self.server.endpoint())
            .env_remove("OMMA_COLLECTION");
        command
            .env("OMMA_CACHE", self.disk.path().join("cache"))
            .current_dir(self.disk.path())
            .stdin(Stdio::null());
        command
    }

    /// The report of `omma WORDS --json`, and its exit code.
    async fn run(&self, words: &[&str]) -> (Value, Option<i32>) {
        let mut command = self.omma(words);
        command.arg("--json");
        let output = finished(command).await;
        let report = serde_json::from_slice(&output.stdout);
        (
            report.unwrap_or_else(|e| panic!("{e}: {}", text(&output.stderr))),
            output.status.code(),
        )
    }

    fn ids(&self) -> BTreeSet<String> {
        self.server.state.lock().store.ids("photos")
    }
}

fn age(path: &Path) {
    let file = std::fs::File::options().append(true).open(path).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(3600))
        .unwrap();
}

async fn finished(mut command: Command) -> Output {
    tokio::task::spawn_blocking(move || command.output().unwrap())
        .await
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Waits until a condition holds.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..1500 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{what} did not happen within 30 s");
}

fn signal(child: &Child, name: &str) {
    assert!(
        Command::new("kill")
            .args([name, &child.id().to_string()])
            .status()
            .unwrap()
            .success()
    );
}

fn some(report: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| report[*name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_video_becomes_its_scenes() {
    let place = Place::new().await;
    let path = place.disk.path().join("album/video.mp4");
    let source = "color=red:s=320x180:r=25:d=5[a];color=blue:s=320x180:r=25:d=2[b];[a][b]concat";
    let mut ffmpeg = Command::new("ffmpeg");
    ffmpeg
        .args(["-v", "error", "-f", "lavfi", "-i", source, "-c:v", "mpeg4"])
        .arg(&path);
    match ffmpeg.status() {
        Ok(status) => assert!(status.success()),
        Err(_) => return omma_test_support::skip("ffmpeg"),
    }
    age(&path);
    place.write("a.jpg", "aaaa");
    std::fs::write(place.disk.path().join("table.csv"), "id,place\nvideo.mp4,Rome\n").unwrap();
    let (report, code) = place.run(&["index", "album", "--attributes", "table.csv"]).await;
    assert_eq!(
        (some(&report, &["created", "videos", "frames", "pictures"]), code),
        (json!([3, 1, 2, 3]), Some(0)),
        "{report}"
    );
    let (got, _) = place.run(&["get", "video.mp4#t=5.0"]).await;
    let attributes = &got["images"][0]["attributes"];
    assert_eq!(
        some(attributes, &["video", "second", "place"]),
        json!(["video.mp4", 5.0, "Rome"]),
        "{got}"
    );

    // With the same size and time it is not decoded again: nobody notices that it is broken now.
    let bytes = std::fs::metadata(&path).unwrap().len() as usize;
    let modified = std::fs::metadata(&path).unwrap().modified().unwrap();
    std::fs::write(&path, vec![0; bytes]).unwrap();
    std::fs::File::options()
        .append(true)
        .open(&path)
        .unwrap()
        .set_modified(modified)
        .unwrap();
    for other in ["nothing else", "another image"] {
        let (report, code) = place.run(&["index", "album", "--prune"]).await;
        assert_eq!(
            (some(&report, &["unchanged", "deleted"]), code),
            (json!([3, 0]), Some(0)),
            "{other}: {report}"
        );
        place.write("b.jpg", "bbbb");
        place.run(&["index", "album/b.jpg"]).await;
        place.remove("b.jpg");
        place.run(&["delete", "b.jpg"]).await;
    }
    // One line for a broken video; what was read of it before stays.
    place.write("video.mp4", "no video");
    let (report, code) = place.run(&["index", "album", "--prune"]).await;
    let failed = report["failed"].as_array().unwrap();
    assert_eq!(
        (failed.len(), &report["deleted"], code),
        (1, &json!(0), Some(1)),
        "{report}"
    );
    place.remove("video.mp4");
    let (report, _) = place.run(&["index", "album", "--prune"]).await;
    assert_eq!((&report["deleted"], place.ids().len()), (&json!(2), 1), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn videos_are_left_out_with_a_message_without_ffmpeg() {
    let place = Place::new().await;
    place.write("video.mkv", "video");
    place.write("live.MOV", "video");
    place.write("live.jpg", "aaaa");
    let mut command = place.omma(&["index", "album"]);
    command.env("PATH", place.disk.path());
    let output = finished(command).await;
    let said = text(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{said}");
    assert!(
        said.contains("left out: 1 video, which needs ffmpeg (install it and index again): video.mkv"),
        "{said}"
    );
    assert!(said.contains("left out: 1 video of a live photo: live.MOV"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_picture_keeps_its_attributes() {
    let place = Place::new().await;
    place.write("a.jpg", "aaaa");
    place.write("b.jpg", "bbbb");
    std::fs::write(place.disk.path().join("table.csv"), "id,color\na.jpg,red\n").unwrap();
    place.run(&["index", "album", "--attributes", "table.csv"]).await;
    let album = place.disk.path().join("album");
    std::fs::rename(album.join("a.jpg"), album.join("c.jpg")).unwrap();
    let (report, _) = place.run(&["index", "album", "--prune"]).await;
    assert_eq!(some(&report, &["created", "deleted"]), json!([1, 1]), "{report}");
    let (got, _) = place.run(&["get", "c.jpg"]).await;
    assert_eq!(got["images"][0]["attributes"]["color"], "red", "{got}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_is_watched() {
    let place = Place::new().await;
    let count = || place.server.state.lock().store.count();
    place.write("a.jpg", "aaaa");
    let mut command = place.omma(&["index", "album", "--watch=200ms", "--prune"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    until("the first picture", || count() == 1).await;
    // It is written for a while, and complete at the end.
    let path = place.disk.path().join("album/b.jpg");
    for part in 0..20 {
        std::fs::write(&path, vec![b'b'; part * 100]).unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    until("the second picture", || count() == 2).await;
    place.remove("a.jpg");
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    tokio::task::block_in_place(|| lines.find(|line| line.starts_with("deleted, because"))).unwrap();
    assert_eq!(place.ids(), ["b.jpg".to_owned()].into());
    signal(&child, "-INT");
    assert_eq!(child.wait().unwrap().code(), Some(0));
    let last = lines.last().unwrap();
    assert!(
        last.contains("1 picture was added,") && last.ends_with(" 1 deleted."),
        "{last}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_killed_run_the_collection_is_as_the_folder() {
    interrupt(900, "-KILL").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: repeats the test above with 10,000 files"]
async fn nightly_after_interrupted_runs_of_10_000_pictures_the_collection_is_as_the_folder() {
    interrupt(10_000, "-KILL").await;
    interrupt(10_000, "-INT").await;
}

async fn interrupt(pictures: usize, with: &str) {
    let place = Place::new().await;
    for n in 0..pictures {
        place.write(&format!("{n:05}.jpg"), format!("{n:05}{}", "x".repeat(n % 1000)));
    }
    let mut child = place.omma(&["index", "album"]).stdout(Stdio::null()).spawn().unwrap();
    while place.server.state.lock().store.count() < pictures as u64 / 9 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    signal(&child, with);
    child.wait().unwrap();
    let sent = place.ids();
    assert!(sent.len() < pictures, "it was too quick to be killed");
    // What is gone meanwhile goes, though the killed run wrote no report.
    sent.iter().step_by(3).for_each(|name| place.remove(name));
    let (report, code) = place.run(&["index", "album", "--prune"]).await;
    assert_eq!(code, Some(0), "{report}");
    let folder = std::fs::read_dir(place.disk.path().join("album")).unwrap();
    let folder: BTreeSet<_> = folder
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(place.ids(), folder);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_is_indexed_and_only_changes_are_fetched() {
    let place = Place::new().await;
    let web = Web::start().await;
    for (name, bytes) in [
        ("2024/a b.jpg", "\u{FFFD}aaa"),
        ("2024/c.png", "cccc"),
        ("2024/notes.txt", "text"),
        ("d.jpg", "d"),
    ] {
        web.put(&format!("photos/{name}"), bytes);
    }
    let index = async || {
        let report = index_bucket(&place, &web).await;
        some(&report, &["created", "replaced", "unchanged", "deleted", "no_pictures"])
    };
    assert_eq!(index().await, json!([2, 0, 0, 0, 1]));
    assert_eq!(place.ids(), ["a b.jpg", "c.png"].map(str::to_owned).into());
    web.fetched();
    assert_eq!(index().await, json!([0, 0, 2, 0, 1]));
    assert_eq!(web.fetched(), Vec::<String>::new());
    web.put("photos/2024/c.png", "other");
    web.put("photos/2024/e.png", "eeee");
    web.delete("photos/2024/a b.jpg");
    assert_eq!(index().await, json!([1, 1, 0, 1, 1]));
    assert_eq!(web.fetched(), ["photos/2024/c.png", "photos/2024/e.png"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_object_gets_nothing_from_the_one_that_had_its_name() {
    let place = Place::new().await;
    let web = Web::start().await;
    let old = "\u{FFFD}".repeat(30);
    let edited = format!("{}z", "\u{FFFD}".repeat(30));
    for name in ["moved.jpg", "edited.jpg"] {
        web.put(&format!("photos/2024/{name}"), format!("{old}{name}"));
    }
    std::fs::write(
        place.disk.path().join("table.csv"),
        "id,who\nmoved.jpg,Ada\nedited.jpg,Bob\n",
    )
    .unwrap();
    index_bucket_with(&place, &web, &["--attributes", "table.csv"]).await;
    // Buckets only copy: neither size nor time tell whether the old name has a new picture or a new version.
    for (name, now) in [("moved.jpg", "zzzz".to_owned()), ("edited.jpg", edited)] {
        web.put(&format!("photos/2024/old/{name}"), format!("{old}{name}"));
        web.put(&format!("photos/2024/{name}"), now);
    }
    let report = index_bucket(&place, &web).await;
    assert_eq!(some(&report, &["created", "replaced"]), json!([2, 2]), "{report}");
    let mut who = Vec::new();
    for id in ["old/moved.jpg", "moved.jpg", "old/edited.jpg", "edited.jpg"] {
        who.push(place.attribute(id, "who").await);
    }
    assert_eq!(who, [json!("Ada"), Value::Null, json!("Bob"), json!("Bob")]);
}

async fn index_bucket(place: &Place, web: &Web) -> Value {
    index_bucket_with(place, web, &["--prune"]).await
}

fn bucket_command(place: &Place, web: &Web, more: &[&str]) -> Command {
    let mut command = place.omma(&[&["index", "s3://photos/2024", "--json"], more].concat());
    command.envs([("AWS_ENDPOINT_URL", web.url("")), ("AWS_ACCESS_KEY_ID", "a".into())]);
    command
        .envs([("AWS_SECRET_ACCESS_KEY", "b"), ("AWS_REGION", "r")])
        .env("TMPDIR", place.disk.path());
    command
}

async fn index_bucket_with(place: &Place, web: &Web, more: &[&str]) -> Value {
    let output = finished(bucket_command(place, web, more)).await;
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output.stderr)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_video_in_a_bucket_becomes_its_scenes() {
    let place = Place::new().await;
    let web = Web::start().await;
    let path = place.disk.path().join("video.mp4");
    let source = "color=red:s=320x180:r=25:d=3[a];color=blue:s=320x180:r=25:d=2[b];[a][b]concat";
    if !folders::video(&path, &[source, "-c:v", "mpeg4"]) {
        return omma_test_support::skip("ffmpeg");
    }
    web.put("photos/2024/video.mp4", std::fs::read(&path).unwrap());
    std::fs::remove_file(path).unwrap();
    let report = index_bucket(&place, &web).await;
    assert_eq!(some(&report, &["created", "videos"]), json!([2, 1]), "{report}");
    assert_eq!(
        place.ids(),
        ["video.mp4#t=0.0", "video.mp4#t=3.0"].map(str::to_owned).into()
    );
    web.fetched();
    let report = index_bucket(&place, &web).await;
    assert_eq!((&report["unchanged"], web.fetched()), (&json!(2), vec![]), "{report}");
    let left = std::fs::read_dir(place.disk.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert!(
        left.into_iter().all(|name| !name.to_string_lossy().contains("video")),
        "the copy stays"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urls_are_fetched_and_failures_have_a_line_each_kind() {
    let place = Place::new().await;
    let web = Web::start().await;
    web.put("b.gif", "GIF89a12345678");
    let urls = ["a.gif", "b.gif", "none.jpg", "gone.jpg"].map(|name| web.url(name));
    std::fs::write(
        place.disk.path().join("list.txt"),
        format!("# mine\n{}\n", urls.join("\n")),
    )
    .unwrap();
    let output = finished(place.omma(&["index", "--urls", "list.txt"])).await;
    let said = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{said}{}", text(&output.stderr));
    assert!(
        said.contains("failed: 3 pictures, such as ") && said.contains("the server answered 404"),
        "{said}"
    );
    assert_eq!(place.ids(), [urls[1].clone()].into());
    // It is fetched again, but not sent.
    web.fetched();
    let (report, _) = place.run(&["index", &urls[1]]).await;
    assert_eq!((&report["unchanged"], web.fetched().len()), (&json!(1), 1), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: benchmark with 100,000 files"]
async fn nightly_ten_changes_in_100_000_files_take_seconds() {
    let place = Place::new().await;
    let album = place.disk.path().join("album");
    for folder in 0..100 {
        std::fs::create_dir(album.join(folder.to_string())).unwrap();
        for file in 0..1000 {
            place.write(&format!("{folder}/{file}.jpg"), format!("{folder} {file}"));
        }
    }
    let (report, _) = place.run(&["index", "album"]).await;
    assert_eq!(report["created"], 100_000, "{report}");
    for file in 0..10 {
        std::fs::write(album.join(format!("{file}/7.jpg")), "changed").unwrap();
    }
    // Something else is written meanwhile.
    place.run(&["index", "album/3/3.jpg", "--collection", "others"]).await;
    let begun = std::time::Instant::now();
    let (report, _) = place.run(&["index", "album"]).await;
    println!("indexed again in {:?}", begun.elapsed());
    assert_eq!(
        some(&report, &["replaced", "unchanged"]),
        json!([10, 99_990]),
        "{report}"
    );
    assert!(begun.elapsed() < Duration::from_secs(10));
}
