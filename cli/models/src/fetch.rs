//! Downloads a model by its name into the cache, or into a given folder.

use std::path::{Path, PathBuf};

use clap::Args;
use futures::future::LocalBoxFuture;
use omma_common::models::{self, RECOMMENDED};
use omma_terminal::args::EncoderArgs;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::output::print_note;

use crate::hub::{self, DownloadRecord, Repository, ocr};
use crate::runtime_library;

/// Says how to name a model that `omma model list` does not show.
pub const OTHER_MODELS_HINT: &str =
    "For other variants of SigLIP, SigLIP 2, CLIP, DINOv2 or OWL-ViT, use the repository name, OWNER/NAME";

/// The options of `omma model get`.
#[derive(Debug, Clone, Args)]
pub struct GetArgs {
    /// A name from `omma model list` (such as siglip2), or the repository of any SigLIP, SigLIP 2, CLIP, DINOv2 or
    /// OWL-ViT model (such as facebook/dinov2-base).
    pub name: String,
    /// Folder to download the model to, which must not exist yet. Defaults to a folder in the cache.
    #[arg(long, value_name = "FOLDER")]
    pub to: Option<PathBuf>,
    /// Branch, tag or commit to download. Defaults to a pinned commit for recommended models, and to main otherwise.
    #[arg(long, value_name = "REVISION")]
    revision: Option<String>,
    /// URL of the Hugging Face Hub, or of a compatible mirror.
    #[arg(long, value_name = "URL", env = hub::URL_VARIABLE, default_value = hub::DEFAULT_URL)]
    hub: String,
}

/// Downloads the ONNX Runtime library and the model if necessary, because shard nodes never download anything.
///
/// # Errors
/// Fails if a download fails, or if a configured library does not exist.
pub fn fetch_missing(encoder: EncoderArgs) -> LocalBoxFuture<'static, Result<EncoderArgs, CliError>> {
    Box::pin(async move {
        let onnxruntime = Some(runtime_library::locate(encoder.onnxruntime).await?);
        if let Some(model) = &encoder.model {
            fetch_if_recommended(model).await?;
        }
        Ok(EncoderArgs { onnxruntime, ..encoder })
    })
}

/// Downloads the model named by `--model`, if it is not cached yet and is a recommended model: one that
/// `omma model list` shows under a short name, such as siglip2.
///
/// Other models must be downloaded with `omma model get`. Downloading them automatically would turn a mistyped folder
/// path into a request for a repository, because both have the form `a/b`.
///
/// # Errors
/// Fails if the download fails.
pub fn fetch_if_recommended(model: &Path) -> LocalBoxFuture<'_, Result<(), CliError>> {
    Box::pin(async move {
        // A cached model is not verified here, because its files are verified whenever it is loaded.
        if let Some(name) = model.to_str()
            && models::recommended(name).is_some()
            && !model.exists()
            && !models::folder(name).is_some_and(|folder| folder.exists())
        {
            fetch_model_by_name(name).await?;
        }
        Ok(())
    })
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

/// Returns the error for a machine without a cache folder.
pub fn no_cache_error() -> CliError {
    CliError::Usage("there is no cache folder for the model: set OMMA_CACHE".into())
}

/// Downloads the OCR model, or verifies its files if it is already present. Returns its folder.
///
/// # Errors
/// Fails if the options do not fit this model, if the download fails, or if a file is damaged.
pub fn fetch_ocr(args: &GetArgs) -> LocalBoxFuture<'_, Result<PathBuf, CliError>> {
    Box::pin(async move {
        if args.revision.is_some() {
            return Err(CliError::Usage(
                "--revision cannot be used with this model, because it comes from two repositories".into(),
            ));
        }
        let folder = args.to.clone().or_else(ocr::folder).ok_or_else(no_cache_error)?;
        ocr::fetch(&args.hub, hub::cache_folder().as_deref(), &folder).await?;
        Ok(folder)
    })
}

/// Downloads the model, or verifies its files if it is already present. Returns its folder, and the record of the
/// repository, commit and file digests that is stored in that folder.
///
/// # Errors
/// Fails if the model is unknown, if the download fails, or if the folder holds other or damaged files.
pub fn fetch(args: &GetArgs) -> LocalBoxFuture<'_, Result<(PathBuf, DownloadRecord), CliError>> {
    Box::pin(async move {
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
            let (base_model_folder, record) = fetch(&base_model_args).await?;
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
    })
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
