//! Tests that a video or document is compared, hidden, counted and alerted on as one file, across shard groups.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use omma_common::ids::file_of;
use omma_integration_tests::images::{jpeg, scene};
use omma_test_support::documents::pdf;
use serde_json::{Value, json};

use crate::home::Home;

/// `Home` splits arguments at spaces, so filters have tabs.
const VISIBLE: &str = "--where not\tomma.duplicates.hidden=true";

/// Starts a server with three shard groups and an empty folder `files`.
async fn start(name: &str) -> Result<Home> {
    let home = Home::start_with(name, &["--groups=3"], &[]).await?;
    std::fs::create_dir(home.folder.join("files"))?;
    Ok(home)
}

fn has_ffmpeg() -> bool {
    let is_installed = Command::new("ffmpeg").arg("-version").output().is_ok();
    if !is_installed {
        omma_test_support::skip("ffmpeg");
    }
    is_installed
}

fn ffmpeg(home: &Home, arguments: &str) -> Result<()> {
    let mut command = Command::new("ffmpeg");
    command
        .args(["-v", "error"])
        .args(arguments.split(' '))
        .current_dir(&home.folder);
    ensure!(command.status()?.success(), "ffmpeg {arguments}");
    Ok(())
}

/// Writes a video that shows each of the `scenes` for two seconds.
fn write_video(home: &Home, name: &str, scenes: &[u64]) -> Result<()> {
    for (number, seed) in scenes.iter().enumerate() {
        std::fs::write(
            home.folder.join(format!("{name}-{number}.jpg")),
            jpeg(&scene(*seed), 95)?,
        )?;
    }
    let seconds = 2 * scenes.len();
    ffmpeg(
        home,
        &format!("-framerate 0.5 -i {name}-%d.jpg -t {seconds} -vf fps=10 -c:v mpeg4 -q:v 2 files/{name}"),
    )
}

/// Returns the content of a page that shows `text`.
fn page(text: &str) -> String {
    let shapes = "1 0 0 rg 10 8 50 30 re f 0 0 1 rg 80 15 25 25 re f 0 0.6 0 rg 130 5 60 12 re f 0 g";
    format!("{shapes} BT /F 14 Tf 10 75 Td (Annual report of Omma) Tj 0 -20 Td ({text}) Tj ET")
}

/// Returns a PDF whose pages differ only in their number, after a cover that is always the same.
fn document(title: &str) -> Vec<u8> {
    pdf(&[
        &page("Cover"),
        &page(&format!("{title} 2")),
        &page(&format!("{title} 3")),
    ])
}

/// Indexes the folder. Its files get an old time first, because one that has just changed is read again in any case.
fn index(home: &Home) -> Result<()> {
    for entry in std::fs::read_dir(home.folder.join("files"))? {
        std::fs::File::open(entry?.path())?.set_modified(UNIX_EPOCH + Duration::from_hours(1))?;
    }
    home.expect_success("index files", "").map(drop)
}

fn strings(list: &Value, name: &str) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items
        .map(|item| item[name].as_str().unwrap_or_default().to_owned())
        .collect()
}

/// Returns the IDs that `omma list --files` prints, and checks that `omma count --files` agrees.
fn list_files(home: &Home, filter: &str) -> Result<Vec<String>> {
    let ids = strings(&home.json(&format!("list --files {filter}"))?["images"], "id");
    assert_eq!(home.json(&format!("count --files {filter}"))?["image_count"], ids.len());
    Ok(ids)
}

fn visible_ids(home: &Home) -> Result<Vec<String>> {
    Ok(strings(&home.json(&format!("list {VISIBLE}"))?["images"], "id"))
}

