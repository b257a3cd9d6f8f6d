//! The last stage of a job: reads all matches of a collection to find their components, and then stores the groups of one batch of
//! these at a time. It works in small pieces, each of which can be tried again. Another node begins anew, and comes to the same result.

use std::mem::take;

use bytes::Bytes;
use omma_common::duplicates::state::{GROUP, MATCHED};
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{any_of, exists};
use omma_proto::internal::v1::{Group, ListGroupRequest};

use super::Finder;
use super::batch::{Batch, FIELDS, PAGE, entries, read_last};
use super::components::{Components, Members};
use super::grouping::Entry;
use crate::runtime::blocking;

/// Memory of a batch, unless one component takes more.
const BATCH_BYTES: usize = 8 << 20;

/// How far the grouping of one collection is.
#[derive(Default)]
pub(crate) struct Regrouping {
    stage: Stage,
    components: Components,
}

#[derive(Default)]
enum Stage {
    #[default]
    New,
    /// Lists the images that have matches or a group: in the last of these shard groups, after this sort key.
    Listing(Vec<Group>, Bytes),
    /// Reads those that are only named by others.
    Reading(Vec<String>),
    /// The batches that follow, and the current one. The largest comes last, so that the others are done even if it does not fit.
    Grouping(Vec<Members>, Box<Batch>),
    Done,
}

impl Regrouping {
    pub(crate) fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// Fails unless as much memory is free as the work has taken, or is about to. So it leaves about half to others.
    pub(crate) fn check_memory(&self, finder: &Finder<'_>) -> Result<(), ApiError> {
        let bytes = if let Stage::Grouping(_, batch) = &self.stage {
            batch.bytes()
        } else {
            self.components.bytes()
        };
        let config = &finder.collection.node.config;
        config.images.memory.check_for_job(bytes).map_err(|why| {
            let problem = format!(
                "the node {} has too little memory to form the groups ({why}): give it more, or divide the collection",
                config.advertise
            );
            ApiError::new(Reason::MemoryFull, problem)
        })
    }

    /// Does the next piece of the work. After an error, that piece is still to do.
    pub(crate) async fn advance(&mut self, finder: &Finder<'_>) -> Result<(), ApiError> {
        let Self { stage, components } = self;
        let now = finder.collection.groups();
        match stage {
            Stage::New => *stage = Stage::Listing(now.into_iter().cloned().collect(), Bytes::new()),
            Stage::Listing(groups, after) if let Some(old) = groups.last() => {
                // Its images may have moved to a group that is listed already.
                let Some(group) = now
                    .iter()
                    .find(|group| (group.group_id, &group.slots) == (old.group_id, &old.slots))
                else {
                    *stage = Stage::New;
                    return Ok(());
                };
                let filter = Some(any_of([MATCHED, GROUP].map(exists)));
                let count = 4 * PAGE as u32;
                let request = ListGroupRequest {
                    filter,
                    count,
                    field_ids: FIELDS.into(),
                    after: after.clone(),
                    ..Default::default()
                };
                let page = finder.collection.list(group, request).await?;
                let next = page
                    .images
                    .last()
                    .filter(|_| page.more)
                    .map(|last| last.sort_key.clone());
                let images = page.images.into_iter().filter_map(|listed| listed.image).collect();
                add(components, entries(finder, images).await?).await;
                groups.pop_if(|_| next.is_none());
                *after = next.unwrap_or_default();
            }
            Stage::Listing(..) if let Some(id) = components.crowds.last() => {
                finder
                    .unmatched_twins(id)
                    .await?
                    .iter()
                    .for_each(|twin| components.name(twin));
                components.crowds.pop();
            }
            Stage::Listing(..) => {
                let all = take(components);
                (*stage, *components) = blocking(move || (Stage::Reading(all.only_named()), all)).await;
            }
            Stage::Reading(ids) if !ids.is_empty() => add(components, read_last(finder, ids).await?).await,
            Stage::Reading(_) => {
                let all = take(components);
                *stage = Stage::Grouping(blocking(move || all.into_batches(BATCH_BYTES)).await, Box::default());
            }
            Stage::Grouping(_, batch) if !batch.is_done() => batch.advance(finder).await?,
            Stage::Grouping(following, batch) => match following.pop() {
                Some(next) => **batch = Batch::new(next),
                None => *stage = Stage::Done,
            },
            Stage::Done => {}
        }
        Ok(())
    }
}

async fn add(components: &mut Components, images: Vec<Entry>) {
    let mut all = take(components);
    *components = blocking(move || {
        images.iter().for_each(|image| all.add(image));
        all
    })
    .await;
}
