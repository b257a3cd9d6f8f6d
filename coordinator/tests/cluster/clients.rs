//! Clients of the coordinator, and helpers for their messages.

use bytes::Bytes;
use omma_proto::v1 as pb;
use omma_proto::v1::cluster_service_client::ClusterServiceClient;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::query::Target;
use omma_proto::v1::search_service_client::SearchServiceClient;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::support::Cluster;

/// Clients of one coordinator.
pub struct Clients {
    pub collections: CollectionServiceClient<Channel>,
    pub images: ImageServiceClient<Channel>,
    pub search: SearchServiceClient<Channel>,
    pub cluster: ClusterServiceClient<Channel>,
    pub channel: Channel,
}

impl Clients {
    pub fn connect(cluster: &Cluster) -> Self {
        Self::from_channel(Endpoint::from_shared(cluster.address.clone()).unwrap().connect_lazy())
    }

    pub fn from_channel(channel: Channel) -> Self {
        Self {
            collections: CollectionServiceClient::new(channel.clone()),
            images: ImageServiceClient::new(channel.clone()).max_encoding_message_size(64 << 20),
            search: SearchServiceClient::new(channel.clone()),
            cluster: ClusterServiceClient::new(channel.clone()),
            channel,
        }
    }

    pub async fn create_collection(&mut self, name: &str) -> pb::Collection {
        let request = pb::CreateCollectionRequest {
            collection: name.into(),
            ..Default::default()
        };
        self.collections
            .create_collection(request)
            .await
            .unwrap()
            .into_inner()
            .collection
            .unwrap()
    }

    pub async fn upsert(&mut self, images: Vec<pb::NewImage>) -> Result<pb::UpsertImagesResponse, Status> {
        let request = pb::UpsertImagesRequest {
            collection: "c".into(),
            images,
            ..Default::default()
        };
        Ok(self.images.upsert_images(request).await?.into_inner())
    }

    /// Searches the collection `c` for the top 3 hits. `configure` can adjust the request.
    pub async fn search(
        &mut self,
        target: Target,
        configure: impl FnOnce(&mut pb::SearchRequest),
    ) -> Result<pb::SearchResponse, Status> {
        let query = pb::Query {
            target: Some(target),
            k: 3,
            ..Default::default()
        };
        let mut request = pb::SearchRequest {
            collection: "c".into(),
            query: Some(query),
            ..Default::default()
        };
        configure(&mut request);
        Ok(self.search.search(request).await?.into_inner())
    }
}

/// Starts a cluster, and creates the collection `c` in it.
pub async fn start_with_collection() -> (Cluster, Clients) {
    let cluster = Cluster::start().await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    (cluster, clients)
}

pub fn embedding_image(id: &str, values: [f32; 4]) -> pb::NewImage {
    let content = Some(Data::Embedding(pb::Embedding {
        values: values.to_vec(),
    }));
    pb::NewImage {
        id: id.into(),
        data: content,
        ..Default::default()
    }
}

pub fn file_image(id: &str, bytes: &'static [u8]) -> pb::NewImage {
    pb::NewImage {
        id: id.into(),
        data: Some(Data::Content(Bytes::from_static(bytes))),
        ..Default::default()
    }
}

pub fn embedding_target(values: [f32; 4]) -> Target {
    Target::Embedding(pb::Embedding {
        values: values.to_vec(),
    })
}

pub fn ids(response: &pb::SearchResponse) -> Vec<&str> {
    response.hits.iter().map(|hit| hit.id.as_str()).collect()
}
