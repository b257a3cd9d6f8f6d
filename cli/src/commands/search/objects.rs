//! `omma search --objects`: searches for each object in the query image.

use clap::Args;
use omma_client::proto::{ObjectHits, ObjectQuery};
use omma_common::limits::MAX_QUERY_OBJECTS;

use super::float_in_range;
use crate::commands::hit_table::{format_object, hit_table};

#[derive(Debug, Args)]
pub(super) struct ObjectArgs {
    /// Detect objects in the query image, and also search for each of them. Without a value, the labels of the
    /// collection's detector are used.
    #[arg(
        long,
        value_name = "LABEL,…",
        num_args = 0..=1,
        require_equals = true,
        value_delimiter = ',',
        conflicts_with_all = ["crop", "copies", "paths"]
    )]
    objects: Option<Vec<String>>,
    /// With --objects: the field whose detector and labels to use. Defaults to the newest one.
    #[arg(long, value_name = "FIELD", requires = "objects")]
    object_field: Option<String>,
    /// With --objects: the minimum score of an object, from 0 to 1. Defaults to 0.01.
    #[arg(long, value_name = "SCORE", requires = "objects", value_parser = float_in_range(0.0, 1.0))]
    min_object_score: Option<f32>,
    /// With --objects: the maximum number of objects, from 1 to 16. Defaults to 8.
    #[arg(
        long,
        value_name = "OBJECTS",
        requires = "objects",
        value_parser = clap::value_parser!(u32).range(1..=MAX_QUERY_OBJECTS as i64)
    )]
    max_objects: Option<u32>,
}

impl ObjectArgs {
    pub(super) fn into_query(self) -> Option<Box<ObjectQuery>> {
        Some(Box::new(ObjectQuery {
            labels: self.objects?.iter().map(|label| label.trim().to_owned()).collect(),
            field: self.object_field.unwrap_or_default(),
            min_score: self.min_object_score,
            max_objects: self.max_objects.unwrap_or_default(),
        }))
    }
}

/// Formats a heading and a table of hits for each object.
pub(super) fn render(objects: &[ObjectHits]) -> String {
    let mut out = String::new();
    for (number, object) in (1..).zip(objects) {
        let heading = format_object(&object.label, object.score, object.r#box);
        out.push_str(&format!("\nObject {number}: {heading}\n"));
        if !object.hits.is_empty() {
            out.push_str(&hit_table(&object.hits));
        }
        if object.truncated {
            out.push_str("Some hits did not fit into the response: search with --box to get them.\n");
        } else if object.hits.is_empty() {
            out.push_str("No hits.\n");
        }
    }
    out
}
