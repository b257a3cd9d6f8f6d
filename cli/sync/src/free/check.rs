//! Checks that both files of a pair are there, are two, and are as they were indexed. Blocks.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use omma_client::proto::Image;
use omma_decode::Renderer;

use super::companions::Neighbourhoods;
use super::folders::Folders;
use super::loss::nothing_is_lost;
use super::seen::Seen;
use super::{Going, Why};
use crate::ids::{container_of, file_of};
use crate::kind::is_archive;
use crate::originals::digest_of_file;

/// A file that may go.
pub(super) struct Checked {
    pub(super) going: Going,
    /// Without an etag, it is not deleted.
    pub(super) image: Image,
    /// The picture, and then its companions.
    pub(super) files: Vec<Seen>,
    kept: Vec<Seen>,
}

impl Checked {
    /// The user may have taken hours to answer.
    pub(super) fn is_unchanged(&self) -> Result<(), Why> {
        self.kept
            .iter()
            .all(Seen::is_unchanged)
            .then_some(())
            .ok_or(Why::KeptChanged)?;
        self.files
            .iter()
            .all(Seen::is_unchanged)
            .then_some(())
            .ok_or(Why::Changed)
    }
}

pub(super) struct Checker {
    folders: Folders,
    is_chosen_by_hand: bool,
    around: Neighbourhoods,
    seen: HashMap<PathBuf, Seen>,
    renderer: Renderer,
}

pub(super) fn unreadable(error: std::io::Error) -> Why {
    Why::Unreadable(error.to_string())
}

impl Checker {
    pub(super) fn new(folders: Folders, is_chosen_by_hand: bool) -> Self {
        Self {
            folders,
            is_chosen_by_hand,
            around: Neighbourhoods::default(),
            seen: HashMap::new(),
            renderer: Renderer::default(),
        }
    }

    /// Whether the user has named a folder with the file of this image.
    pub(super) fn may_free(&self, image: &Image) -> bool {
        self.folders
            .files(file_of(&image.id))
            .iter()
            .any(|path| self.folders.may_free(path))
    }

    /// `None` if its file is not in the folders that the user has named.
    pub(super) fn check(&mut self, spare: &Image, kept: &Image) -> Result<Option<Checked>, Why> {
        if [spare, kept]
            .iter()
            .any(|image| container_of(&image.id).is_some_and(|file| is_archive(Path::new(file))))
        {
            return Err(Why::PartOfFile);
        }
        let (mut paths, of_kept) = (
            self.folders.files(file_of(&spare.id)),
            self.folders.files(file_of(&kept.id)),
        );
        if !paths.is_empty() && !paths.iter().any(|path| self.folders.may_free(path)) {
            return Ok(None);
        }
        let elsewhere = Vec::from_iter(paths.extract_if(.., |path| !self.folders.may_free(path)));
        let mut image = spare.clone();
        // Another folder has a file of this image, too.
        if self
            .as_indexed(spare, &elsewhere, [Why::NotFound, Why::Changed])
            .is_ok()
        {
            image.etag.clear();
        }
        let [file] = <[Seen; 1]>::try_from(self.as_indexed(spare, &paths, [Why::NotFound, Why::Changed])?)
            .or(Err(Why::InSeveralFolders))?;
        let stays = self.as_indexed(kept, &of_kept, [Why::KeptNotFound, Why::KeptChanged])?;
        let stays = stays
            .into_iter()
            .find(|other| other.state.file != file.state.file)
            .ok_or(Why::SameFile)?;
        // One frame says nothing of its film.
        if file.digest != stays.digest
            && (spare.file_attributes.contains_key("page") || container_of(&spare.id).is_some())
        {
            return Err(Why::PartOfFile);
        }
        let real = stays.path.canonicalize().map_err(unreadable)?;
        let [own, theirs] = [&file.path, &real].map(|path| self.around.of(path));
        let (mut files, mut kept) = (vec![file], vec![stays]);
        files.extend(self.see_all(&own.own)?);
        kept.extend(self.see_all(&theirs.all)?);
        if files
            .iter()
            .any(|one| one.state.names > 1 || one.path.is_symlink() || self.folders.is_linked(&one.path))
        {
            return Err(Why::Linked);
        }
        if !self.is_chosen_by_hand {
            let unread = self.see_all(&Vec::from_iter(own.unread().cloned()))?;
            nothing_is_lost(
                &mut self.renderer,
                [(&files[0], &own), (&kept[0], &theirs)],
                &unread,
                &kept,
            )?;
        }
        let (companions, bytes) = (own.own, files.iter().map(|one| one.state.bytes).sum());
        let going = Going {
            id: file_of(&spare.id).to_owned(),
            path: files[0].path.clone(),
            kept: real,
            companions,
            bytes,
        };
        Ok(Some(Checked {
            going,
            image,
            files,
            kept,
        }))
    }

    /// Those of `paths` that have the bytes of `image`; at least one. The errors are for none at all, and for other bytes.
    fn as_indexed(
        &mut self,
        image: &Image,
        paths: &[PathBuf],
        [not_found, changed]: [Why; 2],
    ) -> Result<Vec<Seen>, Why> {
        let digest = digest_of_file(image);
        let mut seen = self.see_all(paths)?;
        seen.retain(|one| Some(one.digest) == digest);
        if seen.is_empty() {
            Err(if paths.is_empty() { not_found } else { changed })
        } else {
            Ok(seen)
        }
    }

    fn see_all(&mut self, paths: &[PathBuf]) -> Result<Vec<Seen>, Why> {
        let see = |path: &PathBuf| {
            if !self.seen.contains_key(path) {
                self.seen.insert(path.clone(), Seen::now(path)?);
            }
            Ok(self.seen[path].clone())
        };
        paths
            .iter()
            .map(see)
            .collect::<std::io::Result<_>>()
            .map_err(unreadable)
    }
}
