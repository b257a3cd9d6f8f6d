//! Decides whether to upgrade a collection to SigLIP 2.

use clap::Args;
use clap::builder::FalseyValueParser;
use omma_client::proto::Collection;
use omma_cluster::schema::Schema;
use omma_common::models::SIGLIP2;
use omma_models::upload::is_built_in;
use omma_terminal::args::EncoderArgs;

use super::{ModelUpgrade, report_fallback};

/// The free memory that each shard node needs for SigLIP 2: its peak usage with 8-bit weights, plus the node's reserve.
const MEMORY_BYTES_PER_NODE: u64 = 1_200_000_000;

#[derive(Debug, Clone, Args)]
pub(crate) struct UpgradeArgs {
    /// Do not download SigLIP 2 (1.5 GB). The built-in model knows the English names of objects, but no sentences.
    #[arg(long, env = "OMMA_BUILTIN_ONLY", value_parser = FalseyValueParser::new())]
    builtin_only: bool,
}

impl UpgradeArgs {
    /// Plans an upgrade for `node_count` shard nodes on this machine. Returns `None` if the user has opted out or has
    /// chosen a model. If too little memory is free, prints that, and also returns `None`.
    pub(crate) fn plan(&self, encoder: &EncoderArgs, node_count: u64) -> Option<ModelUpgrade> {
        if self.builtin_only || encoder.model.is_some() {
            return None;
        }
        if let Err(reason) = check_memory(omma_engine::memory::free_memory_bytes(), node_count) {
            report_fallback(reason);
            return None;
        }
        Some(ModelUpgrade::default())
    }
}

/// Checks the memory before the download, which would otherwise be wasted. Passes if `free_bytes` is unknown.
fn check_memory(free_bytes: Option<u64>, node_count: u64) -> Result<(), String> {
    let needed_bytes = MEMORY_BYTES_PER_NODE * node_count;
    match free_bytes {
        Some(free_bytes) if free_bytes < needed_bytes => Err(format!(
            "it needs {:.1} GB of memory, and only {:.1} GB is free",
            needed_bytes as f64 / 1e9,
            free_bytes as f64 / 1e9
        )),
        _ => Ok(()),
    }
}

/// How far earlier runs have upgraded a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UpgradeState {
    /// The collection uses only built-in embedding models.
    NotStarted,
    /// SigLIP 2 has been added, but some images have no embedding from it yet.
    Backfilling,
    /// The upgrade is complete, or the user has added another embedding model.
    NotNeeded,
}

impl UpgradeState {
    pub(crate) fn from_collection(collection: &Collection) -> Self {
        let added_model_field = Schema::from(collection)
            .user_fields()
            .find(|field| field.is_vector() && field.has_model() && !is_built_in(&field.model));
        match added_model_field {
            None => Self::NotStarted,
            Some(field) if field.model == SIGLIP2.name && !field.is_ready() => Self::Backfilling,
            Some(_) => Self::NotNeeded,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_needs_memory_for_its_copy_of_the_model() {
        assert!(check_memory(Some(2_000_000_000), 1).is_ok());
        assert!(check_memory(None, 3).is_ok());
        assert_eq!(
            check_memory(Some(2_000_000_000), 3).unwrap_err(),
            "it needs 3.6 GB of memory, and only 2.0 GB is free"
        );
    }
}
