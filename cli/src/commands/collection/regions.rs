//! Turns the regions of a collection on and off.

use clap::ValueEnum;
use omma_client::Omma;
use omma_client::proto::{Collection, Field};
use omma_common::schema::{Schema, source};
use serde_json::json;

use super::fields::fill;
use super::show::describe;
use crate::commands::Context;
use crate::exit::CliError;

pub(super) const HELP: &str = "Also store regions of each picture, so that a thing is found inside it. Storing takes about \
                               five times as long, and the index ten times the memory";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Regions {
    /// The default model embeds them with each write; a job fills in those of stored images
    On,
    /// Writes do not wait for them; a job follows
    Background,
    /// None; those of all models are deleted
    Off,
}

impl Regions {
    /// The field that has them.
    pub(super) fn field(self) -> Field {
        Field {
            source: source::REGIONS.to_owned(),
            background: self == Self::Background,
            ..Field::default()
        }
    }
}

pub(super) async fn set(
    context: &Context,
    omma: &Omma,
    mut collection: Collection,
    to: Regions,
    no_wait: bool,
) -> Result<(), CliError> {
    if to == Regions::Off {
        for field in Schema::from(&collection.clone())
            .added()
            .filter(|field| field.is_regions())
        {
            collection = omma.drop_field(&collection.name, &field.name).await?;
        }
        return context.output.result(|| json!(collection), || describe(&collection, 0));
    }
    let there = Schema::from(&collection)
        .default_field()
        .and_then(|default| default.base().regions_field());
    if there.is_some_and(|there| there.background != to.field().background) {
        let name = &collection.name;
        return Err(CliError::Failed(format!(
            "{name} has regions with the other setting: turn them off first"
        )));
    }
    fill(context, omma, &collection.name, to.field(), no_wait).await
}
