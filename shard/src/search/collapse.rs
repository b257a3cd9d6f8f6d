//! Limits the hits for each value of an attribute.

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::{Duration, Instant};

use omma_common::attribute_keys::value_key;
use omma_common::filter::is_in;
use omma_common::plan::{Collapser, value_fingerprints};
use omma_proto::internal::v1::Collapse;

use super::retrieve::{Candidate, Search, sort};
use crate::group::state_machine::StateError;

/// A round that finds no hit, and rules out little more than it has seen, doubles the candidates of the next one, up to so many.
const MOST_CANDIDATES: usize = 4096;
/// A round rules out the images of full values with about so many bytes. Those of further ones are refused one by one.
const MAX_FULL_BYTES: usize = 256 << 10;
/// After this time no further round begins. Nobody can cancel the work meanwhile.
const MAX_TIME: Duration = Duration::from_secs(5);

impl Search<'_> {
    /// The hits, at most `max_hits` for each value on all pages. Hits with several values do not count towards that: see
    /// [`Collapser::try_admit_partial`]. Once a value has all its hits, the search goes on without it, so that many images of one
    /// value cannot push out the others.
    pub(super) fn collapsed(&self, Collapse { attribute, max_hits }: &Collapse) -> Result<Vec<Candidate>, StateError> {
        let mut values = Collapser::new(*max_hits as usize).after(self.query.shown.as_ref());
        let mut scope = Cow::Borrowed(&self.selected.scope);
        let mut kept = Vec::new();
        let wanted = self.query.limit as usize;
        let mut depth = self.limit;
        let begun = Instant::now();
        while begun.elapsed() < MAX_TIME {
            let found = self.best(&scope, depth)?;
            let before = kept.len();
            let seen = Vec::from_iter(found.iter().map(|candidate| candidate.doc));
            let mut full = HashMap::new();
            let mut full_bytes = 0;
            for candidate in found {
                let value = self.snapshot.attributes(candidate.doc)?.remove(attribute);
                let collapsed_by = value_fingerprints(value.as_ref());
                let is_admitted = !self.shown.contains(&candidate.id) && values.try_admit_partial(&collapsed_by);
                if full_bytes < MAX_FULL_BYTES {
                    for one in values.full_among(value.as_ref()) {
                        if let Entry::Vacant(new) = full.entry(value_key(&one)) {
                            full_bytes += new.key().len();
                            new.insert(one);
                        }
                    }
                }
                kept.extend(is_admitted.then_some(Candidate {
                    collapsed_by,
                    ..candidate
                }));
            }
            if seen.len() < depth || kept.len() >= wanted {
                sort(&mut kept);
                kept.truncate(wanted);
                return Ok(kept);
            }
            if let Cow::Borrowed(_) = scope {
                scope = Cow::Owned(self.selected.narrowable());
            }
            if let Some(allowed) = &mut scope.to_mut().allowed {
                allowed.remove_keys(seen.into_iter());
                let left = allowed.len();
                // An image that has got a full value since the snapshot is left out, as it would be a moment later.
                self.snapshot
                    .select_now(&is_in(attribute, full.into_values()))?
                    .iter()
                    .for_each(|of_full| allowed.remove_all(of_full));
                let is_stuck = kept.len() == before && left - allowed.len() < depth;
                depth = if is_stuck {
                    (2 * depth).min(MOST_CANDIDATES).max(depth)
                } else {
                    self.limit
                };
            }
        }
        Err(StateError::TooSlow(MAX_TIME))
    }
}
