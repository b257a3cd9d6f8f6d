//! A storm while jobs run. Regions and one model follow the writes in the background, another is added and dropped again and again, a job
//! deletes by filter, and slots move. Meanwhile clients replace and delete pictures, and an encoder node comes and goes.
//!
//! In the end, every image must have the vectors of its current picture. A second collection, which has had all models from the
//! start, says what these are.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use omma_client::Omma;
use omma_common::embeddings::Embeddings;
use omma_proto::v1::*;
use rand::RngExt;

use super::schedule::draw;
use super::{StormOptions, encoder_faults, inject, values};
use crate::client::{Client, image_with_content, request_id, retrying};
use crate::cluster::{Cluster, ClusterOptions};
use crate::vectors::{SEED_VARIABLE, generator};
use crate::{models, pictures};

const COLLECTION: &str = "filled";
const REFERENCE: &str = "reference";
/// The tiny models: the first one of the collection, the one that comes and goes, and the one in the background.
const MODELS: [&str; 3] = ["clip", "siglip", "dinov2"];
const PICTURES: usize = 40;
/// Images that clients change, for each second of the storm: so many that the jobs last about as long as the faults.
const IMAGES_PER_SECOND: usize = 22;
/// Further ones, which the job deletes.
const DOOMED: usize = 100;
const PATIENCE: Duration = Duration::from_secs(120);

/// The number of each image's picture.
type Expected = BTreeMap<String, usize>;

/// Runs the storm. Returns how often the second model was filled in, and the number of writes.
///
/// # Errors
/// With the seed and the faults, if a check fails.
pub async fn run(options: ClusterOptions, storm: &StormOptions) -> Result<(usize, usize)> {
    let events = draw(storm.seed, options.shard_nodes, options.groups, storm.lasts);
    let told: String = events.iter().map(|e| format!("\n  {e}")).collect();
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny(MODELS[0]).to_string_lossy()])).await?;
    let checked = async {
        let world = World::prepare(&cluster, storm).await?;
        let encoder = cluster.start_encoder(0, "0")?;
        let pause = async || {
            tokio::time::sleep(Duration::from_millis(2500)).await;
            Ok(())
        };
        let of_encoder = encoder_faults::run(
            &cluster,
            &encoder,
            storm.seed,
            storm.lasts.as_secs() as usize / 4,
            pause,
        );
        let faults = async {
            tokio::try_join!(inject::run_faults(&cluster, &events), of_encoder)?;
            world.has_ended.store(true, Ordering::Relaxed);
            inject::end_all(&cluster)
        };
        let writers = try_join_all((0..storm.clients).map(|writer| world.write(writer, storm.clients)));
        let ((), written, fills, ()) =
            tokio::try_join!(faults, writers, world.fill(), world.delete_and_move(&cluster, storm))?;
        let writes = written.iter().map(|(_, writes)| writes).sum();
        world
            .check(
                &cluster,
                &written.into_iter().flat_map(|(expected, _)| expected).collect(),
            )
            .await?;
        anyhow::Ok((fills, writes))
    };
    checked
        .await
        .with_context(|| format!("{SEED_VARIABLE}={}, faults:{told}\n", storm.seed))
}

struct World {
    seed: u64,
    /// Number of images that clients change.
    images: usize,
    clients: Vec<Client>,
    /// Small JPEGs, which are their own thumbnails.
    pictures: Vec<Bytes>,
    has_ended: AtomicBool,
}

