//! Checks the images of an upsert against a *blocklist*, the collection in their `check_against`.
//!
//! The check runs before the Raft proposal, so no byte of a rejected image reaches a disk. It looks at the file alone,
//! because an uploader could choose the embeddings and the file metadata that come with it.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values;
use omma_common::error::{ApiError, Reason};
use omma_proto::attributes::string;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::{CheckResult, CheckVerdict, DuplicatesOfImage, NewImage};
use omma_proto_internal::v1::{GroupRequestHeader, UpsertRecord};
use tonic::Code;

use super::shard_api::ApiResult;
use crate::cluster::remote_collection::Requester;
use crate::sources::duplicates::{DuplicateFinder, is_animation, shows_same_picture};
use crate::sources::on_write::RecordBuilder;

/// The blocklists of an upsert, by the name in `check_against`.
pub(super) type Blocklists = BTreeMap<String, GroupRequestHeader>;

const UNSEEN_PARTS: &str = "not all of its frames, pages or parts can be compared";
const UNSEEN_BLOCKLIST_IMAGES: &str = "some images there have no usable thumbnail or embedding";

/// The check that a client has requested for one image.
pub(super) struct Check {
    blocklist: String,
    /// Empty if an image that does not pass is rejected.
    flag_attribute: String,
    content: Bytes,
    /// Whether the client says that the original file is an animation. It sends one frame if the file is too large.
    stands_for_animation: bool,
}

impl Check {
    pub(super) fn from_image(image: &NewImage) -> Option<Self> {
        if image.check_against.is_empty() {
            return None;
        }
        let content = match &image.data {
            Some(Data::Content(content)) => content.clone(),
            // The coordinator rejects a check without a file, and so would the decoder.
            _ => Bytes::new(),
        };
        Some(Self {
            blocklist: image.check_against.clone(),
            flag_attribute: image.flag_attribute.clone(),
            content,
            stands_for_animation: is_animation(&image.file_attributes),
        })
    }

    /// Returns `record` with the result of the check, or an error if the record must not be stored.
    pub(super) async fn run(
        self,
        builder: &RecordBuilder<'_>,
        blocklists: &Blocklists,
        record: UpsertRecord,
    ) -> ApiResult<UpsertRecord> {
        let search = builder.deadline.run("the check", self.search(builder, blocklists));
        match search.await.flatten() {
            Ok((found, cause)) => self.enforce(judge(found), cause, record),
            // The client would conclude that the collection to which it writes is gone.
            Err(error) if error.reason.code() == Code::NotFound => Err(self.incomplete_error(&error.message)),
            Err(error) => Err(error),
        }
    }

    /// Returns the file's duplicates in the blocklist, and the cause to report if they are incomplete.
    async fn search(
        &self,
        builder: &RecordBuilder<'_>,
        blocklists: &Blocklists,
    ) -> ApiResult<(DuplicatesOfImage, &'static str)> {
        let missing = || {
            ApiError::new(
                Reason::Internal,
                "the request does not describe the collection to check",
            )
        };
        let header = blocklists.get(&self.blocklist).ok_or_else(missing)?;
        let requester = Requester::Client {
            client: builder.flow.tenant,
        };
        let finder = DuplicateFinder::new(builder.node, header.clone(), requester, builder.deadline)?;

        let mut file = finder
            .find_duplicates_of_file(self.content.clone(), builder.flow)
            .await?;
        if !file.found.duplicates.iter().any(shows_same_picture) {
            Box::pin(finder.add_pasted_copies(&mut file, builder.flow)).await?;
        }
        if file.has_unseen_parts || (self.stands_for_animation && !file.is_animation) {
            file.found.incomplete = true;
            return Ok((file.found, UNSEEN_PARTS));
        }
        Ok((file.found, UNSEEN_BLOCKLIST_IMAGES))
    }

    /// Rejects or flags a record that has not passed. `cause` says why the check is incomplete, if it is.
    fn enforce(&self, result: CheckResult, cause: &str, mut record: UpsertRecord) -> ApiResult<UpsertRecord> {
        if !self.flag_attribute.is_empty() {
            let mut attributes = values::decode_attributes(&record.values, ATTRIBUTES).attributes;
            match result.verdict() {
                CheckVerdict::Passed => attributes.remove(&self.flag_attribute),
                CheckVerdict::Matched => attributes.insert(self.flag_attribute.clone(), string("matched")),
                _ => attributes.insert(self.flag_attribute.clone(), string("incomplete")),
            };
            let value = values::encode_attributes(attributes, Bytes::new());
            record.values.insert(ATTRIBUTES, value);
        } else if let Some(closest) = result.matches.first() {
            let message = format!(
                "the image was not stored, because it matches {:?} in the collection {:?}",
                closest.id, self.blocklist
            );
            return Err(ApiError::new(Reason::ImageBlocked, message).with_metadata("match_id", &closest.id));
        } else if result.verdict() != CheckVerdict::Passed {
            return Err(self.incomplete_error(&format!("{cause}; set flag_attribute to store such images for review")));
        }

        record.check = Some(result);
        Ok(record)
    }

    fn incomplete_error(&self, cause: &str) -> ApiError {
        let blocklist = &self.blocklist;
        let message = format!(
            "the image was not stored, because it cannot be checked against the collection {blocklist:?}: {cause}"
        );
        ApiError::new(Reason::CheckIncomplete, message)
    }
}

/// Whether `error` is the rejection of an image by its check.
pub(super) fn is_rejection(error: &ApiError) -> bool {
    matches!(error.reason, Reason::ImageBlocked | Reason::CheckIncomplete)
}

fn judge(found: DuplicatesOfImage) -> CheckResult {
    let matches: Vec<_> = found.duplicates.into_iter().filter(shows_same_picture).collect();
    let verdict = if !matches.is_empty() {
        CheckVerdict::Matched
    } else if found.incomplete {
        CheckVerdict::Incomplete
    } else {
        CheckVerdict::Passed
    };
    CheckResult {
        verdict: verdict.into(),
        matches,
    }
}
