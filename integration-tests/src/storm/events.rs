//! A storm while subscriptions are followed. Clients store, replace and update images and repeat their requests, a shard group is added, and
//! two are taken away.
//!
//! The events must be the acknowledged writes that match by brute force, each once; a write of unknown outcome may be among them.
//! That holds for readers that followed all the time, and for those that begin afterwards.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use omma_proto::v1::*;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::{sleep, timeout};

use super::attempts::{RequestOutcome, of_one, request, retry, update_one};
use super::schedule::draw;
use super::{StormOptions, inject, values};
use crate::client::{Client, request_id, retrying, vector_image};
use crate::cluster::{Cluster, ClusterOptions};
use crate::vectors::{SEED_VARIABLE, generator, unit_vector};

const COLLECTION: &str = "watched";
const DIMENSION: usize = 8;
/// The lowest score of each subscription, and whether it only wants marked images.
const WANTED: [(f32, bool); 3] = [(-1.0, false), (0.3, false), (0.0, true)];
const MARK: &str = "marked";
const PATIENCE: Duration = Duration::from_secs(120);

/// A write that may have taken effect.
struct Write {
    id: String,
    embedding: Vec<f32>,
    is_marked: bool,
    is_acknowledged: bool,
}

/// Runs the storm. Returns the number of writes, and of events.
///
/// # Errors
/// With the seed and the faults, if a check fails.
pub async fn run(options: ClusterOptions, storm: &StormOptions) -> Result<(usize, usize)> {
    let events = draw(storm.seed, options.shard_nodes, options.groups, storm.lasts);
    let told: String = events.iter().map(|e| format!("\n  {e}")).collect();
    let cluster = Cluster::start(options).await?;
    let checked = async {
        let world = World::prepare(&cluster, storm.seed).await?;
        let faults = async {
            inject::run_faults(&cluster, &events)
                .await
                .and_then(|_| inject::end_all(&cluster))
        };
        let work = async {
            let changes = async {
                tokio::try_join!(faults, world.move_slots(&cluster, storm.lasts))?;
                cluster
                    .wait_until("two groups are gone", PATIENCE, async |cluster, status| {
                        has_shrunk(cluster, &status)
                    })
                    .await?;
                world.stop_writing.store(true, Ordering::Relaxed);
                Ok(())
            };
            let ((), writes) = tokio::try_join!(changes, try_join_all((0..storm.clients).map(|n| world.write(n))))?;
            cluster
                .wait_until("the replicas agree", PATIENCE, async |_, status| agree(&status))
                .await?;
            world.stop_reading.store(true, Ordering::Relaxed);
            Ok(Vec::from_iter(writes.into_iter().flatten()))
        };
        let (writes, followed) = tokio::try_join!(work, try_join_all((0..WANTED.len()).map(|n| world.follow(n))))?;
        for (number, followed) in followed.iter().enumerate() {
            world
                .check(number, &writes, followed)
                .context("a reader that followed")?;
            world
                .check(number, &writes, &world.read_on(number, String::new()).await?)
                .context("a late reader")?;
        }
        anyhow::Ok((writes.len(), followed.iter().map(Vec::len).sum()))
    };
    checked
        .await
        .with_context(|| format!("{SEED_VARIABLE}={}, faults:{told}\n", storm.seed))
}

fn has_shrunk(cluster: &Cluster, status: &GetClusterStatusResponse) -> Result<()> {
    // The metadata group is among them.
    ensure!(status.groups.len() == cluster.shape().groups, "slots still move");
    Ok(())
}

fn agree(status: &GetClusterStatusResponse) -> Result<()> {
    ensure!(
        status.groups.iter().all(|group| group.sync_state() == SyncState::InSync),
        "{:?}",
        status.groups
    );
    Ok(())
}

struct World {
    seed: u64,
    clients: Vec<Client>,
    queries: Vec<Vec<f32>>,
    stop_writing: AtomicBool,
    stop_reading: AtomicBool,
}

