//! Demonstrates the map: a two-dimensional layout of the embeddings, in which similar images form named clusters.

use omma_client::Omma;
use omma_client::proto::Field;
use omma_common::schema::source;

use crate::exit::CliError;
use crate::output::Output;

/// Adds a map field, waits until it is computed, and prints the names of its clusters.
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

    let names = response
        .collection
        .and_then(|mut collection| collection.fields.pop())
        .unwrap_or_default()
        .class_names()
        .join(", ");
    output.print_status(format!(
        "\nThe web UI shows all images under Map, in these clusters: {names}."
    ))
}
