//! `omma index --watch`: goes on with what is added to a folder, changed or deleted there.
//!
//! It lists the folder again and again. Notifications of the operating system would be quicker, but do not tell what
//! other machines change on a network drive, are limited to a number of folders, and get lost when many files come at
//! once. A file is read when two lists in a row show the same size and time: until then it may still be written. It
//! counts as deleted when two lists in a row lack it. Both wait while its picture may be in a new file that still
//! changes.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant, SystemTime};

use omma_common::shutdown::Shutdown;
use tokio::time::sleep;

use crate::changes::moves::Moves;
use crate::error::{SyncError, blocking, is_unavailable};
use crate::job::Job;
use crate::observer::Event;
use crate::send::RecordTrust;
use crate::sources::left_out::LeftOutReason;
use crate::sources::picture_file::{Inputs, Listing, PictureFile};
use crate::sources::stamp::{Stamp, nanos};
use crate::tally::Tally;

/// The pause between two lists is at least this many times as long as a list takes, to leave the drive to others.
const SHARE: u32 = 10;
/// Nanoseconds since its last change after which a file counts as complete in the first run, which has no earlier list.
const COMPLETE: u64 = 5_000_000_000;

/// What earlier lists of the folder had.
#[derive(Debug, Default)]
pub(crate) struct FolderHistory {
    /// Files of the last list.
    listed: HashMap<String, Stamp>,
    /// Files as they were when they were indexed, or failed.
    done: HashMap<String, Stamp>,
    /// Ids of files that failed because they could not be opened, or changed while they were read.
    unavailable: HashSet<String>,
    /// Ids of files that the last list lacks, and that do not count as deleted yet.
    just_gone: Vec<String>,
    moves: Moves,
    /// Folders that the last list had as empty or unreadable. Their images may go when that changes.
    doubtful: Vec<String>,
    /// Files may be gone whose images were not looked for yet.
    has_missing: bool,
    /// Ids of files that were reported as unreadable.
    unreadable: BTreeSet<String>,
}

impl FolderHistory {
    /// Begins with a first list. Leaves files out of `inputs` that may still be written.
    pub(crate) fn begin(&mut self, listing: &mut Listing, inputs: &mut Inputs) {
        let now = nanos(SystemTime::now());
        for files in [&mut inputs.files, &mut inputs.containers] {
            let growing = files.extract_if(.., |file| file.stamp.modified.saturating_add(COMPLETE) >= now);
            growing.for_each(|file| listing.left_out.add(LeftOutReason::JustChanged, &file.id));
        }
        self.listed = stamps(&listing.inputs());
        self.done = stamps(inputs);
        self.doubtful = doubtful(listing);
        self.unreadable = listing.unreadable.iter().map(|file| file.id.clone()).collect();
    }

    /// Compares a list with the earlier ones. Returns what is new or changed.
    fn compare(&mut self, listing: &mut Listing) -> Inputs {
        let mut inputs = listing.inputs();
        let listed = stamps(&inputs);
        let moving = self.moves.follow(&self.done, &self.listed, &listed);
        let is_ready = |file: &PictureFile| {
            let is_still = self.listed.get(&file.id) == Some(&file.stamp);
            is_still && self.done.get(&file.id) != Some(&file.stamp) && !moving.contains(&file.id)
        };
        inputs.files.retain(is_ready);
        inputs.containers.retain(is_ready);
        self.just_gone.retain(|id| !listed.contains_key(id));
        for id in self.just_gone.extract_if(.., |id| !moving.contains(id)) {
            self.done.remove(&id);
            self.unavailable.remove(&id);
            self.has_missing = true;
        }
        self.has_missing |= self.doubtful != doubtful(listing);
        self.just_gone
            .extend(self.listed.keys().filter(|id| !listed.contains_key(*id)).cloned());
        listing.just_gone.clone_from(&self.just_gone);
        (self.listed, self.doubtful) = (listed, doubtful(listing));
        inputs
    }

    /// Leaves those files out of `inputs` that failed before and still cannot be opened. Their permissions may change
    /// without their stamps.
    async fn leave_out_locked(&self, inputs: &mut Inputs) -> Result<(), SyncError> {
        let again: Vec<_> = inputs
            .files
            .extract_if(.., |file| self.unavailable.contains(&file.id))
            .collect();
        let open = move || {
            again
                .into_iter()
                .filter(|file| std::fs::File::open(&file.path).is_ok())
                .collect::<Vec<_>>()
        };
        inputs.files.extend(blocking("opening files", open).await?);
        Ok(())
    }

