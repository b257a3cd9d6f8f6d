//! A map keeps nothing of a deleted image, on any node, and stays usable.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{ListOptions, Omma};
use omma_common::limits::MAP_PCA_DIMENSION;
use omma_common::vector::from_bytes;
use omma_integration_tests::client::{Client, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{Field, GetFieldWeightsRequest, MapSettings, NewImage, Weights};

const COLLECTION: &str = "people";
const TIMEOUT: Duration = Duration::from_secs(60);
const DIMENSION: usize = 8;
const IMAGES_PER_PERSON: u64 = 15;

/// Returns images of the person 0 or 1. Only those of person 0 have values in the first half of their embeddings.
fn images_of(seed: u64, person: usize, first_number: u64) -> Vec<NewImage> {
    let image = |number| {
        let mut halves = [vec![0.0; DIMENSION / 2], vec![0.0; DIMENSION / 2]];
        halves[person] = unit_vector(&mut generator(seed, number), DIMENSION / 2);
        vector_image(&format!("{person}-{number}"), halves.concat())
    };
    (first_number..first_number + IMAGES_PER_PERSON).map(image).collect()
}

async fn read_weights(client: &Client, field: &str) -> Result<Weights> {
    let request = GetFieldWeightsRequest {
        collection: COLLECTION.into(),
        field: field.into(),
    };
    let response = client.collections().get_field_weights(request).await?;
    response.into_inner().weights.context("no weights")
}

/// Whether an embedding of person 0 can be recovered from a layout, or has contributed to its center.
fn reveals_first_person(weights: &Weights) -> Result<bool> {
    let floats = from_bytes(&weights.data).map_err(anyhow::Error::msg)?;
    let (center, rest) = floats.split_at(DIMENSION);
    let (components, landmarks) = rest.split_at(DIMENSION * MAP_PCA_DIMENSION);

    let has_axis = |landmark: &[f32], axis: usize| {
        let terms = components
            .chunks(DIMENSION)
            .zip(landmark)
            .map(|(component, value)| component[axis] * value);
        center[axis] != 0.0 || terms.sum::<f32>().abs() > 1e-3
    };
    let mut landmarks = landmarks.chunks(MAP_PCA_DIMENSION + 3);
    Ok(landmarks.any(|landmark| (0..DIMENSION / 2).any(|axis| has_axis(landmark, axis))))
}

/// Waits until every node has the weights of exactly these fields.
async fn wait_for_files(cluster: &Cluster, fields: &[&str]) -> Result<()> {
    let mut expected = BTreeSet::new();
    for field in fields {
        let weights = read_weights(&cluster.client()?, field).await?;
        expected.insert(OsString::from(blake3::hash(&weights.data).to_string()));
    }

    let has_files = async |cluster: &Cluster, _| {
        for node in 0..cluster.nodes() {
            let entries = std::fs::read_dir(cluster.data_folder(node)?.join("models/files"))?;
            let names: BTreeSet<_> = entries.flatten().map(|entry| entry.file_name()).collect();
            ensure!(names == expected, "node {node} has {names:?}");
        }
        Ok(())
    };
    cluster
        .wait_until("only the current weights are stored", TIMEOUT, has_files)
        .await
}

async fn positions(omma: &Omma) -> Result<Vec<String>> {
    let mut positions = Vec::new();
    let collect = |image: omma_proto::v1::Image| {
        positions.push(format!(
            "{} {:?} {:?}",
            image.id, image.fields["map.x"], image.fields["map.y"]
        ));
        true
    };
    omma.for_each_image(COLLECTION, &ListOptions::default(), collect)
        .await?;
    Ok(positions)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_map_forgets_deleted_images_even_on_a_node_that_was_down() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("map_erasure")).await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    let seed = seed("map_erasure");
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let erased_images = images_of(seed, 0, 0);
    client
        .store(
            COLLECTION,
            [erased_images.clone(), images_of(seed, 1, 0)].concat(),
            TIMEOUT,
        )
        .await?;

    let add_map = async |name: &str, settings: Option<MapSettings>| {
        let field = Field {
            name: name.into(),
            source: "map".into(),
            map: settings.map(Box::new),
            ..Field::default()
        };
        let job_id = omma.add_field(COLLECTION, field).await?.job_id;
        client.wait_for_job(job_id, TIMEOUT).await.map(drop)
    };
    add_map("map", None).await?;
    ensure!(reveals_first_person(&read_weights(&client, "map").await?)?);
    let old_positions = positions(&omma).await?;

    // A layout that a client has sent is that client's data, although none of its landmarks is a stored image.
    let float_count = DIMENSION * (1 + MAP_PCA_DIMENSION) + MAP_PCA_DIMENSION + 3;
    let supplied_layout = Weights::new(omma_common::vector::to_bytes(&vec![0.25; float_count]));
    let settings = MapSettings {
        cluster_names: vec!["all".into()],
        layout: Some(supplied_layout.clone()),
        ..MapSettings::default()
    };
    add_map("supplied", Some(settings)).await?;

    cluster.kill(2)?;
    omma.delete_images(COLLECTION, erased_images.into_iter().map(|image| image.id).collect())
        .await?;
    let is_erased = async |_: &Cluster, _| {
        ensure!(!reveals_first_person(&read_weights(&client, "map").await?)?);
        Ok(())
    };
    cluster.wait_until("the map is replaced", TIMEOUT, is_erased).await?;
    ensure!(positions(&omma).await? == old_positions[IMAGES_PER_PERSON as usize..]);
    ensure!(read_weights(&client, "supplied").await?.data == supplied_layout.data);
    client
        .store(COLLECTION, images_of(seed, 1, IMAGES_PER_PERSON), TIMEOUT)
        .await?;
    ensure!(positions(&omma).await?.len() == old_positions.len());

    cluster.restart(2)?;
    wait_for_files(&cluster, &["map", "supplied"]).await?;

    // An erasure does not wait for the periodic check.
    let layout = read_weights(&client, "map").await?.data;
    let landmarks = images_of(seed, 1, 0).into_iter().map(|image| image.id).collect();
    omma.delete_images(COLLECTION, landmarks).await?;
    omma.erase_deleted_data().await?;
    ensure!(read_weights(&client, "map").await?.data != layout);

    omma.drop_field(COLLECTION, "map").await?;
    wait_for_files(&cluster, &["supplied"]).await
}
