//! Prepares a query's boosts for the shard groups, which evaluate them.

use omma_proto::v1::Boost;
use omma_validate::filter::{negated_attributes, required_attributes};
use prost_types::Timestamp;

/// Scales the weights to raw model scores. `score_span` is the model's match threshold minus its typical score for
/// unrelated images. Relevance is calibrated by the same span, so a weight has the same effect with every model.
pub(super) fn scale_weights(boosts: &mut [Boost], score_span: f32) {
    for boost in boosts {
        boost.weight = Some(boost.weight() * score_span);
    }
}

/// Returns whether the scores depend on the time of the search.
pub(super) fn need_default_origin(boosts: &[Boost]) -> bool {
    let mut decays = boosts.iter().filter_map(|boost| boost.time_decay.as_ref());
    decays.any(|decay| decay.origin.is_none())
}

/// Sets the origin of the time decays that have none.
pub(super) fn set_default_origin(boosts: &mut [Boost], origin: Timestamp) {
    for decay in boosts.iter_mut().filter_map(|boost| boost.time_decay.as_mut()) {
        decay.origin.get_or_insert(origin);
    }
}

/// Returns the attributes that the boosts read.
pub(super) fn attributes(boosts: &[Boost]) -> Vec<String> {
    let mut names = Vec::new();
    for boost in boosts {
        names.extend(boost.filter.iter().flat_map(required_attributes));
        names.extend(boost.filter.iter().flat_map(negated_attributes));
        names.extend(boost.value.iter().map(|value| value.attribute.clone()));
        names.extend(boost.time_decay.iter().map(|decay| decay.attribute.clone()));
        names.extend(boost.value_decay.iter().map(|decay| decay.attribute.clone()));
    }
    names
}
