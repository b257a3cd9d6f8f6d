//! `omma model …`: fetches models from their publishers, and manages those of the cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use omma_client::proto::{Collection, ListModelsResponse};
use omma_common::models::{self, RECOMMENDED, Recommended};
use serde_json::json;

use super::Context;
use crate::exit::{CliError, blocking};
use crate::handover::{self, MODEL_HELP};
use crate::hub::{self, Record, Repository, ocr};
use crate::output::note;
use crate::table::Table;
use crate::text::thousands;

const OTHER_MODELS: &str = "Any other size of SigLIP, SigLIP 2, CLIP or DINOv2 goes by its repository, OWNER/NAME";

/// How long `omma model list` waits for a cluster, which it does not need.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub(crate) enum ModelCommand {
    /// Fetch a model from its publisher to this machine
    ///
    /// An interrupted download goes on where it ended. Each file is checked against the digest that the hub has for it.
    /// Files in the cache of the hub's own tools are not fetched again.
    Get(GetArgs),
    /// List the recommended models with their licences, and the cluster's models
    List,
    /// Run a model on this machine, and print its device, its agreement with the CPU, and its speed
    ///
    /// It needs no server. If a GPU cannot be used, it says what is missing.
    Test(super::model_test::TestArgs),
    /// Hand a model to the cluster without adding it to a collection
    ///
    /// Admins of single collections can then add it, and backups that need it can be restored.
    Add {
        #[arg(help = MODEL_HELP)]
        model: String,
        /// Its name in the cluster, if another model has its own.
        #[arg(long = "as", value_name = "NAME")]
        name: Option<String>,
    },
    /// Delete a model from the cluster that no collection uses
    Delete {
        /// Its name in the cluster.
        name: String,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct GetArgs {
    /// A name that `omma model list` shows, such as siglip2; or the repository of any SigLIP, SigLIP 2, CLIP or DINOv2,
    /// such as facebook/dinov2-base.
    name: String,
    /// Folder for the model, which must not exist yet; one in the cache folder if left out.
    #[arg(long, value_name = "FOLDER")]
    to: Option<PathBuf>,
    /// Branch, tag or commit of the model's repository. If left out: a fixed commit of a recommended model, else main.
    #[arg(long, value_name = "REVISION")]
    revision: Option<String>,
    /// URL of the hub, or of a mirror with the same API.
    #[arg(long, value_name = "URL", env = hub::URL_VARIABLE, default_value = hub::DEFAULT_URL)]
    hub: String,
}

pub(crate) async fn run(context: &Context, command: ModelCommand) -> Result<(), CliError> {
    match command {
        ModelCommand::Get(args) => get(context, args).await,
        ModelCommand::List => list(context).await,
        ModelCommand::Test(args) => super::model_test::run(context, args).await,
        ModelCommand::Add { model, name } => {
            let model = handover::model(&context.connect().await?, &model, name.as_deref()).await?;
            context
                .output
                .result(|| json!(model), || format!("The cluster has the model {}.", model.name))
        }
        ModelCommand::Delete { name } => {
            context.connect().await?.delete_model(&name).await?;
            let text = || format!("Deleted the model {name} from the cluster.");
            context.output.result(|| json!({ "name": name, "deleted": true }), text)
        }
    }
}

/// Fetches the value of `--model` if it is a recommended model that is not there yet. Other repositories need
/// `omma model get`, because a mistyped folder looks like one.
pub(crate) async fn fetch_if_recommended(model: &Path) -> Result<(), CliError> {
    // The files of a model that is there are checked when it is loaded.
    let is_missing = |name: &&str| !model.exists() && !models::folder(name).is_some_and(|folder| folder.exists());
    if let Some(name) = model
        .to_str()
        .filter(|name| models::recommended(name).is_some())
        .filter(is_missing)
    {
        fetch_named(name).await?;
    }
    Ok(())
}

/// Does what `omma model get NAME` does. Returns the model's folder.
pub(crate) async fn fetch_named(name: &str) -> Result<PathBuf, CliError> {
    let hub = std::env::var(hub::URL_VARIABLE).unwrap_or_else(|_| hub::DEFAULT_URL.to_owned());
    let args = GetArgs {
        name: name.to_owned(),
        to: None,
        revision: None,
        hub,
    };
    if name == ocr::NAME {
        fetch_ocr(&args).await
    } else {
        Ok(fetch(&args).await?.0)
    }
}

fn no_cache() -> CliError {
    CliError::Usage("there is no cache folder for the model: set OMMA_CACHE".into())
}

async fn fetch_ocr(args: &GetArgs) -> Result<PathBuf, CliError> {
    if args.revision.is_some() {
        return Err(CliError::Usage(
            "--revision does not fit this model, which is in two repositories".into(),
        ));
    }
    let folder = args.to.clone().or_else(ocr::folder).ok_or_else(no_cache)?;
    ocr::fetch(&args.hub, hub::cache_folder().as_deref(), &folder)
        .await
        .map(|()| folder)
}

/// Fetches the model, or checks its files if it is there. Returns its folder.
async fn fetch(args: &GetArgs) -> Result<(PathBuf, Record), CliError> {
    let name = args.name.as_str();
    let repository = models::repository(name).ok_or_else(|| {
        let names = RECOMMENDED.map(|model| model.name).join(", ");
        CliError::Usage(format!(
            "there is no model {name:?}; `omma model list` shows {names} and more. {OTHER_MODELS}"
        ))
    })?;
    let folder = args.to.clone().or_else(|| models::folder(name)).ok_or_else(no_cache)?;
    let hub = || Repository::new(&args.hub, repository, hub::cache_folder().as_deref());
    if let Some(side) = models::recommended(name)
        .and_then(|model| model.side)
        .filter(|_| !folder.exists())
    {
        let original = GetArgs {
            name: repository.to_owned(),
            to: None,
            ..args.clone()
        };
        let (original, record) = Box::pin(fetch(&original)).await?;
        return hub::resized(&original, record, side, &folder)
            .await
            .map(|record| (folder, record));
    }
    if !folder.exists() {
        let revision = args
            .revision
            .as_deref()
            .or(models::recommended(name).map(|model| model.commit));
        let record = hub()?.fetch(revision.unwrap_or("main"), &folder).await?;
        return Ok((folder, record));
    }
    let commit = match &args.revision {
        Some(revision) => Some(hub()?.commit(revision).await?),
        None => None,
    };
    let record = existing(Record::read(&folder), repository, commit.as_deref()).map_err(|content| {
        CliError::Usage(format!(
            "{} exists, and has {content}; name a new folder with --to",
            folder.display()
        ))
    })?;
    note(format!("Checking the files of {name} …"));
    let check = move || match omma_encoder::check_fetched_model(&folder) {
        Ok(()) => Ok((folder, record)),
        Err(damaged) => Err(CliError::Failed(damaged.message)),
    };
    blocking("checking the model's files", check).await?
}

/// The record of a folder if it has the wanted model, else what it has. A folder is never replaced: a cluster may
/// depend on its weights.
fn existing(record: Option<Record>, repository: &str, revision: Option<&str>) -> Result<Record, String> {
    let record = record.ok_or("no model that Omma has fetched")?;
    if record.repository != repository || revision.is_some_and(|revision| revision != record.revision) {
        return Err(format!("{} at commit {}", record.repository, record.revision));
    }
    Ok(record)
}

async fn get(context: &Context, args: GetArgs) -> Result<(), CliError> {
    if args.name == ocr::NAME {
        let folder = fetch_ocr(&args).await?;
        let human = || format!("PP-OCR is in {}.\nLicence: Apache-2.0.", folder.display());
        return context.output.result(
            || json!({ "name": ocr::NAME, "folder": folder, "licence": "Apache-2.0" }),
            human,
        );
    }
    let (
        folder,
        Record {
            repository, revision, ..
        },
    ) = fetch(&args).await?;
    let name = &args.name;
    let licence = models::recommended(&args.name).map(|model| model.licence);
    let json = || json!({ "name": name, "folder": folder, "repository": repository, "revision": revision, "licence": licence });
    let human = || {
        let place = folder.display().to_string();
        let value = if args.to.is_some() { &place } else { name };
        format!(
            "{repository} at commit {revision} is in {place}.\nLicence: {}.\n\n\
             To add it to a collection:\n  omma collection add-model COLLECTION {value}",
            licence.unwrap_or("see the repository")
        )
    };
    context.output.result(json, human)
}

async fn list(context: &Context) -> Result<(), CliError> {
    let asking = async {
        let omma = context.client().timeout(PATIENCE).retries(0).connect().await?;
        tokio::try_join!(omma.list_models(), omma.list_collections())
    };
    let cluster = tokio::time::timeout(PATIENCE, asking).await.ok();
    let fetched = |model: &Recommended| models::folder(model.name).filter(|folder| folder.is_dir());
    let json = || {
        let model = |model: &Recommended| {
            json!({
                "name": model.name, "repository": model.repository, "revision": model.commit, "licence": model.licence,
                "purpose": model.purpose, "megabytes": model.megabytes, "measured": model.is_measured,
                "folder": fetched(model),
            })
        };
        let of_cluster = cluster
            .as_ref()
            .and_then(|answer| answer.as_ref().ok())
            .map(|(models, _)| models);
        json!({ "models": RECOMMENDED.iter().map(model).collect::<Vec<_>>(), "cluster": of_cluster })
    };
    let human = || {
        let mut table = Table::new(&["name", "for", "repository", ">MB", "licence", "measured", "fetched"]);
        let yes_or_no = |is| if is { "yes" } else { "no" };
        for model in &RECOMMENDED {
            let size = thousands(model.megabytes.into());
            let measured = yes_or_no(model.is_measured);
            let there = yes_or_no(fetched(model).is_some());
            let cells = [
                model.name,
                model.purpose,
                model.repository,
                &size,
                model.licence,
                measured,
                there,
            ];
            table.row(cells.map(str::to_owned));
        }
        let built_in = "The built-in efficientnet-lite0 needs no download; it finds things by their English names, not scenes.\n\
                        efficientnet-lite0-512 is the same with embeddings that take less than half of the memory.\n\
                        ocr (PP-OCR, 31 MB, Apache-2.0) reads the text in pictures, so that searches find its words.";
        let of_cluster = match &cluster {
            Some(Ok((models, collections))) => format!("\n\nIn the cluster:\n{}", cluster_table(models, collections)),
            Some(Err(error)) if !omma_sync::is_unavailable(error) => format!("\n\nThe cluster's are unknown: {error}"),
            _ => String::new(),
        };
        let how = "`omma collection add-model COLLECTION NAME` adds a model to a collection.";
        format!("{}\n{OTHER_MODELS}.\n{built_in}\n{how}{of_cluster}", table.render())
    };
    context.output.result(json, human)
}

fn cluster_table(listed: &ListModelsResponse, collections: &[Collection]) -> String {
    let mut table = Table::new(&["name", "vector space", ">dimension", "used by"]);
    for model in &listed.models {
        let space = model.vector_space.clone().unwrap_or_default();
        let uses = |collection: &&Collection| collection.fields.iter().any(|field| field.model == model.name);
        let users = collections
            .iter()
            .filter(uses)
            .map(|collection| collection.name.as_str());
        let users: Vec<_> = users
            .chain((model.name == listed.default_model).then_some("new collections"))
            .collect();
        table.row([
            model.name.clone(),
            space.id,
            space.dimension.to_string(),
            users.join(", "),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_with_something_else_does_not_count_as_fetched() {
        let record = Record {
            repository: "a/b".into(),
            revision: "c0".into(),
            files: Default::default(),
        };
        let accepts = |repository, revision| existing(Some(record.clone()), repository, revision).is_ok();
        assert!(accepts("a/b", None) && accepts("a/b", Some("c0")));
        assert!(!accepts("a/x", None) && !accepts("a/b", Some("c1")) && existing(None, "a/b", None).is_err());
    }
}
