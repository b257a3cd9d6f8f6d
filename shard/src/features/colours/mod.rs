//! The names of the colours in the middle of a picture. Words that name colours prefer images that have them.

use omma_common::filter::{all_of, any_of, exists, is_in, not};
use omma_common::schema::built_in::COLOURS_NAME;
use omma_common::schema::{FieldView, values};
use omma_proto::attributes::{string, strings};
use omma_proto::v1::Filter;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};

pub(super) const SOURCE: Source = Source::new("colours", &Colours);

struct Colours;

impl Deriver for Colours {
    fn input(&self) -> Input {
        Input::Decoded
    }

    fn derive<'a>(&'a self, _: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move { Ok(values::of_scalar(&strings(image.decoded.colours.iter().copied()))) })
    }
}

/// A filter for images that show a colour of each list in `colours`, or whose colours are unknown. `None` if `colours` is empty.
pub(crate) fn filter(colours: &[&[&str]]) -> Option<Filter> {
    let shown = all_of(
        colours
            .iter()
            .map(|names| is_in(COLOURS_NAME, names.iter().map(|name| string(*name)))),
    );
    (!colours.is_empty()).then(|| any_of([shown, not(exists(COLOURS_NAME))]))
}

#[cfg(test)]
mod tests {
    use omma_index::attributes::matches;

    use super::*;

    #[test]
    fn an_image_needs_one_colour_of_each_list_unless_its_colours_are_unknown() {
        let wanted = filter(&[&["red", "pink"], &["white"]]).unwrap();
        let has = |names: &[&str]| {
            matches(
                &wanted,
                "",
                &[(COLOURS_NAME.to_owned(), strings(names.iter().copied()))].into(),
            )
        };
        assert!(has(&["white", "pink"]) && !has(&["red", "pink"]) && !has(&[]));
        assert!(matches(&wanted, "", &Default::default()) && filter(&[]).is_none());
    }
}
