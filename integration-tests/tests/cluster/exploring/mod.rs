//! Tests the features for exploring a collection: tags, the embedding map, outliers, mislabeled images, random samples,
//! date histograms and original files.

mod fields;
mod map_erasure;
pub(crate) mod originals;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::home::{Home, SAMPLE_IMAGE_COUNT};

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_is_tagged_mapped_sampled_and_counted_by_commands() -> Result<()> {
    let home = Home::start("exploring").await?;
    home.expect_success("collection create -c photos", "photos")?;
    home.expect_failure("collection add-field map", "which no image has")?;
    home.expect_success("index pictures -c photos", "")?;
    home.expect_failure("collection add-field tags", "must name the tags")?;
    home.expect_failure(
        "collection add-field tags --tags dog,xqzzy",
        "\"xqzzy\", which the model",
    )?;
    home.expect_failure("collection add-field sharpness --tags dog", "does not apply to a field")?;
    home.expect_failure("collection add-field mislabeled --labels kind", "which no image has")?;

    for arguments in [
        "tags --tags dog,boat --min-score -1",
        "tags --tags dog,boat",
        "map --cluster-names dog,boat",
        "map --cluster-names dog,boat",
        "map",
    ] {
        home.expect_success(
            &format!("collection add-field {arguments}"),
            "has processed every image",
        )?;
    }

    home.expect_failure("collection add-field tags --tags dog,cat", "")?;
    home.expect_success("collection add-field none --source tags --tags dog --min-score 1", "")?;
    let count =
        |filter: &str| anyhow::Ok(home.json(&format!("count -c photos --where {filter}"))?["image_count"].clone());
    ensure!(
        [count("tags!='cat'")?, count("map.x>0")?, count("none='dog'")?] == [SAMPLE_IMAGE_COUNT, SAMPLE_IMAGE_COUNT, 0]
    );

    let tags = home.json("count -c photos --by tags")?["attributes"]["tags"]["values"].clone();
    ensure!(
        tags.as_array()
            .into_iter()
            .flatten()
            .filter_map(|bucket| bucket["image_count"].as_u64())
            .sum::<u64>()
            == SAMPLE_IMAGE_COUNT
    );

    let (_, paths, _) = home.run("search pictures/3.jpg -c photos -k 1 --paths")?;
    ensure!(
        paths == format!("{}\n", home.folder.join("pictures/3.jpg").canonicalize()?.display()),
        "{paths}"
    );
    let (_, by_id, _) = home.run("list -c photos --paths")?;
    let (_, sample, _) = home.run("list -c photos --paths --shuffled")?;
    ensure!(by_id != sample && by_id.len() == sample.len() && by_id.lines().all(|path| sample.contains(path)));

    std::fs::copy(home.folder.join("pictures/4.jpg"), home.folder.join("pictures/5.jpg"))?;
    let (_, paths, stderr) = home.run("list -c photos --paths")?;
    ensure!(
        !paths.contains("5.jpg") && stderr.contains("skipped 1 image"),
        "a modified file must not be listed: {paths}"
    );

    let omma = home.client().await?;
    for (id, time) in [
        ("0.jpg", "2024-02-29T23:00:00Z"),
        ("1.jpg", "2024-02-01T00:00:00Z"),
        ("2.jpg", "2024-03-01T00:00:00Z"),
    ] {
        let set = [("seen".to_owned(), omma_client::attributes::timestamp(time.parse()?))].into();
        omma.update_attributes(
            "photos",
            vec![omma_proto::v1::AttributeUpdate {
                id: id.into(),
                set,
                ..Default::default()
            }],
        )
        .await?;
    }

    let months = home.json("count -c photos --by seen --per month")?["attributes"]["seen"]["values"].clone();
    ensure!(
        months[0]["image_count"] == 2 && months[1]["image_count"] == 1 && months[2] == json!(null),
        "{months}"
    );
    ensure!(
        months[0]["value"].to_string().contains("2024-02-01T00:00:00Z"),
        "{months}"
    );
    home.expect_success("count -c photos --by seen --per month", "2024-03 ")
        .map(drop)
}
