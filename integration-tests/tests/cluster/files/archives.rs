//! Archives and files with pages: their pictures come, change and go with them.

use std::io::{Cursor, Write};

use anyhow::{Result, ensure};
use serde_json::json;

use super::picture;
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
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    packed.write_all(bytes)?;
    Ok(packed.finish()?)
}

fn tiff(pages: &[u8]) -> Result<Vec<u8>> {
    let mut file = Cursor::new(Vec::new());
    let mut encoder = tiff::encoder::TiffEncoder::new(&mut file)?;
    for page in pages {
        let pixels = omma_integration_tests::pictures::draw((*page).into(), 120, 90);
        encoder.write_image::<tiff::encoder::colortype::RGB8>(120, 90, pixels.as_raw())?;
    }
    Ok(file.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_pages_follow_their_files() -> Result<()> {
    let home = Home::start("archives").await?;
    let [one, two, three] = [picture(1)?, picture(2)?, picture(3)?];
    let about = br#"{"likes": 3, "tags": ["a"], "nothing": null, "omma.file": 1}"#;
    let shard = tar(&[
        ("1.json", about),
        ("1.jpg", &one),
        ("1.txt", b"A cat\n"),
        ("2.jpg", &two),
        ("2.cls", b"7"),
    ])?;
    home.write("in/0.tar.gz", gzip(&shard)?)?;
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
    home.says("index in", "All 8 pictures are in photos: 8 new")?;
    let expected = json!({ "archive": "0.tar.gz", "caption": "A cat", "likes": 3, "tags": ["a"] });
    ensure!(
        home.image("0.tar.gz#1.jpg")?["attributes"] == expected && home.ids("class = 7").await? == ["0.tar.gz#2.jpg"]
    );
    ensure!(home.ids("pages = 3 and format = 'TIFF'").await? == ["scan.tif", "scan.tif#page=2", "scan.tif#page=3"]);
    home.says("index in", "8 unchanged")?;
    home.says("index in --check-all", "8 unchanged")?;

    // A file that is cut off, or not yet written, loses nothing.
    let pages = tiff(&[1, 2, 3])?;
    for share in [0, 3, 6, 9] {
        let blocks = shard.len() / 512 * share / 10;
        for zeros in [0, 1 << 20] {
            home.write("in/0.tar.gz", [&shard[..512 * blocks], &vec![0; zeros]].concat())?;
            home.write("in/scan.tif", &pages[..pages.len() * share / 10])?;
            home.fails("index in --prune", "cut off")?;
            ensure!(home.ids("").await?.len() == 8, "{share} tenths, and {zeros} zeros");
        }
    }
    home.write("in/scan.tif", &pages)?;
    home.write("in/0.tar.gz", tar(&[("2.jpg", &two)])?)?;
    home.says("index in", "no longer in their archives, but still stored: 1 image")?;
    home.write("in/scan.tif", tiff(&[1])?)?;
    home.write("in/single.tif", tiff(&[4, 5])?)?;
    std::fs::rename(home.folder.join("in/a.zip"), home.folder.join("in/b.zip"))?;
    home.says("index in --prune", "All 6 pictures")?;
    let left = home.ids("").await?;
    ensure!(
        left == [
            "0.tar.gz#2.jpg",
            "b.zip#../up",
            "b.zip#x/3.jpg",
            "scan.tif",
            "single.tif",
            "single.tif#page=2"
        ],
        "{left:?}"
    );
    ensure!(home.ids("archive = 'b.zip'").await?.len() == 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_get_their_own_descriptions_and_are_left_out_like_files() -> Result<()> {
    let home = Home::start("members").await?;
    let one = picture(1)?;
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
    let told = home.says("index in --exclude private", "All 4 pictures")?;
    ensure!(
        told.contains("pages after the first") && !told.contains("matches nothing"),
        "{told}"
    );
    ensure!(
        home.ids("exists(caption)").await? == ["t.tar#at 10.00.jpg"]
            && home.ids("year = 2024").await? == ["t.tar#b(1).jpg"]
    );
    ensure!(home.ids("exists(place.latitude) or exists(exif)").await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bomb_costs_one_error() -> Result<()> {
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
    let told = home.fails("index pictures", "6 new, 2 failed")?;
    ensure!(
        told.contains("2 pictures, such as data.tgz: cannot be read as an archive: it unpacks"),
        "{told}"
    );
    Ok(())
}
