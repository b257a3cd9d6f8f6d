//! Reads from many groups: selects replicas, hedges slow calls, and handles missing groups.

pub(crate) mod coverage;
pub(crate) mod event_poll;
pub(crate) mod freshness;
pub(crate) mod hedge;
pub(crate) mod replica;
pub(crate) mod retry_budget;
