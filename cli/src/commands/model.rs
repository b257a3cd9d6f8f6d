//! `omma model …`: fetches models with a text tower.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use omma_common::cache;
use serde_json::json;

use super::Context;
use crate::exit::CliError;
use crate::http_client::without_password;
use crate::hub::{RECOMMENDED, Recommended, fetch};
use crate::output::note;
use crate::table::Table;

#[derive(Debug, Subcommand)]
pub(crate) enum ModelCommand {
    /// Fetch a model, which `omma serve --model NAME` uses from then on
    ///
    /// An interrupted download goes on where it ended. Each file is checked against the digest that the hub has for it.
    Get(GetArgs),
    /// List the models that can be fetched, with their licences
    List,
}

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// Name of the model, as `omma model list` shows it.
    name: String,
    /// Folder for the model, which must not exist yet; one in the cache folder if left out.
    #[arg(long, value_name = "FOLDER")]
    to: Option<PathBuf>,
    /// Branch, tag or commit of the model's repository.
    #[arg(long, value_name = "REVISION", default_value = "main")]
    revision: String,
    /// URL of the hub, or of a mirror with the same API.
    #[arg(long, value_name = "URL", env = "HF_ENDPOINT", default_value = "https://huggingface.co")]
    hub: String,
}

pub(crate) async fn run(context: &Context, command: ModelCommand) -> Result<(), CliError> {
    match command {
        ModelCommand::Get(args) => get(context, args).await,
        ModelCommand::List => list(context),
    }
}

async fn get(context: &Context, args: GetArgs) -> Result<(), CliError> {
    let model = RECOMMENDED.iter().find(|model| model.name == args.name).ok_or_else(|| {
        let names = RECOMMENDED.map(|model| model.name).join(", ");
        CliError::Usage(format!(
            "there is no model {:?}; there are {names}. For another one, put its ONNX export into a folder and name that: \
             `omma serve --model FOLDER`",
            args.name
        ))
    })?;
    let folder = args.to.clone().or_else(|| cache::model(model.name));
    let folder = folder.ok_or_else(|| CliError::Usage("there is no cache folder: name a folder with --to".into()))?;
    let place = folder.display().to_string();
    if folder.exists() {
        note(format!("{place} is there already; delete it to fetch it again."));
    } else {
        let hub = without_password(&args.hub);
        note(format!("Fetching {} MB from {}/{} …", model.megabytes, hub, model.repository));
        fetch(&args.hub, model, &args.revision, &folder).await?;
    }
    let Recommended { name, repository, licence, .. } = model;
    context.output.result(
        || json!({ "name": name, "folder": folder, "repository": repository, "licence": licence }),
        || {
            let value = if args.to.is_some() { place.as_str() } else { *name };
            format!(
                "{name} is in {place}. Licence: {licence}.\n\nUse it with a data folder of its own, since embeddings \
                 of different models cannot be compared:\n  omma serve --model {value} --data NEW_FOLDER"
            )
        },
    )
}

fn list(context: &Context) -> Result<(), CliError> {
    let fetched = |model: &Recommended| cache::model(model.name).filter(|folder| folder.is_dir());
    let json = || {
        let model = |model: &Recommended| {
            json!({
                "name": model.name, "repository": model.repository, "licence": model.licence, "purpose": model.purpose,
                "megabytes": model.megabytes, "folder": fetched(model),
            })
        };
        json!({ "models": RECOMMENDED.iter().map(model).collect::<Vec<_>>() })
    };
    let human = || {
        let mut table = Table::new(&["name", ">MB", "licence", "", ""]);
        for model in &RECOMMENDED {
            let there = if fetched(model).is_some() { "fetched" } else { "" };
            let cells = [model.name, &model.megabytes.to_string(), model.licence, model.purpose, there];
            table.row(cells.map(str::to_owned));
        }
        format!("{}\nThe built-in model needs no download; it finds things by their names, not scenes.", table.render())
    };
    context.output.result(json, human)
}
