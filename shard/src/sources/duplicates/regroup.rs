//! The grouping phase of a duplicate detection job.
//!
//! The preceding search phase has stored each image's *matches*, the other images that it found to be related. This
//! phase reads all matches from all shard groups (the partitions of the collection) to find the connected components.
//! It then forms and stores the duplicate groups for one batch of components at a time.
//!
//! The work is divided into small steps that can be retried. After a failover, the new node starts over and reaches the
//! same result.

use std::mem::take;

use bytes::Bytes;
use omma_cluster::duplicates::state::{GROUP_ATTRIBUTE, HAS_MATCHES_ATTRIBUTE};
use omma_cluster::file_parts::parts_of;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{any_of, exists};
use omma_common::ids::file_of;
use omma_proto_internal::v1::{Group, GroupImage, ListGroupRequest};
use omma_server::threads::blocking;

use super::DuplicateFinder;
use super::batch::{GROUPING_FIELDS, PAGE_SIZE, RegroupBatch, load_matched_images, read_last_page};
use super::components::{BatchPlan, Components};
use super::grouping::MatchedImage;

/// The memory limit of a batch. A single component may exceed it.
const MAX_BATCH_BYTES: usize = 8 << 20;
/// The number of images in one page of the listing stage.
const LIST_PAGE_SIZE: u32 = 4 * PAGE_SIZE as u32;

/// The progress of the grouping phase for one collection.
#[derive(Default)]
pub(crate) struct Regrouping {
    stage: Stage,
    components: Components,
}

#[derive(Default)]
enum Stage {
    #[default]
    New,
    /// Lists the images that have matches or belong to a duplicate group. Holds the remaining shard groups, which are
    /// listed from last to first, and the pagination cursor within the current one (empty for its first page).
    Listing(Vec<Group>, Bytes),
    /// Reads the images that the listing did not return, but that the matches of other images refer to. Holds their
    /// IDs, which are consumed from the end, one page at a time.
    Reading(Vec<String>),
    /// Reads all frames or pages of the files that may have a copy, including those without a match. Holds the IDs of
    /// the remaining files.
    ReadingFiles(Vec<String>),
    /// Forms the groups. Holds the remaining batches and the current one. The largest batch runs last, so that the
    /// others complete even if it does not fit into memory.
    Grouping(Vec<BatchPlan>, Box<RegroupBatch>),
    Done,
}

impl Regrouping {
    pub(crate) fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// Checks that the node still has at least as much free memory as the job is estimated to use. The job can thus
    /// take only about half of the memory that would be free without it.
    pub(crate) fn check_memory(&self, finder: &DuplicateFinder<'_>) -> Result<(), ApiError> {
        let bytes = if let Stage::Grouping(_, batch) = &self.stage {
            batch.bytes()
        } else {
            self.components.bytes()
        };
        let config = &finder.node.config;
        config.images.memory.check_room_for_job(bytes).map_err(|error| {
            let problem = format!(
                "the node {} has too little memory to form the groups ({error}): add memory, or split the collection",
                config.advertise
            );
            ApiError::new(Reason::MemoryFull, problem)
        })
    }

