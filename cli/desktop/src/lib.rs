//! Omma as a desktop application. This crate owns `omma serve` and `omma demo`, with the upgrade to a better model and
//! the folders that hold original files. Its REST routes, such as video playback, are in `omma-desktop-routes`. It may
//! use every other crate, and only the `omma` executable uses it.

#![forbid(unsafe_code)]

mod browser;
pub mod demo;
mod model_upgrade;
mod originals;
pub mod serve;
mod web_progress;

pub use model_upgrade::UpgradeLock;
#[cfg(test)]
use omma_media_worker as _;
