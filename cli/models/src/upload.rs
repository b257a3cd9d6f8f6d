//! Uploads a model to the cluster if the cluster does not have it yet.
//!
//! Built-in models are part of the server, and need no upload. Recommended models are the Hugging Face models that
//! `omma model list` shows under a short name, such as siglip2.

use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use indicatif::DecimalBytes;
use omma_client::proto::{Model, ModelFile};
use omma_client::{ModelFolder, Omma};
use omma_common::error::Reason;
use omma_common::models::{self, name_in_cluster};
use omma_encoder::ModelSource;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::output::print_note;
use omma_terminal::progress;

use crate::fetch::fetch_model_by_name;

/// The help text for arguments that are passed to [`ensure_model`].
pub const MODEL_HELP: &str = "A name from `omma model list` (such as siglip2 or ocr), a Hugging Face repository \
    (such as facebook/dinov2-base), or a model folder";

/// Returns the cluster's model for `spec`, which is a name, a repository or a folder. Downloads and uploads the model
/// if necessary. `fallback_name` is used if the cluster already has a different model with the same name.
///
/// # Errors
/// Fails if the model cannot be found, downloaded, uploaded or loaded.
pub fn ensure_model<'a>(
    omma: &'a Omma,
    spec: &'a str,
    fallback_name: Option<&'a str>,
) -> LocalBoxFuture<'a, Result<Model, CliError>> {
    Box::pin(async move {
        let cluster_models = omma.list_models().await?.models;
        let path = Path::new(spec);
        if path.is_dir() && !is_built_in(spec) {
            let folder = path.canonicalize().map_err(CliError::read_error(path))?;
            return upload_folder(omma, &cluster_models, &name_from_folder(&folder), folder, fallback_name).await;
        }

        // Look for a cluster model with this name. Only the repository of a recommended model is mapped to a short
        // name. Any other `OWNER/NAME` is not shortened to `NAME`, because two owners can publish different models
        // under one name. If the cluster already has such a model, `upload_folder` recognizes it by its files.
        let name = models::recommended(spec).map_or(spec, |model| model.name);
        if let Some(model) = cluster_models.iter().find(|model| model.name == name) {
            // If the local cache has the same model, use it to restore any files that the cluster has lost.
            if !model.files.is_empty()
                && let Some(folder) = cached_folder(name)
                && let Ok(local_model) = read_folder(folder).await
                && local_model.files() == model.files
            {
                reupload_lost_files(omma, &local_model).await?;
            }
            return Ok(model.clone());
        }

        if is_built_in(spec) {
            return register_and_load(omma, spec, &[]).await;
        }
        let looks_like_local_path = spec.starts_with(['.', '/']) || path.parent().is_some_and(Path::is_dir);
        if looks_like_local_path {
            return Err(CliError::Usage(format!("there is no folder {spec}")));
        }

        upload_folder(
            omma,
            &cluster_models,
            &name_in_cluster(spec),
            fetch_model_by_name(spec).await?,
            fallback_name,
        )
        .await
    })
}

/// Uploads the model `name` if it is built in or in the local cache. Returns `None` otherwise.
///
/// # Errors
/// Fails if the model cannot be read, uploaded or loaded.
pub fn upload_if_cached<'a>(
    omma: &'a Omma,
    name: &'a str,
    fallback_name: &'a str,
) -> LocalBoxFuture<'a, Result<Option<Model>, CliError>> {
    Box::pin(async move {
        if is_built_in(name) {
            return register_and_load(omma, name, &[]).await.map(Some);
        }
        let Some(folder) = cached_folder(name) else {
            return Ok(None);
        };
        upload_folder(
            omma,
            &omma.list_models().await?.models,
            name,
            folder,
            Some(fallback_name),
        )
        .await
        .map(Some)
    })
}

