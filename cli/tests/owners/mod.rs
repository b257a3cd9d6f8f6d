//! Whose image is it? Without a record that says so, `omma index` keeps the image and names the flag that decides.

use std::os::unix::fs::{PermissionsExt, symlink};

use omma_client::attributes::integer;
use omma_client::image_from_content;
use omma_client::proto::NewImage;

use super::folders::{set, video};
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_folder_gets_its_images_with_a_flag() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg", "d.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    place.remove("b.jpg");
    place.rename("album", "pictures");
    // This may as well be a selection of copies, while the disk with the album is unplugged.
    assert_eq!(place.run(&["index", "pictures", "--prune"]).await.0["deleted"], 0);
    std::fs::remove_file(place.disk.path().join("pictures/c.jpg")).unwrap();
    std::fs::write(place.disk.path().join("pictures/a.jpg"), "edited").unwrap();
    let output = finished(place.omma(&["index", "pictures", "--prune"])).await;
    let said = text(&output.stdout);
    assert_eq!(
        (
            output.status.code(),
            place.ids().len(),
            said.matches("--moved-from").count()
        ),
        (Some(1), 4, 2),
        "{said}"
    );
    let (report, code) = place
        .run(&["index", "pictures", "--prune", "--moved-from", "album/"])
        .await;
    assert_eq!(
        (&report["replaced"], code, place.ids()),
        (&json!(1), Some(0), set(&["a.jpg", "d.jpg"])),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_folder_that_loses_a_picture_deletes_its_image() {
    let place = Place::new().await;
    let other = place.folder("other");
    for name in ["logo.jpg", "a.jpg"] {
        place.write(name, name);
        std::fs::write(other.join(name), name).unwrap();
    }
    for folder in ["album", "other"] {
        place.run(&["index", folder]).await;
    }
    for (folder, deleted) in [("album", 0), ("other", 1)] {
        std::fs::remove_file(place.disk.path().join(folder).join("logo.jpg")).unwrap();
        assert_eq!(
            place.run(&["index", folder, "--prune"]).await.0["deleted"],
            deleted,
            "{folder}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_machine_replaces_edited_pictures_only_with_a_flag() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    place.write("b.jpg", "b.jpg, edited");
    std::fs::remove_dir_all(place.disk.path().join("cache")).unwrap();
    let output = finished(place.omma(&["index", "album"])).await;
    let why = text(&output.stderr);
    assert!(
        output.status.code() == Some(1) && why.contains("such as b.jpg") && why.contains("--replace"),
        "{why}"
    );
    assert_eq!(place.run(&["index", "album", "--replace"]).await.0["replaced"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_of_the_same_name_on_another_server_is_another_folder() {
    let place = Place::new().await;
    let old = Web::start().await;
    let new = Web::start().await;
    for name in ["a.jpg", "b.jpg"] {
        old.put(&format!("photos/2024/{name}"), name);
    }
    index_bucket(&place, &old).await;
    new.put("photos/2024/a.jpg", "another picture");
    let rejection = async || text(&finished(bucket_command(&place, &new, &["--prune"])).await.stderr);
    assert!(rejection().await.contains("Nothing was sent") && place.ids().len() == 2);
    let report = index_bucket_with(&place, &new, &["--moved-from", &old.url("photos/2024")]).await;
    assert_eq!(some(&report, &["replaced", "gone"]), json!([1, ["b.jpg"]]), "{report}");

    new.truncate_lists();
    let why = rejection().await;
    assert!(why.contains("incomplete") && place.ids().len() == 2, "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_from_a_pipe_deletes_nothing() {
    let place = Place::new().await;
    let mut command = place.omma(&["index", "--urls", "/dev/stdin", "--prune"]);
    command.stdin(Stdio::piped());
    let output = finished(command).await;
    assert!(
        output.status.code() == Some(2) && text(&output.stderr).contains("pipe"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hidden_pictures_that_were_indexed_by_name_stay_while_they_exist() {
    let place = Place::new().await;
    place.folder("album/.drafts");
    for name in ["a.jpg", "b.jpg", ".c.jpg", ".drafts/d.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    place.run(&["index", "album/.c.jpg", "album/.drafts/d.jpg"]).await;
    assert_eq!(
        (
            &place.run(&["index", "album", "--prune"]).await.0["deleted"],
            place.ids().len()
        ),
        (&json!(0), 4)
    );
    place.remove(".c.jpg");
    place.run(&["index", "album", "--prune", "--exclude", ".drafts"]).await;
    assert_eq!(place.ids(), set(&["a.jpg", "b.jpg"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_undoes_no_write_of_another_client() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    place.write("new.jpg", "ours");
    let priced = NewImage {
        attributes: [("price".to_owned(), integer(7))].into(),
        ..image_from_content("a.jpg", &b"a.jpg"[..])
    };
    place.server.state.lock().faults.meanwhile = vec![priced, image_from_content("new.jpg", &b"theirs"[..])];
    let (report, code) = place.run(&["index", "album", "--reencode"]).await;
    assert_eq!(
        (some(&report, &["reencoded", "conflicts"]), code),
        (json!([2, ["new.jpg"]]), Some(1)),
        "{report}"
    );
    assert_eq!(place.attribute("a.jpg", "price").await, 7);
    let stored = place
        .server
        .state
        .lock()
        .store
        .image("photos", "new.jpg", false)
        .unwrap()
        .unwrap();
    assert_eq!(stored.content_digest, blake3::hash(b"theirs").as_bytes());

    place.remove("b.jpg");
    place.server.state.lock().faults.meanwhile = vec![image_from_content("b.jpg", &b"theirs"[..])];
    assert_eq!(
        (
            &place.run(&["index", "album", "--prune"]).await.0["deleted"],
            place.ids().len()
        ),
        (&json!(0), 3)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_record_may_have_any_image() {
    let place = Place::new().await;
    std::fs::write(place.folder("other").join("logo.jpg"), "logo.jpg").unwrap();
    place.run(&["index", "other"]).await;
    let files = walkdir::WalkDir::new(place.disk.path().join("cache"))
        .into_iter()
        .flatten();
    let record = files
        .filter(|entry| entry.file_type().is_file() && entry.file_name() != ".lock")
        .last()
        .unwrap()
        .into_path();
    let whole = std::fs::read_to_string(&record).unwrap();
    for name in ["logo.jpg", "a.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    let first_lines: String = whole.split_inclusive('\n').take(4).collect();
    for damaged in [String::new(), first_lines, whole.replace("logo.jpg", "lego.jpg")] {
        std::fs::write(&record, damaged).unwrap();
        place.remove("logo.jpg");
        let why = text(&finished(place.omma(&["index", "album", "--prune"])).await.stderr);
        assert!(
            place.ids().len() == 2 && why.contains(record.to_str().unwrap()),
            "{why}"
        );
        place.write("logo.jpg", "logo.jpg");
        place.run(&["index", "album"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attributes_wait_for_a_file_that_may_be_in_a_forbidden_folder() {
    let Some(words) = model::indexer::without_privileges() else {
        return omma_test_support::skip("permissions");
    };
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg", "plain.jpg"] {
        place.write(name, name);
    }
    std::fs::write(place.disk.path().join("table.csv"), "id,price\na.jpg,7\n").unwrap();
    place.run(&["index", "album", "--attributes", "table.csv"]).await;
    let private = place.folder("album/private");
    place.rename("album/a.jpg", "album/private/a.jpg");
    place.remove("plain.jpg");
    for (mode, a) in [(0, "a.jpg"), (0o755, "private/a.jpg")] {
        std::fs::set_permissions(&private, PermissionsExt::from_mode(mode)).unwrap();
        let plain = place.omma(&["index", "album", "--prune"]);
        let mut command = Command::new("env");
        command
            .args(words)
            .arg(plain.get_program())
            .args(plain.get_args())
            .current_dir(place.disk.path());
        command.envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?))));
        finished(command).await;
        assert_eq!(
            (place.ids(), place.attribute(a, "price").await),
            (set(&[a, "b.jpg", "c.jpg"]), json!(7))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edited_file_keeps_its_attributes_whatever_gets_its_old_size_and_time() {
    for (other, edited) in [("aaaaaaaa", "aaaaaaaaa"), ("mmmmmmmm", "zzzzzzzzz")] {
        let place = Place::new().await;
        let album = place.disk.path().join("album");
        place.write("a.jpg", "aaaaaaaa");
        std::fs::write(place.disk.path().join("table.csv"), "id,price\na.jpg,7\n").unwrap();
        place.run(&["index", "album", "--attributes", "table.csv"]).await;
        let time = album.join("a.jpg").metadata().unwrap().modified().unwrap();
        place.write("other.jpg", other);
        std::fs::File::options()
            .append(true)
            .open(album.join("other.jpg"))
            .unwrap()
            .set_modified(time)
            .unwrap();
        place.write("a.jpg", edited);
        place.run(&["index", "album"]).await;
        assert_eq!(place.attribute("a.jpg", "price").await, 7, "{other}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_way_of_moving_a_file_loses_its_attributes() {
    for way in ["link", "broken link", "copy", "subfolder"] {
        let place = Place::new().await;
        let album = place.disk.path().join("album");
        place.folder("album/2024");
        for name in ["2024/a.jpg", "2024/b.jpg", "c.jpg"] {
            place.write(name, name);
        }
        std::fs::write(place.disk.path().join("table.csv"), "id,price\n2024/a.jpg,7\n").unwrap();
        place.run(&["index", "album", "--attributes", "table.csv"]).await;
        if way == "link" {
            place.rename("album/2024", "album/new");
            symlink("new", album.join("2024")).unwrap();
            place.run(&["index", "album", "--prune"]).await;
            assert!(place.ids().contains("2024/b.jpg"), "its file exists");
            place.remove("2024");
        } else {
            place.folder("album/new");
            if way == "copy" {
                place.write("new/a.jpg", "2024/a.jpg");
                place.run(&["index", "album"]).await;
            }
            place.rename("album/2024/a.jpg", "album/new/a.jpg");
            if way == "broken link" {
                symlink("nowhere", album.join("20")).unwrap();
            }
            place
                .run(&[
                    "index",
                    if way == "subfolder" { "album/2024" } else { "album" },
                    "--prune",
                ])
                .await;
        }
        place.run(&["index", "album", "--prune"]).await;
        let id = if way == "copy" { "2024/a.jpg" } else { "new/a.jpg" };
        assert_eq!(place.attribute(id, "price").await, 7, "{way}");
        assert_eq!(place.ids().len(), if way == "copy" { 4 } else { 3 }, "{way}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_video_touches_only_its_own_frames() {
    let place = Place::new().await;
    let scenes = |path: &str, second: &str| {
        let source = format!("color=red:s=64x64:r=5:d=2[a];{second}[b];[a][b]concat");
        video(&place.disk.path().join(path), &[&source, "-c:v", "mpeg4"])
    };
    for name in ["clip.mp4#t=12.0.jpg", "clip.mp4#t=12.0", "clip.mp4#t=0.0"] {
        place.write(name, [b"\xFF\xD8\xFF", name.as_bytes()].concat());
    }
    place.run(&["index", "album"]).await;
    if !scenes("album/clip.mp4", "color=blue:s=64x64:r=5:d=2") {
        return omma_test_support::skip("ffmpeg");
    }
    let (report, _) = place.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        (some(&report, &["created", "replaced"]), place.ids().len()),
        (json!([2, 0]), 5),
        "{report}"
    );

    // A copy of the video has the same frames. Another video only begins alike.
    let ids = place.ids();
    let other = place.folder("other");
    std::fs::copy(place.disk.path().join("album/clip.mp4"), other.join("clip.mp4")).unwrap();
    let (report, code) = place.run(&["index", "other"]).await;
    assert_eq!((&report["unchanged"], code), (&json!(2), Some(0)), "{report}");
    assert!(scenes("other/clip.mp4", "testsrc=s=64x64:r=5:d=6"));
    let (report, code) = place.run(&["index", "other", "--prune"]).await;
    assert_eq!(
        (&report["conflicts"], code, place.ids()),
        (&json!(["clip.mp4"]), Some(1), ids),
        "{report}"
    );
    assert_eq!(place.run(&["index", "other", "--replace"]).await.0["replaced"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_image_stays_away_after_runs_that_did_not_see_its_file() {
    let place = Place::new().await;
    place.folder("album/usb");
    for name in ["a.jpg", "usb/b.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album"]).await;
    place.server.state.lock().store.set_expiry("photos", "until");
    place
        .server
        .state
        .lock()
        .store
        .delete("photos", &["usb/b.jpg".to_owned()])
        .unwrap();
    let created = async || place.run(&["index", "album"]).await.0["created"].clone();
    place.run(&["index", "album", "--exclude", "usb"]).await;
    assert_eq!(created().await, 0, "after --exclude");
    // The last run takes the file for deleted, and forgets it.
    for (has_mount_point, flags, comes_back) in [(true, &["--prune"][..], 0), (false, &[], 0), (false, &["--prune"], 1)]
    {
        place.rename("album/usb", "away");
        if has_mount_point {
            place.folder("album/usb");
        }
        place.run(&[&["index", "album"], flags].concat()).await;
        place.rename("away", "album/usb");
        assert_eq!(created().await, comes_back, "{has_mount_point} {flags:?}");
    }
}
