//! Where to send requests: the cluster map (pure), the leader of each group (pure), and the cache that keeps both
//! fresh.

pub(crate) mod cache;
mod collection;
pub(crate) mod leaders;
pub(crate) mod map;

pub(crate) use cache::ClusterCache;
pub(crate) use collection::Collection;
pub(crate) use map::ClusterMap;
