//! Keeps the duplicates of different namespaces apart.
//!
//! In a collection with namespaces, a duplicate group lies within one namespace. The IDs without a namespace count as
//! one more. A collection can get its namespaces after groups were formed. Such groups may span several owners, so all
//! reads ignore them until a job has formed them again. Their content keys tell them apart.

use omma_common::ids::namespace_prefix;
use omma_proto_internal::v1::Membership;

/// Returns the key by which hidden images refer to an image with this content. It is never 0.
///
/// `namespace` is the image's [`namespace_prefix`], or `None` if the collection has no namespaces.
pub fn content_key(content_hash: &[u8], namespace: Option<&str>) -> i64 {
    let first_word = |bytes: &[u8]| bytes.first_chunk().map_or(0, |word| i64::from_le_bytes(*word));
    let Some(namespace) = namespace else {
        return first_word(content_hash) | 1;
    };

    let hash = blake3::hash(&[content_hash, namespace.as_bytes()].concat());
    (first_word(hash.as_bytes()) & !1) | 2
}

/// Whether a [`content_key`] was computed with a namespace.
pub fn is_namespaced_key(key: i64) -> bool {
    key & 1 == 0
}

/// Whether the group of `membership` was formed within the namespace of the image `id`.
pub fn is_within_namespace(id: &str, membership: &Membership) -> bool {
    is_namespaced_key(membership.content_key) && namespace_prefix(id) == namespace_prefix(&membership.group_id)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_membership_counts_only_in_the_namespace_in_which_it_was_formed(
            hash: [u8; 16], id in "[ab/]{1,4}", group_id in "[ab/]{1,4}",
        ) {
            let key_for = |id| content_key(&hash, Some(namespace_prefix(id)));
            let membership = |content_key| Membership { group_id: group_id.clone(), content_key, ..Default::default() };
            let owner = |id: &str| id.split_once('/').map(|(owner, _)| owner.to_owned());
            let has_same_owner = owner(&id) == owner(&group_id);

            prop_assert_eq!(key_for(&id) == key_for(&group_id), has_same_owner);
            prop_assert_eq!(is_within_namespace(&id, &membership(key_for(&group_id))), has_same_owner);
            prop_assert!(!is_within_namespace(&id, &membership(content_key(&hash, None))));
        }
    }
}
