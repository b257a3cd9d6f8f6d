//! A fake subscription service, in which no collection has subscriptions.

use futures::stream::BoxStream;
use omma_proto::v1::subscription_service_server::SubscriptionService;
use omma_proto::v1::*;
use tonic::{Request, Response, Status};

use super::Shared;

impl SubscriptionService for Shared {
    type FollowEventsStream = BoxStream<'static, Result<FollowEventsResponse, Status>>;

    async fn list_subscriptions(
        &self,
        _: Request<ListSubscriptionsRequest>,
    ) -> Result<Response<ListSubscriptionsResponse>, Status> {
        Ok(Response::new(ListSubscriptionsResponse::default()))
    }

    async fn create_subscription(
        &self,
        _: Request<CreateSubscriptionRequest>,
    ) -> Result<Response<CreateSubscriptionResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn delete_subscription(
        &self,
        _: Request<DeleteSubscriptionRequest>,
    ) -> Result<Response<DeleteSubscriptionResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn list_events(&self, _: Request<ListEventsRequest>) -> Result<Response<ListEventsResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn follow_events(
        &self,
        _: Request<FollowEventsRequest>,
    ) -> Result<Response<Self::FollowEventsStream>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }
}
