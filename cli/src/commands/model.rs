//! `omma model`: downloads models from their publishers, and manages the cluster's models.

use std::time::Duration;

use clap::Subcommand;
use omma_cli_common::text::format_thousands;
use omma_client::proto::{Collection, ListModelsResponse};
use omma_common::models::{self, RECOMMENDED, RecommendedModel};
use omma_models::fetch::{GetArgs, OTHER_MODELS_HINT, fetch, fetch_ocr};
use omma_models::hub::{DownloadRecord, ocr};
use omma_models::upload::{self, MODEL_HELP};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::table::{Column, Table};
use serde_json::json;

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

pub(crate) async fn run(context: &Context, command: ModelCommand) -> Result<(), CliError> {
    match command {
        ModelCommand::Get(args) => get(context, args).await,
        ModelCommand::List => list(context).await,
        ModelCommand::Test(args) => super::model_test::run(context, args).await,
        ModelCommand::Add { model, name } => {
            let model = upload::ensure_model(&context.connect().await?, &model, name.as_deref()).await?;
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
