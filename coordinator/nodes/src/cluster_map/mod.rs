//! Tracks where to send requests: the cluster map, the leader of each group, and the cache that keeps both up to date.

pub mod cache;
mod catalog;
mod collection;
pub mod leader_requests;
pub mod leaders;
pub mod map;
mod recoveries;

pub use cache::ClusterCache;
pub use catalog::RetainedCollection;
pub use collection::Collection;
pub use leader_requests::send_to_leader;
pub use map::ClusterMap;
pub use recoveries::Recoveries;
