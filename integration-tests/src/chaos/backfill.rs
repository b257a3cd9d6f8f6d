//! A chaos test for jobs. A regions field and one model's field are computed in the background, another model's field
//! is repeatedly added and dropped, a job deletes by filter, and hash slots move. Meanwhile, clients overwrite and
//! delete images, and an encoder node fails repeatedly.
//!
//! At the end, every image must have the embeddings of its current file. The expected embeddings come from a reference
//! collection that has had all fields from the start.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use omma_client::Omma;
use omma_cluster::embeddings::Embeddings;
use omma_proto::v1::*;
use rand::RngExt;

use super::schedule::random_faults;
use super::{ChaosOptions, encoder_faults, inject, values};
use crate::client::{Client, image_with_content, request_id, retrying};
use crate::cluster::{Cluster, ClusterOptions};
use crate::vectors::{SEED_VARIABLE, generator};
use crate::{images, models};

const COLLECTION: &str = "filled";
const REFERENCE: &str = "reference";
/// The collection's initial model, the model that is repeatedly added and dropped, and the background model.
const MODELS: [&str; 3] = ["clip", "siglip", "dinov2"];
const FILE_COUNT: usize = 40;
/// The number of images per second of test duration, chosen so that the jobs run about as long as the faults.
const IMAGES_PER_SECOND: usize = 22;
/// The number of additional images that the delete job removes.
const IMAGES_TO_DELETE: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Maps each image ID to the index of the file that it should contain.
type ExpectedFiles = BTreeMap<String, usize>;

/// Runs the chaos test, and returns the numbers of completed backfills and of writes. Errors include the seed and the
/// fault schedule.
pub async fn run(options: ClusterOptions, chaos: &ChaosOptions) -> Result<(usize, usize)> {
    let events = random_faults(chaos.seed, options.shard_nodes, options.groups, chaos.duration);
    let schedule: String = events.iter().map(|event| format!("\n  {event}")).collect();
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny(MODELS[0]).to_string_lossy()])).await?;
    let test = async {
        let scenario = Scenario::prepare(&cluster, chaos).await?;
        let encoder = cluster.start_encoder(0, "0")?;
        let pause = async || {
            tokio::time::sleep(Duration::from_millis(2500)).await;
            Ok(())
        };
        let encoder_failures = encoder_faults::run(
            &cluster,
            &encoder,
            chaos.seed,
            chaos.duration.as_secs() as usize / 4,
            pause,
        );
        let faults = async {
            tokio::try_join!(inject::run_faults(&cluster, &events), encoder_failures)?;
            scenario.faults_ended.store(true, Ordering::Relaxed);
            inject::end_all(&cluster)
        };
        let writers = try_join_all((0..chaos.clients).map(|writer| scenario.write(writer, chaos.clients)));
        let ((), writer_results, backfills, ()) = tokio::try_join!(
            faults,
            writers,
            scenario.backfill_repeatedly(),
            scenario.delete_and_move(&cluster, chaos)
        )?;
        let writes = writer_results.iter().map(|(_, writes)| writes).sum();
        scenario
            .check(
                &cluster,
                &writer_results.into_iter().flat_map(|(expected, _)| expected).collect(),
            )
            .await?;
        anyhow::Ok((backfills, writes))
    };
    test.await
        .with_context(|| format!("{SEED_VARIABLE}={}, faults:{schedule}\n", chaos.seed))
}

struct Scenario {
    seed: u64,
    /// Number of images that clients change.
    image_count: usize,
    clients: Vec<Client>,
    /// Small JPEGs, which are their own thumbnails.
    files: Vec<Bytes>,
    faults_ended: AtomicBool,
}

