//! Cluster generations, which fence off the nodes that a recovery from quorum loss has declared lost.
//!
//! A new cluster has generation 0, and each recovery chooses a higher one. Internal requests carry the sender's
//! generation as a fencing token, and shard nodes reject those of other generations. A completed recovery also appends
//! its generation to the cluster ID, as in `UUID.GENERATION`.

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

/// Splits a cluster ID into the ID that the cluster was formed with, and its generation.
fn split(cluster_id: &str) -> (&str, u64) {
    cluster_id
        .rsplit_once('.')
        .and_then(|(origin, generation)| Some((origin, generation.parse().ok()?)))
        .unwrap_or((cluster_id, 0))
}

/// Returns the generation in a cluster ID.
pub fn generation_of(cluster_id: &str) -> u64 {
    split(cluster_id).1
}

/// Returns the ID that a cluster has in `generation`.
pub fn with_generation(cluster_id: &str, generation: u64) -> String {
    let (origin, _) = split(cluster_id);
    match generation {
        0 => origin.to_owned(),
        _ => format!("{origin}.{generation}"),
    }
}

/// Returns whether two cluster IDs differ at most in their generations.
pub fn have_same_origin(first: &str, second: &str) -> bool {
    split(first).0 == split(second).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_keeps_its_origin_through_recoveries() {
        let recovered_twice = with_generation(&with_generation("abc", 9), 10);
        assert_eq!(recovered_twice, "abc.10");
        assert_eq!(with_generation("abc", 0), "abc");
        assert_eq!(generation_of("abc"), 0);
        assert_eq!(generation_of(&recovered_twice), 10);
        assert!(have_same_origin("abc", &recovered_twice));
        assert!(!have_same_origin("abd.10", &recovered_twice));
    }
}
