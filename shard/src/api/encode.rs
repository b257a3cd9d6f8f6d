//! Embeds the images and texts of queries.

use omma_common::deadline::Deadline;
use omma_common::vector;
use omma_encoder::TextEmbedding;
use omma_proto::internal::v1::encode_text_response::Encoding;
use omma_proto::internal::v1::{
    EncodeImageRequest, EncodeImageResponse, EncodeTextRequest, EncodeTextResponse, OnlyColors,
};

use super::shard_api::{ApiResult, ShardApi};
use crate::features;
use crate::inference::count_rejection;

impl ShardApi {
    pub(super) async fn encode_image(
        &self,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodeImageResponse> {
        self.node.inference.encode_image(request, deadline).await
    }

    /// Embeds a text query. It needs no read permit, because the model bounds its own queue.
    pub(super) async fn encode_text(
        &self,
        request: EncodeTextRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodeTextResponse> {
        let space_id = &request.vector_space_id;
        let model = self
            .node
            .models
            .get(space_id)
            .ok_or_else(|| self.node.inference.model_not_loaded(space_id))?;
        let TextEmbedding {
            embedding,
            unknown_words,
            colors,
        } = model
            .embed_text(&request.text, request.client, deadline)
            .await
            .inspect_err(count_rejection)?;

        // Images that have the colors named in the text are preferred.
        let boost = features::colors::color_filter(&colors);
        let common_words = omma_encoder::common_words(&request.text);
        let subject = match embedding {
            Some(embedding) => Encoding::Embedding(vector::to_bytes(&embedding)),
            None => Encoding::OnlyColors(OnlyColors {}),
        };
        Ok(EncodeTextResponse {
            encoding: Some(subject),
            unknown_words,
            boost,
            common_words,
        })
    }
}