/// Returns the model's folder in the local cache. `name` is the name that the model gets in a cluster.
fn cached_folder(name: &str) -> Option<PathBuf> {
    let list_folder = |folder: PathBuf| {
        std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let cache = omma_common::cache::folder()?.join("models");
    // Models are two levels down, in `models/OWNER/NAME`.
    list_folder(cache)
        .flat_map(list_folder)
        .find(|folder| name_from_folder(folder) == name && is_complete(folder))
}

/// Returns whether the model is fully downloaded. The OCR model comes from two repositories, so it can be partial.
fn is_complete(folder: &Path) -> bool {
    !folder.ends_with(crate::hub::ocr::NAME) || omma_ocr::ModelFiles::find(folder).is_some()
}

/// Returns whether the server has the model `name` without an upload.
pub fn is_built_in(name: &str) -> bool {
    ModelSource::built_in(name).is_some()
}

/// Derives a model's name from its folder. A snapshot in the Hugging Face cache is named after its repository's folder,
/// `models--OWNER--NAME`.
fn name_from_folder(folder: &Path) -> String {
    match hub_repository(folder) {
        Some(repository) => name_in_cluster(&repository.to_string_lossy().replace("--", "/")),
        None => name_in_cluster(&folder.to_string_lossy()),
    }
}

/// Returns the repository's folder if `folder` is a snapshot in the Hugging Face cache.
fn hub_repository(folder: &Path) -> Option<&Path> {
    folder.parent().filter(|parent| parent.ends_with("snapshots"))?.parent()
}

/// Uploads and loads the model in `folder` as `name`, unless `cluster_models` has a model with the same files.
///
/// # Errors
/// Fails if the model cannot be read, uploaded or loaded.
pub fn upload_folder<'a>(
    omma: &'a Omma,
    cluster_models: &'a [Model],
    name: &'a str,
    folder: PathBuf,
    fallback_name: Option<&'a str>,
) -> LocalBoxFuture<'a, Result<Model, CliError>> {
    Box::pin(async move {
        let local_model = read_folder(folder).await?;
        if let Some(model) = cluster_models.iter().find(|model| model.files == local_model.files()) {
            reupload_lost_files(omma, &local_model).await?;
            return Ok(model.clone());
        }

        let find_by_name = |name: &str| cluster_models.iter().find(|model| model.name == name);
        let name = match fallback_name {
            Some(fallback_name) if find_by_name(name).is_some() => fallback_name,
            _ => name,
        };
        // No cluster model has the same files, so a model with this name must be a different one. The exception is the
        // model that the nodes were started with, for which the cluster lists no files. If the name belongs to that
        // model, continue, and let the cluster report any conflict.
        if find_by_name(name).is_some_and(|model| !model.files.is_empty()) {
            let message =
                format!("the cluster already has a different model named {name}: choose another name with --as");
            return Err(CliError::Failed(message));
        }

        print_note(format!(
            "Loading {name} into the server ({}) …",
            DecimalBytes(local_model.size_bytes())
        ));

        let bar = progress::byte_bar(local_model.size_bytes());
        let result = omma.upload_model(&local_model, |bytes| bar.set_position(bytes)).await;
        bar.finish_and_clear();
        result?;
        register_and_load(omma, name, local_model.files()).await
    })
}

async fn read_folder(folder: PathBuf) -> Result<ModelFolder, CliError> {
    run_blocking("reading the model", move || {
        Ok(ModelFolder::read(&folder, list_model_files(&folder)?)?)
    })
    .await?
}

