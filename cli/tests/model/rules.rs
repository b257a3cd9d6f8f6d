//! The invariants that `omma index` must maintain. They are independent of its sync state.

use std::collections::{BTreeMap, BTreeSet};

use super::disk::{ContentId, Folder, USB, Usb};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Image {
    pub(super) content: ContentId,
    /// An attribute that another client sets to the image's content ID.
    pub(super) label: Option<ContentId>,
}

pub(super) type Images = BTreeMap<String, Image>;

/// The options and output of one `omma index` run.
pub(super) struct Run<'a> {
    /// The index of the folder.
    pub(super) folder: usize,
    pub(super) prune: bool,
    pub(super) replace: bool,
    pub(super) output: &'a str,
}

/// A file's folder index, image ID and content.
type File = (usize, String, ContentId);

/// Where the label of a file may be kept.
#[derive(Debug)]
struct Label {
    /// The IDs under which a run may have seen the file since it was labeled.
    ids: BTreeSet<String>,
    /// Whether a run may have stored another file under one of these IDs.
    is_overwritten: bool,
}

/// The history of a collection.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The images at the last check.
    pub(super) images: Images,
    /// Files that a run may have seen.
    seen: BTreeSet<File>,
    /// Files that were stored at the end of a run, and have not been touched since.
    intact: BTreeSet<File>,
    /// The folder indexes and contents whose labels must survive any rename.
    labeled: BTreeMap<(usize, ContentId), Label>,
}

impl History {
    /// Records that a run may have seen the folder as it is.
    pub(super) fn record_seen(&mut self, number: usize, folder: &Folder) {
        self.seen
            .extend(folder.files.iter().map(|(id, content)| (number, id.clone(), *content)));
        self.forget_overwritten_labels(number, folder);
    }

    /// Storing another file under an image's ID ends the image, even a missing one. Its label can only move on while
    /// the same run sees the image's file. Otherwise, the run cannot tell the change from an edit or a deletion.
    fn forget_overwritten_labels(&mut self, number: usize, folder: &Folder) {
        self.labeled.retain(|(owner, content), label| {
            let is_taken =
                |id: &String| folder.is_visible(id) && folder.files.get(id).is_some_and(|other| other != content);
            if *owner != number {
                // Another folder may only take an ID that pruning has freed.
                return !label.ids.iter().any(|id| is_taken(id) && !self.images.contains_key(id));
            }

            let visible_id = folder
                .files
                .iter()
                .find_map(|(id, other)| (other == content && folder.is_visible(id)).then_some(id));
            label.ids.extend(visible_id.cloned());
            label.is_overwritten |= label.ids.iter().any(is_taken);
            visible_id.is_some() || !label.is_overwritten
        });
    }

    /// Updates the expectations after the folders have changed.
    pub(super) fn apply_changes(&mut self, folders: &[Folder]) {
        self.intact
            .retain(|(folder, id, content)| folders[*folder].files.get(id) == Some(content));
        // The images of an unplugged disk may be pruned, but must return with their labels.
        let is_unplugged = |folder: usize, id: &str| folders[folder].usb == Usb::Unplugged && id.starts_with(USB);
        self.intact.retain(|(folder, id, _)| !is_unplugged(*folder, id));
        // A rename cannot be tracked while part of the folder is unavailable.
        self.labeled.retain(|(number, content), _| {
            let folder = &folders[*number];
            let is_intact = self.intact.iter().any(|file| (file.0, file.2) == (*number, *content));
            let mut names = folder.files.iter().filter(|(_, other)| *other == content);
            is_intact || names.any(|(id, _)| folder.usb == Usb::Mounted || is_unplugged(*number, id))
        });
    }

    fn is_seen_elsewhere(&self, folder: usize, id: &str, content: ContentId) -> bool {
        self.seen
            .iter()
            .any(|file| file.0 != folder && file.1 == id && file.2 == content)
    }

    /// Checks what a run has deleted and replaced. This also holds for a run that was killed.
    pub(super) fn check_losses(&mut self, run: &Run, current: Images) {
        for (id, Image { content, .. }) in &self.images {
            let verb = match current.get(id) {
                Some(image) if image.content == *content => continue,
                Some(_) if run.replace => continue,
                Some(_) => "replaced",
                None => "deleted",
            };
            assert!(
                run.prune || current.contains_key(id),
                "{id} was deleted without --prune"
            );
            let intact = self.intact.iter().find(|file| (&file.1, &file.2) == (id, content));
            assert!(intact.is_none(), "{id} was {verb}, but its file exists: {intact:?}");
            let is_owned = self.seen.contains(&(run.folder, id.clone(), *content));
            assert!(is_owned, "{id} was {verb}, but is another folder's");
        }

        self.intact
            .retain(|(_, id, content)| current.get(id).is_some_and(|image| image.content == *content));
        self.labeled
            .retain(|(folder, _), _| !run.replace || *folder == run.folder);
        self.images = current;
    }

