//! Frees the disk of spare copies, on the machine that has the files: the work of `omma duplicates free`.
//!
//! The server says which images are spare, but has seen only thumbnails, and some time ago. So [`Plan::make`] looks for both files of
//! each pair in the indexed `folders`, lets `check` look at them and their `companions`, and `loss` compare them. [`Plan::carry_out`] chooses each
//! `destination`, writes all of them into a `journal`, makes the `moves`, and only then deletes images. From the journal, [`undo`]
//! can take back whatever part of that has happened.

mod check;
mod companions;
mod destination;
pub(crate) mod folders;
mod images;
mod journal;
mod left;
mod loss;
mod moves;
mod seen;
mod undo;

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::Collection;

use self::check::{Checked, Checker};
use self::destination::Destination;
use self::folders::Folders;
use self::journal::{Entry, Journal};
pub use self::left::{Left, Why};
pub use self::undo::{Undone, undo};
use crate::error::{SyncError, blocking};

/// An image whose file is to go, and the one whose file stays for it.
#[derive(Debug, Clone)]
pub struct Pair {
    /// The id of the first.
    pub spare: String,
    /// The id of the second.
    pub kept: String,
    /// The two are equally good, so they change places if only the second is in the folders to free.
    pub is_even: bool,
}

/// What the user has chosen.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Only files in these go. Empty: in all that this machine has indexed.
    pub folders: Vec<PathBuf>,
    /// Where they go; `None`: the system's trash.
    pub to: Option<PathBuf>,
    /// The user has compared the pictures, so a file also goes if it shows or knows something that the kept one does not.
    pub is_chosen_by_hand: bool,
}

/// A file that goes.
#[derive(Debug, Clone)]
pub struct Going {
    /// The id of its image.
    pub id: String,
    /// Where it is.
    pub path: PathBuf,
    /// The file that stays for it.
    pub kept: PathBuf,
    /// Files that go with it, such as its sidecars.
    pub companions: Vec<PathBuf>,
    /// Of all of these.
    pub bytes: u64,
}

/// What would go, and what would not. It has touched nothing.
pub struct Plan {
    collection: Collection,
    to: Option<PathBuf>,
    checked: Vec<Checked>,
    /// The files that stay although the server has proposed them.
    pub left: Vec<Left>,
}

/// What has happened.
#[derive(Debug, Default)]
pub struct Freed {
    /// The files that were moved.
    pub moved: Vec<Going>,
    /// Those that have changed since the plan, or could not be moved.
    pub left: Vec<Left>,
}

impl Plan {
    /// Checks the files of these pairs. `progress` counts pairs.
    pub async fn make(
        omma: &Omma,
        collection: &Collection,
        pairs: &[Pair],
        options: Options,
        progress: ProgressBar,
    ) -> Result<Self, SyncError> {
        let ((pairs, mut left), collection) = (
            images::of_pairs(omma, &collection.name, pairs).await?,
            collection.clone(),
        );
        let check = move || {
            let (folders, mut checked) = (Folders::of(&collection, &options.folders)?, Vec::new());
            if let Some(to) = options.to.as_ref().filter(|to| folders.would_index(to)) {
                let why = "is inside an indexed folder, so that the next `omma index` would store the files again: choose another";
                return Err(SyncError::Usage(format!("{} {why}", to.display())));
            }
            let mut checker = Checker::new(folders, options.is_chosen_by_hand);
            for (mut spare, mut kept, is_even) in progress.wrap_iter(pairs.into_iter()) {
                if is_even
                    && kept.attributes == spare.attributes
                    && !checker.may_free(&spare)
                    && checker.may_free(&kept)
                    && !options.folders.is_empty()
                {
                    std::mem::swap(&mut spare, &mut kept);
                }
                match checker.check(&spare, &kept) {
                    Ok(one) => checked.extend(one),
                    Err(why) => left.push(Left { id: spare.id, why }),
                }
            }
            // Under several ids, one file may be spare twice, or spare and kept.
            let mut taken: HashSet<_> = checked.iter().map(|one| one.going.kept.clone()).collect();
            let twice = checked.extract_if(.., |one| !taken.insert(one.going.path.clone()));
            left.extend(twice.map(|one| Left {
                id: one.going.id,
                why: Why::SameFile,
            }));
            Ok(Self {
                collection,
                to: options.to,
                checked,
                left,
            })
        };
        blocking("checking the files", check).await?
    }

    /// The files that would go.
    pub fn going(&self) -> impl Iterator<Item = &Going> {
        self.checked.iter().map(|one| &one.going)
    }

    /// Moves the files, and deletes their images. `progress` counts files.
    ///
    /// # Errors
    /// If the journal cannot be written, and then nothing is moved; or if the images cannot be deleted, which [`finish`] makes up for.
    pub async fn carry_out(self, omma: &Omma, progress: ProgressBar) -> Result<Freed, SyncError> {
        let Self {
            collection,
            to,
            checked,
            ..
        } = self;
        let (name, journal) = (collection.name.clone(), Journal::open(&collection)?);
        let work = move || move_all(&journal, to.as_deref(), checked, &progress).map(|freed| (journal, freed));
        let (journal, freed) = blocking("moving the files", work).await??;
        images::delete_moved(omma, &name, &journal).await?;
        Ok(freed)
    }
}

/// After a run that was killed: deletes the images of the files that it has moved, and lets their companions follow.
pub async fn finish(omma: &Omma, collection: &Collection) -> Result<(), SyncError> {
    let journal = Journal::open(collection)?;
    for run in journal.runs().iter().filter(|run| run.is_open()) {
        let companions = run
            .entries()?
            .into_iter()
            .filter(Entry::has_gone)
            .flat_map(|entry| entry.moves.into_iter().skip(1));
        // One that stays behind does no harm.
        companions
            .filter(|one| one.is_in_place())
            .for_each(|one| drop(moves::away(&[one])));
    }
    images::delete_moved(omma, &collection.name, &journal).await
}

fn move_all(
    journal: &Journal,
    to: Option<&Path>,
    checked: Vec<Checked>,
    progress: &ProgressBar,
) -> Result<Freed, SyncError> {
    let (mut destination, mut freed, mut ready) = (Destination::new(to)?, Freed::default(), Vec::new());
    for one in checked {
        match destination.moves_for(&one) {
            Ok(moves) => ready.push((Entry::new(&one.image, moves), one)),
            Err(error) => freed.left.push(Left {
                id: one.going.id,
                why: Why::NotMoved(error.to_string()),
            }),
        }
    }
    let run = journal.begin(ready.iter().map(|(entry, _)| entry))?;
    for (Entry { moves, .. }, one) in progress.wrap_iter(ready.into_iter()) {
        match one
            .is_unchanged()
            .and_then(|()| moves::away(&moves).map_err(|error| Why::NotMoved(error.to_string())))
        {
            Ok(()) => freed.moved.push(one.going),
            Err(why) => freed.left.push(Left { id: one.going.id, why }),
        }
    }
    if freed.moved.is_empty() && run.entries()?.iter().all(|entry| !entry.has_gone()) {
        run.remove()?;
    }
    Ok(freed)
}