impl World {
    async fn prepare(cluster: &Cluster, storm: &StormOptions) -> Result<Self> {
        let seed = storm.seed;
        let images = IMAGES_PER_SECOND * storm.lasts.as_secs() as usize;
        let clients = (0..cluster.coordinators())
            .map(|i| cluster.client_of(i))
            .collect::<Result<Vec<_>>>()?;
        let omma = Omma::connect(cluster.address()?).await?;
        let client = &clients[0];
        for name in &MODELS[1..] {
            models::load(&omma, name, &models::tiny(name)).await?;
        }
        let pictures = (0..PICTURES as u64).map(|n| pictures::jpeg(&pictures::draw(n, 64, 48), 80));
        let pictures = pictures.collect::<Result<Vec<_>>>()?;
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
        let references = pictures
            .iter()
            .enumerate()
            .map(|(n, picture)| image_with_content(&n.to_string(), picture.clone()));
        client.store(REFERENCE, references.collect(), PATIENCE).await?;
        client.create(COLLECTION, None).await?;
        let image = |n: usize| {
            let attributes = (n >= images).then(|| ("doomed".to_owned(), omma_client::attributes::integer(1)));
            NewImage {
                attributes: attributes.into_iter().collect(),
                ..image_with_content(&format!("i{n}"), pictures[n % PICTURES].clone())
            }
        };
        for some in (0..images + DOOMED).map(image).collect::<Vec<_>>().chunks(100) {
            client.store(COLLECTION, some.to_vec(), PATIENCE).await?;
        }
        omma.add_field(COLLECTION, regions).await?;
        client.add_model(COLLECTION, MODELS[2], true).await?;
        Ok(Self {
            seed,
            images,
            clients,
            pictures,
            has_ended: AtomicBool::new(false),
        })
    }

    /// Changes every `writers`-th image, until the storm ends. Each gets a new picture, and soon another one or its deletion: a
    /// job may be busy with the first one then. Returns what is stored, and the number of writes.
    async fn write(&self, writer: usize, writers: usize) -> Result<(Expected, usize)> {
        let client = &self.clients[writer % self.clients.len()];
        let mut rng = generator(self.seed, writer as u64);
        let own = (writer..self.images)
            .step_by(writers)
            .map(|n| (format!("i{n}"), n % PICTURES));
        let mut expected: Expected = own.clone().collect();
        let mut writes = 0;
        for (id, _) in own.cycle().take_while(|_| !self.has_ended.load(Ordering::Relaxed)) {
            for deletes in [false, rng.random_bool(0.2)] {
                if deletes {
                    let collection = COLLECTION.into();
                    let ids = vec![id.clone()];
                    let request = DeleteImagesRequest {
                        collection,
                        ids,
                        request_id: request_id(),
                        ..Default::default()
                    };
                    retrying("DeleteImages", PATIENCE, || async {
                        client.images().delete_images(request.clone()).await
                    })
                    .await?;
                    expected.remove(&id);
                } else {
                    let picture = rng.random_range(0..PICTURES);
                    client
                        .store(
                            COLLECTION,
                            vec![image_with_content(&id, self.pictures[picture].clone())],
                            PATIENCE,
                        )
                        .await?;
                    expected.insert(id.clone(), picture);
                }
                writes += 1;
                tokio::time::sleep(Duration::from_millis(rng.random_range(0..60))).await;
            }
        }
        Ok((expected, writes))
    }

    /// Adds the second model, and drops it again unless the storm has ended. Returns how often.
    async fn fill(&self) -> Result<usize> {
        let client = &self.clients[0];
        let model = MODELS[1];
        let mut fills = 0;
        loop {
            let job = client
                .wait_for_job(client.add_model(COLLECTION, model, false).await?, 2 * PATIENCE)
                .await?;
            ensure!(job.state() == JobState::Done, "{job:?}");
            let lacking = client
                .all_images(COLLECTION)
                .await?
                .into_iter()
                .find(|image| !image.embeddings.contains_key(model));
            ensure!(
                lacking.is_none(),
                "the job is done, but an image lacks its vector: {lacking:?}"
            );
            fills += 1;
            if self.has_ended.load(Ordering::Relaxed) {
                return Ok(fills);
            }
            client.drop_field(COLLECTION, model).await?;
        }
    }

