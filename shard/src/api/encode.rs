//! Embeds single pictures and texts: those of queries, and the thumbnails of other nodes' jobs.

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::vector;
use omma_encoder::{Flow, LoadedModel, TextEmbedding};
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
        let (encoder, model) = (&self.encoder, loaded_model(self, &request.vector_space_id)?);
        if request.background {
            let embedding = encoder.encode_in_background(request.picture, &model, deadline).await?;
            return Ok(EncodePictureResponse { embedding: vector::to_bytes(&embedding), ..Default::default() });
        }
        let flow = Flow { client: request.client, urgent: true };
        let encoded =
            encoder.encode(request.picture, &[model], flow, deadline, false).await.inspect_err(count_refusal)?;
        Ok(EncodePictureResponse {
            embedding: vector::to_bytes(&encoded.embeddings.concat()),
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
        let model = loaded_model(&self.node, &request.vector_space_id)?;
        let TextEmbedding { embedding, unknown, colours } = model.embed_text(&request.text, deadline).await?;
        let preferred = colours::filter(&colours);
        let subject = match embedding {
            Some(embedding) => Subject::Embedding(vector::to_bytes(&embedding)),
            None => Subject::OnlyColours(OnlyColours {}),
        };
        Ok(EncodeTextResponse { subject: Some(subject), unknown_words: unknown, preferred })
    }
}

/// The model of a vector space, or why this node does not have it.
pub(super) fn loaded_model(node: &Node, space_id: &str) -> ApiResult<LoadedModel> {
    node.models.get(space_id).ok_or_else(|| match node.model_mismatch() {
        Some(problem) => ApiError::new(Reason::VectorSpaceMismatch, problem),
        None => {
            let message = format!(
                "the node {} has not loaded the model of the vector space {space_id:.80}: `omma status` says why",
                node.config.advertise
            );
            ApiError::new(Reason::ModelNotReady, message)
        }
    })
}

/// Counts a picture that the encoder refused because it is overloaded.
pub(super) fn count_refusal(error: &ApiError) {
    if error.reason == Reason::Overloaded {
        REFUSED.with(&["encoder"]).inc();
    }
}
