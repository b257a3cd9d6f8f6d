//! The replication factor changes, and read replicas come and go, while clients write and search.

mod read_replicas;
mod replication;
mod shared_searches;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::replicas::find_missing;
use omma_integration_tests::vectors::{generator, unit_vector};

use crate::observability::until;

const COLLECTION: &str = "scaling";
const DIMENSION: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(90);
/// The number of images that the collection starts with.
const INITIAL_IMAGE_COUNT: usize = 40;

/// A client that writes images, and searches for each as soon as it is acknowledged.
struct CheckedLoad {
    client: Client,
    acknowledged_ids: RefCell<Vec<String>>,
}

impl CheckedLoad {
    /// Starts a cluster that keeps so few log entries that a new replica needs a snapshot, and writes the first images.
    async fn start(options: ClusterOptions) -> Result<(Cluster, Self)> {
        let cluster = Cluster::start_large(options.shard_flags(&["--snapshot-every", "8", "--keep-logs", "4"])).await?;
        let load = Self {
            client: cluster.client()?,
            acknowledged_ids: RefCell::default(),
        };
        load.client.create(COLLECTION, Some(DIMENSION as u32)).await?;
        for _ in 0..INITIAL_IMAGE_COUNT {
            load.write_and_search().await?;
        }
        Ok((cluster, load))
    }

    fn count(&self) -> usize {
        self.acknowledged_ids.borrow().len()
    }

    /// Writes the next image. Fails unless a single search at the default consistency then finds it.
    async fn write_and_search(&self) -> Result<()> {
        let id = format!("image-{}", self.count());
        let vector = unit_vector(&mut generator(0, self.count() as u64), DIMENSION);
        let image = vector_image(&id, vector.clone());
        self.client.store(COLLECTION, vec![image], TIMEOUT).await?;

        let response = self.client.search(COLLECTION, by_vector(&vector), 1).await;
        let response = response.with_context(|| format!("searching for {id}"))?;
        ensure!(ids(&response) == [&id], "{id} is not found: {response:?}");
        self.acknowledged_ids.borrow_mut().push(id);
        Ok(())
    }

    /// Writes and searches until `scenario` ends.
    async fn during(&self, scenario: impl Future<Output = Result<()>>) -> Result<()> {
        let has_ended = Cell::new(false);
        let scenario = async {
            scenario.await?;
            has_ended.set(true);
            Ok(())
        };
        let load = async {
            while !has_ended.get() {
                self.write_and_search().await?;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Ok(())
        };
        tokio::try_join!(scenario, load).map(drop)
    }

    /// Waits until some more images have been written and found.
    async fn wait_for_progress(&self) -> Result<()> {
        let target = self.count() + 10;
        until("writes and searches continue", async || {
            ensure!(self.count() >= target);
            Ok(())
        })
        .await
    }

    /// Waits until every running replica, read replicas included, returns all acknowledged images.
    async fn check_nothing_lost(&self, cluster: &Cluster) -> Result<()> {
        let ids = self.acknowledged_ids.borrow().clone();
        until("all replicas have all images", async || {
            let missing = find_missing(cluster, COLLECTION, &ids).await?;
            ensure!(missing.is_empty(), "{missing:?}");
            Ok(())
        })
        .await?;
        ensure!(self.client.count(COLLECTION).await? == ids.len() as u64);
        Ok(())
    }
}
