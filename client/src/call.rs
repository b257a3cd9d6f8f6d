//! The client handle, which sends RPCs with deadlines, retries and message size limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::retry::Backoff;
use omma_common::rpc_span::RpcSpan;
use omma_proto::v1::backup_service_client::BackupServiceClient;
use omma_proto::v1::cluster_service_client::ClusterServiceClient;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use omma_proto::v1::duplicate_service_client::DuplicateServiceClient;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::job_service_client::JobServiceClient;
use omma_proto::v1::model_service_client::ModelServiceClient;
use omma_proto::v1::search_service_client::SearchServiceClient;
use omma_proto::v1::subscription_service_client::SubscriptionServiceClient;
use omma_proto::v1::{SessionToken, WriteResult};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tracing::Instrument;
use uuid::Uuid;

use crate::error::{ClientError, Origin};
use crate::retry::{first_retryable_error, next_retry_delay};
use crate::session::Session;

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) timeout: Duration,
    pub(crate) max_attempts: u32,
    /// Whether to ignore `max_attempts` and retry until the deadline when a previously reachable server goes down.
    pub(crate) waits_for_restart: bool,
    pub(crate) max_message_bytes: usize,
}

/// An interceptor that adds the `authorization` header to each request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Credentials(pub(crate) Option<MetadataValue<Ascii>>);

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

/// The channel that the generated clients use.
type AuthenticatedChannel = InterceptedService<Channel, Credentials>;

/// A connection to a cluster. Cheap to clone; clones share the connection.
#[derive(Debug, Clone)]
pub struct Omma {
    channel: AuthenticatedChannel,
    /// The server's `host:port`, which is recorded in tracing spans.
    pub(crate) address: Arc<str>,
    settings: Settings,
    session: Option<Session>,
    /// Whether any RPC has succeeded. Until then, a connection error more likely means a wrong endpoint than a restart.
    /// Requests therefore only wait for a restart once this is set.
    has_reached_server: Arc<AtomicBool>,
}

impl Omma {
    pub(crate) fn from_channel(
        channel: Channel,
        uri: &http::Uri,
        credentials: Credentials,
        settings: Settings,
    ) -> Self {
        let channel = InterceptedService::new(channel, credentials);
        let address = uri.authority().map_or("", http::uri::Authority::as_str).into();
        Self {
            channel,
            address,
            settings,
            session: None,
            has_reached_server: Arc::default(),
        }
    }

    /// Returns a handle that belongs to `session`. Its reads with `Consistency::Session` see all writes made in that
    /// session.
    pub fn with_session(&self, session: Session) -> Self {
        Self {
            session: Some(session),
            ..self.clone()
        }
    }

