//! Embeds single pictures: those of queries, and the thumbnails of any node's jobs.

use omma_common::boxes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_encoder::Flow;
use omma_proto::internal::v1::{EncodeImageRequest, EncodeImageResponse};

use crate::metrics::REFUSED;
use crate::node::Node;

impl Node {
    /// Embeds a picture with one of this node's models.
    pub(crate) async fn encode_image(
        &self,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<EncodeImageResponse, ApiError> {
        for given in request.boxes.iter().chain(&request.crop) {
            boxes::check(*given).map_err(|problem| ApiError::field("box", problem))?;
        }
        let model = self
            .models
            .for_parts(&request.vector_space_id, request.parts(), &request.boxes);
        let encoder = &self.encoder;
        let model = model.ok_or_else(|| not_loaded(self, &request.vector_space_id))?;
        let EncodeImageRequest {
            content: picture,
            client,
            background,
            crop,
            thumbnail,
            ..
        } = request;
        if background {
            let embeddings = Some(
                encoder
                    .encode_in_background(picture, &model, client, deadline)
                    .await?
                    .to_message(false),
            );
            return Ok(EncodeImageResponse {
                embeddings,
                ..Default::default()
            });
        }
        let models = [model];
        let flow = Flow { client, urgent: true };
        let encoded = encoder
            .encode_part(picture, crop, &models, flow, deadline, thumbnail)
            .await
            .inspect_err(count_rejection)?;
        Ok(EncodeImageResponse {
            embeddings: encoded
                .embeddings
                .first()
                .map(|embeddings| embeddings.to_message(false)),
            thumbnail: encoded.thumbnail,
            decode_micros: encoded.decode.as_micros() as u64,
            queue_micros: encoded.queue.as_micros() as u64,
            inference_micros: encoded.inference.as_micros() as u64,
        })
    }
}

/// Why this node does not have the model of a vector space.
pub(crate) fn not_loaded(node: &Node, space_id: &str) -> ApiError {
    match node.model_mismatch() {
        Some(problem) => ApiError::new(Reason::VectorSpaceMismatch, problem),
        None => {
            let message = format!(
                "the node {} has not loaded the model of the vector space {space_id:.80}: `omma status` says why",
                node.config.advertise
            );
            ApiError::new(Reason::ModelNotReady, message)
        }
    }
}

/// Counts a picture that the encoder refused because it is overloaded.
pub(crate) fn count_rejection(error: &ApiError) {
    if error.reason == Reason::Overloaded {
        REFUSED.with(&["encoder"]).inc();
    }
}
