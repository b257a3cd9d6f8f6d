//! Warns that a result may be incomplete, because the request uses a field that some images have no value for yet.
//!
//! A field holds one value for each image, such as an embedding or recognized text. Background jobs compute the values
//! of some fields after the images have been stored.

use std::collections::BTreeMap;

use omma_cli_common::text::format_count;
use omma_terminal::output::print_note;

/// Returns one warning for each entry of `missing_counts`, which maps a field to the number of images that lack it.
pub(super) fn warnings(missing_counts: &BTreeMap<String, u64>) -> impl Iterator<Item = String> {
    missing_counts.iter().map(|(field, image_count)| {
        let images = format_count(*image_count, "image", "images");
        format!(
            "The result may be incomplete: {field} has no value for {images}. \
             `omma jobs` shows whether a job computes it."
        )
    })
}

/// Prints the warnings to standard error.
pub(super) fn print_warnings(missing_counts: &BTreeMap<String, u64>) {
    for warning in warnings(missing_counts) {
        print_note(format!("omma: {warning}"));
    }
}
