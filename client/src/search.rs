//! Searches.

use omma_proto::v1::{
    BatchSearchRequest, Consistency, Query, RecommendRequest, RecommendResponse, SearchRequest, SearchResponse,
};

use crate::call::Omma;
use crate::error::ClientError;

/// Options of a search. By default linearizable, from all shard groups, without attributes.
#[derive(Debug, Clone, Copy, Default)]
pub struct SearchOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// Accept an answer without some shard groups. Its coverage says which are missing.
    pub allow_partial: bool,
    /// Return each hit's attributes.
    pub include_attributes: bool,
}

impl Omma {
    /// Answers one query. Returns the hits, best first, with coverage and timings.
    pub async fn search(
        &self,
        collection: &str,
        query: Query,
        options: &SearchOptions,
    ) -> Result<SearchResponse, ClientError> {
        let request = SearchRequest {
            collection: collection.to_owned(),
            query: Some(query),
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
            allow_partial: options.allow_partial,
            include_attributes: options.include_attributes,
        };
        let send = |request| async move { self.searches().search(request).await };
        self.call("Search", request, send).await
    }

    /// Finds images for somebody who has liked some, and disliked others. The session tokens are set here.
    pub async fn recommend(&self, request: RecommendRequest) -> Result<RecommendResponse, ClientError> {
        let request = RecommendRequest { session_tokens: self.session_tokens(), ..request };
        let send = |request| async move { self.searches().recommend(request).await };
        self.call("Recommend", request, send).await
    }

    /// Answers up to 64 queries. The outcomes have the same order.
    pub async fn batch_search(
        &self,
        collection: &str,
        queries: Vec<Query>,
        options: &SearchOptions,
    ) -> Result<Vec<Result<SearchResponse, ClientError>>, ClientError> {
        let asked = queries.len();
        let request = BatchSearchRequest {
            collection: collection.to_owned(),
            queries,
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
            allow_partial: options.allow_partial,
            include_attributes: options.include_attributes,
        };
        let send = |request| async move { self.searches().batch_search(request).await };
        let response = self.call("BatchSearch", request, send).await?;
        if response.results.len() != asked {
            return Err(ClientError::malformed("result for each query"));
        }
        Ok(response
            .results
            .into_iter()
            .map(|result| match ClientError::from_rpc(result.error.as_ref()) {
                Some(error) => Err(error),
                None => result.response.ok_or_else(|| ClientError::malformed("response to a query")),
            })
            .collect())
    }
}
