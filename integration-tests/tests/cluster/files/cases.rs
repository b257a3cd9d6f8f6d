//! Regression tests with files that were once indexed incorrectly. The files that need a special encoder are in
//! the folder `cases`, and the others are generated.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::repository;
use omma_test_support::skip;

use super::generated_cases::{write_dated_photos, write_images, write_live_photos, write_webdataset};
use crate::home::Home;

/// The folder of a case, the query file, and the ID and minimum score of each expected hit.
type Case = (&'static str, &'static str, &'static [(&'static str, f64)]);

const CASES: [Case; 8] = [
    ("cr3-portrait-on-its-side", "IMG_0001.JPG", &[("IMG_0001.CR3", 0.97)]),
    ("jpeg-with-a-damaged-spot", "cup-whole.jpg", &[("cup.jpg", 0.95)]),
    ("pages-after-the-first", "cup.jpg", &[("three-pages.tif#page=3", 0.9)]),
    (
        "webp-orientation-ignored",
        "upright.jpg",
        &[("exif-with-prefix.webp", 0.96), ("plain-exif.webp", 0.96)],
    ),
    // These need libheif.
    ("avif-and-jpeg-xl", "cup.jpg", &[("cup.avif", 0.97)]),
    (
        "heic-422-and-444-called-damaged",
        "cup.jpg",
        &[("camera-422.hif", 0.97)],
    ),
    ("heic-contrast-too-high", "cup.jpg", &[("cup.heic", 0.99)]),
    ("heic-mirrored-upside-down", "upright.jpg", &[("selfie.heic", 0.97)]),
];

/// Starts a server whose working directory has a folder `cases`, with links to the cases in the repository.
async fn start(name: &str) -> Result<Home> {
    let home = Home::start(name).await?;
    let cases = home.folder.join("cases");
    std::fs::create_dir(&cases)?;
    for entry in std::fs::read_dir(repository().join("integration-tests/tests/cluster/files/cases"))? {
        let entry = entry?;
        std::os::unix::fs::symlink(entry.path(), cases.join(entry.file_name()))?;
    }
    Ok(home)
}

/// Indexes a folder of a case. Returns `false` if a required program or library is not installed.
fn index(home: &Home, case: &str, folder: &str) -> Result<bool> {
    let (succeeded, stdout, stderr) = home.run(&format!("index cases/{case}/{folder} -c {case}"))?;
    let requirements = [
        ("libheif: install it", "libheif"),
        ("needs ffmpeg", "ffmpeg"),
        ("need ffmpeg", "ffmpeg"),
    ];
    if let Some((_, requirement)) = requirements.iter().find(|(message, _)| stdout.contains(message)) {
        skip(requirement);
        return Ok(false);
    }
    ensure!(succeeded, "{case}: {stdout}{stderr}");
    Ok(true)
}

fn check_scores(home: &Home, (case, query, expected): Case) -> Result<()> {
    let response = home.json(&format!("search cases/{case}/{query} -c {case}"))?;
    for (id, min_score) in expected {
        let hit = response["hits"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|hit| hit["id"] == *id);
        ensure!(
            hit.and_then(|hit| hit["score"].as_f64()) >= Some(*min_score),
            "{case}: {id} in {}",
            response["hits"]
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn images_are_decoded_as_viewers_display_them() -> Result<()> {
    let home = start("images").await?;
    write_images(&home)?;
    for case in CASES {
        if !index(&home, case.0, "pictures")? {
            return Ok(());
        }
        check_scores(&home, case)?;
    }

    check_scores(
        &home,
        (
            "heic-422-and-444-called-damaged",
            "cat.jpg",
            &[("export-444.heic", 0.97)],
        ),
    )?;
    home.expect_success(
        "get grey-steps.heic -c heic-contrast-too-high --thumbnail steps.jpg",
        "HEIC",
    )?;

    let steps = image::open(home.folder.join("steps.jpg"))?.into_luma8();
    let bars = [0, 1, 2, 3, 4, 5, 6, 7].map(|n| steps.get_pixel((2 * n + 1) * steps.width() / 16, 9)[0]);
    ensure!(
        bars.iter()
            .zip([0, 8, 16, 64, 128, 235, 245, 255])
            .all(|(bar, expected)| bar.abs_diff(expected) <= 3),
        "{bars:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_heics_are_scaled_down() -> Result<()> {
    let home = start("large").await?;
    if index(&home, "heic-too-large", "pictures")? {
        home.expect_success("get 108-megapixels.heic -c heic-too-large", "11776x")?;
        let small = std::fs::read(home.folder.join("cases/heic-contrast-too-high/pictures/cup.heic"))?;
        home.write(
            "17-mib.heic",
            [&small[..], b"\x01\x10\0\x08free", &vec![0; 17 << 20]].concat(),
        )?;
        home.expect_success("index 17-mib.heic", "scaled down")?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_captions_and_videos_are_indexed() -> Result<()> {
    let home = start("others").await?;
    write_dated_photos(&home, "cases/no-filter-by-date-taken/pictures")?;
    home.expect_success("index cases/no-filter-by-date-taken/pictures", "2 new")?;
    for filter in [
        "taken >= 2024-01-01",
        "year = 2024 and exists(camera)",
        "folder = '2024'",
    ] {
        ensure!(home.ids(filter).await? == ["2024/cup.jpg"], "{filter}");
    }

    write_webdataset(&home, "cases/archives-called-no-pictures/shards/00000.tar")?;
    home.expect_success(
        "index cases/archives-called-no-pictures/shards",
        "2 images in 1 archive",
    )?;
    ensure!(home.ids("archive = '00000.tar' and exists(caption)").await?.len() == 2);

    if index(&home, "hdr-film-washed-out", "films")? {
        check_scores(&home, ("hdr-film-washed-out", "cup.jpg", &[("hdr10.mp4#t=0.0", 0.94)]))?;
        home.expect_success(
            "count -c hdr-film-washed-out --by omma.colors --where video='hdr10.mp4'",
            "red",
        )?;
        write_live_photos(&home, "cases/takeout-live-photos-twice/pictures")?;
        let report = home.json("index cases/takeout-live-photos-twice/pictures -c live")?;
        ensure!(
            report["created"] == 2 && report["skipped"][0].get("count").context("no skipped files")? == 2,
            "{report}"
        );
    }
    Ok(())
}
