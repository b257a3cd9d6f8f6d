//! Lists and reads pictures and videos: of folders, buckets and web servers.

mod archive;
pub(crate) mod container;
pub(crate) mod failure;
pub(crate) mod left_out;
pub(crate) mod live_photo;
pub(crate) mod name_date;
pub(crate) mod origin;
pub(crate) mod picture;
pub(crate) mod picture_file;
pub(crate) mod sidecars;
pub(crate) mod source;
pub(crate) mod stamp;
pub(crate) mod videos;
pub(crate) mod web;
