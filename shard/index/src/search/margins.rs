//! The safety margins that decide when a search stops.
//!
//! A search has no fixed `ef` or `nprobe`. It continues while something that it has not examined yet is within a margin
//! of its k-th best score. A hard query therefore does more work than an easy one. All margins derive from one number,
//! the *search margin*, which the index calibrates for its target recall.

use super::options::SearchOptions;

/// The search margin of an index that has not been calibrated. It gives a recall above 0.97 on typical embeddings.
pub(crate) const DEFAULT_SEARCH_MARGIN: f32 = 2.75;

/// The margins of one search.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Margins {
    /// An HNSW search explores all nodes up to this multiple of the k-th hit's distance from the query.
    pub(crate) graph_distance_ratio: f32,
    /// How much less promising than the best posting lists a list may be and still be scanned, in standard deviations
    /// of the scores within a list.
    pub(crate) probe: f32,
    /// A vector is scored with its 2-bit code if its 1-bit estimate is within this many standard errors of the k-th
    /// best score.
    pub(crate) refine: f32,
    /// A vector is rescored exactly if its 2-bit estimate is within this many standard errors of the k-th best score.
    pub(crate) rescore: f32,
}

impl Margins {
    /// An exact search scans everything. An estimate is too low by six standard errors once in a billion times.
    const EXACT: Self = Self {
        graph_distance_ratio: f32::INFINITY,
        probe: f32::INFINITY,
        refine: 6.0,
        rescore: 6.0,
    };

    pub(crate) fn new(search_margin: f32, options: &SearchOptions) -> Self {
        if options.is_exact() {
            return Self::EXACT;
        }
        // The work of a search grows roughly with the cube of the margin.
        let margin = search_margin * options.accuracy.cbrt();
        // These coefficients only distribute the loss of recall among the stages. Calibration limits the total loss.
        Self {
            graph_distance_ratio: 1.0 + 0.05 * margin,
            probe: margin,
            refine: 2.0 + 0.3 * margin,
            rescore: 1.0 + 0.3 * margin,
        }
    }
}
