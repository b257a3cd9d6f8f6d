//! Embeds single pictures and texts: those of queries, and the thumbnails of other nodes' jobs.

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::{boxes, vector};
use omma_encoder::{Flow, TextEmbedding};
use omma_proto::internal::v1::encode_text_response::Subject;
use omma_proto::internal::v1::*;

use super::{ApiResult, ShardApi};
use crate::images::colours;
use crate::metrics::REFUSED;
use crate::node::Node;

impl Node {
    /// Embeds a picture with one of this node's models.
    pub(crate) async fn encode_picture(
        &self,
        request: EncodePictureRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodePictureResponse> {
        for given in request.boxes.iter().chain(&request.crop) {
            boxes::check(*given).map_err(|problem| ApiError::field("box", problem))?;
        }
        let model = self.models.for_parts(&request.vector_space_id, request.parts(), &request.boxes);
        let (encoder, model) = (&self.encoder, model.ok_or_else(|| not_loaded(self, &request.vector_space_id))?);
        let EncodePictureRequest { picture, client, background, crop, thumbnail, .. } = request;
        if background {
            let embedding = encoder.encode_in_background(picture, &model, deadline).await?;
            return Ok(EncodePictureResponse { embedding: vector::to_bytes(&embedding), ..Default::default() });
        }
        let (models, flow) = ([model], Flow { client, urgent: true });
        let encoded =
            encoder.encode_part(picture, crop, &models, flow, deadline, thumbnail).await.inspect_err(count_refusal)?;
        Ok(EncodePictureResponse {
            embedding: vector::to_bytes(&encoded.embeddings.concat()),
            thumbnail: encoded.thumbnail,
            decode_micros: encoded.decode.as_micros() as u64,
            queue_micros: encoded.queue.as_micros() as u64,
            inference_micros: encoded.inference.as_micros() as u64,
        })
    }
}

impl ShardApi {
    pub(super) async fn encode_one_picture(
        &self,
        request: EncodePictureRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodePictureResponse> {
        self.node.encode_picture(request, deadline).await
    }

    /// The model limits how many texts wait.
    pub(super) async fn encode_text(
        &self,
        request: EncodeTextRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodeTextResponse> {
        let space_id = &request.vector_space_id;
        let model = self.node.models.get(space_id).ok_or_else(|| not_loaded(&self.node, space_id))?;
        let TextEmbedding { embedding, unknown, colours } = model.embed_text(&request.text, deadline).await?;
        let preferred = colours::filter(&colours);
        let subject = match embedding {
            Some(embedding) => Subject::Embedding(vector::to_bytes(&embedding)),
            None => Subject::OnlyColours(OnlyColours {}),
        };
        Ok(EncodeTextResponse { subject: Some(subject), unknown_words: unknown, preferred })
    }
}

/// Why this node does not have the model of a vector space.
fn not_loaded(node: &Node, space_id: &str) -> ApiError {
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
pub(super) fn count_refusal(error: &ApiError) {
    if error.reason == Reason::Overloaded {
        REFUSED.with(&["encoder"]).inc();
    }
}
