//! A client for tests of the public API. It only uses the generated code.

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

/// Time after which a call counts as hung.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends an API key with each call, if there is one.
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
pub type Link = InterceptedService<Channel, Credentials>;

/// A client of one coordinator. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    channel: Channel,
    credentials: Credentials,
}

/// A channel to `address` (host:port). It connects when it is first used, and reconnects when necessary.
///
/// # Errors
/// If `address` is invalid.
pub fn channel(address: &str) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(endpoint
        .connect_timeout(Duration::from_secs(2))
        .timeout(CALL_TIMEOUT)
        .connect_lazy())
}

impl Client {
    /// A client of the coordinator at `address`. It connects with the first call.
    ///
    /// # Errors
    /// If `address` is invalid.
    pub fn to(address: &str) -> Result<Self> {
        Ok(Self {
            channel: channel(address)?,
            credentials: Credentials::default(),
        })
    }

    /// Like [`Client::to`], from another address of this machine. Servers without API keys see it as another client.
    ///
    /// # Errors
    /// If `address` is invalid.
    pub fn from(own: IpAddr, address: &str) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.local_address(Some(own));
        let channel = endpoint
            .connect_timeout(Duration::from_secs(2))
            .timeout(CALL_TIMEOUT)
            .connect_lazy();
        Ok(Self {
            channel,
            credentials: Credentials::default(),
        })
    }

    /// A client with an API key and its own channel.
    ///
    /// # Errors
    /// If the key is not a valid header.
    pub fn with_key(channel: Channel, key: &str) -> Result<Self> {
        Ok(Self {
            channel,
            credentials: Credentials(Some(format!("Bearer {key}").parse()?)),
        })
    }

    /// A connection with this client's credentials, for any service.
    pub fn link(&self) -> Link {
        InterceptedService::new(self.channel(), self.credentials.clone())
    }

    /// The channel of this client.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Generated client.
    pub fn collections(&self) -> CollectionServiceClient<Link> {
        CollectionServiceClient::new(self.link())
    }

    /// Generated client.
    pub fn models(&self) -> ModelServiceClient<Link> {
        ModelServiceClient::new(self.link())
    }

    /// Generated client.
    pub fn images(&self) -> ImageServiceClient<Link> {
        // Larger than the server's limit, so that the server refuses and not this client.
        ImageServiceClient::new(self.link())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(4 * MAX_MESSAGE_BYTES)
    }

    /// Generated client.
    pub fn searches(&self) -> SearchServiceClient<Link> {
        SearchServiceClient::new(self.link())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(4 * MAX_MESSAGE_BYTES)
    }

    /// Generated client.
    pub fn cluster(&self) -> ClusterServiceClient<Link> {
        ClusterServiceClient::new(self.link())
    }

    /// Generated client.
    pub fn subscriptions(&self) -> SubscriptionServiceClient<Link> {
        SubscriptionServiceClient::new(self.link())
    }

    /// State of the cluster.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn status(&self) -> Result<GetClusterStatusResponse, Status> {
        Ok(self
            .cluster()
            .get_cluster_status(GetClusterStatusRequest {})
            .await?
            .into_inner())
    }

    /// Creates a collection: for pictures if `dimension` is `None`, else for embeddings. Retries temporary errors.
    ///
    /// # Errors
    /// If the call fails for another reason.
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
        let answer = retrying("CreateCollection", CALL_TIMEOUT, || {
            let mut client = self.collections();
            let request = request.clone();
            async move { client.create_collection(request).await }
        });
        answer
            .await?
            .into_inner()
            .collection
            .context("CreateCollection answered without a collection")
    }

    /// Number of images in a collection.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn count(&self, name: &str) -> Result<u64> {
        let answer = self
            .collections()
            .get_collection(GetCollectionRequest {
                collection: name.to_owned(),
            })
            .await?;
        Ok(answer
            .into_inner()
            .collection
            .context("GetCollection answered without a collection")?
            .image_count())
    }

    /// Stores images with one call, without retries.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn put(&self, collection: &str, images: Vec<NewImage>) -> Result<UpsertImagesResponse, Status> {
        let request = UpsertImagesRequest {
            collection: collection.to_owned(),
            images,
            request_id: request_id(),
        };
        Ok(self.images().upsert_images(request).await?.into_inner())
    }

    /// Stores images, all of which must succeed. Retries with the same request id for the time `patience`.
    ///
    /// # Errors
    /// If an image is refused, or no attempt succeeds in time.
    pub async fn store(
        &self,
        collection: &str,
        images: Vec<NewImage>,
        patience: Duration,
    ) -> Result<UpsertImagesResponse> {
        let request = UpsertImagesRequest {
            collection: collection.to_owned(),
            images,
            request_id: request_id(),
        };
        let deadline = Instant::now() + patience;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let answer = retrying("UpsertImages", left, || {
                let mut client = self.images();
                let request = request.clone();
                async move { client.upsert_images(request).await }
            });
            let answer = answer.await?.into_inner();
            let refused: Vec<_> = answer
                .results
                .iter()
                .filter_map(|r| r.error.as_ref())
                .filter(|e| e.code != 0)
                .collect();
            match refused.first() {
                None => return Ok(answer),
                Some(e) if is_retryable(Code::from(e.code)) && Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Some(e) => bail!("an image was refused: {e:?}"),
            }
        }
    }

    /// Searches for the images nearest to `target`, linearizably.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn search(&self, collection: &str, target: Target, k: u32) -> Result<SearchResponse, Status> {
        self.search_where(collection, target, k, None).await
    }

    /// Like [`Client::search`], only among images that satisfy `filter`.
    ///
    /// # Errors
    /// If the call fails.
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
    ///
    /// # Errors
    /// If the call fails for another reason than `NOT_FOUND`.
    pub async fn get(&self, collection: &str, id: &str) -> Result<Option<Image>, Status> {
        let request = GetImageRequest {
            collection: collection.to_owned(),
            id: id.to_owned(),
            include_embeddings: true,
            ..Default::default()
        };
        match self.images().get_image(request).await {
            Ok(answer) => Ok(answer.into_inner().image),
            Err(status) if status.code() == Code::NotFound => Ok(None),
            Err(status) => Err(status),
        }
    }

    /// Deletes images, without retries.
    ///
    /// # Errors
    /// If the call fails.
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

