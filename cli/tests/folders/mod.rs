//! Tests that images and attributes stay correct when a folder changes between runs of `omma index`.

use omma_client::image_from_content;
use omma_common::error::Reason;

use super::*;

impl Fixture {
    pub(super) fn folder(&self, name: &str) -> PathBuf {
        let path = self.disk.path().join(name);
        std::fs::create_dir_all(&path).unwrap();
        path
    }

    pub(super) fn rename(&self, from: &str, to: &str) {
        std::fs::rename(self.disk.path().join(from), self.disk.path().join(to)).unwrap();
    }

    pub(super) async fn attribute(&self, id: &str, name: &str) -> Value {
        self.run(&["get", id]).await.0["images"][0]["attributes"][name].clone()
    }

    /// Simulates a write by another client.
    fn upsert(&self, id: &str, bytes: &'static [u8]) {
        let image = image_from_content(id, bytes);
        self.server.state.lock().store.upsert("photos", image, "").unwrap();
    }
}

pub(super) fn id_set(ids: &[&str]) -> BTreeSet<String> {
    ids.iter().map(|id| (*id).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_folder_deletes_nothing() {
    let fixture = Fixture::new().await;
    fixture.write("a.jpg", "aaaa");
    fixture.run(&["index", "album"]).await;
    fixture.rename("album", "away");
    fixture.folder("album");

    for prune in ["--prune", "--prune=most", "--prune=all"] {
        let output = run_to_completion(fixture.omma(&["index", "album", prune])).await;
        let stdout = text(&output.stdout);
        let stderr = text(&output.stderr);
        assert_eq!(
            (output.status.code(), fixture.ids().len()),
            (Some(1), 1),
            "{prune}: {stderr}"
        );
        assert!(
            stderr.contains("nothing was deleted") && !stdout.contains("--prune deletes them"),
            "{stdout}{stderr}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watched_folder_replaces_no_other_cameras_images() {
    let fixture = Fixture::new().await;
    fixture.write("IMG_1.jpg", "aaaa");
    fixture.run(&["index", "album"]).await;
    let other = fixture.folder("other");
    let mut command = fixture.omma(&["index", "other", "--watch=100ms"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    tokio::task::block_in_place(|| lines.find(|line| line.starts_with("Watching"))).unwrap();

    std::fs::write(other.join("IMG_1.jpg"), "zzzz").unwrap();
    let stderr = tokio::task::block_in_place(|| lines.next()).unwrap();
    assert!(
        stderr.contains("different images with the same IDs") && stderr.contains("--replace"),
        "{stderr}"
    );
    // Watching continues with other files.
    std::fs::write(other.join("IMG_2.jpg"), "yyyy").unwrap();
    tokio::task::block_in_place(|| lines.find(|line| line.contains("1 new"))).unwrap();
    signal(&child, "-INT");
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(fixture.run(&["index", "album"]).await.0["unchanged"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_of_others_during_a_run_are_noticed_by_the_next() {
    let fixture = Fixture::new().await;
    for n in 0..900 {
        fixture.write(&format!("{n:03}.jpg"), format!("{n:05}{}", "x".repeat(n)));
    }

    let mut child = fixture.omma(&["index", "album"]).stdout(Stdio::null()).spawn().unwrap();
    while fixture.server.state.lock().store.count() < 100 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    fixture.upsert("000.jpg", b"other");
    assert!(
        fixture.ids().len() < 900,
        "the run finished before the concurrent write"
    );
    tokio::task::spawn_blocking(move || child.wait().unwrap())
        .await
        .unwrap();

    for _ in 0..2 {
        let (report, code) = fixture.run(&["index", "album"]).await;
        assert_eq!(
            (select_fields(&report, &["replaced", "conflicts"]), code),
            (json!([0, ["000.jpg"]]), Some(1)),
            "{report}"
        );
    }
    for (replaced, unchanged) in [(1, 899), (0, 900), (0, 900)] {
        let (report, _) = fixture.run(&["index", "album", "--replace"]).await;
        assert_eq!(
            select_fields(&report, &["replaced", "unchanged"]),
            json!([replaced, unchanged]),
            "{report}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renumbered_images_keep_their_attributes() {
    let fixture = Fixture::new().await;
    let mut table = "id,color\n".to_owned();
    // Use more files than fit into one lookup.
    for n in 1..=600 {
        fixture.write(&format!("{n:03}.jpg"), format!("{n:03}{}", "x".repeat(n % 50)));
        table += &format!("{n:03}.jpg,color {n}\n");
    }
    std::fs::write(fixture.disk.path().join("table.csv"), table).unwrap();
    fixture.run(&["index", "album", "--attributes", "table.csv"]).await;

    fixture.remove("001.jpg");
    for n in 2..=600 {
        fixture.rename(&format!("album/{n:03}.jpg"), &format!("album/{:03}.jpg", n - 1));
    }
    let (report, _) = fixture.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        select_fields(&report, &["replaced", "created", "deleted"]),
        json!([599, 0, 1]),
        "{report}"
    );
    for n in [1, 2, 249, 250, 251, 599] {
        assert_eq!(
            fixture.attribute(&format!("{n:03}.jpg"), "color").await,
            format!("color {}", n + 1)
        );
    }

    // Shift the names back, so that each file takes the ID of one that is sent earlier.
    for n in (1..=599).rev() {
        fixture.rename(&format!("album/{n:03}.jpg"), &format!("album/{:03}.jpg", n + 1));
    }
    fixture.run(&["index", "album", "--prune"]).await;
    for n in [2, 250, 251, 252, 600] {
        assert_eq!(
            fixture.attribute(&format!("{n:03}.jpg"), "color").await,
            format!("color {n}")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_file_does_not_inherit_attributes_from_a_reused_name() {
    let fixture = Fixture::new().await;
    fixture.folder("album/old");
    for name in ["IMG_1.jpg", "IMG_2.jpg", "IMG_3.jpg"] {
        fixture.write(name, name);
    }
    std::fs::write(
        fixture.disk.path().join("table.csv"),
        "id,who\nIMG_1.jpg,Ada\nIMG_2.jpg,Bob\nIMG_3.jpg,Cy\n",
    )
    .unwrap();
    fixture.run(&["index", "album", "--attributes", "table.csv"]).await;

    // The camera's counter restarts, and reuses the first name. The other two images are edited, the last one by a
    // program that keeps a backup.
    fixture.rename("album/IMG_1.jpg", "album/old/IMG_1.jpg");
    fixture.rename("album/IMG_3.jpg", "album/IMG_3.jpg_original");
    fixture.write("IMG_1.jpg", "another scene");
    for name in ["IMG_2.jpg", "IMG_3.jpg"] {
        fixture.write(name, format!("{name} new"));
    }
    fixture.run(&["index", "album"]).await;

    let mut people = Vec::new();
    for id in ["old/IMG_1.jpg", "IMG_1.jpg", "IMG_2.jpg", "IMG_3.jpg"] {
        people.push(fixture.attribute(id, "who").await);
    }
    assert_eq!(people, [json!("Ada"), Value::Null, json!("Bob"), json!("Cy")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subfolder_keeps_the_ids_of_its_indexed_parent() {
    let fixture = Fixture::new().await;
    fixture.folder("album/2024/may");
    for name in ["a.jpg", "2024/b.jpg", "2024/may/c.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;
    fixture.write("2024/b.jpg", "edited");
    for part in ["album/2024/b.jpg", "album/2024"] {
        let (report, code) = fixture.run(&["index", part]).await;
        assert_eq!((code, &report["created"]), (Some(0), &json!(0)), "{report}");
    }
    assert_eq!(fixture.ids(), id_set(&["a.jpg", "2024/b.jpg", "2024/may/c.jpg"]));
    fixture.remove("2024/b.jpg");
    fixture.run(&["index", "album/2024", "--prune"]).await;
    assert_eq!(fixture.ids(), id_set(&["a.jpg", "2024/may/c.jpg"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unindexed_videos_and_unmatched_attributes_fail_the_run() {
    let fixture = Fixture::new().await;
    fixture.write("video.mp4", "video");
    let mut command = fixture.omma(&["index", "album/video.mp4", "--exclude", "nothing"]);
    command.env("PATH", fixture.disk.path());
    let output = run_to_completion(command).await;
    let stdout = text(&output.stdout);
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stdout}");
    assert!(
        stdout.contains("needs ffmpeg") && stderr.contains("--exclude nothing matches nothing"),
        "{stdout}{stderr}"
    );
    // A run that stores nothing fails, whatever its flags.
    for extra_args in [&[][..], &["--no-videos"], &["--keep-going"]] {
        let mut command = fixture.omma(&[&["index", "album"], extra_args].concat());
        command.env("PATH", fixture.disk.path());
        assert_eq!(
            run_to_completion(command).await.status.code(),
            Some(1),
            "only videos, {extra_args:?}"
        );
    }

    fixture.remove("video.mp4");
    fixture.write("a.jpg", "aaaa");
    for (table, code) in [("id,n\nb.jpg,1\nc.jpg,2\n", 1), ("id,n\na.jpg,1\nc.jpg,2\n", 0)] {
        std::fs::write(fixture.disk.path().join("table.csv"), table).unwrap();
        let output = run_to_completion(fixture.omma(&["index", "album", "--attributes", "table.csv"])).await;
        let stdout = text(&output.stdout);
        assert_eq!(output.status.code(), Some(code), "{stdout}");
        let matches_nothing = stdout.contains("attributes for 2 IDs, such as b.jpg: no such image");
        assert_eq!((matches_nothing, fixture.ids().len()), (code == 1, 1), "{stdout}");
    }
}

/// Creates a video from an ffmpeg filter source. Returns `false` if ffmpeg is not installed.
pub(super) fn create_video(path: &Path, source: &[&str]) -> bool {
    let result = Command::new("ffmpeg")
        .args(["-y", "-v", "error", "-f", "lavfi", "-i"])
        .args(source)
        .arg(path)
        .status();
    let Ok(status) = result else { return false };
    assert!(status.success(), "ffmpeg {source:?}: {status}");
    backdate(path);
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shortened_video_loses_its_last_frames() {
    let fixture = Fixture::new().await;
    fixture.write("a.jpg", "aaaa");
    let path = fixture.disk.path().join("album/video.mp4");
    let long = "color=red:s=320x180:r=25:d=5[a];color=blue:s=320x180:r=25:d=2[b];[a][b]concat";
    if !create_video(&path, &[long, "-c:v", "mpeg4"]) {
        return omma_test_support::skip("ffmpeg");
    }
    // An audio-only file has no frames.
    assert!(create_video(
        &fixture.disk.path().join("album/sound.mp4"),
        &["sine=d=1"]
    ));
    let (report, code) = fixture.run(&["index", "album"]).await;
    assert_eq!(
        (&report["created"], &report["non_images"], code),
        (&json!(3), &json!(1), Some(0)),
        "{report}"
    );

    assert!(create_video(&path, &["color=red:s=320x180:r=25:d=3", "-c:v", "mpeg4"]));
    // Obsolete frames are deleted even without --prune.
    let (report, _) = fixture.run(&["index", "album"]).await;
    assert_eq!(
        select_fields(&report, &["old_frames", "missing"]),
        json!([1, []]),
        "{report}"
    );
    assert_eq!(fixture.ids(), id_set(&["a.jpg", "video.mp4#t=0.0"]));
    let (report, _) = fixture.run(&["index", "album"]).await;
    assert_eq!(
        (&report["unchanged"], &report["missing"]),
        (&json!(2), &json!([])),
        "{report}"
    );

    // Another camera uses the same file name.
    fixture.folder("other");
    std::fs::write(fixture.disk.path().join("other/b.jpg"), "bbbb").unwrap();
    assert!(create_video(
        &fixture.disk.path().join("other/video.mp4"),
        &["testsrc2=s=320x180:r=25:d=3", "-c:v", "mpeg4"]
    ));
    for (extra_args, code) in [("--keep-going", 1), ("--no-videos", 0)] {
        let output = run_to_completion(fixture.omma(&["index", "other", extra_args])).await;
        assert_eq!(
            output.status.code(),
            Some(code),
            "{extra_args}: {}",
            text(&output.stdout)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_changes_are_looked_up() {
    let fixture = Fixture::new().await;
    for n in 0..600 {
        fixture.write(&format!("{n}.jpg"), format!("{n}{}", "x".repeat(n)));
    }
    fixture.write("damaged.jpg", "broken");
    fixture.run(&["index", "album"]).await;

    fixture.write("7.jpg", "changed");
    fixture.remove("damaged.jpg");
    let before = fixture.server.state.lock().lookup_count;
    let (report, _) = fixture.run(&["index", "album"]).await;
    assert_eq!(
        select_fields(&report, &["replaced", "unchanged", "missing"]),
        json!([1, 599, []]),
        "{report}"
    );
    let looked_up = fixture.server.state.lock().lookup_count - before;
    assert!(looked_up < 10, "{looked_up}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_reports_files_that_are_still_being_written() {
    let fixture = Fixture::new().await;
    fixture.write("a.jpg", "aaaa");
    // With a time in the future, the file counts as new however long the command takes to start.
    let file = std::fs::File::open(fixture.disk.path().join("album/a.jpg")).unwrap();
    file.set_modified(SystemTime::now() + Duration::from_hours(1)).unwrap();

    let mut command = fixture.omma(&["index", "album", "--watch=100ms"]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let stdout: Vec<String> =
        tokio::task::block_in_place(|| lines.take_while(|line| !line.starts_with("Watching")).collect());
    signal(&child, "-INT");
    child.wait().unwrap();
    let stdout = stdout.join("\n");
    assert!(
        stdout.contains("1 file that may still be written") && !stdout.contains("There are no images"),
        "{stdout}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_continues_after_an_outage_or_overload() {
    for reason in [Reason::GroupUnavailable, Reason::Overloaded] {
        let fixture = Fixture::new().await;
        let mut command = fixture.omma(&["index", "album", "--watch=100ms", "--timeout=5s"]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut stdout = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut stderr = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        tokio::task::block_in_place(|| stdout.find(|line| line.starts_with("Watching"))).unwrap();

        fixture.server.state.lock().faults.get_collection_error = Some(reason);
        let warning = tokio::task::block_in_place(|| stderr.find(|line| line.contains("trying again")));
        assert!(warning.is_some(), "the command has exited after {reason:?}");

        fixture.server.state.lock().faults.get_collection_error = None;
        fixture.write("a.jpg", "aaaa");
        tokio::task::block_in_place(|| stdout.find(|line| line.contains("1 new"))).unwrap();
        signal(&child, "-INT");
        assert!(child.wait().unwrap().success());
    }
}
