//! Turns the regions of a collection on and off.

use clap::ValueEnum;
use omma_client::Omma;
use omma_client::proto::{Collection, NewVector};
use omma_common::regions::regions_of;
use serde_json::json;

use super::show::describe;
use super::vectors::fill;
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
    /// The named vector that has them.
    pub(super) fn vector(self) -> NewVector {
        NewVector { regions: true, background: self == Self::Background, ..NewVector::default() }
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
        for vector in collection.vectors.clone().iter().filter(|vector| vector.regions) {
            collection = omma.drop_vector(&collection.name, &vector.name).await?;
        }
        return context.output.result(|| json!(collection), || describe(&collection, 0));
    }
    let default = collection.vectors.iter().find(|vector| vector.name == collection.default_vector);
    let there = default.and_then(|default| regions_of(default, &collection.vectors));
    if there.is_some_and(|there| there.background != to.vector().background) {
        let name = &collection.name;
        return Err(CliError::Failed(format!("{name} has regions with the other setting: turn them off first")));
    }
    fill(context, omma, &collection.name, to.vector(), no_wait).await
}
