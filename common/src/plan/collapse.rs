//! Limits the hits for each value of an attribute, for example to one picture per product.

use std::collections::HashMap;

use bytes::Bytes;
use omma_proto::internal::v1::Shown;
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;

use super::shown::{Fingerprint, fingerprint, unpack};
use crate::attribute_keys::value_key;

/// Decides which hits to keep, one after the other, best first.
#[derive(Debug)]
pub struct Collapser {
    most: usize,
    kept: HashMap<Fingerprint, usize>,
}

impl Collapser {
    /// Keeps at most `most` hits for each value.
    pub fn new(most: usize) -> Self {
        Self {
            most,
            kept: HashMap::new(),
        }
    }

    /// Also counts the hits of earlier pages.
    #[must_use]
    pub fn after(mut self, shown: Option<&Shown>) -> Self {
        for value in shown.iter().flat_map(|shown| unpack(&shown.values)) {
            *self.kept.entry(*value).or_default() += 1;
        }
        self
    }

    /// Admits and counts the next hit, unless one of its [`value_fingerprints`] is full. A hit without any is admitted.
    pub fn try_admit(&mut self, values: &[u8]) -> bool {
        self.admit(unpack(values), usize::MAX)
    }

    /// As [`Collapser::try_admit`], for a shard group, which sees only some of the hits: refuses only those that are
    /// refused whatever the others are. So a hit with several values does not count. If another group fills one of its
    /// values, the rest stay free.
    pub fn try_admit_partial(&mut self, values: &[u8]) -> bool {
        self.admit(unpack(values), 1)
    }

    /// Whether all values of a hit are free. It then counts for them, if there are at most `most_values`.
    fn admit(&mut self, values: &[Fingerprint], most_values: usize) -> bool {
        let free = !values.iter().any(|value| self.is_full(value));
        if free && values.len() <= most_values {
            values
                .iter()
                .for_each(|value| *self.kept.entry(*value).or_default() += 1);
        }
        free
    }

    fn is_full(&self, value: &Fingerprint) -> bool {
        self.kept.get(value).is_some_and(|kept| *kept >= self.most)
    }

    /// Those values of a hit that already have all their hits.
    pub fn full_among(&self, value: Option<&AttributeValue>) -> Vec<AttributeValue> {
        single_values(value)
            .into_iter()
            .filter(|value| self.is_full(&fingerprint(value_key(value))))
            .collect()
    }
}

/// The packed fingerprints of the values for which a hit counts. A list of strings counts for each of its strings.
pub fn value_fingerprints(value: Option<&AttributeValue>) -> Bytes {
    single_values(value)
        .iter()
        .map(value_key)
        .flat_map(fingerprint)
        .collect()
}

fn single_values(value: Option<&AttributeValue>) -> Vec<AttributeValue> {
    match value.and_then(|value| value.kind.as_ref()) {
        None => Vec::new(),
        Some(Kind::StringListValue(list)) => {
            let text = |text: &String| AttributeValue {
                kind: Some(Kind::StringValue(text.clone())),
            };
            let mut strings: Vec<_> = list.values.iter().map(text).collect();
            strings.sort_by_cached_key(value_key);
            strings.dedup();
            strings
        }
        Some(kind) => vec![AttributeValue {
            kind: Some(kind.clone()),
        }],
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::StringList;

    use super::*;

    #[test]
    fn each_value_gets_at_most_its_hits() {
        let value = |kind| Some(AttributeValue { kind: Some(kind) });
        let list = |texts: &[&str]| {
            value(Kind::StringListValue(StringList {
                values: texts.iter().map(|t| (*t).to_owned()).collect(),
            }))
        };
        let mut hits = Collapser::new(2);
        for (value, kept) in [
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
            assert_eq!(hits.try_admit(&value_fingerprints(value.as_ref())), kept, "{value:?}");
        }
        assert_eq!(
            hits.full_among(list(&["7", "5"]).as_ref()),
            single_values(list(&["5"]).as_ref())
        );
    }
}
