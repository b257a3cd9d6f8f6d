//! Folders that change between runs of `omma index`: nothing is lost, and nothing gets what belongs to others.

use omma_client::image_from_content;

use super::*;

impl Place {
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

    /// What another client does.
    fn put(&self, id: &str, bytes: &'static [u8]) {
        let image = image_from_content(id, bytes);
        self.server.state.lock().store.put("photos", image, "").unwrap();
    }
}

pub(super) fn set(ids: &[&str]) -> BTreeSet<String> {
    ids.iter().map(|id| (*id).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_folder_deletes_nothing() {
    let place = Place::new().await;
    place.write("a.jpg", "aaaa");
    place.run(&["index", "album"]).await;
    place.rename("album", "away");
    place.folder("album");
    for prune in ["--prune", "--prune=most", "--prune=all"] {
        let output = finished(place.omma(&["index", "album", prune])).await;
        let said = text(&output.stdout);
        let why = text(&output.stderr);
        assert_eq!(
            (output.status.code(), place.ids().len()),
            (Some(1), 1),
            "{prune}: {why}"
        );
        assert!(
            why.contains("nothing was deleted") && !said.contains("--prune deletes them"),
            "{said}{why}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_disk_below_the_folder_deletes_nothing() {
    let place = Place::new().await;
    place.folder("album/usb/2024");
    for name in ["a.jpg", "b.jpg", "c.jpg", "usb/2024/d.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    std::fs::remove_dir_all(place.disk.path().join("album/usb")).unwrap();
    place.folder("album/usb");
    // Neither a hidden file nor a copy of its picture shows that the disk is there.
    place.write("usb/.DS_Store", "litter");
    place.write("e.jpg", "usb/2024/d.jpg");
    let output = finished(place.omma(&["index", "album", "--prune"])).await;
    let said = text(&output.stdout);
    assert_eq!(
        place.ids(),
        set(&["a.jpg", "b.jpg", "c.jpg", "e.jpg", "usb/2024/d.jpg"]),
        "{said}"
    );
    assert!(
        said.contains("their folder is there but has no pictures: 1 image: usb/2024/d.jpg"),
        "{said}"
    );
    std::fs::remove_dir_all(place.disk.path().join("album/usb")).unwrap();
    place.run(&["index", "album", "--prune"]).await;
    assert_eq!(place.ids(), set(&["a.jpg", "b.jpg", "c.jpg", "e.jpg"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watched_folder_replaces_no_other_cameras_pictures() {
    let place = Place::new().await;
    place.write("IMG_1.jpg", "aaaa");
    place.run(&["index", "album"]).await;
    let other = place.folder("other");
    let mut command = place.omma(&["index", "other", "--watch=100ms"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    tokio::task::block_in_place(|| lines.find(|line| line.starts_with("Watching"))).unwrap();
    std::fs::write(other.join("IMG_1.jpg"), "zzzz").unwrap();
    let why = tokio::task::block_in_place(|| lines.next()).unwrap();
    assert!(why.contains("another folder") && why.contains("--replace"), "{why}");
    // It goes on with other files.
    std::fs::write(other.join("IMG_2.jpg"), "yyyy").unwrap();
    tokio::task::block_in_place(|| lines.find(|line| line.contains("1 new"))).unwrap();
    signal(&child, "-INT");
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(place.run(&["index", "album"]).await.0["unchanged"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_of_others_during_a_run_are_noticed_by_the_next() {
    let place = Place::new().await;
    for n in 0..900 {
        place.write(&format!("{n:03}.jpg"), format!("{n:05}{}", "x".repeat(n)));
    }
    let mut child = place.omma(&["index", "album"]).stdout(Stdio::null()).spawn().unwrap();
    while place.server.state.lock().store.count() < 100 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    place.put("000.jpg", b"other");
    assert!(place.ids().len() < 900, "it was too quick");
    tokio::task::spawn_blocking(move || child.wait().unwrap())
        .await
        .unwrap();
    for _ in 0..2 {
        let (report, code) = place.run(&["index", "album"]).await;
        assert_eq!(
            (some(&report, &["replaced", "conflicts"]), code),
            (json!([0, ["000.jpg"]]), Some(1)),
            "{report}"
        );
    }
    for (replaced, unchanged) in [(1, 899), (0, 900), (0, 900)] {
        let (report, _) = place.run(&["index", "album", "--replace"]).await;
        assert_eq!(
            some(&report, &["replaced", "unchanged"]),
            json!([replaced, unchanged]),
            "{report}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renumbered_pictures_keep_their_attributes() {
    let place = Place::new().await;
    let mut table = "id,color\n".to_owned();
    // More than one lookup has.
    for n in 1..=600 {
        place.write(&format!("{n:03}.jpg"), format!("{n:03}{}", "x".repeat(n % 50)));
        table += &format!("{n:03}.jpg,color {n}\n");
    }
    std::fs::write(place.disk.path().join("table.csv"), table).unwrap();
    place.run(&["index", "album", "--attributes", "table.csv"]).await;
    place.remove("001.jpg");
    (2..=600).for_each(|n| place.rename(&format!("album/{n:03}.jpg"), &format!("album/{:03}.jpg", n - 1)));
    let (report, _) = place.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        some(&report, &["replaced", "created", "deleted"]),
        json!([599, 0, 1]),
        "{report}"
    );
    for n in [1, 2, 249, 250, 251, 599] {
        assert_eq!(
            place.attribute(&format!("{n:03}.jpg"), "color").await,
            format!("color {}", n + 1)
        );
    }
    // And back, so that each takes the id of one that was sent before.
    (1..=599)
        .rev()
        .for_each(|n| place.rename(&format!("album/{n:03}.jpg"), &format!("album/{:03}.jpg", n + 1)));
    place.run(&["index", "album", "--prune"]).await;
    for n in [2, 250, 251, 252, 600] {
        assert_eq!(
            place.attribute(&format!("{n:03}.jpg"), "color").await,
            format!("color {n}")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_picture_gets_nothing_from_the_one_that_had_its_name() {
    let place = Place::new().await;
    place.folder("album/old");
    for name in ["IMG_1.jpg", "IMG_2.jpg", "IMG_3.jpg"] {
        place.write(name, name);
    }
    std::fs::write(
        place.disk.path().join("table.csv"),
        "id,who\nIMG_1.jpg,Ada\nIMG_2.jpg,Bob\nIMG_3.jpg,Cy\n",
    )
    .unwrap();
    place.run(&["index", "album", "--attributes", "table.csv"]).await;
    // The counter of a camera begins again; the second picture is edited, the third one by a program that keeps the
    // original.
    place.rename("album/IMG_1.jpg", "album/old/IMG_1.jpg");
    place.rename("album/IMG_3.jpg", "album/IMG_3.jpg_original");
    place.write("IMG_1.jpg", "another scene");
    for name in ["IMG_2.jpg", "IMG_3.jpg"] {
        place.write(name, format!("{name} new"));
    }
    place.run(&["index", "album"]).await;
    let mut who = Vec::new();
    for id in ["old/IMG_1.jpg", "IMG_1.jpg", "IMG_2.jpg", "IMG_3.jpg"] {
        who.push(place.attribute(id, "who").await);
    }
    assert_eq!(who, [json!("Ada"), Value::Null, json!("Bob"), json!("Cy")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_that_has_expired_is_not_stored_again() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        place.write(name, name);
    }
    let table = |until: &str| {
        let table = format!("id,until,taken\na.jpg,{until},2001-01-01\nb.jpg,2100-01-01,2001-01-01\n");
        std::fs::write(place.disk.path().join("table.csv"), table).unwrap();
    };
    place.run(&["index", "album"]).await;
    table("2001-01-01");
    place.run(&["index", "album", "--attributes", "table.csv"]).await;
    // Only now somebody says that images expire, and the server deletes one.
    place.server.state.lock().store.set_expiry("photos", "until");
    place
        .server
        .state
        .lock()
        .store
        .delete("photos", &["a.jpg".to_owned()])
        .unwrap();
    for _ in 0..3 {
        let (report, code) = place.run(&["index", "album"]).await;
        assert_eq!(
            (some(&report, &["created", "unchanged", "expired"]), code),
            (json!([0, 2, 1]), Some(0)),
            "{report}"
        );
    }
    place.rename("album", "moved");
    assert_eq!(place.run(&["index", "moved"]).await.0["expired"], 1);
    place.rename("moved", "album");
    let said = text(
        &finished(place.omma(&["index", "album", "--attributes", "table.csv"]))
            .await
            .stdout,
    );
    assert!(
        said.contains("expired or deleted, and not stored again: 1 image: a.jpg"),
        "{said}"
    );
    place.rename("album/a.jpg", "album/d.jpg");
    assert_eq!(place.run(&["index", "album"]).await.0["expired"], 1);
    // A later time or another picture makes it a new image.
    place.rename("album/d.jpg", "album/a.jpg");
    table("2100-01-01");
    assert_eq!(
        place.run(&["index", "album", "--attributes", "table.csv"]).await.0["created"],
        1
    );
    place
        .server
        .state
        .lock()
        .store
        .delete("photos", &["a.jpg".to_owned()])
        .unwrap();
    assert_eq!(
        place.run(&["index", "album"]).await.0["expired"],
        1,
        "another client may have set an earlier time"
    );
    assert_eq!(
        place.run(&["index", "album", "--include-expired"]).await.0["created"],
        1
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_part_of_a_folder_has_the_ids_of_the_whole() {
    let place = Place::new().await;
    place.folder("album/2024/may");
    for name in ["a.jpg", "2024/b.jpg", "2024/may/c.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    place.write("2024/b.jpg", "edited");
    for part in ["album/2024/b.jpg", "album/2024"] {
        let (report, code) = place.run(&["index", part]).await;
        assert_eq!((code, &report["created"]), (Some(0), &json!(0)), "{report}");
    }
    assert_eq!(place.ids(), set(&["a.jpg", "2024/b.jpg", "2024/may/c.jpg"]));
    place.remove("2024/b.jpg");
    place.run(&["index", "album/2024", "--prune"]).await;
    assert_eq!(place.ids(), set(&["a.jpg", "2024/may/c.jpg"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pictures_left_out_without_a_flag_make_the_run_fail() {
    let place = Place::new().await;
    place.write("video.mp4", "video");
    let mut command = place.omma(&["index", "album/video.mp4", "--exclude", "nothing"]);
    command.env("PATH", place.disk.path());
    let output = finished(command).await;
    let said = text(&output.stdout);
    let told = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(
        said.contains("needs ffmpeg") && told.contains("--exclude nothing matches nothing"),
        "{said}{told}"
    );
    // A run that stores nothing fails, whatever its flags.
    for more in [&[][..], &["--no-videos"], &["--keep-going"]] {
        let mut command = place.omma(&[&["index", "album"], more].concat());
        command.env("PATH", place.disk.path());
        assert_eq!(finished(command).await.status.code(), Some(1), "only videos, {more:?}");
    }

    place.remove("video.mp4");
    place.write("a.jpg", "aaaa");
    for (table, code) in [("id,n\nb.jpg,1\nc.jpg,2\n", 1), ("id,n\na.jpg,1\nc.jpg,2\n", 0)] {
        std::fs::write(place.disk.path().join("table.csv"), table).unwrap();
        let output = finished(place.omma(&["index", "album", "--attributes", "table.csv"])).await;
        let said = text(&output.stdout);
        assert_eq!(output.status.code(), Some(code), "{said}");
        let names_none = said.contains("2 ids with attributes, such as b.jpg: none names a picture");
        assert_eq!((names_none, place.ids().len()), (code == 1, 1), "{said}");
    }
}

/// Makes a video; `false` without ffmpeg.
pub(super) fn video(path: &Path, source: &[&str]) -> bool {
    let made = Command::new("ffmpeg")
        .args(["-y", "-v", "error", "-f", "lavfi", "-i"])
        .args(source)
        .arg(path)
        .status();
    let Ok(status) = made else { return false };
    assert!(status.success(), "ffmpeg {source:?}: {status}");
    age(path);
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shortened_video_loses_its_last_frames() {
    let place = Place::new().await;
    place.write("a.jpg", "aaaa");
    let path = place.disk.path().join("album/video.mp4");
    let long = "color=red:s=320x180:r=25:d=5[a];color=blue:s=320x180:r=25:d=2[b];[a][b]concat";
    if !video(&path, &[long, "-c:v", "mpeg4"]) {
        return omma_test_support::skip("ffmpeg");
    }
    // It has no pictures.
    assert!(video(&place.disk.path().join("album/sound.mp4"), &["sine=d=1"]));
    let (report, code) = place.run(&["index", "album"]).await;
    assert_eq!(
        (&report["created"], &report["no_pictures"], code),
        (&json!(3), &json!(1), Some(0)),
        "{report}"
    );
    assert!(video(&path, &["color=red:s=320x180:r=25:d=3", "-c:v", "mpeg4"]));
    // Its last frame goes with the video that had it: nobody has to prune.
    let (report, _) = place.run(&["index", "album"]).await;
    assert_eq!(some(&report, &["old_frames", "gone"]), json!([1, []]), "{report}");
    assert_eq!(place.ids(), set(&["a.jpg", "video.mp4#t=0.0"]));
    let (report, _) = place.run(&["index", "album"]).await;
    assert_eq!(
        (&report["unchanged"], &report["gone"]),
        (&json!(2), &json!([])),
        "{report}"
    );

    // Another camera numbers its videos alike.
    place.folder("other");
    std::fs::write(place.disk.path().join("other/b.jpg"), "bbbb").unwrap();
    assert!(video(
        &place.disk.path().join("other/video.mp4"),
        &["testsrc2=s=320x180:r=25:d=3", "-c:v", "mpeg4"]
    ));
    for (more, code) in [("--keep-going", 1), ("--no-videos", 0)] {
        let output = finished(place.omma(&["index", "other", more])).await;
        assert_eq!(output.status.code(), Some(code), "{more}: {}", text(&output.stdout));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_changes_are_looked_up() {
    let place = Place::new().await;
    for n in 0..600 {
        place.write(&format!("{n}.jpg"), format!("{n}{}", "x".repeat(n)));
    }
    place.write("damaged.jpg", "broken");
    place.run(&["index", "album"]).await;
    place.write("7.jpg", "changed");
    place.remove("damaged.jpg");
    let before = place.server.state.lock().looked_up;
    let (report, _) = place.run(&["index", "album"]).await;
    assert_eq!(
        some(&report, &["replaced", "unchanged", "gone"]),
        json!([1, 599, []]),
        "{report}"
    );
    let looked_up = place.server.state.lock().looked_up - before;
    assert!(looked_up < 10, "{looked_up}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watched_folder_names_what_is_still_written() {
    let place = Place::new().await;
    std::fs::write(place.disk.path().join("album/a.jpg"), "aaaa").unwrap();
    let mut command = place.omma(&["index", "album", "--watch=100ms"]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let said: Vec<String> =
        tokio::task::block_in_place(|| lines.take_while(|line| !line.starts_with("Watching")).collect());
    signal(&child, "-INT");
    child.wait().unwrap();
    let said = said.join("\n");
    assert!(
        said.contains("1 file that may still be written") && !said.contains("There are no pictures"),
        "{said}"
    );
}