impl Scenario {
    async fn prepare(cluster: &Cluster, chaos: &ChaosOptions) -> Result<Self> {
        let seed = chaos.seed;
        let image_count = IMAGES_PER_SECOND * chaos.duration.as_secs() as usize;
        let clients = (0..cluster.coordinators())
            .map(|i| cluster.coordinator_client(i))
            .collect::<Result<Vec<_>>>()?;
        let omma = Omma::connect(cluster.address()?).await?;
        let client = &clients[0];
        for name in &MODELS[1..] {
            models::load(&omma, name, &models::tiny(name)).await?;
        }

        let files = (0..FILE_COUNT as u64).map(|n| images::jpeg(&images::draw(n, 64, 48), 80));
        let files = files.collect::<Result<Vec<_>>>()?;
        let regions = Field {
            source: "regions".into(),
            background: true,
            ..Field::default()
        };

        let mut fields = MODELS
            .map(|model| Field {
                model: model.to_owned(),
                ..Field::default()
            })
            .to_vec();
        fields.push(Field {
            background: false,
            ..regions.clone()
        });
        client
            .collections()
            .create_collection(CreateCollectionRequest {
                collection: REFERENCE.into(),
                fields,
                ..Default::default()
            })
            .await?;

        let references = files
            .iter()
            .enumerate()
            .map(|(n, file)| image_with_content(&n.to_string(), file.clone()));
        client.store(REFERENCE, references.collect(), TIMEOUT).await?;
        client.create(COLLECTION, None).await?;
        let image = |n: usize| {
            let attributes = (n >= image_count).then(|| ("doomed".to_owned(), omma_client::attributes::integer(1)));
            NewImage {
                attributes: attributes.into_iter().collect(),
                ..image_with_content(&format!("i{n}"), files[n % FILE_COUNT].clone())
            }
        };

        for batch in (0..image_count + IMAGES_TO_DELETE)
            .map(image)
            .collect::<Vec<_>>()
            .chunks(100)
        {
            client.store(COLLECTION, batch.to_vec(), TIMEOUT).await?;
        }

        omma.add_field(COLLECTION, regions).await?;
        client.add_model(COLLECTION, MODELS[2], true).await?;
        Ok(Self {
            seed,
            image_count,
            clients,
            files,
            faults_ended: AtomicBool::new(false),
        })
    }

    /// Modifies every `writers`-th image until the faults end. Each image is overwritten, and soon afterwards
    /// overwritten again or deleted, to race with a job that is still processing the first file. Returns the expected
    /// state and the number of writes.
    async fn write(&self, writer: usize, writers: usize) -> Result<(ExpectedFiles, usize)> {
        let client = &self.clients[writer % self.clients.len()];
        let mut rng = generator(self.seed, writer as u64);
        let assigned_images = (writer..self.image_count)
            .step_by(writers)
            .map(|n| (format!("i{n}"), n % FILE_COUNT));
        let mut expected: ExpectedFiles = assigned_images.clone().collect();
        let mut writes = 0;
        for (id, _) in assigned_images
            .cycle()
            .take_while(|_| !self.faults_ended.load(Ordering::Relaxed))
        {
            for is_delete in [false, rng.random_bool(0.2)] {
                if is_delete {
                    let collection = COLLECTION.into();
                    let ids = vec![id.clone()];
                    let request = DeleteImagesRequest {
                        collection,
                        ids,
                        request_id: request_id(),
                        ..Default::default()
                    };
                    retrying("DeleteImages", TIMEOUT, || async {
                        client.images().delete_images(request.clone()).await
                    })
                    .await?;
                    expected.remove(&id);
                } else {
                    let file_index = rng.random_range(0..FILE_COUNT);
                    client
                        .store(
                            COLLECTION,
                            vec![image_with_content(&id, self.files[file_index].clone())],
                            TIMEOUT,
                        )
                        .await?;
                    expected.insert(id.clone(), file_index);
                }
                writes += 1;
                tokio::time::sleep(Duration::from_millis(rng.random_range(0..60))).await;
            }
        }
        Ok((expected, writes))
    }

    /// Repeatedly backfills and drops the second model's field until the faults end. Returns the number of backfills.
    async fn backfill_repeatedly(&self) -> Result<usize> {
        let client = &self.clients[0];
        let model = MODELS[1];
        let mut backfills = 0;
        loop {
            let job = client
                .wait_for_job(client.add_model(COLLECTION, model, false).await?, 2 * TIMEOUT)
                .await?;
            ensure!(job.state() == JobState::Done, "{job:?}");
            let incomplete_image = client
                .all_images(COLLECTION)
                .await?
                .into_iter()
                .find(|image| !image.embeddings.contains_key(model));
            ensure!(
                incomplete_image.is_none(),
                "the job is done, but an image lacks its vector: {incomplete_image:?}"
            );
            backfills += 1;
            if self.faults_ended.load(Ordering::Relaxed) {
                return Ok(backfills);
            }
            client.drop_field(COLLECTION, model).await?;
        }
    }

    /// Adds a shard group, deletes by filter while slots move into it, and takes a group away again.
    async fn delete_and_move(&self, cluster: &Cluster, chaos: &ChaosOptions) -> Result<()> {
        let client = &self.clients[0];
        let set_groups = async |count: usize| {
            let request = SetGroupCountRequest {
                group_count: count as u32,
                request_id: request_id(),
            };
            retrying("SetGroupCount", TIMEOUT, || async {
                client.cluster().set_group_count(request.clone()).await
            })
            .await
        };

        set_groups(cluster.shape().groups + 1).await?;
        tokio::time::sleep(
            chaos
                .duration
                .mul_f64(generator(self.seed, u64::MAX).random_range(0.0..0.4)),
        )
        .await;

        let collection = COLLECTION.into();
        let filter = Some(omma_common::filter::exists("doomed"));
        let request = DeleteMatchingImagesRequest {
            collection,
            filter,
            request_id: request_id(),
            ..Default::default()
        };
        let delete = retrying("DeleteMatchingImages", TIMEOUT, || async {
            client.images().delete_matching_images(request.clone()).await
        });
        let job = client
            .wait_for_job(delete.await?.into_inner().job.unwrap_or_default().job_id, TIMEOUT)
            .await?;
        ensure!(
            job.state() == JobState::Done && job.done_count <= IMAGES_TO_DELETE as u64,
            "{job:?}"
        );
        tokio::time::sleep(chaos.duration / 4).await;
        set_groups(cluster.shape().groups).await.map(drop)
    }

