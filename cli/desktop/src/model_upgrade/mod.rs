//! Upgrades a collection from the built-in model to SigLIP 2, for `omma serve FOLDER` and `omma demo`.
//!
//! The built-in model gives results at once, but only knows the names of objects. An upgrade downloads SigLIP 2, loads
//! it into the cluster, and backfills its embeddings. The cluster then makes it the collection's default model.
//!
//! Each step can be canceled by dropping its future, and a later run resumes it. A failed step prints one message, and
//! leaves the built-in model in use.

mod lock;
mod plan;

use std::fmt::Display;
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
pub use lock::UpgradeLock;
use omma_client::Omma;
use omma_client::proto::{Field, JobState};
use omma_common::models::{self, SIGLIP2};
use omma_desktop_routes::ActivityKind;
use omma_models::fetch::no_cache_error;
use omma_models::hub::{self, Repository};
use omma_models::upload::upload_folder;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::job_progress::{describe_job_result, stall_reason, wait_until_idle};
use omma_terminal::output::print_note;
use omma_terminal::progress;
pub(crate) use plan::{UpgradeArgs, UpgradeState};

use crate::web_progress::WebProgress;

/// An upgrade that has not started yet.
#[derive(Debug, Default)]
pub(crate) struct ModelUpgrade {
    web_progress: WebProgress,
}

impl ModelUpgrade {
    /// Also shows the upgrade's progress in the web UI.
    pub(crate) fn with_web_progress(mut self, web_progress: WebProgress) -> Self {
        self.web_progress = web_progress;
        self
    }

    /// Downloads the model, unless it is cached. On failure, prints the reason and returns `None`.
    pub(crate) async fn download(self) -> Option<DownloadedModel> {
        self.try_download()
            .await
            .inspect_err(|error| report_fallback(error))
            .ok()
    }

    async fn try_download(self) -> Result<DownloadedModel, CliError> {
        let folder = models::folder(SIGLIP2.name).ok_or_else(no_cache_error)?;
        let is_cached = folder.exists();
        if !is_cached {
            self.download_to(&folder).await?;
        }

        let loading_indicator = ProgressBar::hidden();
        self.web_progress.mirror(ActivityKind::LoadingModel, &loading_indicator);
        if is_cached {
            let folder = folder.clone();
            run_blocking("checking the model's files", move || {
                omma_encoder::check_fetched_model(&folder)
            })
            .await?
            .map_err(|error| CliError::Failed(error.message))?;
        }
        Ok(DownloadedModel {
            folder,
            loading_indicator,
            web_progress: self.web_progress,
        })
    }

    async fn download_to(&self, folder: &Path) -> Result<(), CliError> {
        print_note(format!(
            "Downloading SigLIP 2 ({:.1} GB, once) for better text search. To opt out, use --builtin-only.",
            f64::from(SIGLIP2.megabytes) / 1e3
        ));
        let bar = progress::byte_bar(0).with_prefix("download ");
        self.web_progress.mirror(ActivityKind::DownloadingModel, &bar);

        let hub_url = hub::url();
        let repository = Repository::new(&hub_url, SIGLIP2.repository, hub::cache_folder().as_deref())?;
        repository.with_progress(bar).fetch(SIGLIP2.commit, folder).await?;
        Ok(())
    }
}

/// A verified copy of SigLIP 2 in the local cache.
#[derive(Debug)]
pub(crate) struct DownloadedModel {
    folder: PathBuf,
    /// Until this hidden bar is finished or dropped, the web UI shows that a model is being loaded.
    loading_indicator: ProgressBar,
    web_progress: WebProgress,
}

impl DownloadedModel {
    /// Adds the model to a collection, and waits for its backfill. Returns whether searches now use it by default.
    pub(crate) async fn add_to(self, omma: &Omma, collection: &str) -> bool {
        self.try_add_to(omma, collection)
            .await
            .inspect_err(|error| report_fallback(error))
            .is_ok()
    }

    async fn try_add_to(self, omma: &Omma, collection: &str) -> Result<(), CliError> {
        let cluster_models = omma.list_models().await?.models;
        let model = upload_folder(omma, &cluster_models, SIGLIP2.name, self.folder, None).await?;
        let field = Field {
            model: model.name,
            ..Field::default()
        };
        let job_id = omma.add_field(collection, field).await?.job_id;
        self.loading_indicator.finish();
        follow_backfill(omma, job_id, &self.web_progress).await
    }
}

/// Shows the progress of a backfill that an earlier run has started. The cluster continues the job by itself, unless
/// the user has canceled it.
pub(crate) async fn follow_earlier_backfill(omma: &Omma, collection: &str, web_progress: &WebProgress) {
    let follow_active_job = async {
        let jobs = omma.list_jobs(Some(collection)).await?;
        let active_job = jobs
            .iter()
            .find(|job| job.field == SIGLIP2.name && !matches!(job.state(), JobState::Cancelled | JobState::Done));
        match active_job {
            Some(job) => follow_backfill(omma, job.job_id, web_progress).await,
            None => Ok(()),
        }
    };
    if let Err(error) = follow_active_job.await {
        report_fallback(error);
    }
}

/// Waits for a backfill. Fails unless its field has become the collection's default.
async fn follow_backfill(omma: &Omma, job_id: u64, web_progress: &WebProgress) -> Result<(), CliError> {
    let bar = progress::bar_with_template(0, "SigLIP 2 [{bar:32}] {msg}");
    web_progress.mirror(ActivityKind::Backfilling, &bar);

    // After a restart, a running job still reports the error that it got while the server was loading the model.
    let job = omma.get_job(job_id).await?;
    let outdated_reason = match job.state() {
        JobState::Running => stall_reason(&job),
        _ => None,
    };
    let job = wait_until_idle(omma, job_id, &bar, outdated_reason).await?;
    bar.finish_and_clear();

    // Besides explaining a failure, this runs a text query, so the user's first query finds the text encoder warm.
    let summary = describe_job_result(omma, &job).await?;
    if omma.get_collection(&job.collection).await?.default_field != job.field {
        return Err(CliError::Failed(summary));
    }
    print_note("SigLIP 2 is ready. Searches now understand whole sentences, in many languages.");
    Ok(())
}

fn report_fallback(reason: impl Display) {
    print_note(format!(
        "omma: SigLIP 2 is not available: {reason}\n\
         Searches use the built-in model, which knows the English names of objects, but no sentences."
    ));
}