impl World {
    async fn prepare(cluster: &Cluster, seed: u64) -> Result<Self> {
        let clients = (0..cluster.coordinators())
            .map(|i| cluster.client_of(i))
            .collect::<Result<Vec<_>>>()?;
        clients[0].create(COLLECTION, Some(DIMENSION as u32)).await?;
        let mut rng = generator(seed, u64::MAX);
        let queries = Vec::from_iter(WANTED.map(|_| unit_vector(&mut rng, DIMENSION)));
        for (number, (query, (least, only_marked))) in queries.iter().zip(WANTED).enumerate() {
            let create = CreateSubscriptionRequest {
                collection: COLLECTION.into(),
                subscription: format!("s{number}"),
                embedding: Some(Embedding { values: query.clone() }),
                min_score: Some(least),
                filter: only_marked.then(|| omma_common::filter::exists(MARK)),
                request_id: request_id(),
                ..Default::default()
            };
            let send = || async { clients[0].subscriptions().create_subscription(create.clone()).await };
            retrying("CreateSubscription", PATIENCE, send).await?;
        }
        Ok(Self {
            seed,
            clients,
            queries,
            stop_writing: false.into(),
            stop_reading: false.into(),
        })
    }

    /// Gives each of its ids two embeddings and then a mark, and sends some requests again after their answers.
    async fn write(&self, writer: usize) -> Result<Vec<Write>> {
        let mut rng = generator(self.seed, writer as u64);
        let mut writes = Vec::new();
        for number in (0..).take_while(|_| !self.stop_writing.load(Ordering::Relaxed)) {
            let id = format!("{writer}-{}", number / 2);
            let embedding = unit_vector(&mut rng, DIMENSION);
            let mut image = vector_image(&id, embedding.clone());
            let is_marked = rng.random_bool(0.5);
            image
                .attributes
                .extend(is_marked.then(|| (MARK.to_owned(), omma_client::attributes::integer(1))));
            let put = &UpsertImagesRequest {
                collection: COLLECTION.into(),
                images: vec![image],
                request_id: request_id(),
            };
            let send = |client: Client| async move {
                client
                    .images()
                    .upsert_images(request(put.clone()))
                    .await
                    .and_then(of_one)
            };
            let is_acknowledged = match retry(&self.clients, &mut rng, send).await {
                RequestOutcome::Answered(_) => true,
                RequestOutcome::Unknown => false,
                RequestOutcome::Refused => continue,
                RequestOutcome::Unexplained(status) => bail!("a put has failed: {status:?}"),
            };
            if is_acknowledged && rng.random_bool(0.2) {
                retry(&self.clients, &mut rng, send).await;
            }
            writes.push(Write {
                id,
                embedding,
                is_marked,
                is_acknowledged,
            });
            // A put of unknown outcome could still give the image another embedding.
            if let [.., first, last] = &writes[..]
                && first.id == last.id
                && first.is_acknowledged
                && last.is_acknowledged
            {
                let update = self.mark(last, &mut rng).await?;
                writes.extend(update);
            }
            sleep(Duration::from_millis(rng.random_range(0..40))).await;
        }
        Ok(writes)
    }

    /// Updates the image of a put.
    async fn mark(&self, put: &Write, rng: &mut StdRng) -> Result<Option<Write>> {
        let updates = vec![omma_client::attribute_update(
            &put.id,
            [(MARK, omma_client::attributes::integer(2))],
        )];
        let update = UpdateAttributesRequest {
            collection: COLLECTION.into(),
            updates,
            request_id: request_id(),
            collection_uid: 0,
        };
        let is_acknowledged = match retry(&self.clients, rng, |client| update_one(client, update.clone())).await {
            RequestOutcome::Answered(_) => true,
            RequestOutcome::Unknown => false,
            RequestOutcome::Refused => return Ok(None),
            RequestOutcome::Unexplained(status) => bail!("an update has failed: {status:?}"),
        };
        Ok(Some(Write {
            id: put.id.clone(),
            embedding: put.embedding.clone(),
            is_marked: true,
            is_acknowledged,
        }))
    }

