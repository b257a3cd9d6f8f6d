//! Decides whether an image must be sent, and with which attributes.

use omma_client::proto::Image;
use omma_common::file_attributes::Attributes;

/// Returns the attributes to send, or `None` if `stored_image` already has the same content and attributes.
///
/// `user_attributes` are merged into the stored attributes, or replace them if `replace` is set.
///
/// The file is always sent if the server asks for it (`needs_content`), or if the stored image has only an embedding
/// and thus no digest to compare.
pub(super) fn attributes_to_send(
    digest: &[u8],
    stored_image: Option<&Image>,
    user_attributes: Option<&Attributes>,
    replace: bool,
) -> Option<Attributes> {
    let replaces_all = replace && user_attributes.is_some();
    let mut attributes = match stored_image {
        Some(image) if !replaces_all => image.attributes.clone(),
        _ => Attributes::new(),
    };
    attributes.extend(user_attributes.cloned().unwrap_or_default());

    let is_same =
        |image: &Image| image.content_digest == digest && image.attributes == attributes && !image.needs_content;
    if stored_image.is_some_and(is_same) {
        None
    } else {
        Some(attributes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_client::attributes::integer;

    fn attributes(pairs: &[(&str, i64)]) -> Attributes {
        pairs
            .iter()
            .map(|(name, n)| ((*name).to_owned(), integer(*n)))
            .collect()
    }

    #[test]
    fn skips_only_identical_content_and_attributes() {
        let image = Image {
            content_digest: b"1".to_vec(),
            attributes: attributes(&[("n", 1)]),
            ..Image::default()
        };
        let embedding = Image {
            content_digest: vec![],
            ..image.clone()
        };
        assert_eq!(attributes_to_send(b"1", Some(&image), None, false), None);
        let incomplete = Image {
            needs_content: true,
            ..image.clone()
        };
        assert_eq!(
            attributes_to_send(b"1", Some(&incomplete), None, true),
            Some(attributes(&[("n", 1)]))
        );
        assert_eq!(
            attributes_to_send(b"2", Some(&image), None, false),
            Some(attributes(&[("n", 1)]))
        );
        assert_eq!(
            attributes_to_send(b"2", Some(&embedding), None, true),
            Some(attributes(&[("n", 1)]))
        );
        assert_eq!(attributes_to_send(b"2", None, None, false), Some(attributes(&[])));
        assert_eq!(
            attributes_to_send(b"2", None, Some(&attributes(&[("n", 3)])), false),
            Some(attributes(&[("n", 3)]))
        );
    }

    #[test]
    fn attributes_are_merged_unless_replace_is_set() {
        let image = Image {
            content_digest: b"1".to_vec(),
            attributes: attributes(&[("a", 1), ("b", 1)]),
            ..Image::default()
        };
        let same = attributes(&[("a", 1)]);
        let other = attributes(&[("b", 2), ("c", 2)]);
        assert_eq!(attributes_to_send(b"1", Some(&image), Some(&same), false), None);
        assert_eq!(attributes_to_send(b"1", Some(&image), Some(&same), true), Some(same));
        let both = attributes(&[("a", 1), ("b", 2), ("c", 2)]);
        assert_eq!(attributes_to_send(b"1", Some(&image), Some(&other), false), Some(both));
    }
}
