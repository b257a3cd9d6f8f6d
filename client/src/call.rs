//! The client handle. Makes calls with a deadline, retries and size limits.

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

use crate::connect::Builder;
use crate::error::{ClientError, Origin};
use crate::retry::{decide, first_retryable};
use crate::session::Session;

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) timeout: Duration,
    pub(crate) tries: u32,
    /// Whether a server that cannot be reached any more is asked again until the deadline, whatever `tries` says.
    pub(crate) waits_for_restart: bool,
    pub(crate) max_message_bytes: usize,
}

/// Adds the caller's credentials to each call.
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
    link: AuthenticatedChannel,
    /// `host:port`, for spans.
    pub(crate) address: Arc<str>,
    settings: Settings,
    session: Option<Session>,
    /// Until a call has succeeded, a wrong endpoint is more likely than a restart.
    has_succeeded: Arc<AtomicBool>,
}

impl Omma {
    /// Connects with default settings. `endpoint` is that of a coordinator, such as `http://127.0.0.1:7700`.
    pub async fn connect(endpoint: impl Into<String>) -> Result<Self, ClientError> {
        Self::builder(endpoint).connect().await
    }

    /// Connects with custom settings.
    pub fn builder(endpoint: impl Into<String>) -> Builder {
        Builder::new(endpoint)
    }

    pub(crate) fn over(channel: Channel, to: &http::Uri, credentials: Credentials, settings: Settings) -> Self {
        let link = InterceptedService::new(channel, credentials);
        let address = to.authority().map_or("", http::uri::Authority::as_str).into();
        Self {
            link,
            address,
            settings,
            session: None,
            has_succeeded: Arc::default(),
        }
    }

    /// A handle whose reads with `Consistency::Session` see the writes of all handles with the same session.
    pub fn with_session(&self, session: Session) -> Self {
        Self {
            session: Some(session),
            ..self.clone()
        }
    }

    /// A handle with another deadline for its calls.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut other = self.clone();
        other.settings.timeout = timeout;
        other
    }

    /// A handle whose calls are retried until `timeout`, without a limit on the number of retries, so that a server can
    /// restart meanwhile.
    pub fn with_unlimited_retries(&self, timeout: Duration) -> Self {
        let mut other = self.with_timeout(timeout);
        other.settings.tries = u32::MAX;
        other
    }

    /// A handle for the calls of a long wait, which goes on if a server restarts within the deadline of one call.
    pub(crate) fn patient(&self) -> Self {
        let mut other = self.clone();
        if other.settings.tries > 1 {
            other.settings.tries = u32::MAX;
        }
        other
    }

    pub(crate) fn remember(&self, token: Option<&SessionToken>) {
        if let Some(session) = &self.session {
            session.record(token);
        }
    }

    pub(crate) fn session_tokens(&self) -> Vec<SessionToken> {
        self.session.as_ref().map(Session::tokens).unwrap_or_default()
    }

    pub(crate) fn backups(&self) -> BackupServiceClient<AuthenticatedChannel> {
        let most = self.settings.max_message_bytes;
        BackupServiceClient::new(self.link.clone())
            .max_decoding_message_size(most)
            .max_encoding_message_size(most)
    }

    pub(crate) fn cluster(&self) -> ClusterServiceClient<AuthenticatedChannel> {
        ClusterServiceClient::new(self.link.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn collections(&self) -> CollectionServiceClient<AuthenticatedChannel> {
        CollectionServiceClient::new(self.link.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn duplicates(&self) -> DuplicateServiceClient<AuthenticatedChannel> {
        let most = self.settings.max_message_bytes;
        DuplicateServiceClient::new(self.link.clone())
            .max_decoding_message_size(most)
            .max_encoding_message_size(most)
    }

    pub(crate) fn images(&self) -> ImageServiceClient<AuthenticatedChannel> {
        let most = self.settings.max_message_bytes;
        ImageServiceClient::new(self.link.clone())
            .max_decoding_message_size(most)
            .max_encoding_message_size(most)
    }

    pub(crate) fn jobs(&self) -> JobServiceClient<AuthenticatedChannel> {
        JobServiceClient::new(self.link.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn models(&self) -> ModelServiceClient<AuthenticatedChannel> {
        ModelServiceClient::new(self.link.clone()).max_decoding_message_size(self.settings.max_message_bytes)
    }

    pub(crate) fn searches(&self) -> SearchServiceClient<AuthenticatedChannel> {
        let most = self.settings.max_message_bytes;
        SearchServiceClient::new(self.link.clone())
            .max_decoding_message_size(most)
            .max_encoding_message_size(most)
    }

    pub(crate) fn subscriptions(&self) -> SubscriptionServiceClient<AuthenticatedChannel> {
        let most = self.settings.max_message_bytes;
        SubscriptionServiceClient::new(self.link.clone())
            .max_decoding_message_size(most)
            .max_encoding_message_size(most)
    }

    /// The deadline of each call.
    pub(crate) fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Sends `message` with `send`. Retries it if that may help, until the deadline.
    pub(crate) async fn call<M, T, F, R>(&self, rpc: &'static str, message: M, send: F) -> Result<T, ClientError>
    where
        M: Clone,
        F: Fn(Request<M>) -> R,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_batch(rpc, message, send, |_| &[]).await
    }

    /// Like [`Omma::call`], for a write with `results` for single images. It is also retried if that may help one of them. The
    /// whole message is sent again, because only its request id keeps an image with an unknown outcome from being written twice.
    /// If retries end in an error, the last answer is returned, which says what is stored.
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
        let mut traced = RpcSpan::client(rpc, &self.address);
        let Settings {
            timeout,
            tries: most_tries,
            waits_for_restart,
            ..
        } = self.settings;
        let waits_for_restart = waits_for_restart && self.has_succeeded.load(Ordering::Relaxed);
        let repeated = async move {
            let deadline = Deadline::after(timeout);
            let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));
            let mut tries = 0;
            let mut last = None;
            let mut partial = None;
            loop {
                tries += 1;
                let sent = send(deadline.request(message.clone()));
                let error = match tokio::time::timeout_at(deadline.instant(), sent).await {
                    Ok(Ok(response)) => {
                        self.has_succeeded.store(true, Ordering::Relaxed);
                        let answer = response.into_inner();
                        let Some(error) = first_retryable(results(&answer)) else {
                            return Ok(answer);
                        };
                        partial = Some(answer);
                        Some(error)
                    }
                    Ok(Err(status)) => Some(ClientError::from(status)).filter(|error| !error.is_timeout()),
                    Err(_) => None,
                };
                let Some(error) = error else {
                    return partial
                        .ok_or_else(|| ClientError::deadline_exceeded(format!("no answer within {timeout:?}"), last));
                };
                let is_restarting = waits_for_restart && error.origin() == Origin::Transport;
                let most_tries = if is_restarting { u32::MAX } else { most_tries };
                let Some(wait) = decide(&error, tries, most_tries, backoff.next_wait(), deadline.left()) else {
                    return partial.ok_or(error);
                };
                last = Some(error);
                tokio::time::sleep(wait).await;
            }
        };
        let answer = repeated.instrument(traced.span().clone()).await;
        traced.end(answer.as_ref().err().map(|error| (error.code(), error.reason())));
        answer
    }
}

pub(crate) fn new_request_id() -> String {
    Uuid::new_v4().to_string()
}
