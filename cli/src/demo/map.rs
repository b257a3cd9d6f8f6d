//! Demonstrates the map: a two-dimensional layout of the embeddings, in which similar images form named clusters.

use omma_client::Omma;
use omma_client::proto::Field;
use omma_common::schema::source;

use crate::exit::CliError;
use crate::output::Output;

/// Computes the map, and prints the names of its clusters.
///
/// The map is stored as a field of the collection, which holds one value for each image. The field's `source` tells the
/// server how to compute the values, and adding the field starts a background job that does so.
pub(super) async fn compute_and_print(omma: &Omma, collection: &str, output: Output) -> Result<(), CliError> {
    let response = omma
        .add_field(
            collection,
            Field {
                source: source::MAP.to_owned(),
                ..Field::default()
            },
        )
        .await?;
    omma.wait_for_job(response.job_id, |_| {}).await?;

    // Fields are listed in order of creation, so the map is the last one.
    let map_field = response
        .collection
        .and_then(|mut collection| collection.fields.pop())
        .unwrap_or_default();
    // A map field classifies each image by its cluster, so its class names are the names of the clusters.
    let names = map_field.class_names().join(", ");
    output.print_status(format!(
        "\nThe web UI shows all images under Map, in these clusters: {names}."
    ))
}
