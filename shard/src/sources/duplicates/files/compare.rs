//! Decides whether two different files show the same video or document, from the stored matches of their parts.
//!
//! Two documents are copies if each page is a copy of the page with the same number. Two videos are copies if they show
//! the same at all times. Their frames are rarely sampled at exactly the same instant, so in motion, the frames of a
//! re-encoded video are only similar shots of the original's. So are the frames of two recordings by a fixed camera.
//! But only in a copy is the most similar frame the one at the same time.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use omma_cluster::duplicates::relation::{identical, is_copy};
use omma_common::ids::PartPosition;
use omma_common::limits::MAX_DUPLICATES_PER_IMAGE;
use omma_proto::v1::{DuplicateKind, Relation};
use omma_proto_internal::v1::Match;

use super::part::{File, Part};
use crate::sources::duplicates::dedup_image::{ContentHash, directed_relation};

/// Frames this far apart may correspond, and the durations of two copies may differ by this much. Like all times here,
/// it is in tenths of a second.
const MAX_SHIFT: u64 = 10;
/// Frames this far apart count as simultaneous. It is the interval at which videos are analyzed.
const SAMPLING_INTERVAL: u64 = 2;
/// A copy may lack counterparts for one in this many seconds, because the search for matches is approximate.
/// Short stretches that are dark in both videos do not count.
const UNMATCHED_TIME_DIVISOR: u64 = 20;
/// The longest time without a counterpart. Anything longer is a scene that the other video lacks.
const MAX_UNMATCHED_RUN: u64 = 30;
/// The maximum number of matches that are used for one content hash.
const MAX_MATCHES: usize = 4 * MAX_DUPLICATES_PER_IMAGE;

/// The stored matches of parts by their content hash, closest first.
pub(super) struct PartMatches<'a>(HashMap<ContentHash, Vec<&'a Match>>);

/// The part of another file that shows the same as a given part.
pub(super) struct Counterpart {
    /// Its index among the parts of its file.
    pub(super) index: usize,
    /// The difference of the two positions.
    pub(super) distance: u64,
    /// How the given part relates to it.
    relation: Relation,
}

impl<'a> PartMatches<'a> {
    pub(super) fn new(files: &'a [File]) -> Self {
        let mut by_hash = HashMap::<_, Vec<_>>::new();
        for part in files.iter().flat_map(|file| &file.parts) {
            let matches = by_hash.entry(part.image.content_hash).or_default();
            let room = MAX_MATCHES - matches.len();
            matches.extend(part.image.matches.matches.iter().take(room));
        }
        Self(by_hash)
    }

