//! What a caller is told of one record of a put. Pure.

use omma_common::error::{ApiError, Reason};
use omma_common::schema::Schema;
use omma_proto::internal::v1::{GroupRequestHeader, ImageOutcome, RecordProblem, UpsertRecord};
use omma_proto::v1::WriteResult;

/// The result of a record with this `effect`, which is part of `outcome`.
pub(super) fn result(
    header: &GroupRequestHeader,
    record: &UpsertRecord,
    effect: i32,
    outcome: &ImageOutcome,
) -> WriteResult {
    let id = record.id.clone();
    let remark = outcome.remarks.get(&record.id).cloned().unwrap_or_default();
    if effect == 0 {
        return failure(id, &error(record, remark.problem()));
    }
    let found = outcome
        .duplicates
        .iter()
        .find(|found| found.id == id)
        .cloned()
        .unwrap_or_default();
    let dropped = remark
        .dropped_field_ids
        .iter()
        .filter_map(|id| Schema::from(header).get(*id));
    WriteResult {
        id,
        effect,
        error: None,
        duplicates: found.duplicates,
        duplicates_incomplete: found.incomplete,
        dropped_fields: dropped.map(|field| field.name.clone()).collect(),
    }
}

pub(super) fn failure(id: String, error: &ApiError) -> WriteResult {
    WriteResult {
        id,
        error: Some(error.to_rpc_status()),
        ..WriteResult::default()
    }
}

fn error(record: &UpsertRecord, problem: RecordProblem) -> ApiError {
    let too_many = |things: &str, flag: &str| {
        let problem = format!("would give the image more {things} than --{flag} allows: remove some");
        ApiError::field("set", problem).with("limit_name", flag)
    };
    match problem {
        RecordProblem::Unspecified if record.expected_etag.is_none() => ApiError::new(
            Reason::ImageNotFound,
            format!("there is no image {:?} to update", record.id),
        ),
        RecordProblem::Unspecified => ApiError::new(
            Reason::ImageChanged,
            "another client has stored, changed or deleted the image: read it again",
        ),
        RecordProblem::ConditionNotMet => {
            ApiError::new(Reason::ConditionNotMet, "the image does not satisfy the condition")
        }
        RecordProblem::HasContent => ApiError::new(
            Reason::ImageHasContent,
            "the image was stored as a picture, and would lose its thumbnail and all else that came from that: change \
             attributes with UpdateAttributes, and supplied embeddings with update_mask, or else set drop_content",
        ),
        RecordProblem::NoContent => ApiError::field("file_attributes", "need an image that was stored as a picture"),
        RecordProblem::TooManyAttributes => too_many("attributes", "max-attributes"),
        RecordProblem::TooManyBytes => too_many("bytes of attributes", "max-attribute-bytes"),
        RecordProblem::TooManyStrings => too_many("strings in its lists", "max-list-strings"),
    }
}