const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// Whether a retry may help after this error.
pub fn is_retryable(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded | Code::Aborted | Code::Cancelled
    )
}

/// Repeats a call until it succeeds, fails for good, or the time `patience` has passed.
///
/// # Errors
/// The error of the last attempt.
pub async fn retrying<T, F, W>(what: &str, patience: Duration, mut call: F) -> Result<T>
where
    F: FnMut() -> W,
    W: Future<Output = Result<T, Status>>,
{
    let deadline = Instant::now() + patience;
    loop {
        match tokio::time::timeout_at(deadline + CALL_TIMEOUT, call()).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(status)) if is_retryable(status.code()) && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Ok(Err(status)) => return Err(status).with_context(|| format!("{what}, tried for {patience:?}")),
            Err(_) => bail!("{what} hung"),
        }
    }
}

/// A new request id.
pub fn request_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// An image with a picture.
pub fn image_with_content(id: &str, picture: Bytes) -> NewImage {
    NewImage {
        id: id.to_owned(),
        data: Some(Data::Content(picture)),
        ..NewImage::default()
    }
}

/// An image with an embedding.
pub fn vector_image(id: &str, values: Vec<f32>) -> NewImage {
    let content = Some(Data::Embedding(Embedding { values }));
    NewImage {
        id: id.to_owned(),
        data: content,
        ..NewImage::default()
    }
}

/// A query by an embedding.
pub fn by_vector(values: &[f32]) -> Target {
    Target::Embedding(Embedding {
        values: values.to_vec(),
    })
}

/// The ids of the hits, best first.
pub fn ids(answer: &SearchResponse) -> Vec<&str> {
    answer.hits.iter().map(|h| h.id.as_str()).collect()
}
