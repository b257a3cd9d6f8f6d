//! Hands a model to the cluster, unless that has it.

use std::path::{Path, PathBuf};

use indicatif::DecimalBytes;
use omma_client::proto::{Model, ModelFile};
use omma_client::{ModelFolder, Omma};
use omma_common::error::Reason;
use omma_common::models::{self, name_in_cluster};
use omma_encoder::ModelSource;

use crate::commands::model::fetch_named;
use crate::exit::{CliError, blocking};
use crate::output::note;
use crate::progress;

/// Help for arguments that [`model`] takes.
pub(crate) const MODEL_HELP: &str = "A name that `omma model list` shows, such as siglip2 or ocr; a repository of the hub, such \
    as facebook/dinov2-base; or a model's folder";

/// The cluster's model for what the user has `named`; it is fetched and handed over if need be. `spare_name` is for a
/// model whose own name the cluster has given to another one.
pub(crate) async fn model(omma: &Omma, named: &str, spare_name: Option<&str>) -> Result<Model, CliError> {
    let known = omma.list_models().await?.models;
    let path = Path::new(named);
    if path.is_dir() && !is_built_in(named) {
        let folder = path.canonicalize().map_err(CliError::reading(path))?;
        return from_folder(omma, &known, &name_of_folder(&folder), folder, spare_name).await;
    }
    // Other repositories of the same name may have different owners, so only their files can tell.
    let name = models::recommended(named).map_or(named, |model| model.name);
    if let Some(model) = known.iter().find(|model| model.name == name) {
        if let Some(folder) = fetched(name).filter(|_| !model.files.is_empty())
            && let Ok(local) = read(folder).await
            && local.files() == model.files
        {
            restore_files(omma, &local).await?;
        }
        return Ok(model.clone());
    }
    if is_built_in(named) {
        return load(omma, named, &[]).await;
    }
    if named.starts_with(['.', '/']) || path.parent().is_some_and(Path::is_dir) {
        return Err(CliError::Usage(format!("there is no folder {named}")));
    }
    from_folder(
        omma,
        &known,
        &name_in_cluster(named),
        fetch_named(named).await?,
        spare_name,
    )
    .await
}

/// Hands over the model that a cluster would call `name`, if it is built in or was fetched to this machine.
pub(crate) async fn if_at_hand(omma: &Omma, name: &str, spare_name: &str) -> Result<Option<Model>, CliError> {
    if is_built_in(name) {
        return load(omma, name, &[]).await.map(Some);
    }
    let Some(folder) = fetched(name) else { return Ok(None) };
    from_folder(omma, &omma.list_models().await?.models, name, folder, Some(spare_name))
        .await
        .map(Some)
}

