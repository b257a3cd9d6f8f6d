//! Search, recommendation and embedding RPCs.
//!
//! A search fans out to all *shard groups*, each of which is a Raft group that holds one partition of the images.

use omma_common::error::Reason;
use omma_common::limits::DEFAULT_K;
use omma_proto::v1::{
    BatchSearchRequest, Consistency, EmbedInput, EmbedRequest, EmbedResult, Query, RecommendRequest, RecommendResponse,
    SearchRequest, SearchResponse,
};

use crate::call::Omma;
use crate::error::ClientError;

/// Options for a search. By default, it is linearizable, requires all shard groups, and returns no attributes.
#[derive(Debug, Clone, Default)]
pub struct SearchOptions {
    /// The read consistency level.
    pub consistency: Consistency,
    /// Return partial results if some shard groups fail. The response's `coverage` lists the missing groups.
    pub allow_partial: bool,
    /// Return each hit's attributes.
    pub include_attributes: bool,
    /// Return only these attributes. Takes effect even without `include_attributes`.
    pub attribute_names: Vec<String>,
    /// Return each hit's thumbnail.
    pub include_thumbnail: bool,
}

/// Returns how many of the `k` requested hits have not been received yet.
fn remaining_hits(k: u32, received_count: usize) -> u32 {
    let k = if k == 0 { DEFAULT_K } else { k };
    k.saturating_sub(received_count as u32)
}

impl Omma {
    /// Runs a query. The response has the hits, best first, the shard groups that were covered, and timings.
    ///
    /// # Errors
    /// Fails if the collection does not exist, the query is invalid, or a shard group is unavailable and partial
    /// results are not allowed.
    pub async fn search(
        &self,
        collection: &str,
        query: Query,
        options: &SearchOptions,
    ) -> Result<SearchResponse, ClientError> {
        self.search_page(collection, query, options, "").await
    }

    /// Returns one page of hits. `page_token` is empty for the first page, and otherwise the `next_page_token` of the
    /// previous page of the same query. A page that exceeds the message size limit is fetched in several requests.
    ///
    /// # Errors
    /// Fails like [`Omma::search`], or if the page token is invalid.
    pub async fn search_page(
        &self,
        collection: &str,
        query: Query,
        options: &SearchOptions,
        page_token: &str,
    ) -> Result<SearchResponse, ClientError> {
        let request = |k, page_token| SearchRequest {
            collection: collection.to_owned(),
            query: Some(Query { k, ..query.clone() }),
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
            allow_partial: options.allow_partial,
            include_attributes: options.include_attributes,
            attribute_names: options.attribute_names.clone(),
            include_thumbnail: options.include_thumbnail,
            page_token,
        };
        let send = |request| async move { self.search_service().search(request).await };
        let mut page = self
            .call("Search", request(query.k, page_token.to_owned()), send)
            .await?;
        while page.truncated {
            let k = remaining_hits(query.k, page.hits.len());
            let rest = self.call("Search", request(k, page.next_page_token), send).await?;
            page.hits.extend(rest.hits);
            // If shard groups failed during this follow-up request, the combined page must report that it is partial.
            if let Some(coverage) = rest.coverage
                && !coverage.failures.is_empty()
            {
                page.coverage = Some(coverage);
            }
            page.next_page_token = rest.next_page_token;
            page.truncated = rest.truncated;
        }
        Ok(page)
    }

    /// Recommends images based on likes and dislikes. The client fills in `request.session_tokens`, which let the
    /// request see the client's earlier writes. A page that exceeds the message size limit is fetched in several
    /// requests.
    ///
    /// # Errors
    /// Fails if the collection does not exist, the request is invalid, or a shard group is unavailable.
    pub async fn recommend(&self, request: RecommendRequest) -> Result<RecommendResponse, ClientError> {
        let request = RecommendRequest {
            session_tokens: self.session_tokens(),
            ..request
        };
        let send = |request| async move { self.search_service().recommend(request).await };
        let mut page = self.call("Recommend", request.clone(), send).await?;
        while page.truncated {
            let next_request = RecommendRequest {
                k: remaining_hits(request.k, page.hits.len()),
                page_token: page.next_page_token,
                ..request.clone()
            };
            let rest = self.call("Recommend", next_request, send).await?;
            page.hits.extend(rest.hits);
            page.next_page_token = rest.next_page_token;
            page.truncated = rest.truncated;
        }
        Ok(page)
    }

    /// Embeds up to 64 images or texts with the model of `field`. If `field` is empty, the server picks the field
    /// that a search would use. Returns the name of the field, and one result per input, in order.
    ///
    /// # Errors
    /// Fails if the collection or the field does not exist. Errors for individual inputs are reported in their results.
    pub async fn embed(
        &self,
        collection: &str,
        inputs: Vec<EmbedInput>,
        field: &str,
    ) -> Result<(String, Vec<Result<EmbedResult, ClientError>>), ClientError> {
        let request = EmbedRequest {
            collection: collection.to_owned(),
            inputs,
            field: field.to_owned(),
        };
        let send = |request| async move { self.search_service().embed(request).await };
        let response = self.call("Embed", request, send).await?;
        let to_outcome = |result: EmbedResult| match ClientError::from_item_status(result.error.as_ref()) {
            Some(error) => Err(error),
            None => Ok(result),
        };
        Ok((response.field, response.results.into_iter().map(to_outcome).collect()))
    }

    /// Runs up to 64 queries, and returns their results in the same order. Queries whose hits do not fit in the
    /// response are sent again individually.
    ///
    /// # Errors
    /// Fails if the whole request fails. Errors for individual queries are reported in their results.
    pub async fn batch_search(
        &self,
        collection: &str,
        queries: Vec<Query>,
        options: &SearchOptions,
    ) -> Result<Vec<Result<SearchResponse, ClientError>>, ClientError> {
        let query_count = queries.len();
        let request = BatchSearchRequest {
            collection: collection.to_owned(),
            queries: queries.clone(),
            attribute_names: options.attribute_names.clone(),
            include_thumbnail: options.include_thumbnail,
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
            allow_partial: options.allow_partial,
            include_attributes: options.include_attributes,
        };
        let send = |request| async move { self.search_service().batch_search(request).await };
        let response = self.call("BatchSearch", request, send).await?;
        if response.results.len() != query_count {
            return Err(ClientError::missing_in_response("result for each query"));
        }

        let mut outcomes = Vec::new();
        for (result, query) in response.results.into_iter().zip(queries) {
            outcomes.push(match ClientError::from_item_status(result.error.as_ref()) {
                Some(error) if error.reason() == Some(Reason::MessageTooLarge) => {
                    self.search(collection, query, options).await
                }
                Some(error) => Err(error),
                None => result
                    .response
                    .ok_or_else(|| ClientError::missing_in_response("response to a query")),
            });
        }
        Ok(outcomes)
    }
}
