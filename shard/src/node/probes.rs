//! What this node reports on its admin port.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use omma_common::admin::HealthSource;
use omma_common::ids::NodeId;
use omma_common::metrics::Scrape;
use omma_proto::internal::v1::Metadata;

use super::{LocalReplica, Node, collection_metrics};
use crate::disk_space::DiskSpace;
use crate::group::Replica;
use crate::images::ImageState;
use crate::metrics::{APPLIED_ENTRIES, REPLAYED_IMAGES};

impl HealthSource for Node {
    /// A replica is open once it has loaded its graph and its unindexed images, and applied its committed log again.
    fn startup_step(&self) -> Option<String> {
        let metadata = self.metadata.current();
        let assigned: Vec<_> = metadata
            .groups
            .iter()
            .filter(|g| g.replicas.contains(&self.node_id))
            .collect();
        let open = assigned
            .iter()
            .filter(|g| self.local_replica(g.group_id).is_some())
            .count();
        (open < assigned.len()).then(|| {
            let images = REPLAYED_IMAGES.get();
            let entries = APPLIED_ENTRIES.get();
            format!(
                "{open} of {} replicas open; read {images} images and {entries} log entries",
                assigned.len()
            )
        })
    }

    fn not_ready_reason(&self) -> Option<String> {
        let metadata = self.metadata.current();
        if !metadata.nodes.iter().any(|node| node.node_id == self.node_id) {
            let why = self
                .join_obstacle
                .lock()
                .as_ref()
                .map(|why| format!(": {why}"))
                .unwrap_or_default();
            return Some(format!("not a member of a cluster yet{why}"));
        }
        if let Some(problem) = self.model_mismatch() {
            return Some(problem);
        }
        let replicas = self.replicas();
        let failed = || {
            replicas
                .iter()
                .find_map(Replica::failure)
                .map(|error| error.to_string())
        };
        let behind = || {
            let (group, lag) = replicas.iter().find_map(|r| Some((r.group(), r.catching_up()?)))?;
            Some(format!("catching up: group {group} has {lag} log entries to go"))
        };
        let starting = self.startup_step().or_else(|| self.models.startup_step(&metadata));
        starting
            .or_else(failed)
            .or_else(|| replacement_progress(&metadata, self.node_id))
            .or_else(behind)
    }

    fn scrape(&self, out: &mut Scrape) {
        let replicas = self.replicas();
        for replica in &replicas {
            raft(out, replica, self.node_id);
        }
        for LocalReplica { replica, state, .. } in self.local_replicas() {
            images(out, &replica.group().to_string(), &state);
        }
        collection_metrics::scrape(out, &self.metadata.current(), &self.local_replicas());
        super::job_metrics::scrape(out, &self.metadata.current().jobs);
        let proposals = replicas.iter().map(Replica::queue_usage);
        let queues = [
            ("encoder", self.encoder.occupancy()),
            (
                "proposals",
                proposals.fold((0, 0), |(length, limit), usage| {
                    (length + usage.length, limit + usage.limit)
                }),
            ),
            ("log", self.host.log_queue()),
            ("reads", self.reads.waiting()),
        ];
        for (queue, (length, limit)) in queues {
            let labels = [("queue", queue)];
            out.gauge(
                "omma_queue_length",
                "Entries of a queue that wait or are in progress.",
                &labels,
                length as f64,
            );
            out.gauge(
                "omma_queue_limit",
                "Length at which the queue refuses more.",
                &labels,
                limit as f64,
            );
        }
        for ((group, peer), differs) in self.comparisons.lock().iter() {
            let labels = [("group", &*group.to_string()), ("peer", &*peer.to_string())];
            let help = "1 if the peer's replica differed from the leader's when they were last compared.";
            out.gauge("omma_replica_diverged", help, &labels, f64::from(u8::from(*differs)));
        }
        for store in ["raft", "state"] {
            let bytes = disk_usage(&self.config.flags.data_dir.join(store));
            out.gauge(
                "omma_store_bytes",
                "Disk space that a store takes.",
                &[("store", store)],
                bytes as f64,
            );
        }
        self.scrape_tenants(out);
        self.models.scrape(out);
        let encoder_nodes = self.encoder_nodes.lock().len() as f64;
        out.gauge(
            "omma_encoder_nodes",
            "Encoder nodes that are connected to this node.",
            &[],
            encoder_nodes,
        );
        self.config.disk_space.scrape(out);
        self.config.images.memory.scrape(out);
        let member = self
            .metadata
            .current()
            .nodes
            .iter()
            .any(|node| node.node_id == self.node_id);
        let id = self.node_id.to_string();
        let zone = &*self.config.flags.zone;
        let labels = [
            ("node", &*id),
            ("zone", zone),
            ("device", &*self.encoder.default_model().device().to_string()),
        ];
        let help = "1 if this node belongs to a cluster; its labels say which node it is.";
        out.gauge("omma_node_info", help, &labels, f64::from(u8::from(member)));
    }
}

/// How many replicas are left to move to a node that joined again under a new id; `None` if there are none. Stopping another
/// node before that could leave a group without a majority, or an image without a copy.
fn replacement_progress(metadata: &Metadata, node_id: NodeId) -> Option<String> {
    let address = &metadata.nodes.iter().find(|node| node.node_id == node_id)?.address;
    let replaced = metadata
        .nodes
        .iter()
        .filter(|node| node.node_id != node_id && node.address == *address);
    let replaced: Vec<NodeId> = replaced.map(|node| node.node_id).collect();
    let waiting = metadata
        .groups
        .iter()
        .filter(|g| g.replicas.iter().any(|id| replaced.contains(id)))
        .count();
    (waiting > 0).then(|| format!("replaces a node that lost its data: {waiting} replicas to go"))
}