/// The folder of a model that was fetched to this machine, and that a cluster would call `name`.
fn fetched(name: &str) -> Option<PathBuf> {
    let inside = |folder: PathBuf| {
        std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let cache = omma_common::cache::folder()?.join("models");
    inside(cache)
        .flat_map(inside)
        .find(|folder| name_of_folder(folder) == name && is_whole(folder))
}

/// A model of two repositories may have been fetched in part.
fn is_whole(folder: &Path) -> bool {
    !folder.ends_with(crate::hub::ocr::NAME) || omma_ocr::ModelFiles::find(folder).is_some()
}

fn is_built_in(name: &str) -> bool {
    ModelSource::built_in(name).is_some()
}

/// The model's name by its folder. A snapshot in the hub's cache has that of its repository, `models--OWNER--NAME`.
fn name_of_folder(folder: &Path) -> String {
    let repository = hub_repository(folder).unwrap_or(folder).to_string_lossy();
    name_in_cluster(&if hub_repository(folder).is_some() {
        repository.replace("--", "/")
    } else {
        repository.into()
    })
}

/// The repository's folder in the cache of the hub's tools, if `folder` is one of its snapshots.
fn hub_repository(folder: &Path) -> Option<&Path> {
    folder.parent().filter(|parent| parent.ends_with("snapshots"))?.parent()
}

async fn from_folder(
    omma: &Omma,
    known: &[Model],
    name: &str,
    folder: PathBuf,
    spare_name: Option<&str>,
) -> Result<Model, CliError> {
    let local = read(folder).await?;
    if let Some(model) = known.iter().find(|model| model.files == local.files()) {
        restore_files(omma, &local).await?;
        return Ok(model.clone());
    }
    let namesake = |name: &str| known.iter().find(|model| model.name == name);
    let name = spare_name.filter(|_| namesake(name).is_some()).unwrap_or(name);
    // The files of the model that the nodes were started with are not known, so the cluster decides about that one.
    if namesake(name).is_some_and(|model| !model.files.is_empty()) {
        let text = format!("the cluster has a model {name} with other files: give this one another name with --as");
        return Err(CliError::Failed(text));
    }
    note(format!(
        "Handing {name} to the cluster ({}) …",
        DecimalBytes(local.size_bytes())
    ));
    let bar = progress::bytes(local.size_bytes());
    let uploaded = omma.upload_model(&local, |bytes| bar.set_position(bytes)).await;
    bar.finish_and_clear();
    uploaded?;
    load(omma, name, local.files()).await
}

async fn read(folder: PathBuf) -> Result<ModelFolder, CliError> {
    blocking("reading the model", move || {
        Ok(ModelFolder::read(&folder, own_files(&folder)?)?)
    })
    .await?
}

/// Sends those files of a model of the cluster that it has lost, which are usually none. Using a model needs no right to that.
async fn restore_files(omma: &Omma, local: &ModelFolder) -> Result<(), CliError> {
    match omma.upload_model(local, drop).await {
        Err(error) if error.reason() != Some(Reason::PermissionDenied) => Err(error.into()),
        _ => Ok(()),
    }
}

async fn load(omma: &Omma, name: &str, files: &[ModelFile]) -> Result<Model, CliError> {
    let bar = progress::styled(0, "{spinner} {pos} of {len} nodes have loaded it ({elapsed})");
    let loading = omma.load_model(name, files, |answer| {
        bar.set_length(answer.node_count.into());
        bar.set_position(answer.loaded_count.into());
        bar.tick();
    });
    let model = loading.await;
    bar.finish_and_clear();
    let Err(error) = model else { return Ok(model?) };
    // The cluster may turn out to have this vector space under another name, and then says which.
    let same = error
        .metadata("model")
        .filter(|same| error.reason() == Some(Reason::ModelExists) && *same != name);
    let Some(same) = same else { return Err(error.into()) };
    note(format!("The cluster has this model already, as {same}."));
    omma.list_models()
        .await?
        .models
        .into_iter()
        .find(|model| model.name == same)
        .ok_or_else(|| error.clone().into())
}

/// The paths of the model's files within `folder`. Links that lead elsewhere are refused, since a stranger's folder could
/// send any file of this machine with them; only the hub's cache may link to its own store. Blocks.
fn own_files(folder: &Path) -> Result<Vec<String>, CliError> {
    let folder = &folder.canonicalize().map_err(CliError::reading(folder))?;
    let store = hub_repository(folder).map(|repository| repository.join("blobs"));
    let within = |path: PathBuf| {
        let real = path.canonicalize().map_err(CliError::reading(&path))?;
        if !real.starts_with(folder) && !store.as_ref().is_some_and(|store| real.starts_with(store)) {
            return Err(CliError::Failed(format!(
                "{} is a link to {}, outside the model's folder: if that file belongs to the model, copy it there",
                path.display(),
                real.display()
            )));
        }
        let parts = path.strip_prefix(folder).into_iter().flat_map(Path::components);
        Ok(parts
            .map(|part| part.as_os_str().to_string_lossy())
            .collect::<Vec<_>>()
            .join("/"))
    };
    if let Some(files) = omma_ocr::ModelFiles::find(folder) {
        return files.paths().map(Path::to_owned).map(within).collect();
    }
    let files = omma_encoder::model_files(folder).map_err(|error| CliError::Failed(error.to_string()))?;
    files.into_iter().map(within).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_the_models_own_files_leave_this_machine() {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shard/encoder/models/fixtures/publishers/clip");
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
        for stray in ["notes.json", "old.safetensors", ".token"] {
            std::fs::write(folder.join(stray), "").unwrap();
        }
        assert_eq!(
            (own_files(&folder).unwrap(), name_of_folder(&folder).as_str()),
            (names, "tiny-clip")
        );

        std::fs::write(home.path().join("secret"), "").unwrap();
        symlink(home.path().join("secret"), folder.join("calibration.json")).unwrap();
        assert!(
            own_files(&folder)
                .unwrap_err()
                .to_string()
                .contains("calibration.json is a link to")
        );
        assert!(
            own_files(home.path())
                .unwrap_err()
                .to_string()
                .contains("has no model.onnx")
        );
    }
}
