//! Removes the duplicate state of the frames and pages of an edited file.
//!
//! That state describes the whole video or document. The parts that an edit changes lose it, because they are replaced.
//! The others only get a new file digest, and would otherwise stay hidden, or keep hiding a copy of the old file.

use omma_common::file_attributes::{Attributes, FILE_DIGEST};
use omma_proto_internal::v1::DuplicateState;
use prost::Message;

use super::built_in::{DUPLICATES, FILE_ATTRIBUTES};
use super::values::{self, Values};

/// Whether the file attributes of two parts show that they were read from files with different bytes.
pub fn are_from_different_files(a: &Attributes, b: &Attributes) -> bool {
    a.get(FILE_DIGEST).zip(b.get(FILE_DIGEST)).is_some_and(|(a, b)| a != b)
}

/// Whether the duplicate state in `values` describes a whole video or document.
pub(super) fn describes_file(values: &Values) -> bool {
    let state = DuplicateState::decode(values::decode_attributes(values, DUPLICATES).payload).unwrap_or_default();
    state
        .membership
        .is_some_and(|membership| !membership.file_group_id.is_empty())
}

/// Removes the duplicate state from the `new` values of a part, if its file has been edited since the `old` values.
pub(super) fn drop_if_file_changed(old: &Values, new: &mut Values) {
    let file = |values| values::decode_attributes(values, FILE_ATTRIBUTES).attributes;
    if describes_file(new) && are_from_different_files(&file(old), &file(new)) {
        new.remove(&DUPLICATES);
    }
}
