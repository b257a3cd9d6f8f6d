//! The health probes and metrics that this node serves on its admin port.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use omma_common::ids::NodeId;
use omma_engine::images::ImageState;
use omma_metadata::read_replicas;
use omma_proto_internal::v1::Metadata;
use omma_raft::disk_space::DiskSpace;
use omma_raft::group::Replica;
use omma_server::admin::HealthSource;
use omma_server::metrics::Scrape;

use super::{Node, collection_metrics, job_metrics, tenant_metrics};
use crate::cluster::read_replica::is_voting_node;
use crate::replicas::LocalReplica;

impl HealthSource for Node {
    /// Reports how many replicas are open. A replica is open once it has loaded its indexes and replayed its log.
    fn startup_step(&self) -> Option<String> {
        let metadata = self.cluster.metadata.current();
        let assigned_groups: Vec<_> = metadata
            .groups
            .iter()
            .filter(|group| group.replicas.contains(&self.cluster.node_id))
            .collect();
        let open_count = assigned_groups
            .iter()
            .filter(|group| self.replicas.get(group.group_id).is_some())
            .count();

        (open_count < assigned_groups.len()).then(|| {
            let images = omma_engine::metrics::replayed_image_count();
            let entries = omma_raft::metrics::applied_entry_count();
            format!(
                "{open_count} of {} replicas open; read {images} images and {entries} log entries",
                assigned_groups.len()
            )
        })
    }

    fn not_ready_reason(&self) -> Option<String> {
        let metadata = self.cluster.metadata.current();
        let node_id = self.cluster.node_id;
        let is_read_replica = read_replicas::is_listed(&metadata, node_id);
        if !is_read_replica && !is_voting_node(&metadata, node_id) {
            let details = self
                .cluster
                .join_error
                .lock()
                .as_ref()
                .map(|details| format!(": {details}"))
                .unwrap_or_default();
            return Some(format!("not a member of a cluster yet{details}"));
        }
        if let Some(problem) = self.cluster.model_mismatch() {
            return Some(problem);
        }

        if let Some(step) = self.startup_step().or_else(|| self.models.startup_step(&metadata)) {
            return Some(step);
        }

        let replicas = self.replicas.raft_replicas();
        if let Some(error) = replicas.iter().find_map(Replica::failure) {
            return Some(error.to_string());
        }
        if let Some(progress) = replacement_progress(&metadata, node_id) {
            return Some(progress);
        }
        // A group without slots has no images yet, or none any more.
        let mut groups = metadata.groups.iter().filter(|group| !group.slots.is_empty());
        if is_read_replica && let Some(group) = groups.find(|group| !group.read_replicas.contains(&node_id)) {
            return Some(format!("this read replica does not serve group {} yet", group.group_id));
        }

        let (group, lag) = replicas
            .iter()
            .find_map(|replica| Some((replica.group(), replica.startup_lag()?)))?;
        Some(format!("catching up: group {group} has {lag} log entries to go"))
    }