    /// Adds a shard group, deletes by filter while slots move into it, and takes a group away again.
    async fn delete_and_move(&self, cluster: &Cluster, storm: &StormOptions) -> Result<()> {
        let client = &self.clients[0];
        let set_groups = async |count: usize| {
            let request = SetGroupCountRequest {
                group_count: count as u32,
                request_id: request_id(),
            };
            retrying("SetGroupCount", PATIENCE, || async {
                client.cluster().set_group_count(request.clone()).await
            })
            .await
        };
        set_groups(cluster.shape().groups + 1).await?;
        tokio::time::sleep(
            storm
                .lasts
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
        let delete = retrying("DeleteMatchingImages", PATIENCE, || async {
            client.images().delete_matching_images(request.clone()).await
        });
        let job = client
            .wait_for_job(delete.await?.into_inner().job.unwrap_or_default().job_id, PATIENCE)
            .await?;
        ensure!(
            job.state() == JobState::Done && job.done_count <= DOOMED as u64,
            "{job:?}"
        );
        tokio::time::sleep(storm.lasts / 4).await;
        set_groups(cluster.shape().groups).await.map(drop)
    }

    async fn check(&self, cluster: &Cluster, expected: &Expected) -> Result<()> {
        let client = &self.clients[0];
        let is_at_rest = async |_: &Cluster, status: GetClusterStatusResponse| {
            let moves = client
                .cluster()
                .list_moves(ListMovesRequest::default())
                .await?
                .into_inner();
            ensure!(
                moves.slot_moves.is_empty() && status.groups.len() == cluster.shape().groups + 1,
                "slots still move"
            );
            let found = client
                .collections()
                .get_collection(GetCollectionRequest {
                    collection: COLLECTION.into(),
                })
                .await?;
            let found = found.into_inner().collection.unwrap_or_default();
            ensure!(
                found
                    .fields
                    .iter()
                    .all(|vector| vector.image_count == found.image_count),
                "{found:?}"
            );
            Ok(())
        };
        cluster
            .wait_until("all images have all vectors", PATIENCE, is_at_rest)
            .await?;
        cluster.wait_converged(PATIENCE).await?;
        let references: BTreeMap<_, _> = client
            .all_images(REFERENCE)
            .await?
            .into_iter()
            .map(|image| (image.id.clone(), image))
            .collect();
        let images = client.all_images(COLLECTION).await?;
        for image in &images {
            let picture = expected
                .get(&image.id)
                .with_context(|| format!("the deleted image {} is back", image.id))?;
            let reference = &references[&picture.to_string()];
            ensure!(
                image.content_digest == reference.content_digest,
                "{} does not have its last picture",
                image.id
            );
            for model in MODELS {
                let [own, right] = [image, reference].map(|of| of.embeddings.get(model));
                let cosine = own
                    .zip(right)
                    .map_or(0.0, |(own, right)| values::dot(&own.values, &right.values));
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
        for (id, picture) in expected {
            let own = stored.get(id).context("no regions")?;
            let right = &references[&picture.to_string()];
            let are_right = own.len() == right.len() && own.iter().zip(right).all(|(a, b)| (a - b).abs() < 1e-3);
            ensure!(are_right, "{id} has stale regions");
        }
        Ok(())
    }
}

/// The numbers of each image's regions, which only a backup shows.
async fn regions(cluster: &Cluster, name: &str) -> Result<BTreeMap<String, Vec<f32>>> {
    let mut backups = backup_service_client::BackupServiceClient::new(cluster.client()?.link());
    let mut all = BTreeMap::new();
    let begun = backups
        .begin_backup(BeginBackupRequest {
            collection: name.into(),
            ..Default::default()
        })
        .await?;
    for GroupBackup { backup_token, .. } in begun.into_inner().group_backups {
        let mut next = Some(ReadBackupRequest {
            collection: name.into(),
            backup_token,
            page_token: String::new(),
        });
        while let Some(request) = next {
            let ReadBackupResponse {
                images,
                next_page_token: page_token,
            } = backups.read_backup(request.clone()).await?.into_inner();
            for image in images {
                let found = image.values.iter().find(|value| value.field.ends_with("-regions"));
                let parts = Embeddings::from_value(&found.context("no regions")?.value)?
                    .parts
                    .into_iter();
                let numbers =
                    parts.flat_map(|(at, numbers)| [at.left, at.top, at.width, at.height].into_iter().chain(numbers));
                all.insert(image.id, numbers.collect());
            }
            next = (!page_token.is_empty()).then_some(ReadBackupRequest { page_token, ..request });
        }
    }
    Ok(all)
}
