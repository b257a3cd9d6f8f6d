//! Tests and measurements of the whole vector index.

mod changes;
pub(crate) mod data;
mod far;
mod recall;
mod stress;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use omma_common::embeddings::Embeddings;
use omma_common::topk::TopK;

use crate::*;

const GOAL: Goal = Goal {
    recall: 0.97,
    share: 1.0,
};

/// Keys like those of records.
fn key(i: usize) -> u64 {
    4096 * (i as u64 + 2)
}

fn number(key: u64) -> usize {
    (key / 4096 - 2) as usize
}

/// An index with the store that its caller would have. Each key has `per_key` of the vectors.
struct Indexed<'a> {
    index: LiveIndex,
    vectors: &'a [Vec<f32>],
    per_key: usize,
}

impl<'a> Indexed<'a> {
    fn empty(vectors: &'a [Vec<f32>], config: IndexConfig) -> Self {
        Self {
            index: LiveIndex::new(config).unwrap(),
            vectors,
            per_key: 1,
        }
    }

    /// With all vectors in its graphs.
    fn of(vectors: &'a [Vec<f32>], config: IndexConfig) -> Self {
        let all = Self::empty(vectors, config);
        (0..vectors.len()).for_each(|i| all.insert(i));
        all.settle();
        all
    }

    fn of_key(&self, key: u64) -> &'a [Vec<f32>] {
        self.vectors.chunks(self.per_key).nth(number(key)).unwrap_or_default()
    }

    fn insert(&self, i: usize) {
        let stored = |vector: &Vec<f32>| Embeddings::from_value(&Embeddings::from(vector.clone()).to_value()).unwrap();
        let stored = Vec::from_iter(self.of_key(key(i)).iter().map(stored));
        self.index.insert_all(
            key(i),
            stored.iter().flat_map(Embeddings::iter).map(|(_, numbers)| numbers),
        );
        self.index.shorten_if_due(false);
    }

    fn settle(&self) {
        while self.index.link(1_000).unwrap() {}
    }

    fn stored(&self) -> impl Fn(u64) -> Result<Vec<Vec<f32>>, IndexError> {
        |key| Ok(self.of_key(key).to_vec())
    }

    fn tune(&self, goal: Goal) -> bool {
        self.index.tune(goal, true, &self.stored(), || true).unwrap()
    }

    fn rebuild(&self, may_continue: impl FnMut() -> bool) -> bool {
        self.index.rebuild(&self.stored(), may_continue).unwrap()
    }

    fn exported(&self) -> (Vec<u8>, Exported) {
        let mut bytes = Vec::new();
        let exported = self.index.export(&mut bytes).unwrap();
        (bytes, exported)
    }

    /// As after a restart, before the removals are repeated.
    fn restored(&self) -> Self {
        Self {
            index: LiveIndex::restore(self.index.config().clone(), &self.exported().0[..]).unwrap(),
            ..*self
        }
    }

    /// The keys of the hits, and the number of reads.
    fn search_with(&self, query: &[f32], options: &SearchOptions) -> (Vec<u64>, usize) {
        let mut reads = 0;
        let score = |key: &u64| self.of_key(*key).iter().map(|own| dot(query, own)).reduce(f32::max);
        let exact = |keys: &[u64]| {
            reads += keys.len();
            Ok::<_, IndexError>(keys.iter().map(score).collect())
        };
        (
            self.index
                .search(query, options, exact)
                .unwrap()
                .iter()
                .map(|hit| hit.key)
                .collect(),
            reads,
        )
    }

    fn search(&self, query: &[f32], k: usize) -> Vec<u64> {
        self.search_with(query, &SearchOptions::new(k)).0
    }

    /// That of a usual search; see [`search::Found::work`].
    fn work(&self, query: &[f32]) -> usize {
        let index = &self.index;
        let options = SearchOptions::new(10);
        let segments = &index.segments();
        let efforts = index.efforts();
        let familiar = &index.familiar();
        let exact = |keys: &[u64]| {
            Ok(keys
                .iter()
                .map(|key| Some(dot(query, &self.vectors[number(*key)])))
                .collect())
        };
        let search = search::Search {
            config: index.config(),
            segments,
            options,
            efforts,
            familiar,
        };
        search.run::<IndexError>(query, exact).unwrap().work
    }

    /// Whether a vector is the best hit for itself.
    fn finds(&self, i: usize) -> bool {
        self.search(&self.vectors[i], 1).contains(&key(i / self.per_key))
    }

    /// The `k` best keys that `allow` accepts, by exact search.
    fn exact(&self, query: &[f32], k: usize, allow: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut best = TopK::new(k);
        for (i, score) in self.vectors.iter().map(|vector| dot(query, vector)).enumerate() {
            if best.score_threshold().is_none_or(|least| score >= least) && allow(key(i)) {
                best.push((key(i), score));
            }
        }
        best.into_sorted().into_iter().map(|(key, _)| key).collect()
    }

    /// The share of the exact best that it finds.
    fn recall(&self, queries: &[Vec<f32>], options: &SearchOptions) -> f32 {
        let allow = |key| options.allowed.is_none_or(|allowed| allowed.contains(key)) && !self.index.is_removed(key);
        let recall = |query: &Vec<f32>| {
            let (best, (found, _)) = (self.exact(query, options.k, allow), self.search_with(query, options));
            assert!(found.iter().all(|key| allow(*key)) && found.len() >= best.len());
            best.iter().filter(|key| found.contains(key)).count() as f32 / best.len() as f32
        };
        queries.iter().map(recall).sum::<f32>() / queries.len() as f32
    }
}

fn of_codes(dimension: usize) -> IndexConfig {
    IndexConfig {
        codes_above_bytes: 0,
        ..IndexConfig::new(dimension)
    }
}

/// Some of the keys.
struct Allowed(BTreeSet<u64>);

impl AllowList for Allowed {
    fn contains(&self, key: u64) -> bool {
        self.0.contains(&key)
    }

    fn count(&self, within: RangeInclusive<u64>, _: usize) -> usize {
        self.0.range(within).count()
    }

    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64)) {
        // The positions need not be those of the index.
        self.0
            .range(within)
            .enumerate()
            .for_each(|(number, key)| each(number, *key));
    }
}
