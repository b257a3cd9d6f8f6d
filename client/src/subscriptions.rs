//! Subscriptions, and their events.

use std::time::Duration;

use futures::{Stream, stream};
use omma_proto::v1::{
    CreateSubscriptionRequest, DeleteSubscriptionRequest, ListEventsRequest, ListEventsResponse,
    ListSubscriptionsRequest, Subscription,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// How long a server may wait for an event before it answers without one.
const MAX_WAIT: Duration = Duration::from_secs(15);

impl Omma {
    /// Creates a subscription. Each matching image that is stored afterwards makes one event. The request id is set here.
    pub async fn create_subscription(&self, request: CreateSubscriptionRequest) -> Result<Subscription, ClientError> {
        let request = CreateSubscriptionRequest {
            request_id: new_request_id(),
            ..request
        };
        let send = |request| async move { self.subscriptions().create_subscription(request).await };
        let response = self.call("CreateSubscription", request, send).await?;
        response
            .subscription
            .ok_or_else(|| ClientError::malformed("subscription"))
    }

    /// The subscriptions of a collection, the oldest first.
    pub async fn list_subscriptions(&self, collection: &str) -> Result<Vec<Subscription>, ClientError> {
        let mut all = Vec::new();
        let mut page_token = String::new();
        let send = |request| async move { self.subscriptions().list_subscriptions(request).await };
        loop {
            let request = ListSubscriptionsRequest {
                collection: collection.to_owned(),
                page_token,
            };
            let page = self.call("ListSubscriptions", request, send).await?;
            all.extend(page.subscriptions);
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            page_token = page.next_page_token;
        }
    }

    /// Deletes a subscription and its events.
    pub async fn delete_subscription(&self, collection: &str, name: &str) -> Result<(), ClientError> {
        let collection = collection.to_owned();
        let subscription = name.to_owned();
        let request = DeleteSubscriptionRequest {
            collection,
            subscription,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.subscriptions().delete_subscription(request).await };
        self.call("DeleteSubscription", request, send).await.map(drop)
    }

    /// The next events after the request's cursor; none if there are no more for now.
    pub async fn list_events(&self, request: ListEventsRequest) -> Result<ListEventsResponse, ClientError> {
        let send = |request| async move { self.subscriptions().list_events(request).await };
        self.call("ListEvents", request, send).await
    }

    /// The pages of events from that of `request` on, without an end; some are empty. It goes on if a server restarts within the
    /// deadline of one call, and ends after an error.
    pub fn follow_events(
        &self,
        request: ListEventsRequest,
    ) -> impl Stream<Item = Result<ListEventsResponse, ClientError>> + use<> {
        let omma = self.patient();
        let wait = MAX_WAIT.min(self.timeout() / 2).try_into().ok();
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
