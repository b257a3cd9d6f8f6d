//! Only files with the same bytes or pixels as another are redundant, and `omma duplicates clean` never moves a file
//! that may be the original or that holds unique information.

use anyhow::{Result, ensure};
use bytes::Bytes;
use image::imageops::{FilterType, resize, unsharpen};
use image::{ImageFormat, RgbImage};
use omma_integration_tests::images::{encode, jpeg, png, scene};

use super::with_segment;
use crate::home::Home;

/// A file in the indexed folder.
struct TestFile {
    name: String,
    content: Bytes,
}

/// Indexes the files and cleans up duplicates. Returns for each file whether it still exists. Fails if the server has
/// called one of the remaining files redundant.
async fn index_and_clean(test_name: &str, files: &[TestFile]) -> Result<Vec<bool>> {
    let home = Home::start(test_name).await?;
    let folder = home.folder.join("photos");
    std::fs::create_dir(&folder)?;
    for file in files {
        std::fs::write(folder.join(&file.name), &file.content)?;
    }

    home.expect_success("index photos", "")?;
    let groups = home.json("duplicates")?["groups"].take();
    home.expect_success("duplicates clean --to moved --yes", "Moved")?;

    let groups = groups.as_array().into_iter().flatten();
    for image in groups.filter_map(|group| group["images"].as_array()).flatten() {
        let has_stayed = folder.join(image["id"].as_str().unwrap_or_default()).exists();
        ensure!(!has_stayed || image["verdict"] != "redundant", "{image}");
    }
    Ok(files.iter().map(|file| folder.join(&file.name).exists()).collect())
}

fn decode(content: &[u8]) -> Result<RgbImage> {
    Ok(image::load_from_memory(content)?.into_rgb8())
}

fn with_caption(jpeg: &[u8], translation: &str) -> Bytes {
    let packet = format!(
        "http://ns.adobe.com/xap/1.0/\0<rdf:RDF><rdf:Description><dc:description><rdf:Alt><rdf:li>The mill</rdf:li>\
         <rdf:li xml:lang='de'>{translation}</rdf:li></rdf:Alt></dc:description></rdf:Description></rdf:RDF>"
    );
    with_segment(jpeg, 0xE1, &packet)
}

fn with_location(jpeg: &[u8], latitude: &str) -> Bytes {
    let packet = format!(
        "http://ns.adobe.com/xap/1.0/\0<rdf:RDF><rdf:Description><exif:GPSLatitude>{latitude}</exif:GPSLatitude>\
         <exif:GPSLongitude>11,34E</exif:GPSLongitude></rdf:Description></rdf:RDF>"
    );
    with_segment(jpeg, 0xE1, &packet)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_original_is_moved_in_favor_of_a_resaved_or_resized_copy() -> Result<()> {
    let mut files = Vec::new();
    let mut should_stay = Vec::new();
    // Each original is compressed with these qualities in turn.
    for (seed, qualities) in (1..).zip([&[15][..], &[60, 96]]) {
        let mut original = png(&scene(seed))?;
        for quality in qualities {
            original = jpeg(&decode(&original)?, *quality)?;
        }
        let pixels = decode(&original)?;
        let enlarged = resize(&pixels, 600, 450, FilterType::Lanczos3);
        let mut retouched = pixels.clone();
        retouched[(200, 150)][1] ^= 1;

        for (extension, content, stays) in [
            ("jpg", jpeg(&pixels, 75)?, true),
            ("jpg", jpeg(&pixels, 99)?, true),
            ("png", png(&pixels)?, true),
            ("webp", encode(&pixels, ImageFormat::WebP)?, true),
            ("png", png(&retouched)?, true),
            ("jpg", jpeg(&enlarged, 95)?, true),
            ("jpg", jpeg(&unsharpen(&enlarged, 2.0, 0), 92)?, true),
            ("png", png(&resize(&pixels, 500, 375, FilterType::Nearest))?, true),
            (
                "jpg",
                jpeg(&resize(&pixels, 200, 150, FilterType::CatmullRom), 85)?,
                true,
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
        // The collection stores no locations, so only the files show which of them differ.
        ("5a.jpg", with_location(&photo(5)?, "48,8N"), true),
        ("5b.jpg", with_location(&photo(5)?, "52,31N"), true),
        (
            "6a.jpg",
            with_segment(&with_location(&photo(6)?, "48,8N"), 0xFE, "A comment"),
            true,
        ),
        ("6b.jpg", with_location(&photo(6)?, "48,8N"), false),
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
