//! Draws the map of the pictures.

use omma_client::Omma;
use omma_client::proto::Field;
use omma_common::schema::source;

use crate::exit::CliError;
use crate::output::Output;

/// Prints the names of its clusters.
pub(super) async fn draw(omma: &Omma, collection: &str, output: Output) -> Result<(), CliError> {
    let added = omma
        .add_field(
            collection,
            Field {
                source: source::MAP.to_owned(),
                ..Field::default()
            },
        )
        .await?;
    omma.wait_for_job(added.job_id, |_| {}).await?;
    let names = added
        .collection
        .and_then(|mut own| own.fields.pop())
        .unwrap_or_default()
        .words
        .join(", ");
    output.say(format!(
        "\nThe web page shows all pictures under Map, in these clusters: {names}."
    ))
}
