//! Duplicates are never paired across namespaces, even if their groups are older than the collection's namespaces.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::proto::{NewImage, SearchDuplicatesRequest};
use omma_client::{ReadOptions, image_from_content};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{jpeg, scene};
use omma_proto::v1::duplicate_service_client::DuplicateServiceClient;
use serde_json::Value;

use super::commands::pluck;
use crate::home::Home;

const TIMEOUT: Duration = Duration::from_secs(120);
/// More owners than one search for candidates returns. Each has one copy of the same photo.
const OTHER_OWNER_COUNT: usize = 20;

fn sorted_ids(images: &Value) -> Vec<String> {
    let mut ids: Vec<_> = pluck(images, "/id")
        .iter()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect();
    ids.sort();
    ids
}

/// Returns the members of each group that `command` lists.
fn groups(home: &Home, command: &str) -> Result<Vec<String>> {
    let groups = pluck(&home.json(command)?["groups"], "/images");
    Ok(groups.iter().map(|images| sorted_ids(images).join(" ")).collect())
}

fn visible_ids(home: &Home) -> Result<Vec<String>> {
    Ok(sorted_ids(&home.json("search pictures/0.jpg -k 100")?["hits"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn owners_keep_their_copies_once_a_collection_has_namespaces() -> Result<()> {
    let home = Home::start("duplicates-namespaces").await?;
    let omma = home.client().await?;
    let photo = jpeg(&scene(1), 90)?;
    let mut ids: Vec<_> = ["1.jpg", "1 (1).jpg", "a/1.jpg", "a/old/1.jpg", "b/1.jpg", "b/old/1.jpg"]
        .map(str::to_owned)
        .into();
    ids.extend((0..OTHER_OWNER_COUNT).map(|owner| format!("other{owner}/1.jpg")));
    for id in &ids {
        let path = home.folder.join("shop").join(id);
        std::fs::create_dir_all(path.parent().unwrap_or(&path))?;
        std::fs::write(path, &photo)?;
    }
    home.expect_success("index shop", "")?;

    // Without namespaces, the first segment of an ID is an ordinary folder.
    ensure!(groups(&home, "duplicates")?.len() == 1);
    home.expect_success("duplicates hide --all", "")?;
    ensure!(visible_ids(&home)? == ["1.jpg"]);

    home.expect_success("collection update --namespaced", "belong to namespaces")?;
    let jobs = home.json("jobs")?;
    let job_id = pluck(&jobs["jobs"], "/job_id")
        .iter()
        .filter_map(Value::as_u64)
        .max()
        .unwrap_or_default();
    tokio::time::timeout(TIMEOUT, omma.wait_for_job(job_id, |_| {})).await??;
    let expected_groups = ["1 (1).jpg 1.jpg", "a/1.jpg a/old/1.jpg", "b/1.jpg b/old/1.jpg"];
    ensure!(groups(&home, "duplicates list")? == expected_groups, "{jobs}");
    ensure!(visible_ids(&home)?.len() == ids.len() - expected_groups.len());

    // Another owner's copy does not stand in for a deleted kept copy.
    home.expect_success("delete -c photos b/1.jpg", "")?;
    ensure!(visible_ids(&home)?.contains(&"b/old/1.jpg".to_owned()));

    let new_image = NewImage {
        find_duplicates: true,
        ..image_from_content("a/new.jpg", jpeg(&scene(1), 60)?)
    };
    let outcome = omma.upsert_images("photos", vec![new_image]).await?.remove(0);
    let found = outcome.duplicates.iter().map(|duplicate| duplicate.id.as_str());
    ensure!(found.eq(["a/1.jpg", "a/old/1.jpg"]), "{outcome:?}");
    home.expect_success("search --copies --id other0/1.jpg", "no copy")?;

    // A hidden image that is given to another owner leaves its group.
    let options = ReadOptions {
        include_rename_token: true,
        ..ReadOptions::default()
    };
    let mut old_images = omma
        .batch_get_images("photos", vec!["a/old/1.jpg".to_owned()], &options)
        .await?;
    let renamed = NewImage {
        rename_token: old_images.remove(0).rename_token,
        ..image_from_content("c/1.jpg", photo)
    };
    omma.upsert_images("photos", vec![renamed]).await?;
    ensure!(visible_ids(&home)?.contains(&"c/1.jpg".to_owned()));

    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates clean --to moved --yes", "Moved 2 files")?;
    ensure!(
        ["1 (1).jpg", "a/old/1.jpg"]
            .iter()
            .all(|id| home.folder.join("moved").join(id).exists())
    );

    home.expect_success("backup -c photos --to backups", "")?;
    home.expect_success("collection delete -c photos --yes", "")?;
    home.expect_success("restore --from backups", "")?;
    ensure!(groups(&home, "duplicates")? == ["a/1.jpg a/new.jpg"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_writes_to_a_namespace_separates_the_owners_of_the_collections_that_it_names() -> Result<()> {
    let roles = [Role::Read, Role::Write, Role::Admin];
    let operator = new_key("operator", &roles, &["*".to_owned()], None)?;
    let seller = new_key("seller", &roles, &["shop".to_owned()], None)?.with_namespace("a")?;
    let key_file = tempfile::NamedTempFile::new()?;
    std::fs::write(&key_file, [operator.line, seller.line].join("\n"))?;
    let options = ClusterOptions {
        api_key: Some(operator.key),
        ..ClusterOptions::single("duplicates_namespaced_keys")
    };
    let cluster =
        Cluster::start(options.coordinator_flags(&[&format!("--api-keys={}", key_file.path().display())])).await?;
    let client = cluster.client()?;

    for (collection, expected_count) in [("shop", 0), ("album", 1)] {
        client.create(collection, Some(2)).await?;
        let images = ["a/1", "b/1"].map(|id| vector_image(id, vec![0.6, 0.8]));
        client.store(collection, images.into(), TIMEOUT).await?;

        let request = SearchDuplicatesRequest {
            collection: collection.to_owned(),
            image_id: "a/1".to_owned(),
            ..Default::default()
        };
        let response = DuplicateServiceClient::new(client.authenticated_channel())
            .search_duplicates(request)
            .await?
            .into_inner();
        ensure!(
            response.duplicates.len() == expected_count,
            "{collection}: {response:?}"
        );
    }
    Ok(())
}
