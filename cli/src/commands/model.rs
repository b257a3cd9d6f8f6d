//! `omma model`: downloads models from their publishers, and manages the cluster's models.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use omma_client::proto::{Collection, ListModelsResponse};
use omma_common::models::{self, RECOMMENDED, RecommendedModel};
use serde_json::json;

use super::Context;
use crate::exit::{CliError, run_blocking};
use crate::hub::{self, DownloadRecord, Repository, ocr};
use crate::model_upload::{self, MODEL_HELP};
use crate::output::print_note;
use crate::table::{Column, Table};
use crate::text::format_thousands;

const OTHER_MODELS_HINT: &str =
    "For other variants of SigLIP, SigLIP 2, CLIP, DINOv2 or OWL-ViT, use the repository name, OWNER/NAME";

/// The time after which `omma model list` gives up on the cluster, and only lists the recommended models.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub(crate) enum ModelCommand {
    /// Download a model from Hugging Face
    ///
    /// Interrupted downloads are resumed, and each file is verified against its published digest. Files that are
    /// already in the Hugging Face cache are reused.
    Get(GetArgs),
    /// List the recommended models with their licenses, and the cluster's models
    List,
    /// Run a model locally, and report its device, throughput and accuracy relative to the CPU
    ///
    /// This does not need a server. If a GPU cannot be used, the command explains why.
    Test(super::model_test::TestArgs),
    /// Upload a model to the cluster without adding it to a collection
    ///
    /// Collection admins can then add the model to their collections. Restoring a backup that uses the model also
    /// requires it to be in the cluster.
    Add {
        #[arg(help = MODEL_HELP)]
        model: String,
        /// Name to use if the cluster already has a different model with the same name.
        #[arg(long = "as", value_name = "NAME")]
        name: Option<String>,
    },
    /// Delete an unused model from the cluster
    Delete {
        /// Name of the model in the cluster.
        name: String,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct GetArgs {
    /// A name from `omma model list` (such as siglip2), or the repository of any SigLIP, SigLIP 2, CLIP, DINOv2 or
    /// OWL-ViT model (such as facebook/dinov2-base).
    name: String,
    /// Folder to download the model to, which must not exist yet. Defaults to a folder in the cache.
    #[arg(long, value_name = "FOLDER")]
    to: Option<PathBuf>,
    /// Branch, tag or commit to download. Defaults to a pinned commit for recommended models, and to main otherwise.
    #[arg(long, value_name = "REVISION")]
    revision: Option<String>,
    /// URL of the Hugging Face Hub, or of a compatible mirror.
    #[arg(long, value_name = "URL", env = hub::URL_VARIABLE, default_value = hub::DEFAULT_URL)]
    hub: String,
}

pub(crate) async fn run(context: &Context, command: ModelCommand) -> Result<(), CliError> {
    match command {
        ModelCommand::Get(args) => get(context, args).await,
        ModelCommand::List => list(context).await,
        ModelCommand::Test(args) => super::model_test::run(context, args).await,
        ModelCommand::Add { model, name } => {
            let model = model_upload::ensure_model(&context.connect().await?, &model, name.as_deref()).await?;
            context
                .output
                .print_result(|| json!(model), || format!("The cluster has the model {}.", model.name))
        }
        ModelCommand::Delete { name } => {
            context.connect().await?.delete_model(&name).await?;
            let text = || format!("Deleted the model {name} from the cluster.");
            context
                .output
                .print_result(|| json!({ "name": name, "deleted": true }), text)
        }
    }
}

/// Downloads the model named by `--model`, if it is not cached yet and is a recommended model: one that
/// `omma model list` shows under a short name, such as siglip2.
///
/// Other models must be downloaded with `omma model get`. Downloading them automatically would turn a mistyped folder
/// path into a request for a repository, because both have the form `a/b`.
pub(crate) async fn fetch_if_recommended(model: &Path) -> Result<(), CliError> {
    // A cached model is not verified here, because its files are verified whenever it is loaded.
    if let Some(name) = model.to_str()
        && models::recommended(name).is_some()
        && !model.exists()
        && !models::folder(name).is_some_and(|folder| folder.exists())
    {
        fetch_model_by_name(name).await?;
    }
    Ok(())
}

/// Downloads a model with the default options of `omma model get`, and returns its folder.
pub(crate) async fn fetch_model_by_name(name: &str) -> Result<PathBuf, CliError> {
    let hub = hub::url();
    let args = GetArgs {
        name: name.to_owned(),
        to: None,
        revision: None,
        hub,
    };
    if name == ocr::NAME {
        fetch_ocr(&args).await
    } else {
        let (folder, _record) = fetch(&args).await?;
        Ok(folder)
    }
}

pub(crate) fn no_cache_error() -> CliError {
    CliError::Usage("there is no cache folder for the model: set OMMA_CACHE".into())
}

async fn fetch_ocr(args: &GetArgs) -> Result<PathBuf, CliError> {
    if args.revision.is_some() {
        return Err(CliError::Usage(
            "--revision cannot be used with this model, because it comes from two repositories".into(),
        ));
    }
    let folder = args.to.clone().or_else(ocr::folder).ok_or_else(no_cache_error)?;
    ocr::fetch(&args.hub, hub::cache_folder().as_deref(), &folder).await?;
    Ok(folder)
}

/// Downloads the model, or verifies its files if it is already present. Returns its folder, and the record of the
/// repository, commit and file digests that is stored in that folder.
async fn fetch(args: &GetArgs) -> Result<(PathBuf, DownloadRecord), CliError> {
    let name = args.name.as_str();
    let repository = models::repository(name).ok_or_else(|| {
        let names = RECOMMENDED.map(|model| model.name).join(", ");
        CliError::Usage(format!(
            "there is no model {name:?}; `omma model list` shows {names} and more. {OTHER_MODELS_HINT}"
        ))
    })?;
    let folder = args
        .to
        .clone()
        .or_else(|| models::folder(name))
        .ok_or_else(no_cache_error)?;
    let open_repository = || Repository::new(&args.hub, repository, hub::cache_folder().as_deref());

    // Some recommended models, such as siglip2-160, use another model's weights with a smaller input size.
    // Fetch that base model, and derive the requested model from it.
    if let Some(input_size) = models::recommended(name).and_then(|model| model.input_size)
        && !folder.exists()
    {
        let base_model_args = GetArgs {
            name: repository.to_owned(),
            to: None,
            ..args.clone()
        };
        let (base_model_folder, record) = Box::pin(fetch(&base_model_args)).await?;
        return hub::create_resized(&base_model_folder, record, input_size, &folder)
            .await
            .map(|record| (folder, record));
    }

    if !folder.exists() {
        let revision = args
            .revision
            .as_deref()
            .or(models::recommended(name).map(|model| model.commit));
        let record = open_repository()?.fetch(revision.unwrap_or("main"), &folder).await?;
        return Ok((folder, record));
    }

    // The folder already exists. Check that it holds the requested model, and that the files are intact.
    let commit = match &args.revision {
        Some(revision) => Some(open_repository()?.resolve_commit(revision).await?),
        None => None,
    };
    let record =
        check_existing_folder(DownloadRecord::read(&folder), repository, commit.as_deref()).map_err(|content| {
            CliError::Usage(format!(
                "{} already exists and contains {content}; choose a new folder with --to",
                folder.display()
            ))
        })?;
    print_note(format!("Checking the files of {name} …"));

    let check = move || match omma_encoder::check_fetched_model(&folder) {
        Ok(()) => Ok((folder, record)),
        Err(error) => Err(CliError::Failed(error.message)),
    };
    run_blocking("checking the model's files", check).await?
}

/// Checks that an existing folder holds the requested model, and returns the folder's download record. The error
/// describes what the folder holds instead. The folder is never overwritten, because a cluster may use its weights.
fn check_existing_folder(
    record: Option<DownloadRecord>,
    repository: &str,
    revision: Option<&str>,
) -> Result<DownloadRecord, String> {
    let record = record.ok_or("no model that Omma has fetched")?;
    if record.repository != repository || revision.is_some_and(|revision| revision != record.revision) {
        return Err(format!("{} at commit {}", record.repository, record.revision));
    }
    Ok(record)
}

async fn get(context: &Context, args: GetArgs) -> Result<(), CliError> {
    if args.name == ocr::NAME {
        let folder = fetch_ocr(&args).await?;
        let render_text = || format!("PP-OCR is in {}.\nLicense: Apache-2.0.", folder.display());
        return context.output.print_result(
            || json!({ "name": ocr::NAME, "folder": folder, "license": "Apache-2.0" }),
            render_text,
        );
    }

    let (folder, record) = fetch(&args).await?;
    let DownloadRecord {
        repository, revision, ..
    } = record;
    let name = &args.name;
    let license = models::recommended(&args.name).map(|model| model.license);
    let json = || {
        json!({
            "name": name,
            "folder": folder,
            "repository": repository,
            "revision": revision,
            "license": license,
        })
    };

    let render_text = || {
        let path = folder.display().to_string();
        let model_arg = if args.to.is_some() { &path } else { name };
        format!(
            "{repository} at commit {revision} is in {path}.\nLicense: {}.\n\n\
             To add it to a collection:\n  omma collection add-model {model_arg}",
            license.unwrap_or("see the repository")
        )
    };
    context.output.print_result(json, render_text)
}

async fn list(context: &Context) -> Result<(), CliError> {
    let request = async {
        let omma = context
            .client_builder()
            .timeout(CLUSTER_TIMEOUT)
            .retries(0)
            .connect()
            .await?;
        tokio::try_join!(omma.list_models(), omma.list_collections())
    };
    let cluster_response = tokio::time::timeout(CLUSTER_TIMEOUT, request).await.ok();
    let cached_folder = |model: &RecommendedModel| models::folder(model.name).filter(|folder| folder.is_dir());
    let json = || {
        let model_json = |model: &RecommendedModel| {
            json!({
                "name": model.name,
                "repository": model.repository,
                "revision": model.commit,
                "license": model.license,
                "purpose": model.purpose,
                "megabytes": model.megabytes,
                "measured": model.is_benchmarked,
                "folder": cached_folder(model),
            })
        };
        let cluster_models = cluster_response
            .as_ref()
            .and_then(|response| response.as_ref().ok())
            .map(|(models, _)| models);
        json!({ "models": RECOMMENDED.iter().map(model_json).collect::<Vec<_>>(), "cluster": cluster_models })
    };

    let render_text = || {
        let mut table = Table::new(&[
            Column::left("name"),
            Column::left("purpose"),
            Column::left("repository"),
            Column::right("MB"),
            Column::left("license"),
            Column::left("measured"),
            Column::left("downloaded"),
        ]);
        let yes_or_no = |value| if value { "yes" } else { "no" };
        for model in &RECOMMENDED {
            let size = format_thousands(model.megabytes.into());
            let measured = yes_or_no(model.is_benchmarked);
            let downloaded = yes_or_no(cached_folder(model).is_some());
            let cells = [
                model.name,
                model.purpose,
                model.repository,
                &size,
                model.license,
                measured,
                downloaded,
            ];
            table.add_row(cells.map(str::to_owned));
        }
        let built_in_models_note = "\
            efficientnet-lite0 is built in. It finds objects by their English names, but not scenes.\n\
            efficientnet-lite0-512 is a variant whose embeddings use less than half the memory.\n\
            ocr (PP-OCR, 31 MB, Apache-2.0) makes the text in images searchable.";
        let cluster_models = match &cluster_response {
            Some(Ok((models, collections))) => format!("\n\nIn the cluster:\n{}", cluster_table(models, collections)),
            Some(Err(error)) if !omma_sync::is_unavailable(error) => {
                format!("\n\nCannot list the cluster's models: {error}")
            }
            _ => String::new(),
        };
        let hint = "`omma collection add-model NAME` adds a model to a collection.";
        format!(
            "{}\n{OTHER_MODELS_HINT}.\n{built_in_models_note}\n{hint}{cluster_models}",
            table.render()
        )
    };
    context.output.print_result(json, render_text)
}

fn cluster_table(response: &ListModelsResponse, collections: &[Collection]) -> String {
    let mut table = Table::new(&[
        Column::left("name"),
        Column::right("dimension"),
        Column::left("used by"),
    ]);
    for model in &response.models {
        let space = model.vector_space.clone().unwrap_or_default();
        let mut used_by: Vec<_> = collections
            .iter()
            .filter(|collection| collection.fields.iter().any(|field| field.model == model.name))
            .map(|collection| collection.name.as_str())
            .collect();
        if model.name == response.default_model {
            used_by.push("new collections");
        }
        table.add_row([model.name.clone(), space.dimension.to_string(), used_by.join(", ")]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_with_a_different_model_is_rejected() {
        let record = DownloadRecord {
            repository: "a/b".into(),
            revision: "c0".into(),
            files: Default::default(),
        };
        let accepts = |repository, revision| check_existing_folder(Some(record.clone()), repository, revision).is_ok();
        assert!(accepts("a/b", None) && accepts("a/b", Some("c0")));
        assert!(
            !accepts("a/x", None) && !accepts("a/b", Some("c1")) && check_existing_folder(None, "a/b", None).is_err()
        );
    }
}