/// Uploads any files of a registered model that the cluster has lost. Permission errors are ignored, because using a
/// model does not require permission to upload it.
async fn reupload_lost_files(omma: &Omma, local_model: &ModelFolder) -> Result<(), CliError> {
    match omma.upload_model(local_model, |_uploaded_bytes| {}).await {
        Err(error) if error.reason() != Some(Reason::PermissionDenied) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Registers a model, and waits until the nodes have loaded it. `files` is empty for a built-in model.
async fn register_and_load(omma: &Omma, name: &str, files: &[ModelFile]) -> Result<Model, CliError> {
    let bar = progress::bar_with_template(0, "{spinner} {pos} of {len} nodes have loaded it ({elapsed})");
    let load_future = omma.load_model(name, files, |response| {
        bar.set_length(response.node_count.into());
        bar.set_position(response.loaded_count.into());
        bar.tick();
    });
    let result = load_future.await;
    bar.finish_and_clear();

    let error = match result {
        Ok(model) => return Ok(model),
        Err(error) => error,
    };
    // If the cluster already has an equivalent model under another name, the error contains that name.
    let existing_name = error
        .metadata("model")
        .filter(|existing_name| error.reason() == Some(Reason::ModelExists) && *existing_name != name);
    let Some(existing_name) = existing_name else {
        return Err(error.into());
    };
    print_note(format!("The cluster already has this model, as {existing_name}."));
    omma.list_models()
        .await?
        .models
        .into_iter()
        .find(|model| model.name == existing_name)
        .ok_or_else(|| error.clone().into())
}

/// Returns the paths of the model's files, relative to `folder`. Performs blocking I/O.
///
/// Symlinks that point outside the folder are rejected, because an untrusted folder could use them to upload any local
/// file. The only exception is the Hugging Face cache, whose snapshots link to its blob store.
fn list_model_files(folder: &Path) -> Result<Vec<String>, CliError> {
    let folder = &folder.canonicalize().map_err(CliError::read_error(folder))?;
    let blob_folder = hub_repository(folder).map(|repository| repository.join("blobs"));
    let relative_path = |path: PathBuf| {
        let real_path = path.canonicalize().map_err(CliError::read_error(&path))?;
        if !real_path.starts_with(folder)
            && !blob_folder
                .as_ref()
                .is_some_and(|blob_folder| real_path.starts_with(blob_folder))
        {
            return Err(CliError::Failed(format!(
                "{} is a link to {}, outside the model's folder: if that file belongs to the model, copy it there",
                path.display(),
                real_path.display()
            )));
        }
        let parts = path.strip_prefix(folder).into_iter().flat_map(Path::components);
        Ok(parts
            .map(|part| part.as_os_str().to_string_lossy())
            .collect::<Vec<_>>()
            .join("/"))
    };
    if let Some(files) = omma_ocr::ModelFiles::find(folder) {
        return files.paths().map(Path::to_owned).map(relative_path).collect();
    }
    let files = omma_encoder::model_files(folder).map_err(|error| CliError::Failed(error.to_string()))?;
    files.into_iter().map(relative_path).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_model_files_are_uploaded() {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shard/encoder/models/fixtures/publishers/clip");
        let home = tempfile::tempdir().unwrap();
        let repository = home.path().join("models--someone--Tiny.CLIP");
        let folder = repository.join("snapshots/c0");
        let blobs = repository.join("blobs");
        std::fs::create_dir_all(&folder)
            .and_then(|()| std::fs::create_dir(&blobs))
            .unwrap();

        let mut names = Vec::new();
        for entry in std::fs::read_dir(fixture).unwrap().flatten() {
            std::fs::copy(entry.path(), blobs.join(entry.file_name())).unwrap();
            symlink(blobs.join(entry.file_name()), folder.join(entry.file_name())).unwrap();
            names.push(entry.file_name().into_string().unwrap());
        }

        names.sort();
        for unrelated_file in ["notes.json", "old.safetensors", ".token"] {
            std::fs::write(folder.join(unrelated_file), "").unwrap();
        }

        assert_eq!(
            (list_model_files(&folder).unwrap(), name_from_folder(&folder).as_str()),
            (names, "tiny-clip")
        );

        std::fs::write(home.path().join("secret"), "").unwrap();
        symlink(home.path().join("secret"), folder.join("calibration.json")).unwrap();
        assert!(
            list_model_files(&folder)
                .unwrap_err()
                .to_string()
                .contains("calibration.json is a link to")
        );
        assert!(
            list_model_files(home.path())
                .unwrap_err()
                .to_string()
                .contains("has no model.onnx")
        );
    }
}
