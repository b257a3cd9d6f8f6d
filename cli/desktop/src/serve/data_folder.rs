//! Chooses where `omma serve FOLDER` stores its index if `--data` is not set.
//!
//! The location depends only on the served folder. The command therefore resumes from any working directory, and never
//! mixes the images of two folders.

use std::path::{Path, PathBuf};

use omma_terminal::exit::CliError;

const MAX_NAME_CHARS: usize = 40;
const HASH_DIGITS: usize = 12;

/// Returns the default data folder for `image_folder`, which must be a canonical path. It is in the user's data
/// directory, as the XDG Base Directory Specification defines it.
pub(super) fn default_for(image_folder: &Path) -> Result<PathBuf, CliError> {
    let data_home = std::env::var_os("XDG_DATA_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
        .or_else(|| Some(std::env::home_dir()?.join(".local/share")))
        .ok_or_else(|| CliError::Usage("there is no home folder to store the index in: set --data".into()))?;
    Ok(data_home.join("omma").join(unique_name(image_folder)))
}

/// Combines a folder's name with a hash of its path, as in `Pictures-1f0c5a9e77b2`.
fn unique_name(folder: &Path) -> String {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let short_name: String = name.chars().take(MAX_NAME_CHARS).collect();
    let hash = blake3::hash(folder.as_os_str().as_encoded_bytes()).to_hex();
    format!("{short_name}-{}", &hash[..HASH_DIGITS])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_with_the_same_name_get_different_data_folders() {
        let name = unique_name(Path::new("/a/Pictures"));
        assert!(name.starts_with("Pictures-"));
        assert_ne!(name, unique_name(Path::new("/b/Pictures")));
    }

    #[test]
    fn the_longest_folder_name_gives_a_valid_file_name() {
        assert!(unique_name(Path::new(&"🐕".repeat(63))).len() <= 255);
    }
}
