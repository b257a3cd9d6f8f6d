//! The files behind images: the folders that `omma serve` shows, and the paths that commands print.

use std::io::Write;
use std::path::PathBuf;

use omma_client::proto::Image;
use omma_client::{Omma, ReadOptions};
use omma_common::ids::check_collection_name;
use omma_common::limits::MAX_IDS;
use omma_sync::originals;

use crate::exit::{CliError, blocking};
use crate::output::note;
use crate::text::count;

/// Names of collections, each with the real path of a folder.
#[derive(Debug)]
pub(crate) struct NamedFolders(pub(crate) Vec<(String, PathBuf)>);

impl omma_coordinator::Originals for NamedFolders {
    fn render(&self, collection: &str, image: &Image, size: u32) -> Result<Vec<u8>, String> {
        let own = self.0.iter().filter(|(name, _)| name == collection);
        originals::render(own.map(|(_, folder)| folder.as_path()), image, size)
    }
}

/// Reads `COLLECTION=FOLDER`.
pub(crate) fn named_folder(text: &str) -> Result<(String, PathBuf), String> {
    let (name, folder) = text
        .split_once('=')
        .ok_or("it must be COLLECTION=FOLDER, such as photos=~/Pictures")?;
    check_collection_name(name).map_err(|problem| format!("the collection's name {problem}"))?;
    // Shells leave a tilde after a flag's `=` alone.
    let at_home = folder
        .strip_prefix("~/")
        .and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    match at_home.unwrap_or_else(|| folder.into()).canonicalize() {
        Ok(real) if real.is_dir() => Ok((name.to_owned(), real)),
        Ok(_) => Err(format!("{folder} is no folder")),
        Err(error) => Err(format!("{folder} cannot be read: {error}")),
    }
}

/// Prints the path of each image's file on a line, and each file once.
pub(crate) async fn print_paths(omma: &Omma, collection: &str, ids: Vec<String>) -> Result<(), CliError> {
    let described = omma.get_collection(collection).await?;
    let mut images = Vec::new();
    for some in ids.chunks(MAX_IDS) {
        images.extend(
            omma.batch_get_images(collection, some.to_vec(), &ReadOptions::default())
                .await?,
        );
    }
    let mut paths = blocking("reading files", move || originals::paths(&described, &images)).await??;
    // Another program would take a name with a line break for two.
    paths.retain(|path| {
        path.as_ref()
            .is_some_and(|path| !path.as_os_str().as_encoded_bytes().contains(&b'\n'))
    });
    if paths.len() < ids.len() {
        note(format!(
            "omma: left out {} whose file is not here, or has changed",
            count((ids.len() - paths.len()) as u64, "image", "images")
        ));
    }
    let (mut printed, mut out) = (std::collections::HashSet::new(), std::io::stdout().lock());
    for path in paths.iter().flatten().filter(|path| printed.insert(*path)) {
        out.write_all(&[path.as_os_str().as_encoded_bytes(), b"\n"].concat())
            .map_err(CliError::output)?;
    }
    Ok(())
}
