//! Confines a caller to a namespace: the images whose IDs begin with `NAME/`.
//!
//! Handlers and search stages know nothing about namespaces. The rules apply at points that all requests pass through:
//!
//! | Module | Rule | Applied by |
//! |---|---|---|
//! | `allowlist` | Denies the RPCs and REST routes that it does not list | The admission layer |
//! | `writes` | Denies writes to other IDs | `PublicRequest::check_write_in` |
//! | `reads` | Restricts every read that is sent to a shard group | `GroupReader` |
//! | `responses` | Removes information about the whole collection | `PublicResponse::redact` |
//!
//! `writes` and `reads` destructure their messages without `..`, so that a new field does not compile until it has been
//! reviewed here.

mod allowlist;
mod reads;
mod responses;
mod writes;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::NAMESPACE_DELIMITER;

pub use self::allowlist::REST_ROUTE_HEADER;
pub(crate) use self::reads::{NamespaceView, Restrict};
pub(crate) use self::responses::{redact_collection, redact_search};

const MAX_NAME_BYTES: usize = 128;
/// The characters that a name must not contain. `#` starts a comment in the API key file, and `*` could be mistaken for
/// a wildcard.
const RESERVED_CHARACTERS: [char; 3] = [NAMESPACE_DELIMITER, '#', '*'];

/// The set of image IDs to which credentials are bound. Two different namespaces never overlap.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Namespace {
    id_prefix: String,
}

impl Namespace {
    /// Validates the name of a namespace. The error says what is allowed.
    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let is_allowed = |character: char| character.is_ascii_graphic() && !RESERVED_CHARACTERS.contains(&character);
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.chars().all(is_allowed) {
            return Err(format!(
                "a namespace must have 1 to {MAX_NAME_BYTES} visible ASCII characters other than '/', '#' and '*'"
            ));
        }
        Ok(Self {
            id_prefix: format!("{name}{NAMESPACE_DELIMITER}"),
        })
    }

    pub(crate) fn name(&self) -> &str {
        self.id_prefix.trim_end_matches(NAMESPACE_DELIMITER)
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        id.starts_with(&self.id_prefix)
    }

    /// Returns the error for a denied request. `consequence` completes the sentence "…, so".
    fn permission_error(&self, consequence: &str) -> ApiError {
        let name = self.name();
        let message = format!("these credentials are bound to the namespace {name:?}, so {consequence}");
        ApiError::new(Reason::PermissionDenied, message).with_metadata("namespace", name)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_are_validated() {
        for name in ["seller1", "auth0|5f7c", "a@example.com"] {
            assert_eq!(Namespace::parse(name).unwrap().name(), name);
        }
        for name in ["", "a/", "a/b", "*", "a#b", "a b", "é", &"a".repeat(MAX_NAME_BYTES + 1)] {
            assert!(Namespace::parse(name).is_err(), "{name}");
        }
    }

    proptest! {
        #[test]
        fn an_id_belongs_only_to_its_first_segment(name in "[ab]{1,2}", id in "[ab/]{0,5}") {
            let is_first_segment = id.split_once('/').is_some_and(|(first, _)| first == name);
            prop_assert_eq!(Namespace::parse(&name).unwrap().contains(&id), is_first_segment);
        }
    }
}
