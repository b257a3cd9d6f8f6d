//! Lists one folder, and finds the files in it that belong to each image. All functions block.
//!
//! Files are matched by name instead of by a list of sidecar extensions. For example, `a.on1`, `a.jpg.xmp`, `._a.jpg`,
//! `a.CR3` and `a_notes.txt` are all *attachments* of `a.jpg`, which is their *owner*. If a file's name starts with the
//! names or stems of several images, the longest match wins.

use std::collections::{BTreeSet, HashMap};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};

use omma_sync::kind::{self, FileKind};
use omma_sync::{FileStat, SourceFile, sidecars};

use crate::names::{self, name_without_dot_prefix, normalized_name, normalized_stem};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryKind {
    Folder,
    /// An image, a video or an archive, in any format.
    Media,
    /// Any other regular file.
    Data,
    /// A broken link, a pipe, a socket or a device.
    Special,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) path: PathBuf,
    /// For a link, the kind of its target.
    pub(crate) kind: EntryKind,
    pub(crate) is_link: bool,
}

/// Lists a folder in order of name, skipping file manager files such as `.DS_Store` and `Thumbs.db`.
pub(crate) fn list(folder: &Path) -> Result<Vec<Entry>> {
    let with_path = |error: Error| Error::new(error.kind(), format!("{}: {error}", folder.display()));

    let mut entries = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(with_path)? {
        let entry = entry.map_err(with_path)?;
        let path = entry.path();
        if names::is_file_manager_data(&path) {
            continue;
        }

        let file_type = entry.file_type().map_err(with_path)?;
        let is_link = file_type.is_symlink();
        let kind = if file_type.is_dir() || (is_link && path.is_dir()) {
            EntryKind::Folder
        } else if file_type.is_file() || (is_link && path.is_file()) {
            classify_file(&path)
        } else {
            EntryKind::Special
        };
        entries.push(Entry { path, kind, is_link });
    }

    entries.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(entries)
}

fn classify_file(path: &Path) -> EntryKind {
    // macOS stores the metadata of `a.jpg` in the AppleDouble file `._a.jpg`, which is no image despite its extension.
    if is_apple_double(path) {
        return EntryKind::Data;
    }
    match kind::classify_file(path, path) {
        Ok(FileKind::Other) | Err(_) => EntryKind::Data,
        Ok(_) => EntryKind::Media,
    }
}

fn is_apple_double(path: &Path) -> bool {
    normalized_name(path).starts_with("._")
}

/// A file or folder that belongs to an image in the same folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Attachment {
    pub(crate) path: PathBuf,
    pub(crate) role: AttachmentRole,
}

/// How an attachment relates to its image, which determines whether it is moved to the trash with the image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttachmentRole {
    /// Describes this image and no other, so it moves with the image.
    Sidecar,
    /// Another image whose name extends this one's, such as `a-edited.jpg`. It stays in place.
    Variant,
    /// Anything else, such as a shared sidecar or the raw file of a JPEG. It stays in place.
    Related,
}

/// The contents of a folder, and which entries belong to which media files.
pub(crate) struct Listing {
    pub(crate) entries: Vec<Entry>,
    /// For each entry, the indexes of the media files that it belongs to.
    owners: Vec<BTreeSet<usize>>,
    /// For each media file, the indexes of the entries that belong to it.
    attachments_by_owner: HashMap<PathBuf, Vec<usize>>,
}

impl Listing {
    pub(crate) fn read(folder: &Path) -> Result<Self> {
        let entries = list(folder)?;
        let owners = find_owners(&entries);

        let mut attachments_by_owner: HashMap<PathBuf, Vec<usize>> = HashMap::new();
        for (index, owners) in owners.iter().enumerate() {
            for owner in owners {
                attachments_by_owner
                    .entry(entries[*owner].path.clone())
                    .or_default()
                    .push(index);
            }
        }
        Ok(Self {
            entries,
            owners,
            attachments_by_owner,
        })
    }

    /// Returns true if the entry at `index` belongs to a media file in this folder.
    pub(crate) fn has_owner(&self, index: usize) -> bool {
        !self.owners[index].is_empty()
    }

    fn attachments(&self, image: &Path) -> Vec<Attachment> {
        let indexes = self.attachments_by_owner.get(image).into_iter().flatten();
        indexes
            .map(|index| Attachment {
                path: self.entries[*index].path.clone(),
                role: self.role(*index, image),
            })
            .collect()
    }

