//! Decides which pictures are sent, and with which attributes. Pure.

use omma_client::proto::Image;

use crate::attributes::Attributes;

/// The attributes with which a picture is sent. `None`: the collection has the same picture with the same attributes
/// under its id. The attributes of `given` are added to those that an image has, or replace them all with `replace`. An
/// image that was stored as an embedding has no digest, so its picture is sent; so is one that a model needs.
pub(super) fn decide(
    digest: &[u8],
    stored: Option<&Image>,
    given: Option<&Attributes>,
    replace: bool,
) -> Option<Attributes> {
    let kept = stored.filter(|_| given.is_none() || !replace);
    let mut attributes = kept.map(|image| image.attributes.clone()).unwrap_or_default();
    attributes.extend(given.cloned().unwrap_or_default());
    let is_same =
        |known: &Image| known.content_digest == digest && known.attributes == attributes && !known.needs_content;
    if stored.is_some_and(is_same) {
        None
    } else {
        Some(attributes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_client::attributes::integer;

    fn of(pairs: &[(&str, i64)]) -> Attributes {
        pairs
            .iter()
            .map(|(name, n)| ((*name).to_owned(), integer(*n)))
            .collect()
    }

    #[test]
    fn only_the_same_bytes_and_attributes_are_left_out() {
        let image = Image {
            content_digest: b"1".to_vec(),
            attributes: of(&[("n", 1)]),
            ..Image::default()
        };
        let embedding = Image {
            content_digest: vec![],
            ..image.clone()
        };
        assert_eq!(decide(b"1", Some(&image), None, false), None);
        let needed = Image {
            needs_content: true,
            ..image.clone()
        };
        assert_eq!(decide(b"1", Some(&needed), None, true), Some(of(&[("n", 1)])));
        assert_eq!(decide(b"2", Some(&image), None, false), Some(of(&[("n", 1)])));
        assert_eq!(decide(b"2", Some(&embedding), None, true), Some(of(&[("n", 1)])));
        assert_eq!(decide(b"2", None, None, false), Some(of(&[])));
        assert_eq!(decide(b"2", None, Some(&of(&[("n", 3)])), false), Some(of(&[("n", 3)])));
    }

    #[test]
    fn a_second_table_adds_unless_it_is_to_replace() {
        let image = Image {
            content_digest: b"1".to_vec(),
            attributes: of(&[("a", 1), ("b", 1)]),
            ..Image::default()
        };
        let same = of(&[("a", 1)]);
        let other = of(&[("b", 2), ("c", 2)]);
        assert_eq!(decide(b"1", Some(&image), Some(&same), false), None);
        assert_eq!(decide(b"1", Some(&image), Some(&same), true), Some(same));
        let both = of(&[("a", 1), ("b", 2), ("c", 2)]);
        assert_eq!(decide(b"1", Some(&image), Some(&other), false), Some(both));
    }
}
