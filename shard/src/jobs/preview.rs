//! Shows images as the unfinished updates and deletions by filter will leave them.
//!
//! A client that copies an image's attributes to another ID, or brings back a missing image, creates a new image, which
//! earlier jobs skip. What it has read must therefore include these jobs already.

use omma_cluster::duplicates::hidden::mentions_hidden;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::inheritance::ImageBeforeWrite;
use omma_cluster::schema::update::apply_update;
use omma_cluster::schema::values;
use omma_cluster::uid::CollectionUid;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_engine::StateError;
use omma_engine::images::{ImageState, ReadSnapshot, last_job_id, schema_of};
use omma_index::attributes::matches;
use omma_proto_internal::v1::{GroupImage, StoredRecord};

use super::filter_job::FilterJob;
use super::later_writes::unfinished_jobs;
use crate::node::Node;

/// The unfinished jobs of one collection, oldest first.
#[derive(Default)]
pub(crate) struct JobPreview {
    jobs: Vec<FilterJob>,
}

impl JobPreview {
    pub(crate) async fn new(
        node: &Node,
        state: &ImageState,
        uid: CollectionUid,
        deadline: Deadline,
    ) -> Result<Self, ApiError> {
        let last_id = state.collection(uid).as_deref().map_or(0, last_job_id);
        let entries = unfinished_jobs(node, uid, last_id, deadline).await?;
        let mut jobs = entries.iter().map(FilterJob::decode).collect::<Result<Vec<_>, _>>()?;
        // Whether such a job selects an image depends on the other shard groups.
        jobs.retain(|job| !mentions_hidden(&job.filter));
        Ok(Self { jobs })
    }

    /// Applies the jobs to `image`, which was read from `snapshot` with `fields`. Returns `None` if one deletes it. The
    /// etag remains that of the stored image.
    pub(crate) fn apply(
        &self,
        snapshot: &ReadSnapshot,
        mut image: GroupImage,
        fields: &[FieldId],
    ) -> Result<Option<GroupImage>, StateError> {
        if self.jobs.is_empty() {
            return Ok(Some(image));
        }
        let Some((last_job_id, mut values)) = snapshot.find_job_input(&image.id)? else {
            return Ok(Some(image));
        };

        let schema = schema_of(snapshot.collection());
        for job in self.jobs.iter().filter(|job| job.id > last_job_id) {
            if !matches(&job.filter, &image.id, &values::filterable_attributes(schema, &values)) {
                continue;
            }
            let Some(update) = &job.update else { return Ok(None) };
            let old = ImageBeforeWrite {
                record: &StoredRecord::default(),
                values: &values,
            };
            // The job skips an image that would exceed the limits.
            if let Ok(updated) = apply_update(old, update, job.limits.unwrap_or_default()) {
                values = updated;
            }
        }

        if fields.contains(&ATTRIBUTES) {
            image.values.remove(&ATTRIBUTES);
            image.values.extend(values.remove_entry(&ATTRIBUTES));
        }
        Ok(Some(image))
    }
}
