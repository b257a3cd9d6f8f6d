//! The `--regions` option. Regions are rectangular parts of an image that get their own embeddings, so that searches
//! can find small objects. These embeddings are stored in a separate field of the collection.

use clap::ValueEnum;
use omma_client::Omma;
use omma_client::proto::{Collection, Field, RegionSettings};
use omma_cluster::schema::Schema;
use omma_common::source;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use serde_json::json;

use super::fields::add_computed_field;
use super::show::describe_collection;

pub(super) const HELP: &str = "Also embed regions of each image, so that searches find objects inside images. Indexing \
                               takes about five times as long, and the index uses ten times as much memory";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum RegionsMode {
    /// Embed regions with the default model during writes, and backfill existing images
    On,
    /// Embed regions in a background job instead of during writes
    Background,
    /// Store no regions, and delete the existing regions of all models
    Off,
}

impl RegionsMode {
    /// Returns the definition of a regions field with this setting.
    pub(super) fn to_field(self) -> Field {
        Field {
            source: source::REGIONS.to_owned(),
            background: self == Self::Background,
            ..Field::default()
        }
    }
}

/// Adds a regions field for the default model, or drops all regions fields if `mode` is `Off`. The regions are the
/// objects in `objects_field`, or else a grid.
pub(super) async fn set_mode(
    context: &Context,
    omma: &Omma,
    mut collection: Collection,
    mode: RegionsMode,
    objects_field: Option<String>,
    no_wait: bool,
) -> Result<(), CliError> {
    if mode == RegionsMode::Off {
        for field in Schema::from(&collection.clone())
            .user_fields()
            .filter(|field| field.is_regions())
        {
            collection = omma.drop_field(&collection.name, &field.name).await?;
        }
        let text = describe_collection(omma, &collection).await;
        return context.output.print_result(|| json!(collection), || text);
    }

    let field = Field {
        regions: objects_field.map(|objects_field| Box::new(RegionSettings { objects_field })),
        ..mode.to_field()
    };

    // Find the default model's regions field, if any. The default field may be derived from another field, as a learned
    // projection is. `base_field` then returns the underlying field, which holds the model's own embeddings.
    let existing_field = Schema::from(&collection)
        .default_field()
        .and_then(|default| default.base_field().regions_field());
    if existing_field
        .is_some_and(|existing| existing.background != field.background || existing.regions != field.regions)
    {
        let name = &collection.name;
        return Err(CliError::Failed(format!(
            "{name} already has regions with a different setting: turn them off first"
        )));
    }
    add_computed_field(context, omma, &collection.name, field, no_wait).await
}
