//! Embeds single images for queries and jobs, either on this node or on the least busy node of the cluster.

mod balancer;
pub(crate) mod sampling;

use std::sync::Arc;

use omma_cluster::embeddings::Embeddings;
use omma_common::boxes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_encoder::{Comparer, EncodedImage, Encoder, EncoderConfig, Flow, LoadedModel};
use omma_proto_internal::v1::{EncodeImageRequest, EncodeImageResponse};
use omma_server::threads::blocking;

use self::balancer::LoadBalancer;
use self::sampling::Samplers;
use crate::cluster::Cluster;
use crate::metrics::REJECTED;
use crate::models::Models;
use crate::offload::link::EncoderNodes;

/// The components that decode, embed and compare images.
pub(crate) struct Inference {
    pub(crate) encoder: Encoder,
    /// The connected encoder nodes: remote workers that run models and store no data.
    pub(crate) encoder_nodes: EncoderNodes,
    /// Runs geometric verification, which aligns and compares two thumbnails, for client requests.
    pub(crate) comparer: Comparer,
    /// Runs geometric verification of thumbnails for background jobs.
    pub(crate) job_comparer: Comparer,
    /// Chooses the precomputed embeddings that are checked.
    pub(crate) samplers: Samplers,
    models: Arc<Models>,
    cluster: Arc<Cluster>,
    balancer: LoadBalancer,
}

impl Inference {
    pub(crate) fn start(encoder: Encoder, models: Arc<Models>, cluster: Arc<Cluster>) -> Result<Self, ApiError> {
        Ok(Self {
            encoder,
            encoder_nodes: EncoderNodes::default(),
            comparer: Comparer::start(cluster.config.parallelism, /* job_budget */ None)?,
            job_comparer: Comparer::start(cluster.config.parallelism, Some(&cluster.config.background))?,
            samplers: Samplers::default(),
            models,
            cluster,
            balancer: LoadBalancer::default(),
        })
    }

    /// Embeds an image with one of this node's models, or detects the objects in it.
    pub(crate) async fn encode_image(
        &self,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<EncodeImageResponse, ApiError> {
        for bounding_box in request.boxes.iter().chain(&request.crop) {
            boxes::check(*bounding_box).map_err(|problem| ApiError::invalid_field("box", problem))?;
        }

        // A request can ask for embeddings of parts of the image, such as the bounding boxes in `request.boxes`. Get a
        // variant of the model that crops and embeds these parts.
        let model = self
            .models
            .get_for_image_parts(&request.vector_space_id, request.parts(), &request.boxes)
            .ok_or_else(|| self.model_not_loaded(&request.vector_space_id))?;
        if model.is_detector() != request.objects.is_some() {
            return Err(ApiError::invalid_field(
                "objects",
                "must be set if and only if the model is a detector",
            ));
        }

        let mut encoded = self.run_model(&model, &request, deadline).await?;
        let output = encoded.embeddings.pop().unwrap_or_default();
        let mut response = EncodeImageResponse {
            thumbnail: encoded.thumbnail,
            decode_micros: encoded.decode_time.as_micros() as u64,
            queue_micros: encoded.queue_time.as_micros() as u64,
            inference_micros: encoded.inference_time.as_micros() as u64,
            ..EncodeImageResponse::default()
        };
        if let Some(settings) = request.objects {
            let selector = model.object_selector(settings, request.client, deadline).await?;
            response.objects = blocking(move || selector.select(&output.whole_image)).await;
        } else {
            response.embeddings = Some(output.to_message(/* is_quantized */ false));
        }
        Ok(response)
    }

    /// Decodes the image of `request` and runs `model` on it, with the request's priority.
    async fn run_model(
        &self,
        model: &LoadedModel,
        request: &EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<EncodedImage, ApiError> {
        let content = request.content.clone();
        if request.background {
            let embeddings = self
                .encoder
                .encode_in_background(content, model, request.client, deadline)
                .await?;
            return Ok(EncodedImage {
                embeddings: vec![embeddings],
                ..EncodedImage::default()
            });
        }

        // The flow tells the encoder's fair queue whose request this is, and which priority it has.
        let flow = Flow {
            tenant: request.client,
            is_urgent: !request.is_write,
        };
        let models = std::slice::from_ref(model);
        self.encoder
            .encode_cropped(content, request.crop, models, flow, deadline, request.thumbnail)
            .await
            .inspect_err(count_rejection)
    }

    /// Returns an error that explains why this node does not have the model of a vector space.
    pub(crate) fn model_not_loaded(&self, space_id: &str) -> ApiError {
        match self.cluster.model_mismatch() {
            Some(problem) => ApiError::new(Reason::VectorSpaceMismatch, problem),
            None => {
                let message = format!(
                    "the node {} has not loaded the model yet, which can take a minute after a start \
                     (vector space {space_id:.80})",
                    self.cluster.config.advertise
                );
                ApiError::new(Reason::ModelNotReady, message)
            }
        }
    }
}

/// Starts a shard node's encoder, whose default model embeds the images of new collections. Blocks.
pub(crate) fn start_encoder(config: EncoderConfig) -> Result<Encoder, ApiError> {
    let encoder = Encoder::start(config)?;
    if encoder.default_model().is_detector() {
        let message = "--model must be an embedding model: add a detector with `omma collection add-model` instead";
        return Err(ApiError::new(Reason::UnusableModel, message));
    }
    Ok(encoder)
}

/// Unpacks the embeddings that a node has computed.
pub(crate) fn decode_embeddings(response: EncodeImageResponse) -> Result<Embeddings, ApiError> {
    Embeddings::from_message(&response.embeddings.unwrap_or_default())
        .map_err(|problem| ApiError::new(Reason::Internal, format!("an embedding {problem}")))
}

/// Increments the rejection counter if `error` means that the encoder is overloaded.
pub(crate) fn count_rejection(error: &ApiError) {
    if error.reason == Reason::Overloaded {
        REJECTED.with(&["encoder"]).inc();
    }
}
