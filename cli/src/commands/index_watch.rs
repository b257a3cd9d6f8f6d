//! `omma index --watch`: goes on with what is added to a folder, changed or deleted there.
//!
//! It lists the folder again and again. Notifications of the operating system would be quicker, but do not tell what
//! other machines change on a network drive, are limited to a number of folders, and get lost when many files come at
//! once. A file is read when two lists in a row show the same size and time: until then it may still be written.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant, SystemTime};

use omma_common::shutdown::Shutdown;
use tokio::time::sleep;

use super::index_job::Job;
use super::index_report::show;
use crate::exit::{CliError, is_unavailable};
use crate::indexing::left_out::LeftOutReason;
use crate::indexing::{Inputs, Listing, PictureFile, RecordTrust, Stamp, Tally, nanos};
use crate::output::{Output, note};
use crate::text::{count, duration, thousands};

/// The pause between two lists is at least this many times as long as a list takes, to leave the drive to others.
const SHARE: u32 = 10;
/// Nanoseconds since its last change after which a file counts as complete in the first run, which has no earlier list.
const COMPLETE: u64 = 5_000_000_000;

/// What earlier lists of the folder had.
#[derive(Debug, Default)]
pub(super) struct FolderHistory {
    /// Files of the last list.
    listed: HashMap<String, Stamp>,
    /// Files as they were when they were indexed, or failed.
    done: HashMap<String, Stamp>,
    /// Files of `done` that were missing in the last list.
    missing: BTreeSet<String>,
    /// Ids of files that were reported as unreadable.
    unreadable: BTreeSet<String>,
}

impl FolderHistory {
    /// Begins with a first list. Leaves files out of `inputs` that may still be written.
    pub(super) fn begin(&mut self, listing: &mut Listing, inputs: &mut Inputs) {
        let now = nanos(SystemTime::now());
        for files in [&mut inputs.files, &mut inputs.films] {
            let growing = files.extract_if(.., |file| file.stamp.modified.saturating_add(COMPLETE) >= now);
            growing.for_each(|file| listing.left_out.add(LeftOutReason::JustChanged, &file.id));
        }
        self.listed = stamps(&listing.inputs());
        self.done = stamps(inputs);
        self.unreadable = listing.unreadable.iter().map(|file| file.id.clone()).collect();
    }

    /// Compares a list with the earlier ones. Returns what is new or changed, and whether files are gone.
    fn compare(&mut self, listing: &Listing) -> (Inputs, bool) {
        let mut inputs = listing.inputs();
        let listed = stamps(&inputs);
        let is_ready = |file: &PictureFile| {
            self.listed.get(&file.id) == Some(&file.stamp) && self.done.get(&file.id) != Some(&file.stamp)
        };
        inputs.files.retain(is_ready);
        inputs.films.retain(is_ready);
        let missing: BTreeSet<String> = self.done.keys().filter(|id| !listed.contains_key(*id)).cloned().collect();
        let has_missing = !missing.is_empty() && missing == self.missing;
        (self.listed, self.missing) = (listed, missing);
        (inputs, has_missing)
    }

    /// Remembers what was dealt with.
    fn finish(&mut self, done: HashMap<String, Stamp>, has_missing: bool) {
        self.done.extend(done);
        if has_missing {
            for id in std::mem::take(&mut self.missing) {
                self.done.remove(&id);
            }
        }
    }
}

fn stamps(inputs: &Inputs) -> HashMap<String, Stamp> {
    inputs.files.iter().chain(&inputs.films).map(|file| (file.id.clone(), file.stamp)).collect()
}

/// Watches a folder until `stop`. `failed`: number of pictures that could not be indexed before.
pub(super) async fn watch(
    job: &mut Job<'_>,
    output: Output,
    every: Duration,
    mut seen: FolderHistory,
    stop: Shutdown,
    mut failed: usize,
) -> Result<(), CliError> {
    let (begun, mut pause, mut problem) = (Instant::now(), every, String::new());
    let (mut created, mut replaced, mut deleted) = (0, 0, 0);
    output.say("Watching the folder. Ctrl-C ends it.")?;
    loop {
        let next = async {
            sleep(pause).await;
            let since = Instant::now();
            (job.list().await, since)
        };
        let (listing, since) = tokio::select! {
            next = next => next,
            () = stop.clone().begun() => break,
        };
        pause = every.max(since.elapsed() * SHARE);
        job.begun = since;
        let mut listing = listing?;
        // Only the first run lists what is left out. A folder that cannot be read is looked at again.
        listing.left_out = Default::default();
        if let Some(failure) = listing.failures.drain(..).next() {
            report_once(&mut problem, format!("{}: {}", failure.id, failure.reason));
        }
        listing.unreadable.retain(|file| seen.unreadable.insert(file.id.clone()));
        let (inputs, has_missing) = seen.compare(&listing);
        if inputs.files.is_empty() && inputs.films.is_empty() && !has_missing && listing.unreadable.is_empty() {
            continue;
        }
        let done = stamps(&inputs);
        let indexing = async {
            job.check_new(&inputs).await?;
            let (mut tally, cleaned) = job.index(listing, inputs, RecordTrust::Digests, &stop).await;
            tally.broken.take().map_or(Ok::<_, CliError>((tally, cleaned)), |error| Err(error.into()))
        };
        let (tally, cleaned) = match indexing.await {
            Err(CliError::Client(error)) if is_unavailable(&error) => {
                report_once(&mut problem, format!("{error}; trying again"));
                continue;
            }
            indexed => indexed?,
        };
        if !tally.interrupted {
            seen.finish(done, has_missing);
        }
        created += tally.created;
        replaced += tally.replaced.count;
        deleted += tally.deleted.unwrap_or(0);
        failed += tally.failed();
        if has_news(&tally) {
            show(output, &job.collection.name, &tally)?;
        }
        match cleaned {
            Err(CliError::Failed(refusal)) => report_once(&mut problem, refusal),
            cleaned => cleaned?,
        }
    }
    let (took, added) = (duration(begun.elapsed()), count(created, "picture was", "pictures were"));
    let (replaced, deleted) = (thousands(replaced), thousands(deleted));
    let failures = if failed > 0 { format!(", {failed} failed") } else { String::new() };
    output.say(format!("Watched for {took}: {added} added, {replaced} replaced, {deleted} deleted{failures}."))?;
    if failed > 0 && !job.args.keep_going { Err(CliError::Some(failed)) } else { Ok(()) }
}

/// Prints a problem, unless it is the same as the last one.
fn report_once(last: &mut String, problem: String) {
    if *last != problem {
        note(format!("omma: {problem}"));
        *last = problem;
    }
}

fn has_news(tally: &Tally) -> bool {
    let missing = &tally.missing_images;
    let changes = tally.stored() + tally.deleted.unwrap_or(0) + missing.kept.count;
    tally.interrupted || changes > 0 || tally.failed() > 0 || !missing.ids.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(files: &[(&str, u64)]) -> Listing {
        let file = |(id, bytes): &(&str, u64)| {
            let stamp = Stamp { bytes: *bytes, modified: 7 };
            PictureFile { id: (*id).into(), stamp, ..PictureFile::default() }
        };
        Listing { files: files.iter().map(file).collect(), ..Listing::default() }
    }

    fn ready(seen: &mut FolderHistory, files: &[(&str, u64)]) -> (Vec<String>, bool) {
        let (inputs, has_missing) = seen.compare(&listing(files));
        seen.finish(stamps(&inputs), has_missing);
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
}
