//! What the command `omma` and `omma-sync` share: the HTTP client, folders and buckets, and the parts of messages.

#![forbid(unsafe_code)]

pub mod causes;
pub mod flags;
pub mod http_client;
pub mod store;
pub mod text;