    async fn check(&self, cluster: &Cluster, expected: &ExpectedFiles) -> Result<()> {
        let client = &self.clients[0];
        let check_settled = async |_: &Cluster, status: GetClusterStatusResponse| {
            let moves = client
                .cluster()
                .list_moves(ListMovesRequest::default())
                .await?
                .into_inner();
            ensure!(
                moves.slot_moves.is_empty() && status.groups.len() == cluster.shape().groups + 1,
                "slots still move"
            );
            let collection = client
                .collections()
                .get_collection(GetCollectionRequest {
                    collection: COLLECTION.into(),
                })
                .await?;
            let collection = collection.into_inner().collection.unwrap_or_default();
            ensure!(
                collection
                    .fields
                    .iter()
                    .all(|field| field.image_count == collection.image_count),
                "{collection:?}"
            );
            Ok(())
        };

        cluster
            .wait_until("all images have all vectors", TIMEOUT, check_settled)
            .await?;
        cluster.wait_converged(TIMEOUT).await?;
        let references: BTreeMap<_, _> = client
            .all_images(REFERENCE)
            .await?
            .into_iter()
            .map(|image| (image.id.clone(), image))
            .collect();
        let images = client.all_images(COLLECTION).await?;
        for image in &images {
            let file_index = expected
                .get(&image.id)
                .with_context(|| format!("the deleted image {} is back", image.id))?;
            let reference = &references[&file_index.to_string()];
            ensure!(
                image.content_digest == reference.content_digest,
                "{} does not have its latest content",
                image.id
            );
            for model in MODELS {
                let cosine = match (image.embeddings.get(model), reference.embeddings.get(model)) {
                    (Some(actual), Some(expected)) => values::dot(&actual.values, &expected.values),
                    _ => 0.0,
                };
                ensure!(
                    cosine > 0.9999,
                    "{} has a stale vector of {model}: the cosine is {cosine}",
                    image.id
                );
            }
        }
        ensure!(
            images.len() == expected.len(),
            "{} images of {} are left",
            images.len(),
            expected.len()
        );

        let references = regions(cluster, REFERENCE).await?;
        let stored = regions(cluster, COLLECTION).await?;
        for (id, file_index) in expected {
            let actual = stored.get(id).context("no regions")?;
            let reference = &references[&file_index.to_string()];
            let is_current =
                actual.len() == reference.len() && actual.iter().zip(reference).all(|(a, b)| (a - b).abs() < 1e-3);
            ensure!(is_current, "{id} has stale regions");
        }
        Ok(())
    }
}

/// Returns the flattened coordinates and embeddings of each image's regions. Only the backup API exposes them.
async fn regions(cluster: &Cluster, name: &str) -> Result<BTreeMap<String, Vec<f32>>> {
    let mut backups = backup_service_client::BackupServiceClient::new(cluster.client()?.authenticated_channel());
    let mut regions_by_id = BTreeMap::new();
    let backup = backups
        .begin_backup(BeginBackupRequest {
            collection: name.into(),
            ..Default::default()
        })
        .await?;

    for GroupBackup { backup_token, .. } in backup.into_inner().group_backups {
        let mut next = Some(ReadBackupRequest {
            collection: name.into(),
            backup_token,
            ..Default::default()
        });
        while let Some(request) = next {
            let ReadBackupResponse {
                images,
                next_page_token: page_token,
                ..
            } = backups.read_backup(request.clone()).await?.into_inner();
            for image in images {
                let field = image.values.iter().find(|value| value.field.ends_with("-regions"));
                let parts = Embeddings::from_value(&field.context("no regions")?.value)?
                    .parts
                    .into_iter();
                let values = parts.flat_map(|(bounds, values)| {
                    [bounds.left, bounds.top, bounds.width, bounds.height]
                        .into_iter()
                        .chain(values)
                });
                regions_by_id.insert(image.id, values.collect());
            }
            next = (!page_token.is_empty()).then_some(ReadBackupRequest { page_token, ..request });
        }
    }
    Ok(regions_by_id)
}