/// Returns the visible files, and checks that searches, lists and listings of files agree on them.
fn visible_files(home: &Home, query_id: &str) -> Result<Vec<String>> {
    let files_of = |ids: &[String]| -> BTreeSet<String> { ids.iter().map(|id| file_of(id).to_owned()).collect() };
    let listed = files_of(&visible_ids(home)?);
    let hits = strings(
        &home.json(&format!("search --id {query_id} --frames -k 100"))?["hits"],
        "id",
    );
    assert_eq!(files_of(&hits), listed);

    let first_parts = list_files(home, VISIBLE)?;
    assert_eq!((first_parts.len(), &files_of(&first_parts)), (listed.len(), &listed));
    Ok(listed.into_iter().collect())
}

/// Runs a command that lists groups, and returns the file and the verdict of each member.
fn groups(home: &Home, command: &str) -> Result<Value> {
    let describe = |group: &Value| {
        let members = group["images"].as_array().into_iter().flatten();
        members
            .map(|image| json!([image["file_id"], image["verdict"]]))
            .collect::<Value>()
    };
    let listing = home.json(command)?;
    Ok(listing["groups"]
        .as_array()
        .into_iter()
        .flatten()
        .map(describe)
        .collect())
}

/// Returns the number of duplicates, and how many are hidden.
fn totals(home: &Home) -> Result<[u64; 2]> {
    let listing = home.json("duplicates list")?;
    let counts = listing["counts"].as_array().into_iter().flatten();
    Ok(["image_count", "hidden_count"].map(|name| counts.clone().filter_map(|count| count[name].as_u64()).sum()))
}

fn events(home: &Home, subscription: &str) -> Result<Value> {
    let (succeeded, stdout, stderr) = home.run(&format!("subscription follow {subscription} --no-wait"))?;
    ensure!(succeeded, "{stderr}");
    Ok(stdout
        .lines()
        .map(serde_json::from_str::<Value>)
        .collect::<Result<_, _>>()?)
}

