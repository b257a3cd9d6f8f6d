//! Finds out from two files themselves whether anything would be lost with the first. Blocks.

use omma_client::attributes::strings;
use omma_common::duplicates::{File, Merits, extras};
use omma_common::file_attributes::{Attributes, from_json};
use omma_decode::Renderer;

use super::Why;
use super::check::unreadable;
use super::companions::Companions;
use super::seen::Seen;
use crate::sources::picture::Limits;
use crate::sources::{name_date, sidecars};

/// A date in a name that is earlier than the kept file's by more than these seconds is no matter of time zones.
const EARLIER: i64 = 2 * 24 * 3600;

/// `pair`: the file that goes and the one that stays, each with its companions. `unread`: those of the first that are no sidecars,
/// and of which the files that are `kept` must have a copy.
pub(super) fn nothing_is_lost(
    renderer: &mut Renderer,
    pair: [(&Seen, &Companions); 2],
    unread: &[Seen],
    kept: &[Seen],
) -> Result<(), Why> {
    let ([goes, stays], beside) = (
        pair.map(|(file, _)| file),
        pair.map(|(_, companions)| companions.facts()),
    );
    let is_identical = goes.digest == stays.digest;
    let named =
        [goes, stays].map(|file| name_date::guess(&file.path.file_name().unwrap_or_default().to_string_lossy()));
    let inside = match is_identical {
        // Decoding takes far longer than all else.
        true if beside[0].is_empty() && (named[0].is_empty() || named[0] == named[1]) => Default::default(),
        true => [(); 2].map({
            let read = goes
                .bytes()
                .ok()
                .and_then(|bytes| renderer.render(&bytes, false, 0, Limits::default().into()).ok());
            move |()| read.as_ref().map(|read| from_json(&read.facts)).unwrap_or_default()
        }),
        false => compare(renderer, goes, stays)?,
    };
    let [own, theirs] = [0, 1].map(|at| known(&inside[at], &beside[at]));
    let mut more = Vec::from_iter(
        extras(File(&own), File(&theirs), is_identical)
            .into_iter()
            .map(str::to_owned),
    );
    let seconds = |facts: &Attributes| File(facts).taken().map(|time| time.seconds);
    let earliest = seconds(&theirs).into_iter().chain(seconds(&named[1])).min();
    if seconds(&named[0])
        .zip(earliest)
        .is_some_and(|(own, theirs)| own + EARLIER < theirs)
    {
        more.push("the date in its name".to_owned());
    }
    let unique = unread
        .iter()
        .filter(|one| kept.iter().all(|other| other.digest != one.digest));
    more.extend(unique.map(|one| one.path.file_name().unwrap_or_default().display().to_string()));
    if more.is_empty() {
        Ok(())
    } else {
        Err(Why::HasMore(more))
    }
}

/// All that a file and its sidecars say. Keywords add up here: those in the file go with it, whatever a sidecar has instead.
fn known(inside: &Attributes, beside: &Attributes) -> Attributes {
    let keywords = strings([File(inside).texts("keywords"), File(beside).texts("keywords")].concat());
    let mut all = sidecars::merged([inside.clone(), beside.clone()]);
    all.insert("keywords".to_owned(), keywords);
    all
}

/// What two files know, if their pictures agree, and the evidence of all their pixels is for the one that `stays`.
fn compare(renderer: &mut Renderer, goes: &Seen, stays: &Seen) -> Result<[Attributes; 2], Why> {
    let (one, other) = (goes.bytes().map_err(unreadable)?, stays.bytes().map_err(unreadable)?);
    let comparison = renderer.compare(&one, &other).map_err(Why::Unreadable)?;
    let facts = comparison.facts.each_ref().map(from_json);
    let [copy, original] = facts.each_ref().map(|facts| Merits::of("", facts));
    let has_lost_data = original.has_camera_data && !copy.has_camera_data;
    let is_lesser = original.reason_over(&copy).is_some() && (has_lost_data || !comparison.is_unexplained);
    match comparison.difference {
        Some((x, y)) => Err(Why::Differs(x, y)),
        None if copy.pixels > original.pixels => Err(Why::HasMore(vec!["pixels".to_owned()])),
        None if is_lesser || original.is_as_good_as(&copy) => Ok(facts),
        None => Err(Why::MayBeOriginal),
    }
}