    fn scrape(&self, out: &mut Scrape) {
        let replicas = self.replicas.raft_replicas();
        for replica in &replicas {
            scrape_raft(out, replica, self.cluster.node_id, &self.cluster.metadata.current());
            scrape_voter_zones(out, replica, &self.cluster.metadata.current());
        }
        for LocalReplica { raft, state, .. } in self.replicas.shard_replicas() {
            scrape_images(out, &raft.group().to_string(), &state);
        }
        collection_metrics::scrape(out, &self.cluster.metadata.current(), &self.replicas.shard_replicas());
        job_metrics::scrape(out, &self.cluster.metadata.current().jobs);
        self.eraser.scrape(out);

        let mut proposal_count = 0;
        let mut proposal_limit = 0;
        for usage in replicas.iter().map(Replica::queue_usage) {
            proposal_count += usage.length;
            proposal_limit += usage.limit;
        }
        let queues = [
            ("encoder", self.inference.encoder.queue_occupancy()),
            ("proposals", (proposal_count, proposal_limit)),
            ("log", self.replicas.storage.raft_groups.log_queue_usage()),
            ("reads", self.admission.limiters.reads.queue_length_and_limit()),
        ];
        for (queue, (length, limit)) in queues {
            let labels = [("queue", queue)];
            out.gauge(
                "omma_queue_length",
                "Number of queued or running entries.",
                &labels,
                length as f64,
            );
            out.gauge(
                "omma_queue_limit",
                "Queue length at which new entries are rejected.",
                &labels,
                limit as f64,
            );
        }

        for ((group, peer), is_diverged) in self.divergence.lock().iter() {
            let labels = [("group", &*group.to_string()), ("peer", &*peer.to_string())];
            let help = "1 if the peer's replica differed from the leader's when they were last compared.";
            out.gauge(
                "omma_replica_diverged",
                help,
                &labels,
                f64::from(u8::from(*is_diverged)),
            );
        }

        for store in ["raft", "state"] {
            let bytes = disk_usage(&self.config.flags.data_dir.join(store));
            out.gauge(
                "omma_store_bytes",
                "Disk space used by a store.",
                &[("store", store)],
                bytes as f64,
            );
        }

        tenant_metrics::scrape(out, &self.cluster, &self.admission.accounts);
        self.models.scrape(out);
        let encoder_nodes = self.inference.encoder_nodes.lock().len() as f64;
        out.gauge(
            "omma_encoder_nodes",
            "Encoder nodes that are connected to this node.",
            &[],
            encoder_nodes,
        );
        scrape_disk(out, &self.config.disk_space);
        self.config.images.memory.scrape(out);

        let is_member = is_voting_node(&self.cluster.metadata.current(), self.cluster.node_id);
        let id = self.cluster.node_id.to_string();
        let zone = &*self.config.flags.zone;
        let labels = [
            ("node", &*id),
            ("zone", zone),
            ("device", &*self.inference.encoder.default_model().device().to_string()),
        ];
        let help = "1 if this node belongs to a cluster; its labels say which node it is.";
        out.gauge("omma_node_info", help, &labels, f64::from(u8::from(is_member)));
    }
}

/// A node that has lost its data rejoins at the same address under a new ID. For such a node, this reports how many of
/// its former replicas still have to be rebuilt.
///
/// The node reports that it is not ready until all of them are rebuilt. This keeps a rolling restart from stopping
/// another node, which could cost a group its quorum or its last replica.
fn replacement_progress(metadata: &Metadata, node_id: NodeId) -> Option<String> {
    let address = &metadata.nodes.iter().find(|node| node.node_id == node_id)?.address;
    let previous_ids: Vec<NodeId> = metadata
        .nodes
        .iter()
        .filter(|node| node.node_id != node_id && node.address == *address)
        .map(|node| node.node_id)
        .collect();
    let remaining_replicas = metadata
        .groups
        .iter()
        .filter(|group| group.replicas.iter().any(|id| previous_ids.contains(id)))
        .count();
    (remaining_replicas > 0).then(|| format!("replaces a node that lost its data: {remaining_replicas} replicas to go"))
}

/// The health of a node that waits for disk space before it opens its stores.
pub(super) struct WaitingForDisk(pub(super) DiskSpace);

impl HealthSource for WaitingForDisk {
    fn startup_step(&self) -> Option<String> {
        Some("waiting for room on the disk".to_owned())
    }

    fn not_ready_reason(&self) -> Option<String> {
        self.startup_step()
    }

    fn scrape(&self, out: &mut Scrape) {
        scrape_disk(out, &self.0);
    }
}

fn scrape_disk(out: &mut Scrape, disk_space: &DiskSpace) {
    if let Some(free) = disk_space.free_bytes() {
        out.gauge(
            "omma_disk_free_bytes",
            "Free space on the data folder's disk.",
            &[],
            free as f64,
        );
    }
    let help = "Free space below which new images are rejected.";
    out.gauge("omma_disk_reserved_bytes", help, &[], disk_space.reserve_bytes as f64);
}

