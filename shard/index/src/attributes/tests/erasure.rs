//! Erasure rewrites the checkpoints, so an export must contain nothing that only removed or replaced data had.

use omma_proto::attributes::{float, numbers, string, strings};

use super::*;
use crate::attributes::columns::UNPACKED_NAMES;

type Attributes = BTreeMap<String, AttributeValue>;

/// A number whose encoding is easy to find.
fn marked_number(marker: &str) -> f64 {
    f64::from_bits(u64::from_le_bytes(marker.as_bytes().try_into().unwrap()))
}

/// Returns attributes with an eight-letter `marker` in a name, and in values and words of all kinds.
fn marked_attributes(marker: &str) -> Attributes {
    let number = marked_number(marker);
    [
        (marker, integer(1)),
        ("title", string(format!("{marker} and {marker} at home"))),
        ("long", string(format!("{marker} {}", "word ".repeat(100)))),
        ("tags", strings([marker, "shared"])),
        ("price", float(number)),
        ("sizes", numbers([number, 1.0])),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into()
}

fn contains_marker(bytes: &[u8], marker: &str) -> bool {
    let list_member = omma_cluster::attribute_order::to_sortable_bits(marked_number(marker)).to_be_bytes();
    bytes
        .windows(marker.len())
        .any(|window| window == marker.as_bytes() || window == list_member)
}

#[test]
fn an_export_has_no_trace_of_removed_or_replaced_attributes() {
    let erasures: [fn(&mut AttributeIndex, u64); 3] = [
        |index, key| index.remove(key),
        |index, key| index.update(key, &marked_attributes("zzsecret"), &marked_attributes("zzpublic")),
        |index, key| index.clear_attributes([key].into_iter()),
    ];
    for (number, erase) in erasures.into_iter().enumerate() {
        // The columns are small or large, and packed or not. A restored index has its numbers in the main lists.
        for (record_count, other_names, is_restored) in [(3, 0, false), (3, UNPACKED_NAMES, true), (90, 0, true)] {
            let mut index = AttributeIndex::default();
            index.insert(1, &(0..other_names).map(|n| (n.to_string(), integer(0))).collect());
            let secret_keys = (2..2 + record_count).step_by(2);
            for key in secret_keys.clone() {
                // Only a removal erases the ID.
                let id = if number == 0 { "zzsecret/a.jpg" } else { "a.jpg" };
                index.insert_image(key, id, InsertionPosition::default(), &marked_attributes("zzsecret"));
                index.insert(key + 1, &marked_attributes("zzpublic"));
            }

            let mut index = RwLock::new(index);
            let before = fuzzing::export_to_bytes(&index);
            assert!(contains_marker(&before, "zzsecret"));
            if is_restored {
                index = RwLock::new(AttributeIndex::restore(&before[..]).unwrap());
            }
            secret_keys.for_each(|key| erase(index.get_mut(), key));

            let after = fuzzing::export_to_bytes(&index);
            assert!(contains_marker(&after, "zzpublic"));
            assert!(!contains_marker(&after, "zzsecret"), "{number}, {record_count}");
        }
    }
}
