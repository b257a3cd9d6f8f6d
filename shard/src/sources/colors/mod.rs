//! The names of the colors in the center of an image. A text query that names a color favors the images that have it.

use omma_cluster::schema::built_in::COLORS_NAME;
use omma_cluster::schema::{FieldView, values};
use omma_common::filter::{all_of, any_of, exists, is_in, not};
use omma_proto::attributes::{string, strings};
use omma_proto::v1::Filter;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new("colors", &ColorDeriver);

struct ColorDeriver;

impl Deriver for ColorDeriver {
    fn input(&self) -> Input {
        Input::Decoded
    }

    fn derive<'a>(&'a self, _: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move { Ok(values::encode_scalar(&strings(image.decoded.colors.iter().copied()))) })
    }
}

/// Returns a filter for the colors in a text query, or `None` if `colors` is empty.
///
/// Each entry of `colors` lists the stored color names that are acceptable for one word of the query. An image matches
/// if it has at least one color from each entry, or if its colors are unknown.
pub(crate) fn color_filter(colors: &[&[&str]]) -> Option<Filter> {
    let has_colors = all_of(
        colors
            .iter()
            .map(|names| is_in(COLORS_NAME, names.iter().map(|name| string(*name)))),
    );
    (!colors.is_empty()).then(|| any_of([has_colors, not(exists(COLORS_NAME))]))
}

#[cfg(test)]
mod tests {
    use omma_index::attributes::matches;

    use super::*;

    #[test]
    fn an_image_needs_one_color_of_each_list_unless_its_colors_are_unknown() {
        let query_filter = color_filter(&[&["red", "pink"], &["white"]]).unwrap();
        let accepts = |names: &[&str]| {
            matches(
                &query_filter,
                "",
                &[(COLORS_NAME.to_owned(), strings(names.iter().copied()))].into(),
            )
        };
        assert!(accepts(&["white", "pink"]) && !accepts(&["red", "pink"]) && !accepts(&[]));
        assert!(matches(&query_filter, "", &Default::default()) && color_filter(&[]).is_none());
    }
}
