//! Cluster generations, which fence off the nodes that a recovery from quorum loss has declared lost.
//!
//! A new cluster has generation 0, and each recovery chooses a higher one. Internal requests carry the sender's
//! generation as a fencing token, and shard nodes reject those of other generations. A completed recovery also appends
//! its generation to the cluster ID, as in `UUID.5.9`. If the lost nodes are recovered too, the history forks into
//! branches that have different data, such as `UUID.5` and `UUID.7`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The gRPC metadata key for the sender's generation, in decimal.
pub const GENERATION_HEADER: &str = "omma-generation";

/// The generation that a server belongs to. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct Generation(Arc<AtomicU64>);

impl Generation {
    /// Returns the current generation.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    /// Sets the generation of all later requests.
    pub fn set(&self, generation: u64) {
        self.0.store(generation, Ordering::SeqCst);
    }

    /// Adds the current generation to `request`.
    pub fn stamp<T>(&self, mut request: Request<T>) -> Request<T> {
        request.metadata_mut().insert(GENERATION_HEADER, self.get().into());
        request
    }
}

impl Interceptor for Generation {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        Ok(self.stamp(request))
    }
}

/// Returns the ID that a cluster was formed with, without any generations.
pub fn origin_of(cluster_id: &str) -> &str {
    cluster_id.split_once('.').map_or(cluster_id, |(origin, _)| origin)
}

/// Returns the latest generation in a cluster ID, or 0 if the cluster was never recovered.
pub fn generation_of(cluster_id: &str) -> u64 {
    cluster_id
        .rsplit_once('.')
        .and_then(|(_, generation)| generation.parse().ok())
        .unwrap_or(0)
}

/// Returns the ID that a cluster has after it enters `generation`. Generation 0 is omitted.
pub fn append_generation(cluster_id: &str, generation: u64) -> String {
    match generation {
        0 => cluster_id.to_owned(),
        _ => format!("{cluster_id}.{generation}"),
    }
}

/// Returns whether `cluster_id` is `ancestor`, or results from it through recoveries.
pub fn descends_from(cluster_id: &str, ancestor: &str) -> bool {
    let suffix = cluster_id.strip_prefix(ancestor);
    suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_lists_its_recoveries() {
        let recovered_twice = append_generation(&append_generation("abc", 9), 10);
        assert_eq!(recovered_twice, "abc.9.10");
        assert_eq!(append_generation("abc", 0), "abc");
        assert_eq!(generation_of("abc"), 0);
        assert_eq!(generation_of(&recovered_twice), 10);
        assert_eq!(origin_of(&recovered_twice), "abc");
        assert!(descends_from(&recovered_twice, "abc.9"));
        assert!(!descends_from(&recovered_twice, "abc.9.1"));
        assert!(!descends_from(&recovered_twice, "abc.10"));
    }
}