    /// Remembers the files that a run has dealt with.
    fn finish(&mut self, done: HashMap<String, Stamp>, tally: &Tally) {
        self.unavailable.retain(|id| !done.contains_key(id));
        self.done.extend(done);
        self.try_again(tally);
        self.has_missing = false;
    }

    /// Notes the files of a run for which another try may succeed.
    pub(crate) fn try_again(&mut self, tally: &Tally) {
        for id in &tally.unavailable {
            self.done.remove(id);
            self.unavailable.insert(id.clone());
        }
    }
}

fn doubtful(listing: &Listing) -> Vec<String> {
    [listing.empty_folders.as_slice(), &listing.unsure].concat()
}

fn stamps(inputs: &Inputs) -> HashMap<String, Stamp> {
    inputs
        .files
        .iter()
        .chain(&inputs.containers)
        .map(|file| (file.id.clone(), file.stamp))
        .collect()
}

/// Watches a folder until `stop`. `failed`: number of pictures that could not be indexed before.
pub(crate) async fn watch(
    job: &mut Job<'_>,
    every: Duration,
    mut seen: FolderHistory,
    stop: Shutdown,
    mut failed: usize,
) -> Result<(), SyncError> {
    let begun = Instant::now();
    let mut pause = every;
    let mut problem = String::new();
    let mut created = 0;
    let mut replaced = 0;
    let mut deleted = 0;
    job.observer.event(Event::Watching)?;
    loop {
        let next = async {
            sleep(pause).await;
            job.begun = Instant::now();
            if job.follow().await? {
                seen.done.clear();
            }
            let since = Instant::now();
            let listing = job.list().await;
            pause = every.max(since.elapsed() * SHARE);
            listing
        };
        let listing = tokio::select! {
            listing = next => listing,
            () = stop.clone().begun() => break,
        };
        let outcome = async { round(job, listing?, &mut seen, &mut problem, &stop).await };
        let (tally, cleaned) = match outcome.await {
            Ok(Some(indexed)) => indexed,
            Ok(None) => continue,
            Err(SyncError::Client(error)) if is_unavailable(&error) => {
                report_once(job, &mut problem, format!("{error}; trying again"));
                continue;
            }
            Err(error) => return Err(error),
        };
        created += tally.created;
        replaced += tally.replaced.count;
        deleted += tally.deleted.unwrap_or(0) + tally.old_parts.len() as u64;
        failed += tally.failed();
        if has_news(&tally) {
            job.report(&tally)?;
        }
        match cleaned {
            Err(SyncError::Failed(rejection)) => report_once(job, &mut problem, rejection),
            Err(SyncError::Client(error)) if is_unavailable(&error) => {
                seen.has_missing = true;
                report_once(job, &mut problem, format!("{error}; trying again"));
            }
            cleaned => cleaned?,
        }
    }
    job.observer.event(Event::Watched {
        took: begun.elapsed(),
        created,
        replaced,
        deleted,
        failed,
    })?;
    job.result(failed)
}

/// Indexes what has changed since the earlier lists; `None` if there is nothing to do. The inner result concerns the
/// images whose files are gone.
async fn round(
    job: &mut Job<'_>,
    mut listing: Listing,
    seen: &mut FolderHistory,
    problem: &mut String,
    stop: &Shutdown,
) -> Result<Option<(Tally, Result<(), SyncError>)>, SyncError> {
    // Only the first run lists what is left out. A folder that cannot be read is looked at again.
    listing.left_out = Default::default();
    if let Some(failure) = listing.failures.drain(..).next() {
        report_once(job, problem, format!("{}: {}", failure.id, failure.reason));
    }
    listing
        .unreadable
        .retain(|file| seen.unreadable.insert(file.id.clone()));
    let mut inputs = seen.compare(&mut listing);
    seen.leave_out_locked(&mut inputs).await?;
    if inputs.files.is_empty() && inputs.containers.is_empty() && !seen.has_missing && listing.unreadable.is_empty() {
        return Ok(None);
    }
    let done = stamps(&inputs);
    let (mut tally, cleaned) = job.index(listing, inputs, RecordTrust::Digests, stop).await;
    if let Some(error) = tally.fatal_error.take() {
        return Err(error.into());
    }
    seen.finish(done, &tally);
    Ok(Some((tally, cleaned)))
}

