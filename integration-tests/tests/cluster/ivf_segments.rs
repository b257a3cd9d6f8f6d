//! Compares searches of IVF segments with brute force, after deletes, overwrites, expiry, a restart, resharding and a
//! restore.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{integer, timestamp};
use omma_client::{CollectionChanges, Omma, filter};
use omma_common::limits::MAX_UPSERT_IMAGES;
use omma_common::vector;
use omma_integration_tests::client::{Client, by_vector, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{CountImagesRequest, Hit};
use rand::rngs::StdRng;

use crate::backup::Backups;
use crate::slots;

const COLLECTION: &str = "original";
const DIMENSION: usize = 32;
/// Enough to leave each of two groups with the 2,000 images that a checkpoint needs.
const IMAGE_COUNT: i64 = 5_000;
/// The number of hits per search.
const K: usize = 10;
/// A wait can span two calibrations, each of which takes up to a minute in a debug build on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread")]
async fn ivf_searches_match_brute_force_throughout_the_life_of_a_collection() -> Result<()> {
    let flags = ["--ivf-threshold", "1000", "--exact-search-below", "1"];
    let cluster = Cluster::start(ClusterOptions::single("ivf_segments").shard_flags(&flags)).await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let rng = &mut generator(seed("ivf_segments"), 0);

    let sample: Vec<_> = (0..96).map(|_| unit_vector(rng, DIMENSION)).collect();
    let sample_lines: Vec<_> = sample.iter().map(|query| format!("{query:?}")).collect();
    let sample_file = folder.path().join("queries.jsonl");
    std::fs::write(&sample_file, sample_lines.join("\n"))?;
    let create = [
        "collection",
        "create",
        "-c",
        COLLECTION,
        "--vector-space=random",
        &format!("--dimension={DIMENSION}"),
        &format!("--query-sample={}", sample_file.display()),
    ];
    backups.expect_success(&cluster, &create).await?;

    let mut reference = Reference {
        embeddings: BTreeMap::new(),
        queries: (0..30).map(|_| unit_vector(rng, DIMENSION)).collect(),
    };
    reference.upsert(&client, rng, (0..IMAGE_COUNT).collect()).await?;
    wait_for_ivf_indexes(&cluster, 1).await?;
    reference.check(&client, COLLECTION).await.context("after loading")?;

    // These changes are too few to cause a rebuild, so the old vectors stay in their segments as tombstones.
    let deleted: Vec<i64> = (1..IMAGE_COUNT).step_by(20).collect();
    omma.delete_images(COLLECTION, deleted.iter().map(i64::to_string).collect())
        .await?;
    reference.embeddings.retain(|number, _| !deleted.contains(number));
    reference
        .upsert(&client, rng, (2..IMAGE_COUNT).step_by(10).collect())
        .await?;
    reference
        .check(&client, COLLECTION)
        .await
        .context("after deletes and overwrites")?;

    reference.embeddings.retain(|number, _| !expires(*number));
    enable_expiry(&cluster, &omma, reference.embeddings.len() as u64).await?;
    reference.check(&client, COLLECTION).await.context("after expiry")?;

    check_restart(&cluster, &omma, &reference).await?;

    slots::set_groups(&client, 2).await?;
    slots::shared(&cluster, 2).await?;
    wait_for_ivf_indexes(&cluster, 2).await?;
    reference.check(&client, COLLECTION).await.context("after resharding")?;

    let location = backups.location("backup")?;
    backups
        .expect_success(&cluster, &["backup", "-c", COLLECTION, "--to", &location])
        .await?;
    backups
        .expect_success(&cluster, &["restore", "--from", &location, "--as", "copy"])
        .await?;
    ensure!(omma.get_field_weights("copy", "default").await?.data == vector::to_bytes(&sample.concat()));
    wait_for_ivf_indexes(&cluster, 4).await?;
    reference.check(&client, "copy").await.context("after the restore")
}

/// The expected contents of the collection, and the queries that check them.
struct Reference {
    /// Embeddings by image number. The number is both the image's ID and its attribute `number`.
    embeddings: BTreeMap<i64, Vec<f32>>,
    queries: Vec<Vec<f32>>,
}

impl Reference {
    /// Stores a new random embedding for each of `numbers`.
    async fn upsert(&mut self, client: &Client, rng: &mut StdRng, numbers: Vec<i64>) -> Result<()> {
        let an_hour_ago = SystemTime::now() - Duration::from_secs(3_600);
        for batch in numbers.chunks(MAX_UPSERT_IMAGES) {
            let mut images = Vec::new();
            for &number in batch {
                let embedding = unit_vector(rng, DIMENSION);
                let mut image = vector_image(&number.to_string(), embedding.clone());
                image.attributes.insert("number".to_owned(), integer(number));
                if expires(number) {
                    image
                        .attributes
                        .insert("until".to_owned(), timestamp(an_hour_ago.into()));
                }
                images.push(image);
                self.embeddings.insert(number, embedding);
            }
            client.store(COLLECTION, images, TIMEOUT).await?;
        }
        Ok(())
    }

    /// Checks hits, scores and recall without a filter, and with filters that match 30% and 1% of the images.
    async fn check(&self, client: &Client, collection: &str) -> Result<()> {
        for limit in [IMAGE_COUNT, IMAGE_COUNT * 3 / 10, IMAGE_COUNT / 100] {
            let condition = format!("number < {limit}");
            let filter = (limit < IMAGE_COUNT).then_some(filter::parse(&condition)?);
            let mut found = 0;
            for query in &self.queries {
                let mut exact: Vec<(i64, f32)> = self
                    .embeddings
                    .range(..limit)
                    .map(|(number, embedding)| (*number, dot(query, embedding)))
                    .collect();
                exact.sort_by(|a, b| b.1.total_cmp(&a.1));

                let hits = client
                    .search_where(collection, by_vector(query), K as u32, filter.clone())
                    .await?
                    .hits;
                ensure!(hits.len() == K, "{condition}: {hits:?}");
                ensure!(
                    hits.windows(2).all(|pair| pair[0].id != pair[1].id),
                    "repeated hit: {hits:?}"
                );
                for hit in &hits {
                    let hit_number: i64 = hit.id.parse()?;
                    let rank = exact
                        .iter()
                        .position(|(number, _)| *number == hit_number)
                        .with_context(|| format!("{condition}: unexpected {hit:?}"))?;
                    let score = exact[rank].1;
                    ensure!((hit.score - score).abs() < 1e-4, "expected the score {score}: {hit:?}");
                    found += usize::from(rank < K);
                }
            }
            let recall = found as f64 / (K * self.queries.len()) as f64;
            ensure!(recall >= 0.9, "{condition}: the recall is {recall}");
        }
        Ok(())
    }
}

fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(x, y)| x * y).sum()
}

