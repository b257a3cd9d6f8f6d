//! `omma duplicates clean` moves identical and downscaled copies, but never a file that may be the original or that
//! holds unique information. `integration-tests/python/redundant.py` measures the same on real photos.

use anyhow::{Result, ensure};
use bytes::Bytes;
use image::imageops::{FilterType, resize};
use image::{ImageFormat, RgbImage};
use omma_integration_tests::images::{encode, jpeg, png, scene};

use crate::home::Home;

/// A file in the indexed folder.
struct TestFile {
    name: String,
    content: Bytes,
}

/// Indexes the files and cleans up duplicates. Returns for each file whether it still exists.
async fn index_and_clean(test_name: &str, files: &[TestFile]) -> Result<Vec<bool>> {
    let home = Home::start(test_name).await?;
    let folder = home.folder.join("photos");
    std::fs::create_dir(&folder)?;
    for file in files {
        std::fs::write(folder.join(&file.name), &file.content)?;
    }

    home.expect_success("index photos", "")?;
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates clean --to moved --yes", "Moved")?;
    Ok(files.iter().map(|file| folder.join(&file.name).exists()).collect())
}

fn decode(content: &[u8]) -> Result<RgbImage> {
    Ok(image::load_from_memory(content)?.into_rgb8())
}

/// Inserts a segment after the start marker of a JPEG.
fn with_segment(jpeg: &[u8], marker: u8, content: &str) -> Bytes {
    let length = (content.len() as u16 + 2).to_be_bytes();
    [&jpeg[..2], &[0xFF, marker], &length, content.as_bytes(), &jpeg[2..]]
        .concat()
        .into()
}

fn with_caption(jpeg: &[u8], translation: &str) -> Bytes {
    let packet = format!(
        "http://ns.adobe.com/xap/1.0/\0<rdf:RDF><rdf:Description><dc:description><rdf:Alt><rdf:li>The mill</rdf:li>\
         <rdf:li xml:lang='de'>{translation}</rdf:li></rdf:Alt></dc:description></rdf:Description></rdf:RDF>"
    );
    with_segment(jpeg, 0xE1, &packet)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_original_is_moved_in_favor_of_a_resaved_or_upscaled_copy() -> Result<()> {
    let mut files = Vec::new();
    let mut should_stay = Vec::new();
    // Each original is compressed with these qualities in turn.
    for (seed, qualities) in (1..).zip([&[15][..], &[96], &[60, 96], &[90, 70]]) {
        let mut original = png(&scene(seed))?;
        for quality in qualities {
            original = jpeg(&decode(&original)?, *quality)?;
        }
        let pixels = decode(&original)?;

        for (extension, content, stays) in [
            ("jpg", jpeg(&pixels, 75)?, true),
            ("jpg", jpeg(&pixels, 99)?, true),
            ("png", png(&pixels)?, true),
            ("webp", encode(&pixels, ImageFormat::WebP)?, true),
            ("jpg", jpeg(&resize(&pixels, 600, 450, FilterType::Lanczos3), 95)?, true),
            (
                "jpg",
                jpeg(&resize(&pixels, 200, 150, FilterType::CatmullRom), 85)?,
                false,
            ),
            ("jpg", original.clone(), true),
            ("jpg", original.clone(), false),
        ] {
            files.push(TestFile {
                name: format!("{:02}.{extension}", files.len()),
                content,
            });
            should_stay.push(stays);
        }
    }

    // The server cannot tell this upscaled copy from an original, so the comparison at full resolution has to.
    let original = jpeg(&scene(5), 90)?;
    let blocky = png(&resize(&decode(&original)?, 500, 375, FilterType::Nearest))?;
    files.push(TestFile {
        name: "98.jpg".into(),
        content: original,
    });
    files.push(TestFile {
        name: "99.png".into(),
        content: blocky,
    });
    should_stay.extend([true, true]);

    let stayed = index_and_clean("clean-originals", &files).await?;
    let wrong: Vec<usize> = (0..files.len())
        .filter(|index| stayed[*index] != should_stay[*index])
        .collect();
    ensure!(wrong.is_empty(), "these files were wrongly moved or left: {wrong:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_name_and_no_embedded_metadata_is_lost() -> Result<()> {
    let photo = |seed| jpeg(&scene(seed), 90);
    let cases = [
        ("IMG_1.jpg", photo(1)?, false),
        ("Свадьба в горах.jpg", photo(1)?, true),
        ("Copy of Свадьба в горах (1).jpg", photo(1)?, false),
        ("Anna.jpg", photo(2)?, true),
        ("海辺.jpg", photo(2)?, true),
        ("3a.jpg", with_caption(&photo(3)?, "Die Mühle"), true),
        ("3b.jpg", with_caption(&photo(3)?, "Die Wassermühle"), true),
        ("3c.jpg", photo(3)?, false),
        ("4a.jpg", with_segment(&photo(4)?, 0xFE, "A comment"), true),
        ("4b.jpg", with_segment(&photo(4)?, 0xEB, "An unknown block"), true),
    ];
    let files = cases.each_ref().map(|(name, content, _)| TestFile {
        name: (*name).to_owned(),
        content: content.clone(),
    });

    let stayed = index_and_clean("clean-information", &files).await?;
    for ((name, _, should_stay), stayed) in cases.iter().zip(stayed) {
        ensure!(stayed == *should_stay, "{name} was wrongly moved or left");
    }
    Ok(())
}
