//! Embeds single images for queries and jobs, either on this node or on the least busy node of the cluster.

mod balancer;
pub(crate) mod sampling;

use std::sync::Arc;

use omma_common::boxes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_encoder::{Comparer, Encoder, Flow};
use omma_proto::internal::v1::{EncodeImageRequest, EncodeImageResponse};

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
            comparer: Comparer::start(/* background */ false)?,
            job_comparer: Comparer::start(/* background */ true)?,
            samplers: Samplers::default(),
            models,
            cluster,
            balancer: LoadBalancer::default(),
        })
    }

    /// Embeds an image with one of this node's models.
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
        let EncodeImageRequest {
            content,
            client,
            background,
            crop,
            thumbnail,
            ..
        } = request;

        let quantize = false;
        if background {
            let embeddings = self
                .encoder
                .encode_in_background(content, &model, client, deadline)
                .await?;
            return Ok(EncodeImageResponse {
                embeddings: Some(embeddings.to_message(quantize)),
                ..Default::default()
            });
        }

        let models = [model];
        // The flow tells the encoder's fair queue whose request this is, and which priority it has.
        let flow = Flow {
            tenant: client,
            is_urgent: true,
        };
        let encoded = self
            .encoder
            .encode_cropped(content, crop, &models, flow, deadline, thumbnail)
            .await
            .inspect_err(count_rejection)?;
        Ok(EncodeImageResponse {
            embeddings: encoded
                .embeddings
                .first()
                .map(|embeddings| embeddings.to_message(quantize)),
            thumbnail: encoded.thumbnail,
            decode_micros: encoded.decode_time.as_micros() as u64,
            queue_micros: encoded.queue_time.as_micros() as u64,
            inference_micros: encoded.inference_time.as_micros() as u64,
        })
    }

    /// Returns an error that explains why this node does not have the model of a vector space.
    pub(crate) fn model_not_loaded(&self, space_id: &str) -> ApiError {
        match self.cluster.model_mismatch() {
            Some(problem) => ApiError::new(Reason::VectorSpaceMismatch, problem),
            None => {
                let message = format!(
                    "the node {} has not loaded the model of the vector space {space_id:.80}: `omma status` says why",
                    self.cluster.config.advertise
                );
                ApiError::new(Reason::ModelNotReady, message)
            }
        }
    }
}

/// Increments the rejection counter if `error` means that the encoder is overloaded.
pub(crate) fn count_rejection(error: &ApiError) {
    if error.reason == Reason::Overloaded {
        REJECTED.with(&["encoder"]).inc();
    }
}
