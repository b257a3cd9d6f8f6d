//! Limits the hits for each value of an attribute, for example to one image per product.
//!
//! Values are compared by their *fingerprints*, which are short hashes. A hit has several values if its attribute is a
//! list. Each shard collapses its own hits first, and the coordinator collapses the merged hits of all shards again.

use std::collections::HashMap;

use bytes::Bytes;
use omma_common::attribute_keys::{members, value_key};
use omma_proto::v1::AttributeValue;
use omma_proto_internal::v1::PreviousPages;

use super::previous_pages::{Fingerprint, fingerprint, split_fingerprints};

/// Collapses a ranking by an attribute. Hits must be offered in rank order.
#[derive(Debug)]
pub struct Collapser {
    max_per_value: usize,
    /// The number of hits that have been counted for each value.
    counts: HashMap<Fingerprint, usize>,
}

impl Collapser {
    /// Creates a collapser that keeps at most `max_per_value` hits for each value.
    pub fn new(max_per_value: usize) -> Self {
        Self {
            max_per_value,
            counts: HashMap::new(),
        }
    }

    /// Also counts the hits of earlier pages.
    #[must_use]
    pub fn with_previous_pages(mut self, previous_pages: Option<&PreviousPages>) -> Self {
        for value in previous_pages
            .iter()
            .flat_map(|pages| split_fingerprints(&pages.values))
        {
            *self.counts.entry(*value).or_default() += 1;
        }
        self
    }

    /// Admits and counts the next hit, unless one of its [`value_fingerprints`] has reached the limit. A hit without
    /// values is always admitted.
    pub fn try_admit(&mut self, packed_fingerprints: &[u8]) -> bool {
        let values = split_fingerprints(packed_fingerprints);
        let is_admitted = self.are_below_limit(values);
        if is_admitted {
            self.count_hit(values);
        }
        is_admitted
    }

    /// Like [`Collapser::try_admit`], but for a shard group, which sees only some of the hits. It only rejects hits
    /// that the coordinator would certainly reject.
    ///
    /// A hit with several values, say A and B, is admitted but not counted, because the coordinator may still drop it
    /// if hits from other shards use up the limit for A. Counting it could make this shard reject a later hit with the
    /// value B, which the coordinator would have kept.
    pub fn try_admit_in_shard(&mut self, packed_fingerprints: &[u8]) -> bool {
        let values = split_fingerprints(packed_fingerprints);
        let is_admitted = self.are_below_limit(values);
        if is_admitted && values.len() == 1 {
            self.count_hit(values);
        }
        is_admitted
    }

    fn are_below_limit(&self, values: &[Fingerprint]) -> bool {
        !values.iter().any(|value| self.is_at_limit(value))
    }

    fn count_hit(&mut self, values: &[Fingerprint]) {
        for value in values {
            *self.counts.entry(*value).or_default() += 1;
        }
    }

    fn is_at_limit(&self, value: &Fingerprint) -> bool {
        self.counts.get(value).is_some_and(|count| *count >= self.max_per_value)
    }

    /// Given a hit's attribute, returns those of its values for which no more hits are admitted.
    pub fn values_at_limit(&self, value: Option<&AttributeValue>) -> Vec<AttributeValue> {
        distinct_values(value)
            .into_iter()
            .filter(|value| self.is_at_limit(&fingerprint(value_key(value))))
            .collect()
    }
}

/// Returns the concatenated fingerprints of a hit's values. Each member of a list is a separate value.
pub fn value_fingerprints(value: Option<&AttributeValue>) -> Bytes {
    distinct_values(value)
        .iter()
        .map(value_key)
        .flat_map(fingerprint)
        .collect()
}

fn distinct_values(value: Option<&AttributeValue>) -> Vec<AttributeValue> {
    value.map(members).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::StringList;
    use omma_proto::v1::attribute_value::Kind;

    use super::*;

    #[test]
    fn hits_are_limited_per_value() {
        let value = |kind| Some(AttributeValue { kind: Some(kind) });
        let list = |texts: &[&str]| {
            value(Kind::StringListValue(StringList {
                values: texts.iter().map(|text| (*text).to_owned()).collect(),
            }))
        };
        let mut collapser = Collapser::new(2);
        for (value, is_admitted) in [
            (value(Kind::IntegerValue(5)), true),
            (value(Kind::FloatValue(5.0)), true),
            (value(Kind::IntegerValue(5)), false),
            (value(Kind::StringValue("5".into())), true),
            (list(&["5", "5", "6"]), true),
            (list(&["6", "5"]), false),
            (list(&["6"]), true),
            (None, true),
            (None, true),
            (None, true),
        ] {
            assert_eq!(
                collapser.try_admit(&value_fingerprints(value.as_ref())),
                is_admitted,
                "{value:?}"
            );
        }
        assert_eq!(
            collapser.values_at_limit(list(&["7", "5"]).as_ref()),
            distinct_values(list(&["5"]).as_ref())
        );
    }
}
