//! The reads of images. Their cost depends on the number of images, and the slow-query log summarizes them.

use omma_common::error::ApiError;
use omma_common::limits::DEFAULT_K;
use omma_proto::v1 as pb;
use omma_validate as validate;
use omma_validate::Limits;

use super::{Description, PublicRequest};
use crate::access::SMALL_REQUEST_COST;
use crate::api::rpc::query_summary::QuerySummary;

/// Reading, merging and encoding this many images costs about as much CPU time as serving a small request.
const IMAGES_PER_SMALL_REQUEST: usize = 128;

impl PublicRequest for pb::SearchRequest {
    fn cost(&self) -> usize {
        cost_of_images(self.query.as_ref().map_or(0, requested_hits))
    }

    fn describe(&self) -> Description<'_> {
        let counts = [
            ("include_thumbnail", self.include_thumbnail.into()),
            ("page_token_bytes", self.page_token.len()),
        ];
        describe_search("Search", &counts, self.query.as_ref())
    }
}

impl PublicRequest for pb::BatchSearchRequest {
    fn cost(&self) -> usize {
        cost_of_images(self.queries.iter().map(requested_hits).fold(0, usize::saturating_add))
    }

    fn describe(&self) -> Description<'_> {
        let counts = [
            ("queries", self.queries.len()),
            ("include_thumbnail", self.include_thumbnail.into()),
        ];
        describe_search("BatchSearch", &counts, self.queries.first())
    }

    fn check_batch_size(&self, limits: &Limits) -> Result<(), ApiError> {
        validate::query_count(self.queries.len(), limits)
    }
}

impl PublicRequest for pb::RecommendRequest {
    fn cost(&self) -> usize {
        cost_of_images(self.k as usize)
    }

    fn describe(&self) -> Description<'_> {
        let counts = [
            ("likes", self.likes.len()),
            ("dislikes", self.dislikes.len()),
            ("k", self.k as usize),
        ];
        Description::Query(QuerySummary::new("Recommend", &counts, self.filter.as_ref()))
    }
}

impl PublicRequest for pb::ListImagesRequest {
    fn cost(&self) -> usize {
        cost_of_images(usize::try_from(self.page_size).unwrap_or(0))
    }

    fn describe(&self) -> Description<'_> {
        let counts = [
            ("page_size", self.page_size.max(0) as usize),
            ("order", self.order.is_some().into()),
            ("include_thumbnail", self.include_thumbnail.into()),
            ("include_embeddings", self.include_embeddings.into()),
        ];
        Description::Query(QuerySummary::new("ListImages", &counts, self.filter.as_ref()))
    }
}

impl PublicRequest for pb::CountImagesRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        let counts = [("attributes", self.attributes.len())];
        Description::Query(QuerySummary::new("CountImages", &counts, self.filter.as_ref()))
    }
}

impl PublicRequest for pb::SearchDuplicatesRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        let counts = [("image_bytes", self.image.len())];
        Description::Query(QuerySummary::new("SearchDuplicates", &counts, None))
    }
}

impl PublicRequest for pb::EmbedRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        Description::Query(QuerySummary::new("Embed", &[("inputs", self.inputs.len())], None))
    }

    fn check_batch_size(&self, limits: &Limits) -> Result<(), ApiError> {
        validate::list_length("inputs", self.inputs.len(), "max-queries", limits.max_queries)
    }
}

impl PublicRequest for pb::BatchGetImagesRequest {
    fn cost(&self) -> usize {
        cost_of_images(self.ids.len())
    }

    fn describe(&self) -> Description<'_> {
        Description::Query(QuerySummary::new("BatchGetImages", &[("ids", self.ids.len())], None))
    }
}

impl PublicRequest for pb::GetImageRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        Description::Query(QuerySummary::new("GetImage", &[], None))
    }
}

fn describe_search(rpc: &'static str, counts: &[(&str, usize)], query: Option<&pb::Query>) -> Description<'static> {
    match query {
        Some(query) => Description::Query(QuerySummary::for_search(rpc, counts, query)),
        None => Description::None,
    }
}

/// Returns the cost of a request for `count` images. A count of 0 stands for a default size, which is small.
fn cost_of_images(count: usize) -> usize {
    count.div_ceil(IMAGES_PER_SMALL_REQUEST).max(SMALL_REQUEST_COST)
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
        assert_eq!(search(0).cost(), 1);
        assert_eq!(search(128).cost(), 1);
        assert_eq!(pb::SearchRequest::default().cost(), 1);
        assert_eq!(list(-1).cost(), 1);
        assert_eq!(pb::UpsertImagesRequest::default().cost(), 1);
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

        assert_eq!(search(129).cost(), 2);
        assert_eq!(search(1_000).cost(), 8);
        assert_eq!(batch_search(10, 100).cost(), 8);
        assert_eq!(batch_search(64, 0).cost(), 5);
        assert_eq!(recommend.cost(), 8);
        assert_eq!(list(1_000).cost(), 8);
        assert_eq!(batch_get.cost(), 8);
    }

    #[test]
    fn a_summary_has_the_options_but_not_the_text() {
        let query = pb::Query {
            target: Some(pb::query::Target::Text("secret".into())),
            k: 500,
            accuracy: Some(100.0),
            ..Default::default()
        };
        let batch = pb::BatchSearchRequest {
            queries: vec![query; 3],
            ..Default::default()
        };
        assert_eq!(
            batch.describe().into_query().unwrap().options,
            "queries=3 text_bytes=6 k=500 accuracy=100"
        );
    }
}
