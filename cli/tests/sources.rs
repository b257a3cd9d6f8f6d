//! Tests `omma index` with videos, buckets, URLs and changing folders, against an in-process fake of the public API.

// Test helpers may panic.
#![allow(clippy::unwrap_used)]

mod absent;
mod folders;
mod model;
mod owners;
mod paths;
mod proxies;
mod remote;
mod reruns;
#[path = "../../client/tests/support/mod.rs"]
mod support;
mod web;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use support::{FakeServer, Faults};
use tempfile::TempDir;
use web::WebServer;

/// A fake server, and a temporary directory that contains the folder `album`.
struct Fixture {
    server: FakeServer,
    disk: TempDir,
}

impl Fixture {
    async fn new() -> Self {
        let fixture = Self {
            server: FakeServer::start(Faults::default()).await,
            disk: tempfile::tempdir().unwrap(),
        };
        std::fs::create_dir(fixture.disk.path().join("album")).unwrap();
        fixture
    }

    /// Writes a file that was last changed an hour ago.
    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        let path = self.disk.path().join("album").join(name);
        std::fs::write(&path, bytes).unwrap();
        backdate(&path);
    }

    fn remove(&self, name: &str) {
        std::fs::remove_file(self.disk.path().join("album").join(name)).unwrap();
    }

    fn omma(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_omma"));
        command
            .args(args)
            .env("OMMA_ENDPOINT", self.server.endpoint())
            .env_remove("OMMA_COLLECTION");
        command
            .env("OMMA_CACHE", self.disk.path().join("cache"))
            .current_dir(self.disk.path())
            .stdin(Stdio::null());
        command
    }

    /// Runs `omma ARGS --json`, and returns its parsed output and exit code.
    async fn run(&self, args: &[&str]) -> (Value, Option<i32>) {
        let mut command = self.omma(args);
        command.arg("--json");
        let output = run_to_completion(command).await;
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

fn backdate(path: &Path) {
    let file = std::fs::File::options().append(true).open(path).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(3600))
        .unwrap();
}

