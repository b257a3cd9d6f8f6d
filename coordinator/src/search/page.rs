//! Makes a page of hits: adds their thumbnails, keeps those that fit into the answer, and says where the search goes
//! on.

use std::collections::HashMap;

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::schema::built_in::THUMBNAIL;
use omma_common::schema::image::scalars;
use omma_common::schema::values::{Values, own_and_file};
use omma_proto::v1 as pb;

use super::{Options, PageToken};
use crate::reads::{get, pages};
use crate::router::GroupReader;

/// A hit, with what later pages must know of it.
#[derive(Debug, Clone)]
pub(super) struct PageHit {
    pub(super) hit: pb::Hit,
    /// See `GroupHit.collapsed_by`.
    pub(super) collapsed_by: Bytes,
    /// Its attributes and fields. They are only decoded if it fits on the page.
    pub(super) values: Values,
}

/// What a plan has found.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(super) hits: Vec<PageHit>,
    /// There are as many hits as were wanted, so more may follow.
    pub(super) is_full: bool,
    /// See [`super::Plan::rejection`].
    pub(crate) rejection: Option<ApiError>,
    /// All else.
    pub(super) response: pb::SearchResponse,
}

impl Found {
    /// The page at `token`, with the first hits that fit into `room` bytes, which it lessens.
    pub(crate) async fn page(
        self,
        reader: GroupReader<'_>,
        options: Options<'_>,
        token: PageToken,
        room: &mut usize,
    ) -> Result<pb::SearchResponse, ApiError> {
        let Self {
            mut hits,
            is_full,
            rejection,
            response,
        } = self;
        let mut bytes = 0;
        let mut fitting = 0;
        rejection.map_or(Ok(()), Err)?;
        for some in hits.chunks_mut(get::LARGE_AT_ONCE) {
            // Read only now: each group has sent many candidates that are no hits.
            if options.include_thumbnail && bytes < *room {
                Box::pin(add_thumbnails(reader, some)).await?;
            }
            for PageHit { hit, values, .. } in some {
                if bytes > *room {
                    break;
                }
                bytes += pages::reserve_overhead(reader.context, values)?;
                let (own, file) = own_and_file(values);
                [hit.attributes, hit.file_attributes, hit.fields] =
                    [own, file, scalars(reader.collection.schema(), values)].map(|all| options.select_attributes(all));
                bytes += pages::bytes_of(hit);
                fitting += usize::from(bytes <= *room);
            }
        }
        *room = room.saturating_sub(bytes);
        let truncated = fitting < hits.len();
        hits.truncate(fitting);
        let next_page_token = if is_full || truncated {
            token.after(&hits)
        } else {
            String::new()
        };
        Ok(pb::SearchResponse {
            hits: hits.into_iter().map(|one| one.hit).collect(),
            next_page_token,
            truncated,
            ..response
        })
    }
}

async fn add_thumbnails(reader: GroupReader<'_>, hits: &mut [PageHit]) -> Result<(), ApiError> {
    let ids: Vec<_> = hits.iter().map(|one| one.hit.id.clone()).collect();
    let images = get::images(reader, &ids, &[THUMBNAIL]).await?.into_iter();
    let mut thumbnails: HashMap<_, _> = images
        .filter_map(|mut image| Some((image.id, image.values.remove(&THUMBNAIL)?)))
        .collect();
    for PageHit { hit, .. } in hits {
        hit.thumbnail = thumbnails.remove(&hit.id).unwrap_or_default().into();
    }
    Ok(())
}