    async fn move_slots(&self, cluster: &Cluster, lasts: Duration) -> Result<()> {
        let client = &self.clients[0];
        let groups = cluster.shape().groups;
        for count in [groups + 1, groups - 1] {
            sleep(lasts / 4).await;
            let set = SetGroupCountRequest {
                group_count: count as u32,
                request_id: request_id(),
            };
            retrying("SetGroupCount", PATIENCE, || async {
                client.cluster().set_group_count(set.clone()).await
            })
            .await?;
        }
        Ok(())
    }

    /// Reads a stream, and after each failure another one from the next coordinator. Drops the rest of some messages.
    async fn follow(&self, number: usize) -> Result<Vec<Event>> {
        let mut events = Vec::new();
        let mut cursor = String::new();
        for client in self
            .clients
            .iter()
            .cycle()
            .take_while(|_| !self.stop_reading.load(Ordering::Relaxed))
        {
            sleep(Duration::from_millis(50)).await;
            let collection = COLLECTION.into();
            let subscription = format!("s{number}");
            let follow = FollowEventsRequest {
                collection,
                subscription,
                cursor: cursor.clone(),
                ..Default::default()
            };
            let Ok(mut stream) = client.subscriptions().follow_events(follow).await else {
                continue;
            };
            while let Ok(Ok(Some(page))) = timeout(Duration::from_secs(2), stream.get_mut().message()).await {
                ensure!(!page.missed, "no event is old enough to be missed");
                if let [first, _, _] = &page.events[..] {
                    cursor.clone_from(&first.cursor);
                    events.push(first.clone());
                    break;
                }
                cursor = page.cursor;
                events.extend(page.events);
            }
        }
        events.extend(self.read_on(number, cursor).await?);
        Ok(events)
    }

    /// All events after `cursor`.
    async fn read_on(&self, number: usize, cursor: String) -> Result<Vec<Event>> {
        let collection = COLLECTION.into();
        let subscription = format!("s{number}");
        let mut events = Vec::new();
        let mut list = ListEventsRequest {
            collection,
            subscription,
            cursor,
            ..Default::default()
        };
        loop {
            let send = || async { self.clients[0].subscriptions().list_events(list.clone()).await };
            let page = retrying("ListEvents", PATIENCE, send).await?.into_inner();
            if page.events.is_empty() {
                return Ok(events);
            }
            list.cursor = page.cursor;
            events.extend(page.events);
        }
    }

    fn check(&self, number: usize, writes: &[Write], events: &[Event]) -> Result<()> {
        const ROUNDING: f32 = 1e-5;
        let (least, only_marked) = WANTED[number];
        let mut scores = BTreeMap::<&str, Vec<f32>>::new();
        events
            .iter()
            .for_each(|event| scores.entry(&event.image_id).or_default().push(event.score));
        for write in writes.iter().filter(|write| write.is_marked || !only_marked) {
            let score = values::dot(&write.embedding, &self.queries[number]);
            let own = scores.entry(&write.id).or_default();
            let found = own
                .iter()
                .position(|own| (own - score).abs() < ROUNDING)
                .map(|at| own.remove(at))
                .into_iter()
                .count();
            let expected: RangeInclusive<usize> =
                usize::from(write.is_acknowledged && score > least + ROUNDING)..=usize::from(score > least - ROUNDING);
            ensure!(
                expected.contains(&found),
                "s{number} has {found} events of {} with the score {score}",
                write.id
            );
        }
        scores.retain(|_, left| !left.is_empty());
        ensure!(
            scores.is_empty(),
            "s{number} has events twice, or of no write: {scores:?}"
        );
        ensure!(events.len() > 10, "s{number} has only {} events", events.len());
        Ok(())
    }
}
