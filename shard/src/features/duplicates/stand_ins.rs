//! What one shard group adds to [`omma_common::duplicates::stand_ins`].

use omma_common::duplicates::state::{GROUP, HIDDEN, PICTURE, STAND_IN};
use omma_common::filter::{all_of, exists};
use omma_common::schema::built_in::DUPLICATES;
use omma_common::slot::SlotSet;
use omma_proto::internal::v1::{GetStandInsResponse, GroupRequestHeader, Words};
use omma_proto::v1::Filter;

use crate::group::state_machine::StateError;
use crate::images::{Expiry, ImageState, Selecting, Snapshot, image_count_of};

/// A name has a worse match by chance, such as "backup" for "back", and that is no reason to show a hidden copy.
const LEAST_MATCH: f32 = 0.3;

/// The pictures that the hidden images of `slots` refer to, and those that the others can stand in for. Only images that
/// satisfy `filter` count, and with `words` only those that match them.
pub(crate) fn of_group(
    state: &ImageState,
    header: &GroupRequestHeader,
    slots: Option<&SlotSet>,
    filter: Option<Filter>,
    words: Option<Words>,
) -> Result<GetStandInsResponse, StateError> {
    let expiry = Expiry::of(header);
    let (snapshot, ([wanted, present], expired)) = state.snapshot_with(header.collection_uid, slots, |now| {
        let members = now.select(&all_of(filter.into_iter().chain([exists(GROUP)])), expiry.as_ref());
        let members = words
            .as_ref()
            .map(|words| now.index.matching(words, LEAST_MATCH).intersection(&members))
            .unwrap_or(members);
        (
            [STAND_IN, PICTURE].map(|attribute| now.index.integers(attribute, &members)),
            expired(now, expiry.as_ref()),
        )
    })?;
    Ok(GetStandInsResponse {
        wanted,
        present,
        digest: digest(&snapshot, expired),
    })
}

/// The digest that [`of_group`] would return, and whether an image is marked as hidden. It takes microseconds.
pub(crate) fn summary(
    state: &ImageState,
    header: &GroupRequestHeader,
    slots: Option<&SlotSet>,
) -> Result<(u64, bool), StateError> {
    if state
        .collection(header.collection_uid)
        .is_none_or(|stored| image_count_of(&stored, DUPLICATES) == 0)
    {
        return Ok((0, false));
    }
    let expiry = Expiry::of(header);
    let select = |now: Selecting| (expired(now, expiry.as_ref()), now.index.has_any(HIDDEN));
    let (snapshot, (expired, has_hidden)) = state.snapshot_with(header.collection_uid, slots, select)?;
    Ok((digest(&snapshot, expired), has_hidden))
}

/// A digest of the images in groups that have expired.
fn expired(now: Selecting, expiry: Option<&Expiry>) -> u64 {
    let Some(expired) = now.expired(expiry) else { return 0 };
    let members = expired.intersection(&now.index.select(&exists(GROUP)));
    members.keys().fold(0, |sum, doc| {
        sum.wrapping_add(xxhash_rust::xxh3::xxh3_64(&doc.to_le_bytes()))
    })
}

fn digest(snapshot: &Snapshot, expired: u64) -> u64 {
    let of_field = snapshot
        .collection()
        .totals
        .get(&DUPLICATES)
        .and_then(|totals| totals.digest.first_chunk().copied());
    of_field.map_or(0, u64::from_le_bytes).wrapping_add(expired)
}
