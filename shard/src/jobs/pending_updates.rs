//! Tells whether an unfinished update by filter may still change an attribute of an image.

use omma_cluster::schema::values::filterable_attributes;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_engine::images::Document;
use omma_index::attributes::matches;
use omma_metadata::jobs::{has_ended, has_filter};
use omma_proto::v1::AttributeUpdate;
use omma_proto_internal::v1::{JobEntry, Metadata, StoredSchema};

use super::filter_job::FilterJob;

/// A collection's unfinished updates by filter, up to the last one that sets or removes a certain attribute. The
/// earlier ones matter too, because their changes can make a later one select an image.
pub(crate) struct PendingUpdates {
    jobs: Vec<FilterJob>,
}

impl PendingUpdates {
    pub(crate) fn of_attribute(metadata: &Metadata, uid: CollectionUid, attribute: &str) -> Self {
        let is_unfinished = |job: &&JobEntry| job.uid() == uid && has_filter(job) && !has_ended(job);
        let entries = metadata.jobs.iter().filter(is_unfinished);
        let mut jobs: Vec<_> = entries.filter_map(|job| FilterJob::decode(job).ok()).collect();
        jobs.retain(|job| !job.is_deletion());

        let changes_attribute = |update: &AttributeUpdate| {
            update.remove_others
                || update.set.contains_key(attribute)
                || update.remove.iter().any(|name| name == attribute)
        };
        let last = jobs
            .iter()
            .rposition(|job| job.update.as_ref().is_some_and(changes_attribute));
        jobs.truncate(last.map_or(0, |position| position + 1));
        Self { jobs }
    }

    /// Whether one of the updates has yet to reach `image`, and selects it. `image` must have its filterable values.
    pub(crate) fn select(&self, schema: &StoredSchema, image: &Document) -> bool {
        let first_ahead = self.jobs.partition_point(|job| job.id <= image.record.last_job_id);
        let jobs = &self.jobs[first_ahead..];
        if jobs.is_empty() {
            return false;
        }

        let attributes = filterable_attributes(schema, &image.values);
        jobs.iter()
            .any(|job| matches(&job.filter, &image.record.id, &attributes))
    }
}

#[cfg(test)]
mod tests {
    use omma_common::filter;
    use omma_proto::v1::JobState;
    use omma_proto_internal::v1::job_entry::Work;
    use omma_proto_internal::v1::{MatchingUpdate, StoredRecord};
    use prost::Message;

    use super::*;

    /// A job that removes `attribute` from the image `image_id`.
    fn removal(id: u64, state: JobState, attribute: &str, image_id: &str) -> JobEntry {
        let update = AttributeUpdate {
            remove: vec![attribute.into()],
            condition: Some(filter::begins_with(omma_common::attribute_keys::ID_ATTRIBUTE, image_id)),
            ..AttributeUpdate::default()
        };
        let work = MatchingUpdate {
            update: Some(update),
            ..MatchingUpdate::default()
        };
        JobEntry {
            id,
            collection_uid: 1,
            state: state.into(),
            work: Some(Work::UpdateMatching(work.encode_to_vec().into())),
            ..JobEntry::default()
        }
    }

    #[test]
    fn only_images_that_an_update_has_yet_to_change_are_selected() {
        let metadata = Metadata {
            jobs: vec![
                removal(1, JobState::Cancelled, "until", "canceled"),
                removal(2, JobState::Paused, "tag", "earlier"),
                removal(3, JobState::Queued, "until", "extended"),
                removal(4, JobState::Queued, "tag", "later"),
            ]
            .into(),
            ..Metadata::default()
        };
        let is_selected = |attribute, id: &str, last_job_id| {
            let record = StoredRecord {
                id: id.into(),
                last_job_id,
                ..StoredRecord::default()
            };
            let image = Document {
                record,
                ..Document::default()
            };
            PendingUpdates::of_attribute(&metadata, CollectionUid(1), attribute)
                .select(&StoredSchema::default(), &image)
        };

        assert!(is_selected("until", "extended", 2));
        assert!(is_selected("until", "earlier", 0));
        assert!(!is_selected("until", "extended", 3), "the image is past the job");
        for id in ["canceled", "later", "other"] {
            assert!(!is_selected("until", id, 0), "{id}");
        }
        assert!(!is_selected("other", "extended", 0));
    }
}
