//! Combines the lists of attributes of disjoint sets of images: see `CountImagesResponse.schema`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use omma_proto::v1::{AttributeSchema, AttributeUsage};

/// The maximum number of attributes in a response.
const MAX_LISTED_ATTRIBUTES: usize = 1000;

/// Adds up `parts`, and returns the most frequent attributes, ordered by descending count and then by name.
pub fn merge(parts: impl IntoIterator<Item = AttributeSchema>) -> AttributeSchema {
    let mut by_name: BTreeMap<String, AttributeUsage> = BTreeMap::new();
    let mut truncated = false;
    for part in parts {
        truncated |= part.truncated;
        for usage in part.attributes {
            let total = by_name.entry(usage.attribute.clone()).or_default();
            total.attribute = usage.attribute;
            total.image_count += usage.image_count;
            total.types.extend(usage.types);
            total.types.sort_unstable();
            total.types.dedup();
        }
    }

    let mut attributes: Vec<_> = by_name.into_values().collect();
    attributes.sort_by_key(|usage| Reverse(usage.image_count));
    truncated |= attributes.len() > MAX_LISTED_ATTRIBUTES;
    attributes.truncate(MAX_LISTED_ATTRIBUTES);
    AttributeSchema { attributes, truncated }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(attributes: &[(&str, u64, &[i32])]) -> AttributeSchema {
        let attributes = attributes.iter().map(|&(name, image_count, types)| AttributeUsage {
            attribute: name.to_owned(),
            image_count,
            types: types.to_vec(),
        });
        AttributeSchema {
            attributes: attributes.collect(),
            truncated: false,
        }
    }

    #[test]
    fn counts_are_added_and_types_are_united() {
        let first = schema(&[("c", 1, &[2]), ("b", 2, &[1])]);
        let second = schema(&[("c", 2, &[1, 2]), ("a", 2, &[4])]);
        let expected = schema(&[("c", 3, &[1, 2]), ("a", 2, &[4]), ("b", 2, &[1])]);
        assert_eq!(merge([first, second]), expected);
    }

    #[test]
    fn an_omission_is_reported() {
        let parts = (0..=MAX_LISTED_ATTRIBUTES as u64).map(|n| schema(&[(&format!("a{n}"), n + 1, &[1])]));
        let merged = merge(parts);
        assert!(merged.truncated && merged.attributes.iter().all(|usage| usage.attribute != "a0"));
        assert!(merge([merged]).truncated);
    }
}