    /// Performs the next step. A step that fails can be retried.
    pub(crate) async fn advance(&mut self, finder: &DuplicateFinder<'_>) -> Result<(), ApiError> {
        let Self { stage, components } = self;
        let current_groups = finder.collection.groups();
        match stage {
            Stage::New => *stage = Stage::Listing(current_groups.into_iter().cloned().collect(), Bytes::new()),
            Stage::Listing(groups, after) if let Some(group_at_start) = groups.last() => {
                // Start over if resharding has changed the group's hash slots. Its images may have moved to a shard
                // group that was already listed.
                let Some(group) = current_groups
                    .iter()
                    .find(|group| (group.group_id, &group.slots) == (group_at_start.group_id, &group_at_start.slots))
                else {
                    *stage = Stage::New;
                    return Ok(());
                };

                let filter = Some(any_of([HAS_MATCHES_ATTRIBUTE, GROUP_ATTRIBUTE].map(exists)));
                let request = ListGroupRequest {
                    filter,
                    count: LIST_PAGE_SIZE,
                    field_ids: GROUPING_FIELDS.into(),
                    after: after.clone(),
                    ..Default::default()
                };
                let (images, next_cursor) = list_page(finder, group, request).await?;
                add_images(components, load_matched_images(finder, images).await?).await;
                if next_cursor.is_none() {
                    groups.pop();
                }
                *after = next_cursor.unwrap_or_default();
            }
            // All shard groups are listed. An image stores a limited number of matches, so if it has very many exact
            // copies, some of them may appear in no match. Search for those copies.
            Stage::Listing(..) if let Some(id) = components.heavily_copied_ids.last() => {
                for copy_id in finder.find_unmatched_copies(id).await? {
                    components.add_reference(&copy_id);
                }
                components.heavily_copied_ids.pop();
            }
            Stage::Listing(..) => {
                let owned_components = take(components);
                (*stage, *components) =
                    blocking(move || (Stage::Reading(owned_components.missing_ids()), owned_components)).await;
            }
            Stage::Reading(ids) if !ids.is_empty() => add_images(components, read_last_page(finder, ids).await?).await,
            Stage::Reading(_) => *stage = Stage::ReadingFiles(components.files.select()),
            Stage::ReadingFiles(files) if let Some(file) = files.last() => {
                add_parts(components, finder, file).await?;
                files.pop();
            }
            Stage::ReadingFiles(_) => {
                let owned_components = take(components);
                *stage = Stage::Grouping(
                    blocking(move || owned_components.into_batches(MAX_BATCH_BYTES)).await,
                    Box::default(),
                );
            }
            Stage::Grouping(_, batch) if !batch.is_done() => batch.advance(finder).await?,
            Stage::Grouping(remaining_batches, batch) => match remaining_batches.pop() {
                Some(next_batch) => **batch = RegroupBatch::new(next_batch),
                None => *stage = Stage::Done,
            },
            Stage::Done => {}
        }
        Ok(())
    }
}

/// Returns one page of a shard group's images, and the cursor of the next page if there is one.
async fn list_page(
    finder: &DuplicateFinder<'_>,
    group: &Group,
    request: ListGroupRequest,
) -> Result<(Vec<GroupImage>, Option<Bytes>), ApiError> {
    let page = finder.collection.list(group, request).await?;
    let last_entry = page.images.last().filter(|_| page.has_more);
    let next_cursor = last_entry.map(|entry| entry.sort_key.clone());
    let images = page.images.into_iter().filter_map(|entry| entry.image);
    Ok((images.collect(), next_cursor))
}

/// Adds all frames or pages of `file` to `components`.
async fn add_parts(components: &mut Components, finder: &DuplicateFinder<'_>, file: &str) -> Result<(), ApiError> {
    for group in finder.collection.groups() {
        let mut cursor = Some(Bytes::new());
        while let Some(after) = cursor {
            let request = ListGroupRequest {
                filter: Some(parts_of(file)),
                id_prefix: file.to_owned(),
                count: LIST_PAGE_SIZE,
                field_ids: GROUPING_FIELDS.into(),
                after,
                ..Default::default()
            };
            let (mut images, next_cursor) = list_page(finder, group, request).await?;
            images.retain(|image| file_of(&image.id) == file);
            add_images(components, load_matched_images(finder, images).await?).await;
            cursor = next_cursor;
        }
    }
    Ok(())
}

/// Adds `images` to `components` on a blocking thread.
async fn add_images(components: &mut Components, images: Vec<MatchedImage>) {
    let mut owned_components = take(components);
    *components = blocking(move || {
        for image in &images {
            owned_components.add(image);
        }
        owned_components
    })
    .await;
}
