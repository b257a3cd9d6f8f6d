//! Computes the total that a search would have with a filter for one value of a facet, without any I/O.
//!
//! Such a filter does not just drop hits. It can promote another image of a group, split a moment, or reveal a hidden
//! duplicate whose kept copy lacks the value. The count therefore starts from the *candidates*: all images that match
//! the query, before any of them is hidden or merged. For each value, it repeats these steps on the candidates that
//! have the value.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use omma_cluster::duplicates::state::{CONTENT_KEY_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};
use omma_cluster::plan::previous_pages::split_fingerprints;
use omma_cluster::plan::{Collapser, summary, value_fingerprints};
use omma_common::error::ApiError;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Facet, FacetCounts};
use omma_proto_internal::v1::{Collapse, GroupHit};

use super::facets::{self, MAX_FACET_BYTES};
use super::summaries::{decoded_bytes, member_count};
use crate::search::stages::MergeMoments;

/// What to count, and how the query merges its hits.
pub(super) struct CountRules {
    pub(super) facets: Vec<Facet>,
    pub(super) collapse: Option<Collapse>,
    pub(super) merge_moments: Option<MergeMoments>,
}

/// The candidates of a query, and the other copies of those that are marked as hidden.
pub(super) struct Candidates {
    /// The candidates in rank order, followed by the other copies.
    images: Vec<GroupHit>,
    candidate_count: usize,
    /// The role of each image, if it is a copy of a marked candidate.
    roles: Vec<Option<CopyRole>>,
    /// For each facet, the value of each image.
    columns: Vec<Vec<AttributeValue>>,
    rules: CountRules,
}

/// An image that is marked as hidden, or that may be the kept copy of such an image.
#[derive(Clone, Copy)]
struct CopyRole {
    /// The content key of the kept copy.
    key: i64,
    is_marked: bool,
}

/// The copies of one image that have some value of a facet. They alone decide which of them a filter for it hides.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct CopySet {
    /// The content key of the kept copy.
    pub(super) key: i64,
    /// The positions of the copies among the images.
    pub(super) positions: Vec<usize>,
}

/// The positions of the hidden images of each copy set.
pub(super) type HiddenCopies = HashMap<CopySet, Vec<usize>>;

impl Candidates {
    /// Decodes summaries whose values belong to `attributes`. `copies` has all copies of the marked candidates, which
    /// may be candidates themselves.
    pub(super) fn new(
        mut images: Vec<GroupHit>,
        copies: Vec<GroupHit>,
        attributes: &[String],
        rules: CountRules,
    ) -> Result<Self, ApiError> {
        if let Some(collapse) = &rules.collapse {
            for image in &mut images {
                image.collapse_fingerprints = value_fingerprints(Some(&value(image, attributes, &collapse.attribute)?));
            }
        }

        let candidate_count = images.len();
        let positions: HashMap<String, usize> = images.iter().map(|image| image.id.clone()).zip(0..).collect();
        let mut roles = vec![None; candidate_count];
        for copy in copies {
            let kept_copy_key = kept_copy_key(&copy, attributes)?;
            let is_marked = kept_copy_key.is_some();
            let key = kept_copy_key.or(integer_value(&copy, attributes, CONTENT_KEY_ATTRIBUTE)?);
            let role = key.map(|key| CopyRole { key, is_marked });
            match positions.get(&copy.id) {
                Some(position) => roles[*position] = role,
                None => {
                    images.push(copy);
                    roles.push(role);
                }
            }
        }

        let decode_column = |facet: &Facet| {
            let values = images.iter().map(|image| value(image, attributes, &facet.attribute));
            values.collect::<Result<Vec<_>, _>>()
        };
        Ok(Self {
            columns: rules.facets.iter().map(decode_column).collect::<Result<_, _>>()?,
            images,
            candidate_count,
            roles,
            rules,
        })
    }

    pub(super) fn image(&self, position: usize) -> &GroupHit {
        &self.images[position]
    }

    /// Estimates the memory for the decoded values and for counting them.
    pub(super) fn decoded_bytes(&self) -> usize {
        self.columns.iter().flatten().map(decoded_bytes).sum()
    }

