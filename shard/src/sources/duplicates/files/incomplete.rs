//! Relates the files of which some frames or pages are not stored, such as a document that was upserted as one image.
//!
//! Among files with the same bytes, the one with the most stored parts is the *reference*. A file with other parts is
//! *incomplete*. It gets a hash of its own, so that it is never shown in place of a file that has more. It counts as a
//! part of its reference, or as a similar shot if each has parts that the other lacks.

use std::cmp::Reverse;
use std::collections::HashMap;

use omma_cluster::duplicates::relation::identical;
use omma_common::ids::PartPosition;
use omma_proto::v1::{DuplicateKind, Relation};

use super::part::File;
use crate::sources::duplicates::dedup_image::ContentHash;

/// How an incomplete file relates to its reference.
pub(super) struct Incomplete {
    pub(super) reference_hash: ContentHash,
    kind: DuplicateKind,
}

impl Incomplete {
    /// Returns how the file relates to another one, given how its reference does.
    pub(super) fn relation(&self, of_reference: &Relation) -> Relation {
        Relation {
            kind: self.kind.into(),
            ..of_reference.clone()
        }
    }

    /// Returns how the file relates to its reference.
    pub(super) fn relation_to_reference(&self) -> Relation {
        self.relation(&identical())
    }
}

/// Gives each incomplete file a hash that also covers which of its parts are stored. Returns these files by that hash.
pub(super) fn set_apart(files: &mut [File]) -> HashMap<ContentHash, Incomplete> {
    let mut fullest_first: Vec<_> = files.iter_mut().collect();
    fullest_first.sort_by_key(|file| Reverse(file.parts.len()));

    let mut references = HashMap::<ContentHash, Vec<PartPosition>>::new();
    let mut incomplete_files = HashMap::new();
    for file in fullest_first {
        let positions: Vec<_> = file.parts.iter().map(|part| part.info.position).collect();
        let reference = references.entry(file.hash).or_insert_with(|| positions.clone());
        if positions == *reference {
            continue;
        }

        let is_subset = positions
            .iter()
            .all(|position| reference.binary_search(position).is_ok());
        let kind = if is_subset {
            DuplicateKind::PartOf
        } else {
            DuplicateKind::SimilarShot
        };
        let reference_hash = file.hash;
        let mut hasher = blake3::Hasher::new();
        hasher.update(&reference_hash);
        for position in positions {
            hasher.update(&position.track.to_le_bytes());
            hasher.update(&position.offset.to_le_bytes());
        }
        hasher.finalize_xof().fill(&mut file.hash);
        incomplete_files.insert(file.hash, Incomplete { reference_hash, kind });
    }
    incomplete_files
}