fn scrape_raft(out: &mut Scrape, replica: &Replica, node_id: NodeId, metadata: &Metadata) {
    let state = replica.status();
    let group = &*state.group.to_string();
    let mut gauge = |name, help, value: u64| out.gauge(name, help, &[("group", group)], value as f64);
    gauge("omma_raft_term", "Raft's term.", state.term);
    let help = "1 if this replica leads its group and heard from a majority within two election timeouts.";
    gauge("omma_raft_leader", help, u64::from(replica.is_active_leader()));
    // Alerts compare this gauge with the number of voters, so learners do not report it.
    if state.voters.contains(&node_id) {
        let help = "1 if this voter runs, 0 if its log or state failed; its process then ends.";
        gauge("omma_raft_running", help, u64::from(replica.failure().is_none()));
    }
    gauge("omma_raft_voters", "Voters of the group.", state.voters.len() as u64);
    gauge(
        "omma_raft_last_log_index",
        "Last entry of this replica's log.",
        state.last_log_index.0,
    );
    gauge(
        "omma_raft_committed_index",
        "Last entry known to be committed.",
        state.commit_index.0,
    );
    gauge(
        "omma_raft_applied_index",
        "Last entry applied here.",
        state.applied_index.0,
    );

    // A lagging read replica is no reason for an alert.
    let followers = replica.follower_match_indexes().into_iter();
    for (peer, match_index) in followers.filter(|(peer, _)| is_voting_node(metadata, *peer)) {
        let labels = [("group", group), ("peer", &*peer.to_string())];
        let help = "Log entries that a follower does not have yet, as far as its leader knows.";
        out.gauge(
            "omma_raft_follower_lag_entries",
            help,
            &labels,
            state.last_log_index.entries_after(match_index) as f64,
        );
    }
}

fn scrape_voter_zones(out: &mut Scrape, replica: &Replica, metadata: &Metadata) {
    let state = replica.status();
    let mut voter_counts: BTreeMap<&str, u32> = BTreeMap::new();
    for node in metadata
        .nodes
        .iter()
        .filter(|node| state.voters.contains(&node.node_id))
    {
        *voter_counts.entry(&node.zone).or_default() += 1;
    }

    let group = state.group.to_string();
    for (zone, count) in voter_counts {
        // The label is not named `zone`, because many Prometheus setups add that label to every target.
        let labels = [("group", group.as_str()), ("voter_zone", zone)];
        out.gauge(
            "omma_raft_zone_voters",
            "Voters of the group in one zone.",
            &labels,
            count.into(),
        );
    }
}

fn scrape_images(out: &mut Scrape, group: &str, state: &ImageState) {
    let stats = state.stats();
    let mut gauge = |name, help, value: f64| out.gauge(name, help, &[("group", group)], value);
    gauge("omma_images", "Images of this replica.", stats.image_count as f64);
    gauge(
        "omma_index_indexed_images",
        "Images in vector indexes (HNSW or IVF), including tombstones.",
        stats.indexed_image_count as f64,
    );
    let help = "Images that are not indexed yet, and are searched by a full scan.";
    gauge("omma_index_unindexed_images", help, stats.unindexed_count as f64);
    gauge(
        "omma_index_tombstones",
        "Removed images that are still in vector indexes.",
        stats.tombstone_count as f64,
    );
    gauge(
        "omma_index_memory_bytes",
        "Memory of vector indexes, IDs and attributes.",
        state.index_memory_bytes() as f64,
    );
    gauge(
        "omma_checkpoint_unsaved_images",
        "Indexed images that no checkpoint covers.",
        stats.images_since_checkpoint as f64,
    );
    if let Some(age) = stats.checkpoint_age {
        let help = "Time since this process last wrote a checkpoint; absent before the first.";
        gauge("omma_checkpoint_age_seconds", help, age.as_secs_f64());
    }
}

/// Returns the disk space used by all files under `folder`, in bytes. Unreadable files count as zero.
fn disk_usage(folder: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(folder) else { return 0 };
    let entry_size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_usage(&entry.path()),
        // Count blocks, because files can be sparse. The unit is always 512 bytes, regardless of the file system.
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    };
    entries.flatten().map(entry_size).sum()
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::{Group, Node as NodeEntry};

    use super::*;

    #[test]
    fn a_rejoined_node_is_ready_once_it_has_its_old_replicas() {
        let node = |node_id, address: &str| NodeEntry {
            node_id,
            address: address.to_owned(),
            ..NodeEntry::default()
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
        assert!(replacement_progress(&metadata, 3).is_some_and(|details| details.contains("1 replicas")));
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
