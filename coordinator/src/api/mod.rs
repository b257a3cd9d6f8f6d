//! The public API. `routes` lists all RPCs, and `rpc` has the infrastructure that they share. The other modules contain
//! the handlers, which validate requests, query the shard groups, and build responses.

mod backup;
mod cluster;
mod collections;
mod duplicates;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod images;
mod jobs;
mod routes;
mod rpc;
mod search;
mod subscriptions;

pub(crate) use self::collections::map_upkeep::run as keep_maps_current;
pub(crate) use self::routes::RPC_TABLE;
pub(crate) use self::rpc::{Api, transport_errors};