/// Whether an image has an expiry time in the past. It takes effect with [`enable_expiry`].
fn expires(number: i64) -> bool {
    number % 20 == 3
}

/// Sets the expiry attribute, and waits until reads see only `remaining_count` images.
async fn enable_expiry(cluster: &Cluster, omma: &Omma, remaining_count: u64) -> Result<()> {
    let changes = CollectionChanges {
        expiry_attribute: Some("until".into()),
        ..Default::default()
    };
    omma.update_collection(COLLECTION, changes).await?;

    let have_expired = async |cluster: &Cluster, _| {
        let request = CountImagesRequest {
            collection: COLLECTION.into(),
            ..Default::default()
        };
        let response = cluster.client()?.images().count_images(request).await?;
        ensure!(response.get_ref().image_count == remaining_count);
        Ok(())
    };
    cluster.wait_until("the images expire", TIMEOUT, have_expired).await
}

/// Waits until `expected` indexes have IVF segments on disk. Each collection has one index in each group.
async fn wait_for_ivf_indexes(cluster: &Cluster, expected: usize) -> Result<()> {
    let have_segments = async |cluster: &Cluster, _| {
        let mut indexes = BTreeSet::new();
        for group in std::fs::read_dir(cluster.data_folder(0)?.join("state/checkpoints"))? {
            for segment in std::fs::read_dir(group?.path().join("segments"))? {
                // A segment's folder is named `<collection UID>.<segment ID>`.
                indexes.insert(segment?.path().with_extension(""));
            }
        }
        ensure!(indexes.len() == expected, "{indexes:?}");
        Ok(())
    };
    cluster
        .wait_until("IVF segments are stored", TIMEOUT, have_segments)
        .await
}

/// Checks that the same queries return the same hits after a crash.
async fn check_restart(cluster: &Cluster, omma: &Omma, reference: &Reference) -> Result<()> {
    // An index postpones merges for three seconds after a bulk load, and does not report when that period ends.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let is_settled = async |cluster: &Cluster, _| {
        ensure!(cluster.shard_process(0)?.log()?.contains("loaded a query sample"));
        // This count includes expired images until they are deleted.
        ensure!(cluster.client()?.count(COLLECTION).await? == reference.embeddings.len() as u64);
        Ok(())
    };
    cluster
        .wait_until("the index's inputs are final", TIMEOUT, is_settled)
        .await?;

    // At a low recall, different segments or a different search margin would change the hits. An index is calibrated
    // only when no merge is due, so the next checkpoint holds its final state.
    set_target_recall(cluster, omma, 0.5, 0.0..0.95).await?;
    let is_saved = async |cluster: &Cluster, _| {
        let log = cluster.shard_process(0)?.log()?;
        ensure!(log.rfind("checkpoint written") > log.rfind("calibrated a vector index"));
        Ok(())
    };
    cluster
        .wait_until("the calibration is saved", TIMEOUT, is_saved)
        .await?;

    let before = search_all(&cluster.client()?, &reference.queries).await?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;
    let after = search_all(&cluster.client()?, &reference.queries).await?;
    for (before, after) in before.iter().zip(&after) {
        ensure!(before == after, "a restart has changed {before:?} to {after:?}");
    }

    set_target_recall(cluster, omma, 0.97, 0.95..f64::INFINITY).await
}

/// Sets the target recall, and waits until the reported recall is within `expected`.
async fn set_target_recall(cluster: &Cluster, omma: &Omma, target: f64, expected: Range<f64>) -> Result<()> {
    let changes = CollectionChanges {
        target_recall: Some(target),
        ..Default::default()
    };
    omma.update_collection(COLLECTION, changes).await?;

    let is_reported = async |_: &Cluster, _| {
        let recalls = omma.get_collection(COLLECTION).await?.recalls;
        ensure!(recalls.values().any(|recall| expected.contains(recall)), "{recalls:?}");
        Ok(())
    };
    cluster
        .wait_until("the index is calibrated", TIMEOUT, is_reported)
        .await
}

async fn search_all(client: &Client, queries: &[Vec<f32>]) -> Result<Vec<Vec<Hit>>> {
    let mut hits = Vec::new();
    for query in queries {
        let search = || client.search(COLLECTION, by_vector(query), K as u32);
        hits.push(retrying("Search", TIMEOUT, search).await?.hits);
    }
    Ok(hits)
}
