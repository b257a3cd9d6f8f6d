//! What `omma index` may and must do to a collection. These rules know nothing of its record.

use std::collections::{BTreeMap, BTreeSet};

use super::disk::{Folder, Picture, USB, Usb};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Image {
    pub(super) picture: Picture,
    /// The attribute that another client gives to each image: the number of its picture.
    pub(super) label: Option<Picture>,
}

pub(super) type Images = BTreeMap<String, Image>;

/// What `omma index` was told, and what it said.
pub(super) struct Run<'a> {
    /// Number of the folder.
    pub(super) folder: usize,
    pub(super) prune: bool,
    pub(super) replace: bool,
    pub(super) said: &'a str,
}

/// A file: the number of its folder, its id, and its picture.
type File = (usize, String, Picture);

/// The history of a collection.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The images at the last check.
    pub(super) images: Images,
    /// Files that a run may have seen.
    seen: BTreeSet<File>,
    /// Files that were stored at the end of a run, and have not been touched since.
    intact: BTreeSet<File>,
    /// Pictures, each with its folder, that must keep their labels under any name.
    labeled: BTreeSet<(usize, Picture)>,
}

impl History {
    pub(super) fn show(&mut self, number: usize, folder: &Folder) {
        self.seen
            .extend(folder.files.iter().map(|(id, picture)| (number, id.clone(), *picture)));
    }

    /// Notes a change of the folders.
    pub(super) fn follow(&mut self, folders: &[Folder]) {
        self.intact
            .retain(|(folder, id, picture)| folders[*folder].files.get(id) == Some(picture));
        // Nobody can follow a picture that was renamed while a part of its folder is out of sight.
        self.labeled.retain(|(number, picture)| {
            let folder = &folders[*number];
            let is_intact = self.intact.iter().any(|file| (file.0, file.2) == (*number, *picture));
            is_intact || (folder.usb == Usb::Mounted && folder.files.values().any(|other| other == picture))
        });
    }

    fn is_seen_elsewhere(&self, folder: usize, id: &str, picture: Picture) -> bool {
        self.seen
            .iter()
            .any(|file| file.0 != folder && file.1 == id && file.2 == picture)
    }

    /// Checks what a run has deleted and replaced. This also holds for a run that was killed.
    pub(super) fn check_losses(&mut self, run: &Run, now: Images) {
        for (id, Image { picture, .. }) in &self.images {
            let verb = match now.get(id) {
                Some(image) if image.picture == *picture => continue,
                Some(_) if run.replace => continue,
                Some(_) => "replaced",
                None => "deleted",
            };
            assert!(run.prune || now.contains_key(id), "{id} was deleted without --prune");
            let intact = self.intact.iter().find(|file| (&file.1, &file.2) == (id, picture));
            assert!(intact.is_none(), "{id} was {verb}, but its file exists: {intact:?}");
            let is_own = self.seen.contains(&(run.folder, id.clone(), *picture));
            assert!(is_own, "{id} was {verb}, but is another folder's");
        }
        self.intact
            .retain(|(_, id, picture)| now.get(id).is_some_and(|image| image.picture == *picture));
        self.labeled.retain(|(folder, _)| !run.replace || *folder == run.folder);
        self.images = now;
    }

    /// Checks that a run that has ended has done its work. Keeping everything would satisfy the other rules.
    pub(super) fn check_work(&self, run: &Run, folder: &Folder) {
        for (id, picture) in folder.readable() {
            let image = self.images.get(id).unwrap_or_else(|| panic!("{id} was not stored"));
            if image.picture != picture {
                let is_foreign = self.is_seen_elsewhere(run.folder, id, image.picture);
                assert!(is_foreign && !run.replace, "{id} has an old picture");
                assert!(run.said.contains("--replace"), "{id} was kept without naming the flag");
            } else if self.labeled.contains(&(run.folder, picture)) {
                assert_eq!(image.label, Some(picture), "{id} has lost its attributes");
            }
        }
        if !run.prune || run.said.contains("nothing was deleted") {
            return;
        }
        let has_usb = folder.readable().any(|(id, _)| id.starts_with(USB));
        let is_stored = |id: &str, picture| self.images.get(id).is_some_and(|image| image.picture == picture);
        for (id, Image { picture, .. }) in &self.images {
            let is_awaited = folder.files.iter().any(|(new, other)| {
                other == picture && (!is_stored(new, *picture) || !folder.readable().any(|(id, _)| id == new))
            });
            let may_stay = folder.files.contains_key(id)
                || (id.starts_with(USB) && !has_usb)
                || (folder.usb == Usb::Forbidden && run.said.contains("could not see"))
                || (self
                    .images
                    .values()
                    .any(|copy| copy.picture == *picture && copy.label.is_none())
                    && run.said.contains("which the other files"))
                || is_awaited
                || self.is_seen_elsewhere(run.folder, id, *picture);
            assert!(may_stay, "{id} was not deleted");
        }
    }

    /// Notes the files that are stored after a run that has ended, and that all images have got their labels.
    pub(super) fn finish(&mut self, number: usize, folder: &Folder, labeled: Images) {
        self.images = labeled;
        for (id, picture) in folder.readable() {
            if self.images.get(id).is_some_and(|image| image.picture == picture) {
                self.intact.insert((number, id.clone(), picture));
                self.labeled.insert((number, picture));
            }
        }
        // A copy in another folder may have the image now.
        let seen = &self.seen;
        self.labeled
            .retain(|(folder, picture)| seen.iter().all(|file| file.2 != *picture || file.0 == *folder));
    }
}