fn rename(folder: &Path, from: &str, to: &str) -> Result<()> {
    Ok(std::fs::rename(folder.join(from), folder.join(to))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_a_video_form_one_group_and_are_hidden_as_a_whole() -> Result<()> {
    if !has_ffmpeg() {
        return Ok(());
    }
    let home = start("whole-videos").await?;
    let folder = home.folder.join("files");
    write_video(&home, "a.mp4", &[1, 2, 3])?;
    write_video(&home, "other.mp4", &[1, 4, 5])?;
    std::fs::copy(folder.join("a.mp4"), folder.join("a (1).mp4"))?;
    ffmpeg(
        &home,
        "-i files/a.mp4 -vf scale=iw*3/4:-2 -r 24 -c:v mpeg4 -q:v 4 files/a.mkv",
    )?;
    std::fs::write(folder.join("still.jpg"), jpeg(&scene(2), 95)?)?;
    index(&home)?;

    let expected = json!([[["a.mp4", "keep"], ["a (1).mp4", "redundant"], ["a.mkv", "review"]]]);
    assert_eq!(groups(&home, "duplicates")?, expected);
    assert_eq!(groups(&home, "duplicates list --kind similar-shot")?, json!([]));

    home.expect_success("duplicates hide --all", "Hid 1 image")?;
    home.expect_success("duplicates hide a.mkv", "")?;
    let query = "other.mp4#t=0.0";
    assert_eq!(visible_files(&home, query)?, ["a.mp4", "other.mp4", "still.jpg"]);
    assert_eq!(totals(&home)?, [2, 2]);
    home.expect_failure("duplicates hide a.mp4#t=2.0", "no visible copy")?;

    // The other hidden copy gets a new kept copy, and the representative counts as hidden.
    home.expect_success("duplicates keep a.mkv", "")?;
    home.expect_success("duplicates hide a.mp4#t=4.0", "")?;
    for command in ["duplicates list", "duplicates"] {
        home.expect_success(command, "")?;
        assert_eq!(visible_files(&home, query)?, ["a.mkv", "other.mp4", "still.jpg"]);
        assert_eq!(totals(&home)?, [2, 2]);
    }

    // A renamed copy stays hidden, until the kept one is deleted.
    rename(&folder, "a (1).mp4", "b.mp4")?;
    home.expect_success("index files --prune", "")?;
    assert_eq!(visible_files(&home, query)?, ["a.mkv", "other.mp4", "still.jpg"]);
    home.expect_success("delete -c photos --where video='a.mkv'", "")?;
    assert_eq!(
        visible_files(&home, query)?,
        ["a.mp4", "b.mp4", "other.mp4", "still.jpg"]
    );

    // Without its first frame, a video is listed by the next one.
    home.expect_success("delete -c photos a.mp4#t=0.0", "")?;
    let first_parts = ["a.mp4#t=2.0", "b.mp4#t=0.0", "other.mp4#t=0.0", "still.jpg"];
    assert_eq!(list_files(&home, VISIBLE)?, first_parts);
    assert_eq!(
        list_files(&home, "--where second>3")?,
        ["a.mp4#t=4.0", "b.mp4#t=4.0", "other.mp4#t=4.0"]
    );
    assert_eq!(
        strings(&home.json("duplicates")?["groups"][0]["images"], "id"),
        ["b.mp4#t=2.0", "a.mp4#t=2.0"]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn documents_are_compared_as_a_whole_and_their_pages_are_not_duplicates() -> Result<()> {
    let home = start("whole-documents").await?;
    let folder = home.folder.join("files");
    std::fs::write(folder.join("a.pdf"), document("Sales"))?;
    std::fs::write(folder.join("other.pdf"), document("Costs"))?;
    index(&home)?;
    let distinct_count =
        || -> Result<usize> { Ok(strings(&home.json("search --text report --distinct -k 100")?["hits"], "id").len()) };
    assert_eq!(groups(&home, "duplicates")?, json!([]));
    assert_eq!(groups(&home, "duplicates list --kind similar-shot")?, json!([]));
    assert_eq!(distinct_count()?, 6);

    // This copy has other bytes, and is found by a later scan.
    std::fs::write(
        folder.join("a2.pdf"),
        [document("Sales"), b"% saved again\n".to_vec()].concat(),
    )?;
    index(&home)?;
    let listing = home.json("duplicates")?;
    assert_eq!(listing["groups"].as_array().map(Vec::len), Some(1));
    let members = &listing["groups"][0]["images"];
    assert_eq!(strings(members, "file_id"), ["a.pdf", "a2.pdf"]);
    assert_eq!(members[1]["verdict"], "review");
    assert_eq!(distinct_count()?, 6);

    let all = ["a.pdf", "a2.pdf", "other.pdf"];
    let without_copy = ["a.pdf", "other.pdf"];
    for (decision, expected, group_count) in [
        ("hide a2.pdf", &without_copy[..], 1),
        ("unhide a2.pdf#page=3", &all, 1),
        ("hide a2.pdf#page=2", &without_copy, 1),
        ("separate a.pdf a2.pdf", &all, 0),
        ("reset a2.pdf#page=2", &all, 1),
    ] {
        home.expect_success(&format!("duplicates {decision}"), "")?;
        assert_eq!(visible_files(&home, "other.pdf")?, expected, "{decision}");
        assert_eq!(
            groups(&home, "duplicates")?.as_array().map(Vec::len),
            Some(group_count),
            "{decision}"
        );
    }

    home.expect_success("delete -c photos other.pdf", "")?;
    assert_eq!(list_files(&home, VISIBLE)?, ["a.pdf", "a2.pdf", "other.pdf#page=2"]);
    home.expect_failure("list --where not\tomma.first_of_file=true", "without `not`")?;
    for command in ["search --text report", "delete -c photos"] {
        home.expect_failure(
            &format!("{command} --where omma.first_of_file=true"),
            "only lists and counts",
        )?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_document_with_missing_pages_never_replaces_a_complete_copy() -> Result<()> {
    let home = start("incomplete-documents").await?;
    for name in ["a.pdf", "full.pdf", "full2.pdf"] {
        std::fs::write(home.folder.join("files").join(name), document("Sales"))?;
    }
    index(&home)?;
    home.expect_success("delete -c photos a.pdf#page=2 a.pdf#page=3", "")?;

    let expected = json!([[["full.pdf", "keep"], ["full2.pdf", "redundant"], ["a.pdf", "review"]]]);
    assert_eq!(groups(&home, "duplicates")?, expected);
    home.expect_success("duplicates hide --all", "Hid 1 image")?;
    home.expect_failure("duplicates hide full.pdf", "no visible copy")?;
    home.expect_success("duplicates hide a.pdf", "")?;
    assert_eq!(visible_ids(&home)?, ["full.pdf", "full.pdf#page=2", "full.pdf#page=3"]);

    home.expect_success("duplicates keep a.pdf", "")?;
    home.expect_success("delete -c photos full.pdf full.pdf#page=2 full.pdf#page=3", "")?;
    for command in ["duplicates list", "duplicates"] {
        home.expect_success(command, "")?;
        assert_eq!(
            visible_ids(&home)?,
            ["a.pdf", "full2.pdf", "full2.pdf#page=2", "full2.pdf#page=3"]
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_follow_the_listing_when_any_member_of_a_group_is_deleted_or_replaced() -> Result<()> {
    let home = start("duplicate-counts").await?;
    let folder = home.folder.join("files");
    for copy in ["", "2"] {
        std::fs::write(folder.join(format!("report{copy}.pdf")), document("Sales"))?;
        for (seed, name) in (1..).zip(["a", "b", "c", "d"]) {
            std::fs::write(folder.join(format!("{name}{copy}.jpg")), jpeg(&scene(seed), 95)?)?;
        }
    }
    // When `a.jpg` is deleted, this copy stays hidden behind `a2.jpg`.
    std::fs::copy(folder.join("a.jpg"), folder.join("a3.jpg"))?;
    index(&home)?;
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates hide a3.jpg b2.jpg c2.jpg d2.jpg report2.pdf", "")?;

    std::fs::write(folder.join("c.jpg"), jpeg(&scene(5), 95)?)?;
    for (command, group_count, expected) in [
        ("index files", 4, [5, 4]),
        ("delete -c photos a.jpg", 3, [3, 3]),
        ("delete -c photos b2.jpg", 2, [2, 2]),
        (
            "delete -c photos report.pdf report.pdf#page=2 report.pdf#page=3",
            1,
            [1, 1],
        ),
    ] {
        home.expect_success(command, "")?;
        let listed = groups(&home, "duplicates list")?;
        assert_eq!(listed.as_array().map(Vec::len), Some(group_count), "{command}");
        assert_eq!(totals(&home)?, expected, "{command}");
    }

    // Of two identical copies of lower quality, the remaining one is no longer identical to anything.
    for name in ["d-low.jpg", "d-low2.jpg"] {
        std::fs::write(folder.join(name), jpeg(&scene(4), 40)?)?;
        home.expect_success(&format!("index files/{name}"), "")?;
    }
    let kinds = |command| -> Result<[Value; 2]> {
        let listing = home.json(command)?;
        Ok([0, 1].map(|kind| listing["counts"][kind]["image_count"].clone()))
    };
    let [identical, same_image] = kinds("duplicates")?;
    assert_eq!(same_image, 1);
    home.expect_success("delete -c photos d-low.jpg", "Deleted 1 image")?;
    assert_eq!(
        kinds("duplicates list")?,
        [json!(identical.as_u64().map(|count| count - 1)), same_image]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn editing_a_document_or_its_kept_copy_unhides_all_of_its_pages() -> Result<()> {
    let home = start("edited-documents").await?;
    let folder = home.folder.join("files");
    let write = |name: &str, title: &str, end: &str| {
        std::fs::write(
            folder.join(name),
            pdf(&[&page(title), &page(&format!("{title} 2")), &page(end)]),
        )
    };
    for title in ["a", "b", "c"] {
        write(&format!("{title}.pdf"), title, title)?;
        write(&format!("{title}2.pdf"), title, title)?;
    }
    index(&home)?;
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates hide a2.pdf b2.pdf c2.pdf", "")?;
    assert_eq!(visible_ids(&home)?.len(), 3 * 3);

    // Edit a kept copy, a hidden one, and a hidden one that is also renamed.
    write("a.pdf", "a", "First edit")?;
    write("b2.pdf", "b", "Second edit")?;
    rename(&folder, "c2.pdf", "c3.pdf")?;
    write("c3.pdf", "c", "Third edit")?;
    index(&home)?;
    let mut ids = visible_ids(&home)?;
    ids.retain(|id| file_of(id) != "c2.pdf");
    assert_eq!(ids.len(), 6 * 3, "{ids:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn single_pages_are_copies_only_if_they_have_the_same_text() -> Result<()> {
    let home = start("single-pages").await?;
    for (name, total) in [("a.pdf", 18), ("b.pdf", 13), ("c.pdf", 13)] {
        let bytes = [pdf(&[&page(&format!("Total: {total}"))]), format!("% {name}\n").into()].concat();
        std::fs::write(home.folder.join("files").join(name), bytes)?;
    }
    index(&home)?;

    let listing = home.json("duplicates")?;
    assert_eq!(listing["groups"].as_array().map(Vec::len), Some(1));
    assert_eq!(strings(&listing["groups"][0]["images"], "id"), ["b.pdf", "c.pdf"]);
    assert_eq!(groups(&home, "duplicates list --kind similar-shot")?, json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_causes_one_alert_which_follows_its_renames() -> Result<()> {
    if !has_ffmpeg() {
        return Ok(());
    }
    let home = start("whole-alerts").await?;
    let folder = home.folder.join("files");
    home.expect_success("collection create -c photos", "")?;
    let later_or_photo = "page>1\tor\tnot\texists(page)";
    home.expect_success(
        &format!("subscription create once --once-per-file --where {later_or_photo}"),
        "",
    )?;
    home.expect_success(
        "subscription create moved --once-per-file --where id\tbegins\twith\t'new'",
        "",
    )?;
    home.expect_success("subscription create feed --report-removals", "")?;
    let alerts = |name| -> Result<Vec<String>> {
        let mut ids = strings(&events(&home, name)?, "image_id");
        ids.sort();
        Ok(ids)
    };

    write_video(&home, "a.mp4", &[1, 2, 3])?;
    std::fs::write(folder.join("b.pdf"), document("Sales"))?;
    std::fs::write(folder.join("c.jpg"), jpeg(&scene(4), 95)?)?;
    index(&home)?;
    let ids = alerts("once")?;
    assert_eq!(
        Vec::from_iter(ids.iter().map(|id| file_of(id))),
        ["a.mp4", "b.pdf", "c.jpg"]
    );
    assert_eq!(ids[0], "a.mp4#t=2.0");
    assert_eq!(alerts("feed")?.len(), 7);

    home.expect_success("update -c photos --all --set tag=x", "")?;
    for name in ["a.mp4", "b.pdf", "c.jpg"] {
        rename(&folder, name, &format!("new-{name}"))?;
    }
    // The old images are first marked as missing, and then deleted. The feed reports each step for each image.
    for (command, feed_event_count) in [("index files", 4 * 7), ("index files --prune=most", 5 * 7)] {
        home.expect_success(command, "")?;
        assert_eq!(
            alerts("once")?,
            Vec::from_iter(ids.iter().map(|id| format!("new-{id}")))
        );
        assert_eq!(
            alerts("moved")?.len(),
            3,
            "a file that matches only under its new name is reported"
        );
        assert_eq!(alerts("feed")?.len(), feed_event_count);
    }

    home.expect_success("delete -c photos new-c.jpg", "")?;
    for event in events(&home, "once")?.as_array().into_iter().flatten() {
        assert_eq!(event["image_deleted"] == true, event["image_id"] == "c.jpg", "{event}");
    }
    Ok(())
}
