//! Tests archives and multi-page files. Their images are created, updated and deleted along with the file.

use std::io::{Cursor, Write};

use anyhow::{Result, ensure};
use serde_json::json;

use super::sample_jpeg;
use crate::home::Home;

fn tar(members: &[(&str, &[u8])]) -> Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in members {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, *content)?;
    }
    Ok(archive.into_inner()?)
}

fn zip(members: &[(&str, &[u8])]) -> Result<Vec<u8>> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in members {
        archive.start_file(*name, zip::write::SimpleFileOptions::default())?;
        archive.write_all(content)?;
    }
    Ok(archive.finish()?.into_inner())
}

fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

fn tiff(pages: &[u8]) -> Result<Vec<u8>> {
    let mut file = Cursor::new(Vec::new());
    let mut encoder = tiff::encoder::TiffEncoder::new(&mut file)?;
    for page in pages {
        let pixels = omma_integration_tests::images::draw((*page).into(), 120, 90);
        encoder.write_image::<tiff::encoder::colortype::RGB8>(120, 90, pixels.as_raw())?;
    }
    Ok(file.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_pages_follow_their_files() -> Result<()> {
    let home = Home::start("archives").await?;
    let one = sample_jpeg(1)?;
    let two = sample_jpeg(2)?;
    let three = sample_jpeg(3)?;
    let sidecar = br#"{"likes": 3, "tags": ["a"], "nothing": null, "omma.file": 1}"#;
    let archive = tar(&[
        ("1.json", sidecar),
        ("1.jpg", &one),
        ("1.txt", b"A cat\n"),
        ("2.jpg", &two),
        ("2.cls", b"7"),
    ])?;
    home.write("in/0.tar.gz", gzip(&archive)?)?;
    home.write(
        "in/a.zip",
        zip(&[
            ("x/3.jpg", &three),
            ("__MACOSX/._3.jpg", b""),
            ("../up", &one),
            ("in.zip", b""),
        ])?,
    )?;
    home.write("in/scan.tif", tiff(&[1, 2, 3])?)?;
    home.write("in/single.tif", tiff(&[4])?)?;
    home.expect_success("index in", "All 8 images are in photos: 8 new")?;

    let expected = json!({ "archive": "0.tar.gz", "caption": "A cat", "likes": 3, "tags": ["a"] });
    ensure!(
        home.image("0.tar.gz#1.jpg")?["attributes"] == expected && home.ids("class = 7").await? == ["0.tar.gz#2.jpg"]
    );
    ensure!(home.ids("pages = 3 and format = 'TIFF'").await? == ["scan.tif", "scan.tif#page=2", "scan.tif#page=3"]);
    home.expect_success("index in", "8 unchanged")?;
    home.expect_success("index in --check-all", "8 unchanged")?;

    // A truncated or partially written file must not cause any image to be pruned.
    let pages = tiff(&[1, 2, 3])?;
    for tenths in [0, 3, 6, 9] {
        let blocks = archive.len() / 512 * tenths / 10;
        for zeros in [0, 1 << 20] {
            home.write("in/0.tar.gz", [&archive[..512 * blocks], &vec![0; zeros]].concat())?;
            home.write("in/scan.tif", &pages[..pages.len() * tenths / 10])?;
            home.expect_failure("index in --prune", "cut off")?;
            ensure!(home.ids("").await?.len() == 8, "{tenths} tenths, and {zeros} zeros");
        }
    }

    home.write("in/scan.tif", &pages)?;
    home.write("in/0.tar.gz", tar(&[("2.jpg", &two)])?)?;
    home.expect_success("index in", "no longer in their archives, but still stored: 1 image")?;
    home.write("in/scan.tif", tiff(&[1])?)?;
    home.write("in/single.tif", tiff(&[4, 5])?)?;
    std::fs::rename(home.folder.join("in/a.zip"), home.folder.join("in/b.zip"))?;
    home.expect_success("index in --prune", "All 6 images")?;

    let remaining = home.ids("").await?;
    ensure!(
        remaining
            == [
                "0.tar.gz#2.jpg",
                "b.zip#../up",
                "b.zip#x/3.jpg",
                "scan.tif",
                "single.tif",
                "single.tif#page=2"
            ],
        "{remaining:?}"
    );
    ensure!(home.ids("archive = 'b.zip'").await?.len() == 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_members_support_sidecars_and_exclusions() -> Result<()> {
    let home = Home::start("members").await?;
    let one = sample_jpeg(1)?;
    let members: [(&str, &[u8]); 10] = [
        ("b(1).jpg", &one),
        ("at 10.00.jpg", &one),
        ("at 10.00.txt", b"first"),
        ("at 10.59.jpg", &one),
        ("at 10.59.json", br#"{"place.latitude": 1.5, "exif": "GPS"}"#),
        ("private/a.jpg", &one),
        ("@eaDir/a.jpg", &one),
        ("scan.tif", &tiff(&[1, 2])?),
        ("notes.md", b""),
        ("b.jpg(1).json", br#"{"photoTakenTime": {"timestamp": "1714566600"}}"#),
    ];
    home.write("in/t.tar", tar(&members)?)?;

    let output = home.expect_success("index in --exclude private", "All 4 images")?;
    ensure!(
        output.contains("pages after the first") && !output.contains("matches nothing"),
        "{output}"
    );
    ensure!(
        home.ids("exists(caption)").await? == ["t.tar#at 10.00.jpg"]
            && home.ids("year = 2024").await? == ["t.tar#b(1).jpg"]
    );
    ensure!(home.ids("exists(place.latitude) or exists(exif)").await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_bomb_fails_only_itself() -> Result<()> {
    let home = Home::start("bombs").await?;
    let mut header = tar::Header::new_gnu();
    header.set_size(1 << 40);
    header.set_path("zeros.bin")?;
    header.set_cksum();
    home.write(
        "pictures/data.tgz",
        [gzip(header.as_bytes())?, gzip(&[0; 1 << 20])?.repeat(500)].concat(),
    )?;
    header.set_entry_type(tar::EntryType::GNULongName);
    header.set_cksum();
    home.write(
        "pictures/name.tgz",
        [gzip(header.as_bytes())?, gzip(&[b'a'; 1 << 20])?.repeat(500)].concat(),
    )?;

    let output = home.expect_failure("index pictures", "6 new, 2 failed")?;
    ensure!(
        output.contains("2 images, such as data.tgz: cannot be read as an archive: it unpacks"),
        "{output}"
    );
    Ok(())
}