async fn run_to_completion(mut command: Command) -> Output {
    tokio::task::spawn_blocking(move || command.output().unwrap())
        .await
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Waits until a condition holds.
async fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..1500 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{description} did not happen within 30 s");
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

fn select_fields(report: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| report[*name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn video_is_indexed_by_scene() {
    let fixture = Fixture::new().await;
    let path = fixture.disk.path().join("album/video.mp4");
    let source = "color=red:s=320x180:r=25:d=5[a];color=blue:s=320x180:r=25:d=2[b];[a][b]concat";
    let mut ffmpeg = Command::new("ffmpeg");
    ffmpeg
        .args(["-v", "error", "-f", "lavfi", "-i", source, "-c:v", "mpeg4"])
        .arg(&path);
    match ffmpeg.status() {
        Ok(status) => assert!(status.success()),
        Err(_) => return omma_test_support::skip("ffmpeg"),
    }
    backdate(&path);
    fixture.write("a.jpg", "aaaa");
    std::fs::write(fixture.disk.path().join("table.csv"), "id,place\nvideo.mp4,Rome\n").unwrap();

    let (report, code) = fixture.run(&["index", "album", "--attributes", "table.csv"]).await;
    assert_eq!(
        (select_fields(&report, &["created", "videos", "frames", "images"]), code),
        (json!([3, 1, 2, 3]), Some(0)),
        "{report}"
    );
    let (response, _) = fixture.run(&["get", "video.mp4#t=5.0"]).await;
    let attributes = &response["images"][0]["attributes"];
    assert_eq!(
        select_fields(attributes, &["video", "second", "place"]),
        json!(["video.mp4", 5.0, "Rome"]),
        "{response}"
    );

    // With an unchanged size and time, the video is not decoded again, so the corruption goes unnoticed.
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
        let (report, code) = fixture.run(&["index", "album", "--prune"]).await;
        assert_eq!(
            (select_fields(&report, &["unchanged", "deleted"]), code),
            (json!([3, 0]), Some(0)),
            "{other}: {report}"
        );
        fixture.write("b.jpg", "bbbb");
        fixture.run(&["index", "album/b.jpg"]).await;
        fixture.remove("b.jpg");
        fixture.run(&["delete", "-c", "photos", "b.jpg"]).await;
    }

    // A corrupt video is reported once, and its stored frames are kept.
    fixture.write("video.mp4", "no video");
    let (report, code) = fixture.run(&["index", "album", "--prune"]).await;
    let failed = report["failed"].as_array().unwrap();
    assert_eq!(
        (failed.len(), &report["deleted"], code),
        (1, &json!(0), Some(1)),
        "{report}"
    );
    fixture.remove("video.mp4");
    let (report, _) = fixture.run(&["index", "album", "--prune"]).await;
    assert_eq!((&report["deleted"], fixture.ids().len()), (&json!(2), 1), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn videos_are_left_out_with_a_message_without_ffmpeg() {
    let fixture = Fixture::new().await;
    fixture.write("video.mkv", "video");
    fixture.write("live.MOV", "video");
    fixture.write("live.jpg", "aaaa");
    let mut command = fixture.omma(&["index", "album"]);
    command.env("PATH", fixture.disk.path());
    let output = run_to_completion(command).await;
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{stdout}");
    assert!(
        stdout.contains("skipped: 1 video, which needs ffmpeg (install it and index again): video.mkv"),
        "{stdout}"
    );
    assert!(
        stdout.contains("skipped: 1 video of a live photo: live.MOV"),
        "{stdout}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_image_keeps_its_attributes() {
    let fixture = Fixture::new().await;
    fixture.write("a.jpg", "aaaa");
    fixture.write("b.jpg", "bbbb");
    std::fs::write(fixture.disk.path().join("table.csv"), "id,color\na.jpg,red\n").unwrap();
    fixture.run(&["index", "album", "--attributes", "table.csv"]).await;
    let album = fixture.disk.path().join("album");
    std::fs::rename(album.join("a.jpg"), album.join("c.jpg")).unwrap();
    let (report, _) = fixture.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        select_fields(&report, &["created", "deleted"]),
        json!([1, 1]),
        "{report}"
    );
    let (response, _) = fixture.run(&["get", "c.jpg"]).await;
    assert_eq!(response["images"][0]["attributes"]["color"], "red", "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_is_watched() {
    let fixture = Fixture::new().await;
    let count = || fixture.server.state.lock().store.count();
    fixture.write("a.jpg", "aaaa");
    let mut command = fixture.omma(&["index", "album", "--watch=200ms", "--prune"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("the first image", || count() == 1).await;

    // Simulate a file that is written slowly. It is never empty, because the watcher would report an empty file as a
    // failure if this thread were delayed.
    let mut file = std::fs::File::create(fixture.disk.path().join("b.jpg")).unwrap();
    file.write_all(b"bbbb").unwrap();
    fixture.rename("b.jpg", "album/b.jpg");
    for _ in 0..20 {
        file.write_all(&[b'b'; 100]).unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    wait_until("the second image", || count() == 2).await;

    fixture.remove("a.jpg");
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    tokio::task::block_in_place(|| lines.find(|line| line.starts_with("deleted, because"))).unwrap();
    assert_eq!(fixture.ids(), ["b.jpg".to_owned()].into());
    signal(&child, "-INT");
    assert_eq!(child.wait().unwrap().code(), Some(0));
    let last = lines.last().unwrap();
    assert!(
        last.contains("1 image was added,") && last.ends_with(" 1 deleted."),
        "{last}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn collection_matches_the_folder_after_a_killed_run() {
    interrupt(900, "-KILL").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: repeats the test above with 10,000 files"]
async fn nightly_collection_matches_a_folder_of_10_000_images_after_interrupted_runs() {
    interrupt(10_000, "-KILL").await;
    interrupt(10_000, "-INT").await;
}

async fn interrupt(image_count: usize, signal_name: &str) {
    let fixture = Fixture::new().await;
    for n in 0..image_count {
        fixture.write(&format!("{n:05}.jpg"), format!("{n:05}{}", "x".repeat(n % 1000)));
    }

    fixture.server.state.lock().faults.stall_after = Some(image_count / 9);
    let mut child = fixture.omma(&["index", "album"]).stdout(Stdio::null()).spawn().unwrap();
    wait_until("a stall", || fixture.server.state.lock().has_stalled).await;
    signal(&child, signal_name);
    child.wait().unwrap();
    fixture.server.state.lock().faults.stall_after = None;
    let sent = fixture.ids();
    assert!(sent.len() < image_count, "the run finished before it was killed");

    // Files that are deleted now must be pruned, although the killed run did not save its record.
    for name in sent.iter().step_by(3) {
        fixture.remove(name);
    }
    let (report, code) = fixture.run(&["index", "album", "--prune"]).await;
    assert_eq!(code, Some(0), "{report}");
    let folder = std::fs::read_dir(fixture.disk.path().join("album")).unwrap();
    let folder: BTreeSet<_> = folder
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(fixture.ids(), folder);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_is_indexed_and_only_changes_are_fetched() {
    let fixture = Fixture::new().await;
    let web = WebServer::start().await;
    for (name, bytes) in [
        ("2024/a b.jpg", "\u{FFFD}aaa"),
        ("2024/c.png", "cccc"),
        ("2024/notes.txt", "text"),
        ("d.jpg", "d"),
    ] {
        web.put(&format!("photos/{name}"), bytes);
    }
    let index = async || {
        let report = index_bucket(&fixture, &web).await;
        select_fields(&report, &["created", "replaced", "unchanged", "deleted", "non_images"])
    };
    assert_eq!(index().await, json!([2, 0, 0, 0, 1]));
    assert_eq!(fixture.ids(), ["a b.jpg", "c.png"].map(str::to_owned).into());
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
async fn new_object_does_not_inherit_attributes_from_a_reused_name() {
    let fixture = Fixture::new().await;
    let web = WebServer::start().await;
    let old = "\u{FFFD}".repeat(30);
    let edited = format!("{}z", "\u{FFFD}".repeat(30));
    for name in ["moved.jpg", "edited.jpg"] {
        web.put(&format!("photos/2024/{name}"), format!("{old}{name}"));
    }
    std::fs::write(
        fixture.disk.path().join("table.csv"),
        "id,who\nmoved.jpg,Ada\nedited.jpg,Bob\n",
    )
    .unwrap();
    index_bucket_with(&fixture, &web, &["--attributes", "table.csv"]).await;

    // A move in a bucket is a copy, so size and time do not reveal it. Looking alike does not make an image an edit.
    for (name, new_content) in [("moved.jpg", "zzzz".to_owned()), ("edited.jpg", edited)] {
        web.put(&format!("photos/2024/old/{name}"), format!("{old}{name}"));
        web.put(&format!("photos/2024/{name}"), new_content);
    }
    let report = index_bucket(&fixture, &web).await;
    assert_eq!(
        select_fields(&report, &["created", "replaced"]),
        json!([2, 2]),
        "{report}"
    );
    let mut people = Vec::new();
    for id in ["old/moved.jpg", "moved.jpg", "old/edited.jpg", "edited.jpg"] {
        people.push(fixture.attribute(id, "who").await);
    }
    assert_eq!(people, [json!("Ada"), Value::Null, json!("Bob"), Value::Null]);
}

async fn index_bucket(fixture: &Fixture, web: &WebServer) -> Value {
    index_bucket_with(fixture, web, &["--prune"]).await
}

fn bucket_command(fixture: &Fixture, web: &WebServer, extra_args: &[&str]) -> Command {
    let mut command = fixture.omma(&[&["index", "s3://photos/2024", "--json"], extra_args].concat());
    command.envs([("AWS_ENDPOINT_URL", web.url("")), ("AWS_ACCESS_KEY_ID", "a".into())]);
    command
        .envs([("AWS_SECRET_ACCESS_KEY", "b"), ("AWS_REGION", "r")])
        .env("TMPDIR", fixture.disk.path());
    command
}

async fn index_bucket_with(fixture: &Fixture, web: &WebServer, extra_args: &[&str]) -> Value {
    let output = run_to_completion(bucket_command(fixture, web, extra_args)).await;
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output.stderr)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn video_in_a_bucket_is_indexed_by_scene() {
    let fixture = Fixture::new().await;
    let web = WebServer::start().await;
    let path = fixture.disk.path().join("video.mp4");
    let source = "color=red:s=320x180:r=25:d=3[a];color=blue:s=320x180:r=25:d=2[b];[a][b]concat";
    if !folders::create_video(&path, &[source, "-c:v", "mpeg4"]) {
        return omma_test_support::skip("ffmpeg");
    }
    web.put("photos/2024/video.mp4", std::fs::read(&path).unwrap());
    std::fs::remove_file(path).unwrap();
    let report = index_bucket(&fixture, &web).await;
    assert_eq!(
        select_fields(&report, &["created", "videos"]),
        json!([2, 1]),
        "{report}"
    );
    assert_eq!(
        fixture.ids(),
        ["video.mp4#t=0.0", "video.mp4#t=3.0"].map(str::to_owned).into()
    );

    web.fetched();
    let report = index_bucket(&fixture, &web).await;
    assert_eq!((&report["unchanged"], web.fetched()), (&json!(2), vec![]), "{report}");
    let remaining_files = std::fs::read_dir(fixture.disk.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert!(
        remaining_files
            .into_iter()
            .all(|name| !name.to_string_lossy().contains("video")),
        "the temporary copy was not deleted"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urls_are_downloaded_and_failures_are_grouped() {
    let fixture = Fixture::new().await;
    let web = WebServer::start().await;
    web.put("b.gif", "GIF89a12345678");
    let urls = ["a.gif", "b.gif", "none.jpg", "gone.jpg"].map(|name| web.url(name));
    std::fs::write(
        fixture.disk.path().join("list.txt"),
        format!("# mine\n{}\n", urls.join("\n")),
    )
    .unwrap();
    let output = run_to_completion(fixture.omma(&["index", "--urls", "list.txt"])).await;
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{stdout}{}", text(&output.stderr));
    assert!(
        stdout.contains("failed: 3 images, such as ") && stdout.contains("the server returned 404"),
        "{stdout}"
    );
    assert_eq!(fixture.ids(), [urls[1].clone()].into());

    // The URL is downloaded again, but not uploaded.
    web.fetched();
    let (report, _) = fixture.run(&["index", &urls[1]]).await;
    assert_eq!((&report["unchanged"], web.fetched().len()), (&json!(1), 1), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: benchmark with 100,000 files"]
async fn nightly_ten_changes_in_100_000_files_take_seconds() {
    let fixture = Fixture::new().await;
    let album = fixture.disk.path().join("album");
    for folder in 0..100 {
        std::fs::create_dir(album.join(folder.to_string())).unwrap();
        for file in 0..1000 {
            fixture.write(&format!("{folder}/{file}.jpg"), format!("{folder} {file}"));
        }
    }
    let (report, _) = fixture.run(&["index", "album"]).await;
    assert_eq!(report["created"], 100_000, "{report}");
    for file in 0..10 {
        std::fs::write(album.join(format!("{file}/7.jpg")), "changed").unwrap();
    }
    // Write to another collection in between.
    fixture.run(&["index", "album/3/3.jpg", "--collection", "others"]).await;
    let started_at = std::time::Instant::now();
    let (report, _) = fixture.run(&["index", "album"]).await;
    println!("indexed again in {:?}", started_at.elapsed());
    assert_eq!(
        select_fields(&report, &["replaced", "unchanged"]),
        json!([10, 99_990]),
        "{report}"
    );
    assert!(started_at.elapsed() < Duration::from_secs(10));
}