    fn of(&self, part: &Part) -> impl Iterator<Item = &'a Match> {
        self.0.get(&part.image.content_hash).into_iter().flatten().copied()
    }

    /// Returns the content hashes that the search for `part` has found, closest first.
    pub(super) fn matched_hashes(&self, part: &Part) -> impl Iterator<Item = ContentHash> {
        self.of(part).filter_map(|found| found.content_hash[..].try_into().ok())
    }

    /// Returns how `from` relates to `to`, if the search for either has found the other.
    fn relation(&self, from: &Part, to: &Part) -> Option<Relation> {
        // Thumbnails are too small to show that the words differ.
        if from
            .image
            .text_hash
            .zip(to.image.text_hash)
            .is_some_and(|(a, b)| a != b)
        {
            return None;
        }
        if from.image.content_hash == to.image.content_hash {
            return Some(identical());
        }

        let find = |part: &Part, other: &Part| {
            self.of(part)
                .find(|found| found.content_hash[..] == other.image.content_hash)
        };
        let relation = find(from, to).or_else(|| find(to, from))?.relation.as_ref()?;
        Some(directed_relation(
            from.image.content_hash,
            to.image.content_hash,
            relation,
        ))
    }

    /// Returns the closest match of `part` among the parts of `other` at about the same position.
    pub(super) fn counterpart(&self, part: &Part, other: &File) -> Option<Counterpart> {
        let to_counterpart = |index: usize| {
            let candidate = &other.parts[index];
            Some(Counterpart {
                index,
                distance: part.info.position.offset.abs_diff(candidate.info.position.offset),
                relation: self.relation(part, candidate)?,
            })
        };
        let counterparts = aligned_parts(part, other).filter_map(to_counterpart);
        counterparts.min_by_key(|found| (!is_copy(found.relation.kind()), found.distance))
    }

    /// Returns how `file` relates to `other`, or `None` unless they are copies of each other.
    pub(super) fn compare(&self, file: &File, other: &File) -> Option<Relation> {
        let are_copies = match (file.is_video(), other.is_video()) {
            (true, true) => {
                file.length().abs_diff(other.length()) <= MAX_SHIFT
                    && self.video_is_shown_by(file, other)
                    && self.video_is_shown_by(other, file)
            }
            (false, false) => file.length() == other.length() && self.pages_are_shown_by(file, other),
            _ => false,
        };
        if !are_copies {
            return None;
        }

        // The typical relation of the parts stands for the files. At least one pair must be a verified copy.
        let counterparts = file.parts.iter().filter_map(|part| self.counterpart(part, other));
        let mut relations: Vec<_> = counterparts.map(|found| found.relation).collect();
        relations.retain(|relation| is_copy(relation.kind()));
        relations.sort_by_key(|relation| (relation.kind, relation.differences.len()));
        let mut relation = relations.get(relations.len() / 2)?.clone();
        if relation.kind() == DuplicateKind::Identical {
            relation.set_kind(DuplicateKind::SameImage);
        }
        Some(relation)
    }

    /// Whether all pages of `document` are stored, and have a copy in `other`.
    fn pages_are_shown_by(&self, document: &File, other: &File) -> bool {
        let has_copy = |page: &Part| {
            self.counterpart(page, other)
                .is_some_and(|found| is_copy(found.relation.kind()))
        };
        document.parts.len() as u64 == document.length() && document.parts.iter().all(has_copy)
    }

    /// Whether `other` shows what `video` does at nearly all times, and two thirds of the frames prove it.
    fn video_is_shown_by(&self, video: &File, other: &File) -> bool {
        let hashes_of =
            |file: &File| -> HashSet<ContentHash> { file.parts.iter().map(|part| part.image.content_hash).collect() };
        let own_hashes = hashes_of(video);
        let other_hashes = hashes_of(other);
        let is_closest = |part: &Part, candidate: &Part, hashes: &HashSet<ContentHash>| {
            self.matched_hashes(part).find(|hash| hashes.contains(hash)) == Some(candidate.image.content_hash)
        };

        let stored_time: u64 = video.parts.iter().map(|frame| frame.info.length).sum();
        let mut unmatched_time = video.length().saturating_sub(stored_time);
        let mut unmatched_run = 0;
        let mut proof_count = 0;
        for frame in &video.parts {
            let counterpart = self.counterpart(frame, other);
            if counterpart.is_some() {
                unmatched_run = 0;
            } else {
                unmatched_run += frame.info.length;
                let is_dark = |index: usize| other.parts[index].info.is_dark;
                if !(frame.info.is_dark && aligned_parts(frame, other).any(is_dark)) {
                    unmatched_time += frame.info.length;
                }
            }
            if unmatched_run > MAX_UNMATCHED_RUN {
                return false;
            }

            let is_proof = counterpart.is_some_and(|found| {
                let candidate = &other.parts[found.index];
                let is_best = is_closest(frame, candidate, &other_hashes) || is_closest(candidate, frame, &own_hashes);
                is_copy(found.relation.kind()) || (found.distance <= SAMPLING_INTERVAL && is_best)
            });
            proof_count += usize::from(is_proof);
        }

        let max_unmatched_time = (video.length() / UNMATCHED_TIME_DIVISOR).max(SAMPLING_INTERVAL);
        unmatched_time <= max_unmatched_time && 3 * proof_count >= 2 * video.parts.len()
    }
}

/// Returns the indexes of the parts of `other` that are shown at about the position of `part`.
fn aligned_parts(part: &Part, other: &File) -> Range<usize> {
    let PartPosition { track, offset } = part.info.position;
    let max_shift = if part.info.is_frame { MAX_SHIFT } else { 0 };
    let count_before = |offset: u64| {
        let position = PartPosition { track, offset };
        other
            .parts
            .partition_point(|candidate| candidate.info.position < position)
    };
    let start = count_before(offset.saturating_sub(max_shift));
    let end = count_before(offset.saturating_add(max_shift + 1));

    // The frame of a still scene may have begun long before.
    let is_still_shown = |earlier: &Part| earlier.info.position.track == track && earlier.info.end() > offset;
    start - usize::from(other.parts[..start].last().is_some_and(is_still_shown))..end
}
