//! Tests image ownership: `omma index` only replaces or deletes images that its record attributes to the folder, and
//! otherwise names the flag that overrides this.

use std::os::unix::fs::{PermissionsExt, symlink};

use omma_client::attributes::integer;
use omma_client::image_from_content;
use omma_client::proto::NewImage;

use super::folders::{create_video, id_set};
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moved_from_transfers_ownership() {
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg", "d.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;

    fixture.remove("b.jpg");
    fixture.rename("album", "renamed");
    // The new folder could also be a partial copy, while the original's disk is unmounted.
    assert_eq!(fixture.run(&["index", "renamed", "--prune"]).await.0["deleted"], 0);
    std::fs::remove_file(fixture.disk.path().join("renamed/c.jpg")).unwrap();
    std::fs::write(fixture.disk.path().join("renamed/a.jpg"), "edited").unwrap();
    let output = run_to_completion(fixture.omma(&["index", "renamed", "--prune"])).await;
    let stdout = text(&output.stdout);
    assert_eq!(
        (
            output.status.code(),
            fixture.ids().len(),
            stdout.matches("--moved-from").count()
        ),
        (Some(1), 4, 2),
        "{stdout}"
    );

    let (report, code) = fixture
        .run(&["index", "renamed", "--prune", "--moved-from", "album/"])
        .await;
    assert_eq!(
        (&report["replaced"], code, fixture.ids()),
        (&json!(1), Some(0), id_set(&["a.jpg", "d.jpg"])),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_folder_that_loses_an_image_deletes_its_image() {
    let fixture = Fixture::new().await;
    let other = fixture.folder("other");
    for name in ["logo.jpg", "a.jpg"] {
        fixture.write(name, name);
        std::fs::write(other.join(name), name).unwrap();
    }
    for folder in ["album", "other"] {
        fixture.run(&["index", folder]).await;
    }
    for (folder, deleted) in [("album", 0), ("other", 1)] {
        std::fs::remove_file(fixture.disk.path().join(folder).join("logo.jpg")).unwrap();
        assert_eq!(
            fixture.run(&["index", folder, "--prune"]).await.0["deleted"],
            deleted,
            "{folder}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_machine_replaces_edited_images_only_with_a_flag() {
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;

    fixture.write("b.jpg", "b.jpg, edited");
    std::fs::remove_dir_all(fixture.disk.path().join("cache")).unwrap();
    let output = run_to_completion(fixture.omma(&["index", "album"])).await;
    let stderr = text(&output.stderr);
    assert!(
        output.status.code() == Some(1) && stderr.contains("such as b.jpg") && stderr.contains("--replace"),
        "{stderr}"
    );
    assert_eq!(fixture.run(&["index", "album", "--replace"]).await.0["replaced"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_of_the_same_name_on_another_server_is_another_folder() {
    let fixture = Fixture::new().await;
    let old = WebServer::start().await;
    let new = WebServer::start().await;
    for name in ["a.jpg", "b.jpg"] {
        old.put(&format!("photos/2024/{name}"), name);
    }
    index_bucket(&fixture, &old).await;
    new.put("photos/2024/a.jpg", "another picture");
    let rejection = async || {
        text(
            &run_to_completion(bucket_command(&fixture, &new, &["--prune"]))
                .await
                .stderr,
        )
    };
    assert!(rejection().await.contains("Nothing was sent") && fixture.ids().len() == 2);
    let report = index_bucket_with(&fixture, &new, &["--moved-from", &old.url("photos/2024")]).await;
    assert_eq!(
        select_fields(&report, &["replaced", "missing"]),
        json!([1, ["b.jpg"]]),
        "{report}"
    );

    new.truncate_lists();
    let stderr = rejection().await;
    assert!(stderr.contains("incomplete") && fixture.ids().len() == 2, "{stderr}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_from_a_pipe_deletes_nothing() {
    let fixture = Fixture::new().await;
    let mut command = fixture.omma(&["index", "--urls", "/dev/stdin", "--prune"]);
    command.stdin(Stdio::piped());
    let output = run_to_completion(command).await;
    assert!(
        output.status.code() == Some(2) && text(&output.stderr).contains("pipe"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hidden_images_that_were_indexed_by_name_stay_while_they_exist() {
    let fixture = Fixture::new().await;
    fixture.folder("album/.drafts");
    for name in ["a.jpg", "b.jpg", ".c.jpg", ".drafts/d.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;
    fixture.run(&["index", "album/.c.jpg", "album/.drafts/d.jpg"]).await;
    assert_eq!(
        (
            &fixture.run(&["index", "album", "--prune"]).await.0["deleted"],
            fixture.ids().len()
        ),
        (&json!(0), 4)
    );
    fixture.remove(".c.jpg");
    fixture
        .run(&["index", "album", "--prune", "--exclude", ".drafts"])
        .await;
    assert_eq!(fixture.ids(), id_set(&["a.jpg", "b.jpg"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_undoes_no_write_of_another_client() {
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;

    fixture.write("new.jpg", "ours");
    let priced = NewImage {
        attributes: [("price".to_owned(), integer(7))].into(),
        ..image_from_content("a.jpg", &b"a.jpg"[..])
    };
    fixture.server.state.lock().faults.concurrent_writes = vec![priced, image_from_content("new.jpg", &b"theirs"[..])];
    let (report, code) = fixture.run(&["index", "album", "--reencode"]).await;
    assert_eq!(
        (select_fields(&report, &["reencoded", "conflicts"]), code),
        (json!([2, ["new.jpg"]]), Some(1)),
        "{report}"
    );
    assert_eq!(fixture.attribute("a.jpg", "price").await, 7);
    let stored = fixture
        .server
        .state
        .lock()
        .store
        .image("photos", "new.jpg", false)
        .unwrap()
        .unwrap();
    assert_eq!(stored.content_digest, blake3::hash(b"theirs").as_bytes());

    fixture.remove("b.jpg");
    fixture.server.state.lock().faults.concurrent_writes = vec![image_from_content("b.jpg", &b"theirs"[..])];
    assert_eq!(
        (
            &fixture.run(&["index", "album", "--prune"]).await.0["deleted"],
            fixture.ids().len()
        ),
        (&json!(0), 3)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_record_of_another_folder_prevents_pruning() {
    let fixture = Fixture::new().await;
    std::fs::write(fixture.folder("other").join("logo.jpg"), "logo.jpg").unwrap();
    fixture.run(&["index", "other"]).await;
    let files = walkdir::WalkDir::new(fixture.disk.path().join("cache"))
        .into_iter()
        .flatten();
    let record = files
        .filter(|entry| entry.file_type().is_file() && entry.file_name() != ".lock")
        .last()
        .unwrap()
        .into_path();
    let original = std::fs::read_to_string(&record).unwrap();
    for name in ["logo.jpg", "a.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;

    let first_lines: String = original.split_inclusive('\n').take(4).collect();
    for damaged in [String::new(), first_lines, original.replace("logo.jpg", "lego.jpg")] {
        std::fs::write(&record, damaged).unwrap();
        fixture.remove("logo.jpg");
        let stderr = text(
            &run_to_completion(fixture.omma(&["index", "album", "--prune"]))
                .await
                .stderr,
        );
        assert!(
            fixture.ids().len() == 2 && stderr.contains(record.to_str().unwrap()),
            "{stderr}"
        );
        fixture.write("logo.jpg", "logo.jpg");
        fixture.run(&["index", "album"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attributes_survive_a_move_to_an_unreadable_folder() {
    let Some(args) = model::indexer::without_privileges() else {
        return omma_test_support::skip("permissions");
    };
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg", "plain.jpg"] {
        fixture.write(name, name);
    }
    std::fs::write(fixture.disk.path().join("table.csv"), "id,price\na.jpg,7\n").unwrap();
    fixture.run(&["index", "album", "--attributes", "table.csv"]).await;

    let private = fixture.folder("album/private");
    fixture.rename("album/a.jpg", "album/private/a.jpg");
    fixture.remove("plain.jpg");
    for (mode, ids) in [
        (0, &["b.jpg", "c.jpg"][..]),
        (0o755, &["b.jpg", "c.jpg", "private/a.jpg"]),
    ] {
        std::fs::set_permissions(&private, PermissionsExt::from_mode(mode)).unwrap();
        let base_command = fixture.omma(&["index", "album", "--prune"]);
        let mut command = Command::new("env");
        command
            .args(args)
            .arg(base_command.get_program())
            .args(base_command.get_args())
            .current_dir(fixture.disk.path());
        command.envs(base_command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        run_to_completion(command).await;
        assert_eq!(fixture.ids(), id_set(ids));
    }
    assert_eq!(fixture.attribute("private/a.jpg", "price").await, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attributes_follow_the_content_and_not_the_stamp_or_a_similar_look() {
    for (other, edited, prices) in [
        ("aaaaaaaa", "aaaaaaaaa", json!([null, 7])),
        ("mmmmmmmm", "zzzzzzzzz", json!([7, null])),
    ] {
        let fixture = Fixture::new().await;
        let album = fixture.disk.path().join("album");
        fixture.write("a.jpg", "aaaaaaaa");
        std::fs::write(fixture.disk.path().join("table.csv"), "id,price\na.jpg,7\n").unwrap();
        fixture.run(&["index", "album", "--attributes", "table.csv"]).await;

        let time = album.join("a.jpg").metadata().unwrap().modified().unwrap();
        fixture.write("other.jpg", other);
        std::fs::File::options()
            .append(true)
            .open(album.join("other.jpg"))
            .unwrap()
            .set_modified(time)
            .unwrap();
        fixture.write("a.jpg", edited);
        fixture.run(&["index", "album"]).await;
        let price = async |id| fixture.attribute(id, "price").await;
        assert_eq!(
            json!([price("a.jpg").await, price("other.jpg").await]),
            prices,
            "{other}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_way_of_moving_a_file_loses_its_attributes() {
    for scenario in ["link", "broken link", "copy", "subfolder"] {
        let fixture = Fixture::new().await;
        let album = fixture.disk.path().join("album");
        fixture.folder("album/2024");
        for name in ["2024/a.jpg", "2024/b.jpg", "c.jpg"] {
            fixture.write(name, name);
        }
        std::fs::write(fixture.disk.path().join("table.csv"), "id,price\n2024/a.jpg,7\n").unwrap();
        fixture.run(&["index", "album", "--attributes", "table.csv"]).await;
        if scenario == "link" {
            fixture.rename("album/2024", "album/new");
            symlink("new", album.join("2024")).unwrap();
            fixture.run(&["index", "album", "--prune"]).await;
            assert!(fixture.ids().contains("2024/b.jpg"), "its file exists");
            fixture.remove("2024");
        } else {
            fixture.folder("album/new");
            if scenario == "copy" {
                fixture.write("new/a.jpg", "2024/a.jpg");
                fixture.run(&["index", "album"]).await;
            }
            fixture.rename("album/2024/a.jpg", "album/new/a.jpg");
            if scenario == "broken link" {
                symlink("nowhere", album.join("20")).unwrap();
            }
            fixture
                .run(&[
                    "index",
                    if scenario == "subfolder" { "album/2024" } else { "album" },
                    "--prune",
                ])
                .await;
        }
        fixture.run(&["index", "album", "--prune"]).await;
        let id = if scenario == "copy" { "2024/a.jpg" } else { "new/a.jpg" };
        assert_eq!(fixture.attribute(id, "price").await, 7, "{scenario}");
        assert_eq!(
            fixture.ids().len(),
            if scenario == "copy" { 4 } else { 3 },
            "{scenario}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_video_touches_only_its_own_frames() {
    let fixture = Fixture::new().await;
    let scenes = |path: &str, second: &str| {
        let source = format!("color=red:s=64x64:r=5:d=2[a];{second}[b];[a][b]concat");
        create_video(&fixture.disk.path().join(path), &[&source, "-c:v", "mpeg4"])
    };
    for name in ["clip.mp4#t=12.0.jpg", "clip.mp4#t=12.0", "clip.mp4#t=0.0"] {
        fixture.write(name, [b"\xFF\xD8\xFF", name.as_bytes()].concat());
    }
    fixture.run(&["index", "album"]).await;
    if !scenes("album/clip.mp4", "color=blue:s=64x64:r=5:d=2") {
        return omma_test_support::skip("ffmpeg");
    }
    let (report, _) = fixture.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        (select_fields(&report, &["created", "replaced"]), fixture.ids().len()),
        (json!([2, 0]), 5),
        "{report}"
    );

    // A copy of the video has the same frames. A different video only shares the first one.
    let ids = fixture.ids();
    let other = fixture.folder("other");
    std::fs::copy(fixture.disk.path().join("album/clip.mp4"), other.join("clip.mp4")).unwrap();
    let (report, code) = fixture.run(&["index", "other"]).await;
    assert_eq!((&report["unchanged"], code), (&json!(2), Some(0)), "{report}");
    assert!(scenes("other/clip.mp4", "testsrc=s=64x64:r=5:d=6"));
    let (report, code) = fixture.run(&["index", "other", "--prune"]).await;
    assert_eq!(
        (&report["conflicts"], code, fixture.ids()),
        (&json!(["clip.mp4"]), Some(1), ids),
        "{report}"
    );
    assert_eq!(fixture.run(&["index", "other", "--replace"]).await.0["replaced"], 1);
}
