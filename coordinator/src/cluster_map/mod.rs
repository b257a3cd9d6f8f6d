//! Tracks where to send requests: the cluster map, the leader of each group, and the cache that keeps both up to date.

pub(crate) mod cache;
mod collection;
pub(crate) mod leader_requests;
pub(crate) mod leaders;
pub(crate) mod map;
mod recoveries;

pub(crate) use cache::ClusterCache;
pub(crate) use collection::Collection;
pub(crate) use leader_requests::send_to_leader;
pub(crate) use map::ClusterMap;
pub(crate) use recoveries::Recoveries;
