//! Searches.

use omma_common::error::Reason;
use omma_common::limits::DEFAULT_K;
use omma_proto::v1::{
    BatchSearchRequest, Consistency, EmbedInput, EmbedRequest, EmbedResult, Query, RecommendRequest, RecommendResponse,
    SearchRequest, SearchResponse,
};

use crate::call::Omma;
use crate::error::ClientError;

/// Options of a search. By default linearizable, from all shard groups, without attributes.
#[derive(Debug, Clone, Default)]
pub struct SearchOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// Accept an answer without some shard groups. Its coverage says which are missing.
    pub allow_partial: bool,
    /// Return each hit's attributes.
    pub include_attributes: bool,
    /// Return only these of them, even without `include_attributes`.
    pub attribute_names: Vec<String>,
    /// Return each hit's thumbnail.
    pub include_thumbnail: bool,
}

/// How many of `k` hits are still to come.
fn lacking(k: u32, found: usize) -> u32 {
    (if k == 0 { DEFAULT_K } else { k }).saturating_sub(found as u32)
}

impl Omma {
    /// Answers one query. Returns the hits, best first, with coverage and timings.
    pub async fn search(
        &self,
        collection: &str,
        query: Query,
        options: &SearchOptions,
    ) -> Result<SearchResponse, ClientError> {
        self.search_page(collection, query, options, "").await
    }

    /// The page of hits after the one with this `next_page_token`, which had the same query; the first page for an empty token.
    /// If the hits do not fit into one answer, it asks for the rest.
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
        let send = |request| async move { self.searches().search(request).await };
        let mut page = self
            .call("Search", request(query.k, page_token.to_owned()), send)
            .await?;
        while page.truncated {
            let rest = self
                .call(
                    "Search",
                    request(lacking(query.k, page.hits.len()), page.next_page_token),
                    send,
                )
                .await?;
            page.hits.extend(rest.hits);
            page.coverage = rest
                .coverage
                .filter(|coverage| !coverage.failures.is_empty())
                .or(page.coverage);
            (page.next_page_token, page.truncated) = (rest.next_page_token, rest.truncated);
        }
        Ok(page)
    }

    /// Finds images for somebody who has liked some, and disliked others. The session tokens are set here. If the hits do not fit
    /// into one answer, it asks for the rest.
    pub async fn recommend(&self, request: RecommendRequest) -> Result<RecommendResponse, ClientError> {
        let request = RecommendRequest {
            session_tokens: self.session_tokens(),
            ..request
        };
        let send = |request| async move { self.searches().recommend(request).await };
        let mut page = self.call("Recommend", request.clone(), send).await?;
        while page.truncated {
            let k = lacking(request.k, page.hits.len());
            let page_token = page.next_page_token;
            let rest = self
                .call(
                    "Recommend",
                    RecommendRequest {
                        k,
                        page_token,
                        ..request.clone()
                    },
                    send,
                )
                .await?;
            page.hits.extend(rest.hits);
            (page.next_page_token, page.truncated) = (rest.next_page_token, rest.truncated);
        }
        Ok(page)
    }

    /// The embeddings of up to 64 pictures or texts, in their order. An empty `field` is that of the model which a search would use.
    /// Returns the name of the field, and the outcome for each input.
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
        let send = |request| async move { self.searches().embed(request).await };
        let response = self.call("Embed", request, send).await?;
        let outcome = |result: EmbedResult| ClientError::from_rpc(result.error.as_ref()).map_or(Ok(result), Err);
        Ok((response.field, response.results.into_iter().map(outcome).collect()))
    }

    /// Answers up to 64 queries. The outcomes have the same order. Those that do not fit into the answer are asked again alone.
    pub async fn batch_search(
        &self,
        collection: &str,
        queries: Vec<Query>,
        options: &SearchOptions,
    ) -> Result<Vec<Result<SearchResponse, ClientError>>, ClientError> {
        let asked = queries.len();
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
        let send = |request| async move { self.searches().batch_search(request).await };
        let response = self.call("BatchSearch", request, send).await?;
        if response.results.len() != asked {
            return Err(ClientError::malformed("result for each query"));
        }
        let mut outcomes = Vec::new();
        for (result, query) in response.results.into_iter().zip(queries) {
            outcomes.push(match ClientError::from_rpc(result.error.as_ref()) {
                Some(error) if error.reason() == Some(Reason::MessageTooLarge) => {
                    self.search(collection, query, options).await
                }
                Some(error) => Err(error),
                None => result
                    .response
                    .ok_or_else(|| ClientError::malformed("response to a query")),
            });
        }
        Ok(outcomes)
    }
}