    /// Returns the number of steps that counting takes: one for each pair of a facet value and a group of an image.
    pub(super) fn step_count(&self) -> usize {
        let steps = |(value, image): (&AttributeValue, &GroupHit)| {
            member_count(value).max(1) * split_fingerprints(&image.collapse_fingerprints).len().max(1)
        };
        let pairs = self.columns.iter().flat_map(|column| column.iter().zip(&self.images));
        pairs.map(steps).sum()
    }

    /// Returns the copy sets whose hidden images [`Self::count`] must know.
    pub(super) fn copy_sets(&self) -> BTreeSet<CopySet> {
        if self.roles.iter().all(Option::is_none) {
            return BTreeSet::new();
        }
        let facets = self.rules.facets.iter().zip(&self.columns);
        facets
            .flat_map(|(facet, column)| facets::buckets(facet, column))
            .flat_map(|positions| self.copy_sets_among(&positions))
            .collect()
    }

    /// Groups the copies among `positions`. A set without a kept copy hides nothing, and is left out.
    fn copy_sets_among(&self, positions: &[usize]) -> Vec<CopySet> {
        let mut positions_by_key = BTreeMap::<i64, Vec<usize>>::new();
        for position in positions {
            if let Some(role) = self.roles[*position] {
                positions_by_key.entry(role.key).or_default().push(*position);
            }
        }

        let is_marked = |position: &usize| self.roles[*position].is_some_and(|role| role.is_marked);
        positions_by_key
            .into_iter()
            .filter(|(_, positions)| positions.iter().any(is_marked) && !positions.iter().all(is_marked))
            .map(|(key, positions)| CopySet { key, positions })
            .collect()
    }

    /// Computes the facets.
    pub(super) fn count(&self, hidden_copies: &HiddenCopies) -> Result<Vec<FacetCounts>, ApiError> {
        let candidates = &self.images[..self.candidate_count];
        let merge_moments = self.rules.merge_moments.map(|stage| stage.for_subsets(candidates));
        let merge_moments = merge_moments.transpose()?;

        let count_hits = |positions: &[usize]| {
            let copy_sets = self.copy_sets_among(positions);
            let hidden: HashSet<_> = copy_sets
                .iter()
                .filter_map(|set| hidden_copies.get(set))
                .flatten()
                .collect();
            let mut hits = positions.to_vec();
            hits.retain(|position| *position < candidates.len() && !hidden.contains(position));

            if let Some(merge_moments) = &merge_moments {
                merge_moments(&mut hits);
            }
            if let Some(collapse) = &self.rules.collapse {
                let mut collapser = Collapser::new(collapse.max_hits as usize);
                hits.retain(|position| collapser.try_admit(&candidates[*position].collapse_fingerprints));
            }
            hits.len()
        };

        let max_bytes = MAX_FACET_BYTES / self.rules.facets.len().max(1);
        let count_facet = |(facet, column): (&Facet, &Vec<AttributeValue>)| {
            let (min, max) = facets::number_bounds(&column[..candidates.len()]);
            FacetCounts {
                min,
                max,
                ..facets::count(facet, column, max_bytes, count_hits)
            }
        };
        Ok(self.rules.facets.iter().zip(&self.columns).map(count_facet).collect())
    }
}

/// Returns the content key of the kept copy if the summary, whose values belong to `attributes`, is marked as hidden.
pub(super) fn kept_copy_key(summary: &GroupHit, attributes: &[String]) -> Result<Option<i64>, ApiError> {
    integer_value(summary, attributes, KEPT_COPY_ATTRIBUTE)
}

fn integer_value(summary: &GroupHit, attributes: &[String], name: &str) -> Result<Option<i64>, ApiError> {
    match value(summary, attributes, name)?.kind {
        Some(Kind::IntegerValue(number)) => Ok(Some(number)),
        _ => Ok(None),
    }
}

/// Returns a summary's value of the attribute `name`. It has no kind if `name` is not among the `attributes`.
fn value(summary: &GroupHit, attributes: &[String], name: &str) -> Result<AttributeValue, ApiError> {
    match attributes.iter().position(|attribute| attribute == name) {
        Some(column) => summary::value(summary, column),
        None => Ok(AttributeValue::default()),
    }
}
