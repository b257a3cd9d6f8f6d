//! The REST routes of the desktop application: original files, video playback, and the progress of its work. This crate
//! owns those routes and their limiters. It may use `omma-rest`, `omma-coordinator` and the crates below them, and it
//! reads no files itself: the application provides them through [`Originals`].
//!
//! The routes are part of the documented REST API, so a coordinator without the application has them too. There, they
//! report that no original is available, and that no work is in progress.

#![forbid(unsafe_code)]

mod activities;
mod limiters;
mod originals;
mod playback;
mod reader;
mod source;
#[cfg(test)]
mod tests;
mod whole_file;

use std::sync::Arc;

use omma_rest::ExtraRoute;

pub use activities::{Activities, ActivityKind};
use reader::OriginalReader;
pub use source::{OriginalFile, OriginalVideo, Originals};

/// Returns the routes for a process that runs the application.
pub fn with_application(originals: Arc<dyn Originals>, activities: Activities) -> Vec<ExtraRoute> {
    routes(OriginalReader::new(Some(originals)), activities)
}

/// Returns the routes for a coordinator that runs on its own.
pub fn without_application() -> Vec<ExtraRoute> {
    routes(OriginalReader::new(None), Activities::default())
}

fn routes(reader: Arc<OriginalReader>, activities: Activities) -> Vec<ExtraRoute> {
    vec![
        originals::rendition_route(&reader),
        originals::download_route(&reader),
        playback::video_route(&reader),
        playback::ticket_route(&reader),
        activities::route(activities),
    ]
}