/// The health of a node that waits for disk space before it opens its stores.
impl HealthSource for DiskSpace {
    fn startup_step(&self) -> Option<String> {
        Some("waiting for room on the disk".to_owned())
    }

    fn not_ready_reason(&self) -> Option<String> {
        self.startup_step()
    }

    fn scrape(&self, out: &mut Scrape) {
        if let Some(free) = self.free() {
            out.gauge(
                "omma_disk_free_bytes",
                "Free space on the data folder's disk.",
                &[],
                free as f64,
            );
        }
        let help = "Free space below which new images are refused.";
        out.gauge("omma_disk_reserved_bytes", help, &[], self.reserve as f64);
    }
}

fn raft(out: &mut Scrape, replica: &Replica, node_id: NodeId) {
    let state = replica.status();
    let group = &*state.group.to_string();
    let mut gauge = |name, help, value: u64| out.gauge(name, help, &[("group", group)], value as f64);
    gauge("omma_raft_term", "Raft's term.", state.term);
    let help = "1 if this replica leads its group and heard from a majority within two election timeouts.";
    gauge("omma_raft_leader", help, u64::from(replica.leads()));
    // This is compared with the number of voters, so learners do not count.
    if state.voters.contains(&node_id) {
        let help = "1 if this voter runs, 0 if its log or state failed; its process then ends.";
        gauge("omma_raft_running", help, u64::from(replica.failure().is_none()));
    }
    gauge("omma_raft_voters", "Voters of the group.", state.voters.len() as u64);
    gauge(
        "omma_raft_last_log_index",
        "Last entry of this replica's log.",
        state.last_log,
    );
    gauge(
        "omma_raft_committed_index",
        "Last entry known to be committed.",
        state.committed,
    );
    gauge("omma_raft_applied_index", "Last entry applied here.", state.applied);
    for (peer, matched) in replica.followers() {
        let labels = [("group", group), ("peer", &*peer.to_string())];
        let help = "Log entries that a follower does not have yet, as far as its leader knows.";
        out.gauge(
            "omma_raft_follower_lag_entries",
            help,
            &labels,
            state.last_log.saturating_sub(matched) as f64,
        );
    }
}

fn images(out: &mut Scrape, group: &str, state: &ImageState) {
    let stats = state.stats();
    let mut gauge = |name, help, value: f64| out.gauge(name, help, &[("group", group)], value);
    gauge("omma_images", "Images of this replica.", stats.images as f64);
    gauge(
        "omma_index_graph_images",
        "Images in HNSW graphs, including tombstones.",
        stats.graph as f64,
    );
    let help = "Images that wait for a graph and are searched exactly.";
    gauge("omma_index_unindexed_images", help, stats.unindexed as f64);
    gauge(
        "omma_index_tombstones",
        "Removed images that are still in graphs.",
        stats.tombstones as f64,
    );
    gauge(
        "omma_index_memory_bytes",
        "Memory of embeddings, graphs, ids and attributes.",
        state.index_memory_bytes() as f64,
    );
    gauge(
        "omma_checkpoint_unsaved_images",
        "Images in graphs that no checkpoint covers.",
        stats.unsaved as f64,
    );
    if let Some(age) = stats.checkpoint_age {
        let help = "Time since this process last wrote a checkpoint; absent before the first.";
        gauge("omma_checkpoint_age_seconds", help, age.as_secs_f64());
    }
}

/// Bytes that all files below `folder` take on disk. Files that cannot be read count as zero.
fn disk_usage(folder: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(folder) else { return 0 };
    let of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_usage(&entry.path()),
        // The unit is always 512 bytes, whatever the file system's block size. Files can have holes.
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    };
    entries.flatten().map(of).sum()
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::{Group, Node as Listed};

    use super::*;

    #[test]
    fn a_rejoined_node_is_ready_once_it_has_its_old_replicas() {
        let node = |node_id, address: &str| Listed {
            node_id,
            address: address.to_owned(),
            ..Listed::default()
        };
        let group = |replicas: &[NodeId]| Group {
            replicas: replicas.to_vec(),
            ..Group::default()
        };
        let mut metadata = Metadata {
            nodes: vec![node(1, "a"), node(2, "b"), node(3, "b"), node(4, "c")],
            groups: vec![group(&[1, 2, 4]), group(&[1, 3, 4])],
            ..Metadata::default()
        };
        assert!(replacement_progress(&metadata, 3).is_some_and(|why| why.contains("1 replicas")));
        assert_eq!(
            (
                replacement_progress(&metadata, 1),
                replacement_progress(&metadata, 4),
                replacement_progress(&metadata, 9)
            ),
            (None, None, None)
        );
        metadata.groups[0] = group(&[1, 3, 4]);
        assert_eq!(replacement_progress(&metadata, 3), None);
    }

    #[test]
    fn counts_files_in_folders() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(disk_usage(dir.path()), 0);
        fs::create_dir(dir.path().join("a")).unwrap();
        fs::write(dir.path().join("a/b"), vec![7; 100_000]).unwrap();
        fs::File::open(dir.path().join("a/b")).unwrap().sync_all().unwrap();
        assert!(
            (100_000..200_000).contains(&disk_usage(dir.path())),
            "{}",
            disk_usage(dir.path())
        );
        assert_eq!(disk_usage(&dir.path().join("none")), 0);
    }
}
