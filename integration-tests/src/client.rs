//! A test client for the public API, built directly on the generated gRPC clients.

mod jobs;

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto::v1::cluster_service_client::ClusterServiceClient;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::model_service_client::ModelServiceClient;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::query::Target;
use omma_proto::v1::search_service_client::SearchServiceClient;
use omma_proto::v1::subscription_service_client::SubscriptionServiceClient;
use omma_proto::v1::*;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// The time after which a request is considered hung.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// An interceptor that adds an optional API key to each request.
#[derive(Debug, Clone, Default)]
pub struct Credentials(Option<MetadataValue<Ascii>>);

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

/// The channel that the generated clients use.
pub type AuthenticatedChannel = InterceptedService<Channel, Credentials>;

/// A client of one coordinator. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    channel: Channel,
    credentials: Credentials,
}

/// Creates a channel to `address` (host:port). It connects on first use, and reconnects when necessary.
pub fn channel(address: &str) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(endpoint
        .connect_timeout(Duration::from_secs(2))
        .timeout(REQUEST_TIMEOUT)
        .connect_lazy())
}

impl Client {
    /// Creates a client for the coordinator at `address`. It connects on first use.
    pub fn new(address: &str) -> Result<Self> {
        Ok(Self {
            channel: channel(address)?,
            credentials: Credentials::default(),
        })
    }

    /// Creates a client that connects from `source_ip`. Without API keys, servers treat each address as a separate
    /// client.
    pub fn with_source_ip(source_ip: IpAddr, address: &str) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.local_address(Some(source_ip));
        let channel = endpoint
            .connect_timeout(Duration::from_secs(2))
            .timeout(REQUEST_TIMEOUT)
            .connect_lazy();
        Ok(Self {
            channel,
            credentials: Credentials::default(),
        })
    }

    /// Creates a client that authenticates with an API key.
    pub fn with_key(channel: Channel, key: &str) -> Result<Self> {
        Ok(Self {
            channel,
            credentials: Credentials(Some(format!("Bearer {key}").parse()?)),
        })
    }

    /// Returns a channel that sends this client's credentials.
    pub fn authenticated_channel(&self) -> AuthenticatedChannel {
        InterceptedService::new(self.channel(), self.credentials.clone())
    }

    /// Returns the underlying channel, without credentials.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Returns a client for the collection service.
    pub fn collections(&self) -> CollectionServiceClient<AuthenticatedChannel> {
        CollectionServiceClient::new(self.authenticated_channel())
    }

    /// Returns a client for the model service.
    pub fn models(&self) -> ModelServiceClient<AuthenticatedChannel> {
        ModelServiceClient::new(self.authenticated_channel())
    }

    /// Returns a client for the image service.
    pub fn images(&self) -> ImageServiceClient<AuthenticatedChannel> {
        // Exceed the server's limit, so that tests can send oversized requests.
        ImageServiceClient::new(self.authenticated_channel())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(4 * MAX_MESSAGE_BYTES)
    }

    /// Returns a client for the search service.
    pub fn searches(&self) -> SearchServiceClient<AuthenticatedChannel> {
        SearchServiceClient::new(self.authenticated_channel())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(4 * MAX_MESSAGE_BYTES)
    }

    /// Returns a client for the cluster service.
    pub fn cluster(&self) -> ClusterServiceClient<AuthenticatedChannel> {
        ClusterServiceClient::new(self.authenticated_channel())
    }

    /// Returns a client for the subscription service.
    pub fn subscriptions(&self) -> SubscriptionServiceClient<AuthenticatedChannel> {
        SubscriptionServiceClient::new(self.authenticated_channel())
    }

    /// Returns the status of the cluster.
    pub async fn status(&self) -> Result<GetClusterStatusResponse, Status> {
        Ok(self
            .cluster()
            .get_cluster_status(GetClusterStatusRequest {})
            .await?
            .into_inner())
    }

    /// Creates a collection for client-supplied embeddings of `dimension`, or for image files if it is `None`. Retries
    /// transient errors.
    pub async fn create(&self, name: &str, dimension: Option<u32>) -> Result<Collection> {
        let request = CreateCollectionRequest {
            collection: name.to_owned(),
            vector_space: dimension.map(|dimension| VectorSpace {
                id: format!("test-{dimension}"),
                dimension,
            }),
            request_id: request_id(),
            ..CreateCollectionRequest::default()
        };
        let response = retrying("CreateCollection", REQUEST_TIMEOUT, || {
            let mut client = self.collections();
            let request = request.clone();
            async move { client.create_collection(request).await }
        });
        response
            .await?
            .into_inner()
            .collection
            .context("CreateCollection returned no collection")
    }

    /// Returns the number of images in a collection.
    pub async fn count(&self, name: &str) -> Result<u64> {
        let response = self
            .collections()
            .get_collection(GetCollectionRequest {
                collection: name.to_owned(),
            })
            .await?;
        Ok(response
            .into_inner()
            .collection
            .context("GetCollection returned no collection")?
            .image_count())
    }

    /// Upserts images in one request, without retries.
    pub async fn upsert(&self, collection: &str, images: Vec<NewImage>) -> Result<UpsertImagesResponse, Status> {
        let request = UpsertImagesRequest {
            collection: collection.to_owned(),
            images,
            request_id: request_id(),
        };
        Ok(self.images().upsert_images(request).await?.into_inner())
    }

    /// Upserts images, and fails if any of them is rejected. Retries transient errors with the same request ID until
    /// `timeout` expires.
    pub async fn store(
        &self,
        collection: &str,
        images: Vec<NewImage>,
        timeout: Duration,
    ) -> Result<UpsertImagesResponse> {
        let request = UpsertImagesRequest {
            collection: collection.to_owned(),
            images,
            request_id: request_id(),
        };
        let deadline = Instant::now() + timeout;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let response = retrying("UpsertImages", remaining, || {
                let mut client = self.images();
                let request = request.clone();
                async move { client.upsert_images(request).await }
            });
            let response = response.await?.into_inner();
            let errors: Vec<_> = response
                .results
                .iter()
                .filter_map(|result| result.error.as_ref())
                .filter(|error| error.code != 0)
                .collect();
            match errors.first() {
                None => return Ok(response),
                Some(error) if is_retryable(Code::from(error.code)) && Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                Some(error) => bail!("an image was rejected: {error:?}"),
            }
        }
    }

    /// Searches for the images nearest to `target`, linearizably.
    pub async fn search(&self, collection: &str, target: Target, k: u32) -> Result<SearchResponse, Status> {
        self.search_where(collection, target, k, None).await
    }

    /// Searches for the images nearest to `target` that match `filter`.
    pub async fn search_where(
        &self,
        collection: &str,
        target: Target,
        k: u32,
        filter: Option<Filter>,
    ) -> Result<SearchResponse, Status> {
        let query = Query {
            target: Some(target),
            k,
            filter,
            ..Default::default()
        };
        let request = SearchRequest {
            collection: collection.to_owned(),
            query: Some(query),
            consistency: Consistency::Linearizable.into(),
            include_attributes: true,
            ..Default::default()
        };
        Ok(self.searches().search(request).await?.into_inner())
    }

    /// Reads an image with its embedding, linearizably; `None` if it does not exist.
    pub async fn get(&self, collection: &str, id: &str) -> Result<Option<Image>, Status> {
        let request = GetImageRequest {
            collection: collection.to_owned(),
            id: id.to_owned(),
            include_embeddings: true,
            ..Default::default()
        };
        match self.images().get_image(request).await {
            Ok(response) => Ok(response.into_inner().image),
            Err(status) if status.code() == Code::NotFound => Ok(None),
            Err(status) => Err(status),
        }
    }

    /// Deletes images, without retries.
    pub async fn delete(&self, collection: &str, ids: &[&str]) -> Result<DeleteImagesResponse, Status> {
        let ids = ids.iter().map(|&i| i.to_owned()).collect();
        let request = DeleteImagesRequest {
            collection: collection.to_owned(),
            ids,
            request_id: request_id(),
            ..Default::default()
        };
        Ok(self.images().delete_images(request).await?.into_inner())
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(30);

/// Returns whether a retry may succeed after this error.
pub fn is_retryable(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded | Code::Aborted | Code::Cancelled
    )
}