    /// Checks that a completed run has stored and pruned what it should. Doing nothing would pass `check_losses`.
    pub(super) fn check_work(&self, run: &Run, folder: &Folder) {
        for (id, content) in folder.readable() {
            let image = self.images.get(id).unwrap_or_else(|| panic!("{id} was not stored"));
            if image.content != content {
                let is_foreign = self.is_seen_elsewhere(run.folder, id, image.content);
                assert!(is_foreign && !run.replace, "{id} has outdated content");
                assert!(
                    run.output.contains("--replace"),
                    "{id} was kept without naming the flag"
                );
            } else if self.labeled.contains_key(&(run.folder, content)) {
                assert_eq!(image.label, Some(content), "{id} has lost its attributes");
            }
        }

        if !run.prune || run.output.contains("nothing was deleted") {
            return;
        }
        for (id, Image { content, .. }) in &self.images {
            let is_unplugged = folder.usb == Usb::Unplugged && id.starts_with(USB);
            let may_stay = (folder.files.contains_key(id) && !is_unplugged)
                || (id.starts_with(USB) && folder.usb == Usb::Forbidden)
                || (self
                    .images
                    .values()
                    .any(|copy| copy.content == *content && copy.label.is_none())
                    && run.output.contains("that other copies"))
                || self.is_seen_elsewhere(run.folder, id, *content);
            assert!(may_stay, "{id} was not deleted");
        }
    }

    /// Records which files are stored and labeled after a completed run.
    pub(super) fn finish(&mut self, number: usize, folder: &Folder, labeled: Images) {
        self.images = labeled;
        for (id, content) in folder.readable() {
            if self.images.get(id).is_some_and(|image| image.content == content) {
                self.intact.insert((number, id.clone(), content));
                let label = Label {
                    ids: [id.clone()].into(),
                    is_overwritten: false,
                };
                self.labeled.insert((number, content), label);
            }
        }
        // If another folder has a copy, that folder may own the image now.
        let seen = &self.seen;
        self.labeled
            .retain(|(folder, content), _| seen.iter().all(|file| file.2 != *content || file.0 == *folder));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Labels `a.jpg`, applies `steps`, and returns whether the label must still survive.
    fn expects_label(steps: &[&str]) -> bool {
        let disk = tempfile::tempdir().unwrap();
        let mut folders = ["own", "other"].map(|name| Folder::new(disk.path().join(name)));
        folders[0].write("a.jpg", 1);
        folders[1].write("a.jpg", 2);
        let image = Image {
            content: 1,
            label: Some(1),
        };
        let mut history = History::default();
        history.finish(0, &folders[0], [("a.jpg".to_owned(), image)].into());

        for step in steps {
            match *step {
                "move" => folders[0].rename("a.jpg", "usb/a.jpg"),
                "reuse the name" => folders[0].write("a.jpg", 3),
                "free the name" => folders[0].delete("a.jpg"),
                "unplug" => folders[0].unplug_usb(".DS_Store"),
                "prune" => history.images.clear(),
                "run" => history.record_seen(0, &folders[0]),
                "other run" => history.record_seen(1, &folders[1]),
                _ => panic!("unknown step {step}"),
            }
            history.apply_changes(&folders);
        }
        history.labeled.contains_key(&(0, 1))
    }

    #[test]
    fn a_label_must_survive_unless_its_id_is_overwritten_while_its_file_is_out_of_sight() {
        for steps in [
            &["move", "unplug", "run", "prune", "run"][..],
            &["move", "reuse the name", "run"],
            &["move", "unplug", "reuse the name", "free the name", "run"],
            &["move", "unplug", "run", "other run"],
        ] {
            assert!(expects_label(steps), "{steps:?}");
        }
        for steps in [
            &["move", "unplug", "reuse the name", "run"][..],
            &["move", "reuse the name", "run", "free the name", "unplug", "run"],
            &["move", "unplug", "run", "prune", "other run"],
        ] {
            assert!(!expects_label(steps), "{steps:?}");
        }
    }
}