    fn role(&self, index: usize, image: &Path) -> AttachmentRole {
        let entry = &self.entries[index];
        let stem_with_dot = format!("{}.", normalized_stem(image));
        let has_same_stem = name_without_dot_prefix(&entry.path).starts_with(&stem_with_dot);

        let describes_image = match entry.kind {
            EntryKind::Media if !has_same_stem => return AttachmentRole::Variant,
            EntryKind::Media => kind::classify_name(image) == FileKind::Image && is_live_photo_video(&entry.path),
            // macOS moves an AppleDouble file along with its owner by itself.
            EntryKind::Data if cfg!(target_os = "macos") && is_apple_double(&entry.path) => false,
            EntryKind::Data => has_same_stem || sidecars::candidate_paths(image).contains(&entry.path),
            EntryKind::Folder | EntryKind::Special => false,
        };
        if describes_image && self.owners[index].len() == 1 {
            AttachmentRole::Sidecar
        } else {
            AttachmentRole::Related
        }
    }
}

/// Returns, for each entry, the indexes of the media files that it belongs to.
fn find_owners(entries: &[Entry]) -> Vec<BTreeSet<usize>> {
    let mut media_by_name: HashMap<String, Vec<usize>> = HashMap::new();
    let mut non_media_by_path: HashMap<&Path, usize> = HashMap::new();
    for (index, entry) in entries.iter().enumerate() {
        if entry.kind == EntryKind::Media {
            media_by_name
                .entry(normalized_name(&entry.path))
                .or_default()
                .push(index);
            media_by_name
                .entry(normalized_stem(&entry.path))
                .or_default()
                .push(index);
        } else {
            non_media_by_path.insert(&entry.path, index);
        }
    }

    let mut owners: Vec<BTreeSet<usize>> = entries
        .iter()
        .enumerate()
        .map(|(index, entry)| owners_by_prefix(index, entry, &media_by_name))
        .collect();

    // Google Takeout truncates and reorders the names of its sidecars, so prefix matching misses them.
    if !non_media_by_path.is_empty() {
        for (index, entry) in entries.iter().enumerate() {
            if entry.kind != EntryKind::Media {
                continue;
            }
            for candidate in sidecars::candidate_paths(&entry.path) {
                if let Some(sidecar) = non_media_by_path.get(candidate.as_path()) {
                    owners[*sidecar].insert(index);
                }
            }
        }
    }
    owners
}

/// Returns the other media files whose name or stem is the longest prefix of the entry's name.
fn owners_by_prefix(index: usize, entry: &Entry, media_by_name: &HashMap<String, Vec<usize>>) -> BTreeSet<usize> {
    let name = name_without_dot_prefix(&entry.path);
    let stem = normalized_stem(&entry.path);

    for prefix in names::word_prefixes(&name) {
        let is_independent = match entry.kind {
            // `beach-2.jpg` is a separate photo, not an attachment of `beach.jpg`.
            EntryKind::Media => stem
                .strip_prefix(prefix)
                .is_some_and(|suffix| !suffix.is_empty() && names::is_copy_number(suffix)),
            // Likewise, the folder `beach 2019` is not an attachment of `beach.jpg`.
            EntryKind::Folder => name[prefix.len()..].starts_with(' '),
            EntryKind::Data | EntryKind::Special => false,
        };
        if is_independent {
            continue;
        }

        let media = media_by_name.get(prefix).into_iter().flatten().copied();
        let owners: BTreeSet<usize> = media.filter(|owner| *owner != index).collect();
        if !owners.is_empty() {
            return owners;
        }
    }
    BTreeSet::new()
}

fn is_live_photo_video(path: &Path) -> bool {
    let Ok(metadata) = path.metadata() else {
        return false;
    };
    omma_sync::is_live_photo_video(&SourceFile {
        path: path.to_owned(),
        name: path.to_owned(),
        stat: FileStat::from(&metadata),
        ..SourceFile::default()
    })
}

/// A cache that lists each folder once.
#[derive(Default)]
pub(crate) struct ListingCache(HashMap<PathBuf, Listing>);

impl ListingCache {
    /// Returns the entries in the folder of `image` that belong to it, in order of name.
    pub(crate) fn attachments(&mut self, image: &Path) -> Result<Vec<Attachment>> {
        let folder = names::parent(image);
        if !self.0.contains_key(folder) {
            self.0.insert(folder.to_owned(), Listing::read(folder)?);
        }
        Ok(self.0[folder].attachments(image))
    }
}