/// Reports a problem, unless it is the same as the last one.
fn report_once(job: &Job<'_>, last: &mut String, problem: String) {
    if *last != problem {
        job.observer.note(&problem);
        *last = problem;
    }
}

fn has_news(tally: &Tally) -> bool {
    let missing = &tally.missing_images;
    let changes = tally.stored() + tally.deleted.unwrap_or(0) + missing.kept_count() as u64;
    let changes = changes + tally.old_parts.len() as u64 + tally.gone_members.count;
    tally.interrupted || changes > 0 || tally.failed() > 0 || !missing.ids.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(files: &[(&str, u64)]) -> Listing {
        let file = |(id, bytes): &(&str, u64)| {
            let stamp = Stamp {
                bytes: *bytes,
                modified: 7,
            };
            PictureFile {
                id: (*id).into(),
                stamp,
                ..PictureFile::default()
            }
        };
        Listing {
            files: files.iter().map(file).collect(),
            ..Listing::default()
        }
    }

    fn ready(seen: &mut FolderHistory, files: &[(&str, u64)]) -> (Vec<String>, bool) {
        let inputs = seen.compare(&mut listing(files));
        let has_missing = seen.has_missing;
        seen.finish(stamps(&inputs), &Tally::default());
        (inputs.files.into_iter().map(|file| file.id).collect(), has_missing)
    }

    #[test]
    fn a_file_counts_when_it_stays_the_same() {
        let mut seen = FolderHistory::default();
        let mut first = listing(&[("a", 1)]);
        let mut inputs = first.inputs();
        seen.begin(&mut first, &mut inputs);
        let nothing = (vec![], false);
        assert_eq!(ready(&mut seen, &[("a", 1), ("b", 1)]), nothing);
        assert_eq!(ready(&mut seen, &[("a", 1), ("b", 2)]), nothing, "it still grows");
        assert_eq!(ready(&mut seen, &[("a", 1), ("b", 2)]), (vec!["b".into()], false));
        assert_eq!(ready(&mut seen, &[("a", 1), ("b", 2)]), nothing);
        // Programs that save a file may delete it for a moment.
        assert_eq!(ready(&mut seen, &[("a", 1)]), nothing);
        assert_eq!(ready(&mut seen, &[("a", 1), ("b", 2)]), nothing);
        assert_eq!(ready(&mut seen, &[("b", 2)]), nothing);
        assert_eq!(ready(&mut seen, &[("b", 2)]), (vec![], true));
        assert_eq!(ready(&mut seen, &[("b", 2)]), nothing);
    }

    /// Begins with the files `a` and `b`, of sizes 1 and 2. Returns what is ready after each of `lists`, whose files
    /// have ids, sizes and times; "-" stands for deletions.
    fn rounds(lists: impl Iterator<Item = Vec<(String, u64, u64)>>) -> Vec<String> {
        let mut seen = FolderHistory::default();
        let mut first = listing(&[("a", 1), ("b", 2)]);
        let mut inputs = first.inputs();
        seen.begin(&mut first, &mut inputs);
        let file = |(id, bytes, modified)| PictureFile {
            id,
            stamp: Stamp { bytes, modified },
            ..Default::default()
        };
        let round = |files: Vec<_>| {
            let inputs = seen.compare(&mut Listing {
                files: files.into_iter().map(file).collect(),
                ..listing(&[])
            });
            let deletions = seen.has_missing.then_some("-");
            seen.finish(stamps(&inputs), &Tally::default());
            inputs
                .files
                .iter()
                .map(|file| file.id.as_str())
                .chain(deletions)
                .collect()
        };
        lists.map(round).collect()
    }

    #[test]
    fn old_names_wait_for_renamed_files_that_still_change() {
        let lists = [8, 9, 10, 10].map(|time| vec![("a".into(), 3, 8), ("x".into(), 1, time), ("y".into(), 2, time)]);
        assert_eq!(rounds(lists.into_iter()), ["", "", "", "axy-"]);
    }

    #[test]
    fn a_camera_whose_files_have_one_size_holds_nothing_back_for_long() {
        let list = |round: u64| {
            (0..=round)
                .map(|n| (n.to_string(), 2, 8))
                .chain([("a".into(), 1, 7)])
                .collect()
        };
        assert_eq!(rounds((0..4).map(list)), ["", "0", "1-", "2"]);
    }
}
