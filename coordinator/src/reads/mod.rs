//! Operations that read from the shard groups. RPC handlers and search stages share them.

pub(crate) mod any_node;
pub(crate) mod count;
pub(crate) mod get;
pub(crate) mod hidden;
pub(crate) mod list;
pub(crate) mod missing;
pub(crate) mod pages;
pub(crate) mod unknown_attributes;