/// Retries `call` until it succeeds, fails permanently, or `timeout` expires. `rpc` names it in errors.
pub async fn retrying<T, F, W>(rpc: &str, timeout: Duration, mut call: F) -> Result<T>
where
    F: FnMut() -> W,
    W: Future<Output = Result<T, Status>>,
{
    let deadline = Instant::now() + timeout;
    loop {
        match tokio::time::timeout_at(deadline + REQUEST_TIMEOUT, call()).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) if is_retryable(status.code()) && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Ok(Err(status)) => return Err(status).with_context(|| format!("{rpc}, tried for {timeout:?}")),
            Err(_) => bail!("{rpc} hung"),
        }
    }
}

/// Generates a random request ID.
pub fn request_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// Builds an image from an image file.
pub fn image_with_content(id: &str, content: Bytes) -> NewImage {
    NewImage {
        id: id.to_owned(),
        data: Some(Data::Content(content)),
        ..NewImage::default()
    }
}

/// Builds an image from an embedding.
pub fn vector_image(id: &str, values: Vec<f32>) -> NewImage {
    NewImage {
        id: id.to_owned(),
        data: Some(Data::Embedding(Embedding { values })),
        ..NewImage::default()
    }
}

/// Builds a query target from an embedding.
pub fn by_vector(values: &[f32]) -> Target {
    Target::Embedding(Embedding {
        values: values.to_vec(),
    })
}

/// Returns the IDs of the hits, best first.
pub fn ids(response: &SearchResponse) -> Vec<&str> {
    response.hits.iter().map(|hit| hit.id.as_str()).collect()
}
