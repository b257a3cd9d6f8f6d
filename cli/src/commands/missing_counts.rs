//! Warns that a result may be incomplete, because some images have no value for a field that it depends on.

use std::collections::BTreeMap;

use crate::output::note;
use crate::text::count;

/// Returns one warning for each entry of a response's `missing_counts`.
pub(super) fn warnings(missing_counts: &BTreeMap<String, u64>) -> impl Iterator<Item = String> {
    missing_counts.iter().map(|(field, image_count)| {
        let images = count(*image_count, "image", "images");
        format!(
            "The result may be incomplete: {field} has no value for {images}. \
             `omma jobs` shows whether a job computes it."
        )
    })
}

/// Prints the warnings to standard error.
pub(super) fn print_warnings(missing_counts: &BTreeMap<String, u64>) {
    for warning in warnings(missing_counts) {
        note(format!("omma: {warning}"));
    }
}
