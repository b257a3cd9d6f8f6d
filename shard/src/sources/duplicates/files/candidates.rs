//! Selects the videos and documents that may have a copy, so that only their parts are loaded. Many unrelated videos
//! share a black frame or a logo.

use std::collections::{BTreeMap, HashMap};

use omma_common::ids::file_of;

use crate::sources::duplicates::dedup_image::ContentHash;
use crate::sources::duplicates::grouping::MatchedImage;

/// A file is compared if the parts that take part in a match make up this fraction of it.
const MIN_MATCHED_FRACTION: f64 = 0.5;
/// The estimated memory of one file.
const BYTES_PER_FILE: usize = 200;

/// The files of which a part takes part in a match, or belongs to a group.
#[derive(Default)]
pub(in crate::sources::duplicates) struct CandidateFiles(BTreeMap<String, Evidence>);

#[derive(Default)]
struct Evidence {
    file_hash: ContentHash,
    matched_fraction: f64,
    is_in_group: bool,
}

impl CandidateFiles {
    /// Returns the estimated memory of this structure, in bytes.
    pub(in crate::sources::duplicates) fn bytes(&self) -> usize {
        self.0.len() * BYTES_PER_FILE
    }

    /// Counts `image` for its file, if it is a part of one.
    pub(in crate::sources::duplicates) fn add(&mut self, image: &MatchedImage) {
        let Some(part) = &image.part else { return };
        let evidence = self.0.entry(file_of(&image.id).to_owned()).or_default();
        evidence.file_hash = part.file_hash;
        evidence.matched_fraction += part.length as f64 / part.file_length.max(1) as f64;
        evidence.is_in_group |= image.state.membership.is_some();
    }

    /// Drops the files that have no copy, and need not leave a group either. Returns the IDs of the others.
    pub(in crate::sources::duplicates) fn select(&mut self) -> Vec<String> {
        let mut file_counts = HashMap::<_, usize>::new();
        for evidence in self.0.values() {
            *file_counts.entry(evidence.file_hash).or_default() += 1;
        }
        self.0.retain(|_, evidence| {
            let has_identical_copy = file_counts[&evidence.file_hash] > 1;
            has_identical_copy || evidence.is_in_group || evidence.matched_fraction >= MIN_MATCHED_FRACTION
        });
        self.0.keys().cloned().collect()
    }

    /// Whether the image `id` is a part of one of the files.
    pub(in crate::sources::duplicates) fn has_part(&self, id: &str) -> bool {
        self.0.contains_key(file_of(id))
    }
}
