//! Fetches models from a hub with Hugging Face's API. Each file is checked against the hub's digest, and interrupted
//! downloads are continued.

mod download;
mod listing;
mod recommended;
mod request;

use std::path::Path;

use serde_json::{Value, json};

use crate::exit::CliError;
use crate::http_client::{HttpClient, Settings};
use crate::progress;
pub(crate) use recommended::{RECOMMENDED, Recommended};

/// Fetches the files of `model` into `folder`, which appears when all are there. `hub`: its URL, such as
/// https://huggingface.co. `revision` is a branch, tag or commit.
pub(crate) async fn fetch(hub: &str, model: &Recommended, revision: &str, folder: &Path) -> Result<(), CliError> {
    let client = HttpClient::new(Settings::default()).map_err(|error| CliError::Failed(error.to_string()))?;
    let (hub, repository) = (hub.trim_end_matches('/'), model.repository);
    let (commit, all) = listing::read(&client, hub, repository, revision, model.files).await?;
    let listed = |path: &&str| {
        let missing =
            || format!("{repository} has no file {path} at revision {commit}; an older --revision may have it");
        all.iter().find(|file| file.path == *path).ok_or_else(|| CliError::Failed(missing()))
    };
    let files = model.files.iter().map(listed).collect::<Result<Vec<_>, _>>()?;
    // The folder that has the files until all are complete.
    let unfinished = folder.with_added_extension("unfinished");
    let template = "[{bar:32}] {bytes}/{total_bytes} ({bytes_per_sec}, {eta} left) {msg}";
    let progress = progress::styled(files.iter().map(|file| file.size).fold(0, u64::saturating_add), template);
    for file in &files {
        progress.set_message(file.path.clone());
        let url = format!("{hub}/{repository}/resolve/{commit}/{}", file.path);
        download::download(&client, &url, file, &unfinished.join(&file.path), &progress).await?;
    }
    progress.finish_and_clear();
    let digests: Value = files.iter().map(|file| (file.path.clone(), file.whole_digest())).collect();
    let record = json!({
        "name": model.name,
        "repository": repository,
        "revision": commit,
        "licence": model.licence,
        "files": digests,
    });
    let path = unfinished.join("omma-model.json");
    std::fs::write(&path, format!("{record:#}\n")).map_err(CliError::writing(&path))?;
    std::fs::rename(&unfinished, folder).map_err(CliError::writing(folder))
}

#[cfg(test)]
mod tests;
