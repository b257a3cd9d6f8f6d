//! Searches all parts of an index, and merges what they find.

use std::collections::HashSet;
use std::sync::Arc;

use omma_common::topk::rank;

use super::{LiveIndex, rows_of, shorten};
use crate::part::Part;
use crate::search::SearchSize;
use crate::{AllowList, Candidate, IndexError, activity, share_of, validate};

/// Even a small part is searched with this share of the candidates: all hits may be in it.
const MIN_SHARE: f64 = 0.1;

/// Options of a search.
#[derive(Clone, Copy)]
pub struct SearchOptions<'a> {
    /// Number of hits.
    pub k: usize,
    /// Multiplies [`IndexConfig::expansion_search`](crate::IndexConfig::expansion_search); 1 is the default. More improves recall and takes longer.
    pub accuracy: f32,
    /// The share (0 to 1) of all searched vectors that is in this index. The caller merges the results of several indexes, so that a
    /// small share needs fewer candidates.
    pub corpus_share: f64,
    /// Return only these keys.
    pub allowed: Option<&'a dyn AllowList>,
}

impl LiveIndex {
    /// Returns the nearest vectors, best first (by score, then key): `k` and a few more, because scores are approximate and the caller
    /// ranks them again by the exact embeddings. Blocks on computation. Vectors that are inserted or removed meanwhile may be missing.
    pub fn search(&self, query: &[f32], k: usize) -> Result<Vec<Candidate>, IndexError> {
        self.search_with(query, &SearchOptions { k, accuracy: 1.0, corpus_share: 1.0, allowed: None })
    }

    /// [`LiveIndex::search`] with options.
    pub fn search_with(&self, query: &[f32], options: &SearchOptions) -> Result<Vec<Candidate>, IndexError> {
        let SearchOptions { k, accuracy, corpus_share, allowed } = *options;
        validate(query, self.config.dimension)?;
        if k == 0 {
            return Ok(Vec::new());
        }
        activity::note_search();
        let size = self.search_size(k, self.config.effective_ef(corpus_share, accuracy));
        Ok(search_parts(&self.parts(), query, size, allowed))
    }

    /// As [`LiveIndex::search`], but compares all vectors. If very many are nearly equal, a graph may not be connected, and a search
    /// of it finds only one component.
    pub fn scan(&self, query: &[f32], k: usize) -> Result<Vec<Candidate>, IndexError> {
        validate(query, self.config.dimension)?;
        let size = self.search_size(k.max(1), self.config.expansion_search);
        Ok(best(self.parts().iter().flat_map(|part| part.scan(query, size)).collect(), size.wanted))
    }

    fn search_size(&self, k: usize, ef: usize) -> SearchSize {
        let (ef, extra) = match self.has_codes() {
            true => shorten::search_size(k, ef),
            false => (ef, self.config.quantization.extra_candidates(k, ef)),
        };
        SearchSize { ef, wanted: k.saturating_add(extra), rows: k.saturating_add(extra) }
    }
}

/// Asks each part for its share of the best, as if the keys were dealt at random. They are not, so a part that may have more is
/// searched again, in full.
fn search_parts(
    parts: &[Arc<Part>],
    query: &[f32],
    size: SearchSize,
    allowed: Option<&dyn AllowList>,
) -> Vec<Candidate> {
    if let [only] = parts {
        return only.search(query, size, allowed);
    }
    let (all_rows, mut found, mut unfinished) = (rows_of(parts).max(1) as f64, Vec::new(), Vec::new());
    for part in parts {
        let own = |of: usize| share_of(of as f64, MIN_SHARE.max(part.rows.len() as f64 / all_rows)).ceil() as usize;
        let own = SearchSize { ef: own(size.ef), wanted: own(size.wanted), rows: own(size.rows) };
        let hits = part.search(query, own, allowed);
        unfinished.extend(hits.get(own.wanted - 1).filter(|_| own.wanted < size.wanted).map(|last| (part, last.score)));
        found.extend(hits);
    }
    found = best(found, size.wanted);
    unfinished.sort_by(|a, b| b.1.total_cmp(&a.1));
    for (part, last) in unfinished {
        if found.get(size.wanted - 1).is_none_or(|worst| last >= worst.score) {
            found.extend(part.search(query, size, allowed));
            found = best(found, size.wanted);
        }
    }
    found
}

/// The best of `found`, each key once.
fn best(mut found: Vec<Candidate>, count: usize) -> Vec<Candidate> {
    found.sort_by(|a, b| rank(a.score, &a.key, b.score, &b.key));
    let mut keys = HashSet::new();
    found.retain(|hit| keys.insert(hit.key));
    found.truncate(count);
    found
}
