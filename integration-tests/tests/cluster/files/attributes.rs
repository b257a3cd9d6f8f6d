//! File metadata becomes filterable attributes, which are stored separately from the user's attributes.

use anyhow::{Result, ensure};
use omma_client::attributes::string;
use omma_client::image_from_content;
use omma_client::proto::NewImage;
use serde_json::json;

use super::sample_jpeg;
use crate::home::Home;

const MUNICH: &str = "place within 5 km of (48.14, 11.58)";

fn xmp(properties: &str) -> String {
    format!("<x:xmpmeta><rdf:RDF><rdf:Description {properties}/></rdf:RDF></x:xmpmeta>")
}

/// Builds a JPEG whose metadata places it in Munich.
fn photo(n: u64, year: u32) -> Result<Vec<u8>> {
    let place = r#"exif:GPSLatitude="48,8.2N" exif:GPSLongitude="11,34.5E" tiff:Model="Box""#;
    let packet = format!(
        "http://ns.adobe.com/xap/1.0/\0{}",
        xmp(&format!(r#"xmp:CreateDate="{year}-05-01" {place}"#))
    );
    let plain = sample_jpeg(n)?;
    Ok([
        &plain[..2],
        b"\xFF\xE1",
        &(packet.len() as u16 + 2).to_be_bytes(),
        packet.as_bytes(),
        &plain[2..],
    ]
    .concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn user_attributes_take_precedence_and_file_metadata_follows_content() -> Result<()> {
    let home = Home::start("file-attributes").await?;
    home.expect_success("collection create -c photos", "photos")?;
    let omma = home.client().await?;
    let upsert = async |content: Vec<u8>, attribute_names: &[&str]| {
        let attributes = attribute_names
            .iter()
            .map(|name| ((*name).to_owned(), string("mine")))
            .collect();
        let image = NewImage {
            attributes,
            ..image_from_content("a", content)
        };
        anyhow::Ok(omma.upsert_images("photos", vec![image]).await?.remove(0).result?)
    };

    upsert(photo(1, 2019)?, &["camera"]).await?;
    let image = home.image("a")?;
    ensure!(
        image["attributes"] == json!({ "camera": "mine" }) && image["file_attributes"]["camera"] == "Box",
        "{image}"
    );
    ensure!(
        home.ids("camera = 'mine' and year = 2019 and width = 120 and format = 'JPEG'")
            .await?
            == ["a"]
    );
    ensure!(
        home.ids(&format!("camera = 'Box' or {MUNICH}")).await?.is_empty(),
        "GPS coordinates must not be stored by default"
    );

    upsert(photo(1, 2019)?, &[]).await?;
    ensure!(home.ids("camera = 'Box' and taken = 2019-05-01").await? == ["a"]);
    upsert(sample_jpeg(2)?, &[]).await?;
    ensure!(home.ids("exists(taken) or exists(camera)").await?.is_empty());
    ensure!(upsert(sample_jpeg(2)?, &["omma.file"]).await.is_err());

    // File metadata cannot serve as the expiry attribute.
    home.expect_failure(
        "collection update -c photos --expiry-attribute taken",
        "choose another name",
    )?;
    home.expect_success("collection update --keep-gps", "GPS locations are stored")?;
    upsert(photo(3, 2019)?, &["camera"]).await?;
    ensure!(home.ids(MUNICH).await? == ["a"] && home.ids("place within 5 km of (48.2, 11.58)").await?.is_empty());

    let hit = &home.json("search pictures/0.jpg")?["hits"][0];
    ensure!(
        hit["attributes"] == json!({ "camera": "mine" }) && hit["file_attributes"]["height"] == 90,
        "{hit}"
    );

    let before = home.image("a")?;
    let backup = home.json("backup -c photos --to first")?;
    home.expect_success("collection delete -c photos --yes", "Deleted")?;
    home.expect_success("restore --from first", "1 image restored")?;
    ensure!(home.image("a")? == before && home.json("backup -c photos --to second")?["digest"] == backup["digest"]);
    ensure!(home.ids(MUNICH).await? == ["a"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn index_adds_folders_and_sidecars() -> Result<()> {
    let home = Home::start("sidecars").await?;
    home.write("in/trip/a.jpg", photo(1, 2019)?)?;
    home.write("in/trip/a.xmp", xmp(r#"xmp:Rating="4""#))?;
    home.write("in/b.jpg", photo(2, 2019)?)?;
    let takeout =
        json!({ "photoTakenTime": { "timestamp": "1714566600" }, "geoData": { "latitude": 1.5, "longitude": 2.5 } });
    home.write("in/b.jpg.supplemental-metadata.json", takeout.to_string())?;
    home.expect_success("index in", "2 new")?;
    ensure!(home.ids("rating = 4 and folder = 'trip' and year = 2019").await? == ["trip/a.jpg"]);
    ensure!(
        home.ids("year = 2024 and not exists(folder) and not exists(place.latitude)")
            .await?
            == ["b.jpg"]
    );
    ensure!(home.json("index in --check-all")?["bytes_sent"] == 0);

    home.write("in/trip/a.xmp", xmp(r#"xmp:Rating="5""#))?;
    home.expect_success("index in", "1 with new attributes, 1 unchanged")?;
    home.write("in/trip/a.xmp", xmp(r#"xmp:Rating="5" xmp:CreateDate="2001-05-01""#))?;
    home.write("prices.csv", "id,price\nb.jpg,7\n")?;
    let report = home.json("index in --attributes prices.csv")?;
    ensure!(report["updated"] == 2 && report["bytes_sent"] == 0, "{report}");
    ensure!(home.ids("camera = 'Box' and (year = 2001 or price = 7)").await? == ["b.jpg", "trip/a.jpg"]);

    std::fs::rename(home.folder.join("in/trip"), home.folder.join("in/moved"))?;
    home.expect_success("collection update --keep-gps", "photos")?;
    home.expect_success("index in --prune --reencode", "1 new")?;
    ensure!(
        home.ids(&format!("rating = 5 and folder = 'moved' and {MUNICH}"))
            .await?
            == ["moved/a.jpg"]
    );
    ensure!(home.ids("place within 1 m of (1.5, 2.5)").await? == ["b.jpg"]);

    home.write("none/notes.txt", "")?;
    home.expect_failure("index none --keep-going", "There are no images")
        .map(drop)
}