    /// Returns a handle with a different request timeout.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut handle = self.clone();
        handle.settings.timeout = timeout;
        handle
    }

    /// Returns a handle that retries requests as often as necessary until `timeout`, so that they survive a server
    /// restart.
    pub fn with_unlimited_retries(&self, timeout: Duration) -> Self {
        let mut handle = self.with_timeout(timeout);
        handle.settings.max_attempts = u32::MAX;
        handle
    }

    /// Returns a handle for long operations, such as polling, that must survive a server restart. It retries each
    /// request until its deadline, unless retries are disabled.
    pub(crate) fn for_long_operation(&self) -> Self {
        let mut handle = self.clone();
        if handle.settings.max_attempts > 1 {
            handle.settings.max_attempts = u32::MAX;
        }
        handle
    }

    pub(crate) fn record_session_token(&self, token: Option<&SessionToken>) {
        if let Some(session) = &self.session {
            session.record(token);
        }
    }

    pub(crate) fn session_tokens(&self) -> Vec<SessionToken> {
        self.session.as_ref().map(Session::tokens).unwrap_or_default()
    }

    pub(crate) fn backup_service(&self) -> BackupServiceClient<AuthenticatedChannel> {
        let max_bytes = self.settings.max_message_bytes;
        BackupServiceClient::new(self.channel.clone())
            .max_decoding_message_size(max_bytes)
            .max_encoding_message_size(max_bytes)
    }

    pub(crate) fn cluster_service(&self) -> ClusterServiceClient<AuthenticatedChannel> {
        ClusterServiceClient::new(self.channel.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn collection_service(&self) -> CollectionServiceClient<AuthenticatedChannel> {
        CollectionServiceClient::new(self.channel.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn duplicate_service(&self) -> DuplicateServiceClient<AuthenticatedChannel> {
        let max_bytes = self.settings.max_message_bytes;
        DuplicateServiceClient::new(self.channel.clone())
            .max_decoding_message_size(max_bytes)
            .max_encoding_message_size(max_bytes)
    }

    pub(crate) fn image_service(&self) -> ImageServiceClient<AuthenticatedChannel> {
        let max_bytes = self.settings.max_message_bytes;
        ImageServiceClient::new(self.channel.clone())
            .max_decoding_message_size(max_bytes)
            .max_encoding_message_size(max_bytes)
    }

    pub(crate) fn job_service(&self) -> JobServiceClient<AuthenticatedChannel> {
        JobServiceClient::new(self.channel.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn model_service(&self) -> ModelServiceClient<AuthenticatedChannel> {
        ModelServiceClient::new(self.channel.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn search_service(&self) -> SearchServiceClient<AuthenticatedChannel> {
        let max_bytes = self.settings.max_message_bytes;
        SearchServiceClient::new(self.channel.clone())
            .max_decoding_message_size(max_bytes)
            .max_encoding_message_size(max_bytes)
    }

    pub(crate) fn subscription_service(&self) -> SubscriptionServiceClient<AuthenticatedChannel> {
        let max_bytes = self.settings.max_message_bytes;
        SubscriptionServiceClient::new(self.channel.clone())
            .max_decoding_message_size(max_bytes)
            .max_encoding_message_size(max_bytes)
    }

    /// Returns the timeout of each request, including its retries.
    pub fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Sends `message` with `send`, and retries transient errors until the deadline.
    pub(crate) async fn call<M, T, F, R>(&self, rpc: &'static str, message: M, send: F) -> Result<T, ClientError>
    where
        M: Clone,
        F: Fn(Request<M>) -> R,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_batch(rpc, message, send, |_| &[]).await
    }

    /// Like [`Omma::call`], but also retries if one of the per-image `results` in the response has a transient error.
    ///
    /// A retry resends the whole message with the same request ID, so the server does not write any image twice. If all
    /// retries fail, the last response is returned, so that the caller knows which images were stored.
    pub(crate) async fn call_batch<M, T, F, R>(
        &self,
        rpc: &'static str,
        message: M,
        send: F,
        results: fn(&T) -> &[WriteResult],
    ) -> Result<T, ClientError>
    where
        M: Clone,
        F: Fn(Request<M>) -> R,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        let mut span = RpcSpan::client(rpc, &self.address);
        let Settings {
            timeout,
            max_attempts,
            waits_for_restart,
            ..
        } = self.settings;
        let waits_for_restart = waits_for_restart && self.has_reached_server.load(Ordering::Relaxed);
        let retry_loop = async move {
            let deadline = Deadline::after(timeout);
            let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));
            let mut attempts = 0;
            let mut last_error = None;
            // The latest response in which some images failed with a transient error.
            let mut partial_response = None;
            loop {
                attempts += 1;
                let attempt = send(deadline.wrap_request(message.clone()));
                let error = match tokio::time::timeout_at(deadline.instant(), attempt).await {
                    Ok(Ok(response)) => {
                        self.has_reached_server.store(true, Ordering::Relaxed);
                        let response = response.into_inner();
                        let Some(error) = first_retryable_error(results(&response)) else {
                            return Ok(response);
                        };
                        partial_response = Some(response);
                        Some(error)
                    }
                    Ok(Err(status)) => {
                        let error = ClientError::from(status);
                        if error.is_timeout() { None } else { Some(error) }
                    }
                    Err(_) => None,
                };
                // `None` means that the deadline has passed.
                let Some(error) = error else {
                    return partial_response.ok_or_else(|| {
                        ClientError::deadline_exceeded(format!("no response within {timeout:?}"), last_error)
                    });
                };
                let is_restarting = waits_for_restart && error.origin() == Origin::Transport;
                let max_attempts = if is_restarting { u32::MAX } else { max_attempts };
                let Some(delay) = next_retry_delay(
                    &error,
                    attempts,
                    max_attempts,
                    backoff.next_delay(),
                    deadline.remaining(),
                ) else {
                    return partial_response.ok_or(error);
                };
                last_error = Some(error);
                tokio::time::sleep(delay).await;
            }
        };
        let result = retry_loop.instrument(span.span().clone()).await;
        span.end(result.as_ref().err().map(|error| (error.code(), error.reason())));
        result
    }
}

/// Returns a new idempotency key, by which the server recognizes retries of the same write.
pub(crate) fn new_request_id() -> String {
    Uuid::new_v4().to_string()
}
