//! Estimates the CPU cost of a request for the fair scheduler, from the number of images that the request reads.

use std::any::Any;

use omma_common::limits::DEFAULT_K;
use omma_proto::v1 as pb;

/// Reading, merging and encoding this many images costs about as much CPU time as serving a small request.
const IMAGES_PER_PERMIT: usize = 128;

/// Returns how many scheduler permits a request takes: at least one. The request need not be valid.
pub(super) fn scheduler_permits(request: &dyn Any) -> usize {
    requested_images(request).div_ceil(IMAGES_PER_PERMIT).max(1)
}

/// Returns the number of images that a request asks for. Returns 0 for other requests, and for the default size of a
/// listing or a recommendation.
fn requested_images(request: &dyn Any) -> usize {
    if let Some(search) = request.downcast_ref::<pb::SearchRequest>() {
        search.query.as_ref().map_or(0, requested_hits)
    } else if let Some(batch) = request.downcast_ref::<pb::BatchSearchRequest>() {
        batch.queries.iter().map(requested_hits).fold(0, usize::saturating_add)
    } else if let Some(recommend) = request.downcast_ref::<pb::RecommendRequest>() {
        recommend.k as usize
    } else if let Some(list) = request.downcast_ref::<pb::ListImagesRequest>() {
        usize::try_from(list.page_size).unwrap_or(0)
    } else if let Some(batch) = request.downcast_ref::<pb::BatchGetImagesRequest>() {
        batch.ids.len()
    } else {
        0
    }
}

fn requested_hits(query: &pb::Query) -> usize {
    let k = if query.k == 0 { DEFAULT_K } else { query.k };
    k as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(k: u32) -> pb::Query {
        pb::Query {
            k,
            ..Default::default()
        }
    }

    fn search(k: u32) -> pb::SearchRequest {
        pb::SearchRequest {
            query: Some(query(k)),
            ..Default::default()
        }
    }

    fn batch_search(query_count: usize, k: u32) -> pb::BatchSearchRequest {
        pb::BatchSearchRequest {
            queries: vec![query(k); query_count],
            ..Default::default()
        }
    }

    fn list(page_size: i32) -> pb::ListImagesRequest {
        pb::ListImagesRequest {
            page_size,
            ..Default::default()
        }
    }

    #[test]
    fn small_and_invalid_requests_take_one_permit() {
        assert_eq!(scheduler_permits(&search(0)), 1);
        assert_eq!(scheduler_permits(&search(128)), 1);
        assert_eq!(scheduler_permits(&pb::SearchRequest::default()), 1);
        assert_eq!(scheduler_permits(&list(-1)), 1);
        assert_eq!(scheduler_permits(&pb::UpsertImagesRequest::default()), 1);
    }

    #[test]
    fn reads_of_many_images_take_more_permits() {
        let recommend = pb::RecommendRequest {
            k: 1_000,
            ..Default::default()
        };
        let batch_get = pb::BatchGetImagesRequest {
            ids: vec![String::new(); 1_000],
            ..Default::default()
        };

        assert_eq!(scheduler_permits(&search(129)), 2);
        assert_eq!(scheduler_permits(&search(1_000)), 8);
        assert_eq!(scheduler_permits(&batch_search(10, 100)), 8);
        assert_eq!(scheduler_permits(&batch_search(64, 0)), 5);
        assert_eq!(scheduler_permits(&recommend), 8);
        assert_eq!(scheduler_permits(&list(1_000)), 8);
        assert_eq!(scheduler_permits(&batch_get), 8);
    }
}
