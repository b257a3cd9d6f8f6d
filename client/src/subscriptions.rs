//! Manages subscriptions, and reads their events. A *subscription* is a stored query that new images are matched
//! against, like a percolator query in Elasticsearch.

use std::time::Duration;

use futures::{Stream, stream};
use omma_proto::v1::{
    CreateSubscriptionRequest, DeleteSubscriptionRequest, ListEventsRequest, ListEventsResponse,
    ListSubscriptionsRequest, Subscription,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// The maximum time that the server holds a long poll open while there are no events.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(15);

impl Omma {
    /// Creates a subscription, which emits an event for each matching image that is stored afterwards. The request ID
    /// is generated automatically.
    ///
    /// # Errors
    /// Fails if the collection does not exist, the name is taken, or the query is invalid.
    pub async fn create_subscription(&self, request: CreateSubscriptionRequest) -> Result<Subscription, ClientError> {
        let request = CreateSubscriptionRequest {
            request_id: new_request_id(),
            ..request
        };
        let send = |request| async move { self.subscription_service().create_subscription(request).await };
        let response = self.call("CreateSubscription", request, send).await?;
        response
            .subscription
            .ok_or_else(|| ClientError::missing_in_response("subscription"))
    }

    /// Returns a collection's subscriptions, oldest first.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist.
    pub async fn list_subscriptions(&self, collection: &str) -> Result<Vec<Subscription>, ClientError> {
        let mut subscriptions = Vec::new();
        let mut page_token = String::new();
        let send = |request| async move { self.subscription_service().list_subscriptions(request).await };
        loop {
            let request = ListSubscriptionsRequest {
                collection: collection.to_owned(),
                page_token,
            };
            let page = self.call("ListSubscriptions", request, send).await?;
            subscriptions.extend(page.subscriptions);
            if page.next_page_token.is_empty() {
                return Ok(subscriptions);
            }
            page_token = page.next_page_token;
        }
    }

    /// Deletes a subscription and its events.
    ///
    /// # Errors
    /// Fails with `SubscriptionNotFound` if the subscription does not exist.
    pub async fn delete_subscription(&self, collection: &str, name: &str) -> Result<(), ClientError> {
        let collection = collection.to_owned();
        let subscription = name.to_owned();
        let request = DeleteSubscriptionRequest {
            collection,
            subscription,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.subscription_service().delete_subscription(request).await };
        self.call("DeleteSubscription", request, send).await.map(drop)
    }

    /// Returns the events after the request's cursor. The page is empty if there are no new events.
    ///
    /// # Errors
    /// Fails if the subscription does not exist, or if the cursor is invalid.
    pub async fn list_events(&self, request: ListEventsRequest) -> Result<ListEventsResponse, ClientError> {
        let send = |request| async move { self.subscription_service().list_events(request).await };
        self.call("ListEvents", request, send).await
    }

    /// Returns an endless stream of event pages, starting at the request's cursor. Pages can be empty. The stream
    /// survives server restarts that are shorter than the request timeout, and ends after the first error.
    pub fn follow_events(
        &self,
        request: ListEventsRequest,
    ) -> impl Stream<Item = Result<ListEventsResponse, ClientError>> + use<> {
        let omma = self.for_long_operation();
        // Each request after the first is a long poll, which must end well before the request's own timeout.
        let wait = LONG_POLL_TIMEOUT.min(self.timeout() / 2).try_into().ok();
        stream::try_unfold((omma, request), move |(omma, request)| async move {
            let page = omma.list_events(request.clone()).await?;
            let next = ListEventsRequest {
                cursor: page.cursor.clone(),
                wait,
                ..request
            };
            Ok(Some((page, (omma, next))))
        })
    }
}
