//! Builds the image encoders, which are vision transformers (Dosovitskiy et al. 2020). Their input has the shape
//! `[batch, 3, height, width]`.

use super::config::Architecture;
use super::detector;
use super::graph::{BuiltGraph, Value};
use super::layers::{BlockNames, CLIP_BLOCK, EncoderBuilder, OutputTokens};
use crate::error::BoxError;
use crate::onnx::Attribute;

const DINO_BLOCK: BlockNames = BlockNames {
    norms: ["norm1", "norm2"],
    attention: [
        "attention.attention.query",
        "attention.attention.key",
        "attention.attention.value",
        "attention.output.dense",
    ],
};

/// The names of the embedding tensors in an architecture's checkpoints.
pub(super) struct EmbeddingNames {
    pub patches: &'static str,
    positions: &'static str,
    /// The class token, which precedes the patch tokens and represents the whole image.
    class_token: Option<&'static str>,
}

const SIGLIP_EMBEDDING: EmbeddingNames = EmbeddingNames {
    patches: "vision_model.embeddings.patch_embedding",
    positions: "vision_model.embeddings.position_embedding.weight",
    class_token: None,
};
pub(super) const CLIP_EMBEDDING: EmbeddingNames = EmbeddingNames {
    class_token: Some("vision_model.embeddings.class_embedding"),
    ..SIGLIP_EMBEDDING
};
const DINO_EMBEDDING: EmbeddingNames = EmbeddingNames {
    patches: "embeddings.patch_embeddings.projection",
    positions: "embeddings.position_embeddings",
    class_token: Some("embeddings.cls_token"),
};

/// Returns the name of the tensor that embeds the patches. Its shape is `[channels, 3, patch size, patch size]`.
pub(super) fn patch_kernel(architecture: Architecture) -> String {
    let names = match architecture {
        Architecture::Siglip => SIGLIP_EMBEDDING,
        Architecture::Clip | Architecture::OwlVit => CLIP_EMBEDDING,
        Architecture::Dinov2 => DINO_EMBEDDING,
    };
    format!("{}.weight", names.patches)
}

/// Builds the graph for images of `size`, given as height and width.
pub(super) fn build_graph(
    mut layers: EncoderBuilder<'_>,
    architecture: Architecture,
    size: [usize; 2],
) -> Result<BuiltGraph, BoxError> {
    let embeddings = match architecture {
        Architecture::Siglip => {
            let x = layers.embed_patches(size, &SIGLIP_EMBEDDING)?;
            let x = layers.blocks(x, "vision_model.encoder.layers", &CLIP_BLOCK, OutputTokens::All)?;
            let x = layers.layer_norm(&x, "vision_model.post_layernorm")?;
            layers.attention_pooling(&x, "vision_model.head")?
        }
        Architecture::Clip => {
            let x = layers.embed_patches(size, &CLIP_EMBEDDING)?;
            // The checkpoints misspell this name.
            let x = layers.layer_norm(&x, "vision_model.pre_layrnorm")?;
            let x = layers.blocks(x, "vision_model.encoder.layers", &CLIP_BLOCK, OutputTokens::First)?;
            let x = layers.layer_norm(&x, "vision_model.post_layernorm")?;
            layers.linear(&x, "visual_projection")?
        }
        Architecture::Dinov2 => {
            let x = layers.embed_patches(size, &DINO_EMBEDDING)?;
            let x = layers.blocks(x, "encoder.layer", &DINO_BLOCK, OutputTokens::First)?;
            layers.layer_norm(&x, "layernorm")?
        }
        Architecture::OwlVit => detector::graph::predict(&mut layers, size)?,
    };
    Ok(layers.graph.finish(&embeddings))
}

impl EncoderBuilder<'_> {
    /// Declares the input, and embeds each patch as a token. This uses a matrix product instead of a convolution, which
    /// cuDNN would plan again for every new batch size.
    pub(super) fn embed_patches(
        &mut self,
        [height, width]: [usize; 2],
        names: &EmbeddingNames,
    ) -> Result<Value, BoxError> {
        let mut x = self
            .graph
            .input("pixel_values", &[None, Some(3), Some(height), Some(width)]);
        let kernel = format!("{}.weight", names.patches);
        let [channels, _, patch_size, _] = self.tensors.shape(&kernel)?;
        let rows = height / patch_size;
        let columns = width / patch_size;
        let input_width = 3 * patch_size * patch_size;

        // Drop the pixels that do not fill a whole patch. Axis 2 of the input is the height, and axis 3 the width.
        for (axis, side) in [(2, height), (3, width)]
            .into_iter()
            .filter(|(_, side)| side % patch_size != 0)
        {
            x = self.graph.slice(&x, axis, 0, (side - side % patch_size) as i64);
        }

        // Rearrange to `[batch, patches, 3 * patch * patch]`. In an ONNX shape, 0 keeps a dimension and -1 infers it.
        let x = self.graph.reshape(
            &x,
            &[0, 3, rows, patch_size, columns, patch_size].map(|side| side as i64),
        );
        let x = self.graph.transpose(&x, &[0, 2, 4, 1, 3, 5]);
        let x = self.graph.reshape(&x, &[0, -1, input_width as i64]);

        let kernel = self.tensors.read(&kernel)?.values;
        if kernel.len() != channels * input_width {
            return Err(format!(
                "its tensor {}.weight does not have the shape for square RGB patches",
                names.patches
            )
            .into());
        }
        let x = self.graph.matmul(&x, &kernel, input_width);
        let x = self.apply_if_present("Add", x, &format!("{}.bias", names.patches))?;

        let (positions, class_token) = self.positions(names, channels, [rows, columns])?;
        let x = self.graph.op("Add", &[&x, &positions]);
        let Some(class_token) = class_token else { return Ok(x) };
        let class_token = self.repeat_for_batch(&class_token, &x);
        Ok(self
            .graph
            .op_with("Concat", &[&class_token, &x], [Attribute::int("axis", 1)]))
    }

    /// Returns the position embeddings of the patches as `[1, patches, channels]`, and the class token with its
    /// position embedding added.
    fn positions(
        &mut self,
        names: &EmbeddingNames,
        channels: usize,
        [rows, columns]: [usize; 2],
    ) -> Result<(Value, Option<Value>), BoxError> {
        let table = self.tensors.read(names.positions)?.values;
        let (class_position, patch_positions) = table.split_at(if names.class_token.is_some() {
            channels.min(table.len())
        } else {
            0
        });
        let side = (patch_positions.len() / channels).isqrt();
        if side == 0 || side * side * channels != patch_positions.len() {
            return Err(format!("its tensor {} is not a square of patches", names.positions).into());
        }

        // The position embeddings were trained for a square grid of patches. Interpolate them if the grid differs.
        let grid = self.graph.precomputed(|graph| {
            let mut grid = graph.float_constant(&[1, side, side, channels], patch_positions);
            if [rows, columns] != [side, side] {
                // The placeholder for the optional inputs `roi` and `scales` of the `Resize` operator.
                let omitted = Value::default();
                let size = graph.int_constant(&[1, channels, rows, columns].map(|n| n as i64));
                grid = graph.transpose(&grid, &[0, 3, 1, 2]);
                grid = graph.op_with(
                    "Resize",
                    &[&grid, &omitted, &omitted, &size],
                    [Attribute::text("mode", "cubic")],
                );
                grid = graph.transpose(&grid, &[0, 2, 3, 1]);
            }
            graph.reshape(&grid, &[1, -1, channels as i64])
        });

        let Some(class_token) = names.class_token else {
            return Ok((grid, None));
        };
        let class_token = self.weights(class_token)?;
        let position = self.graph.float_constant(&[1, 1, channels], class_position);
        Ok((grid, Some(self.graph.op("Add", &[&class_token, &position]))))
    }

    /// Repeats a token of the shape `[1, 1, width]` for each image of the batch `x`.
    fn repeat_for_batch(&mut self, token: &Value, x: &Value) -> Value {
        let batch = self.graph.op_with("Shape", &[x], [Attribute::int("end", 1)]);
        let ones = self.graph.int_constant(&[1, 1]);
        let shape = self
            .graph
            .op_with("Concat", &[&batch, &ones], [Attribute::int("axis", 0)]);
        self.graph.op("Expand", &[token, &shape])
    }

    /// Attention pooling, in which one learned query attends to all tokens (Lee et al. 2019). It is not quantized,
    /// because no later layer would average out the errors.
    ///
    /// With a single query, there is no need to project each token to a key and a value. Instead, the key weights are
    /// applied to the query, and the value weights to the weighted mean of the tokens. The key bias is the same for all
    /// tokens, so the softmax cancels it.
    fn attention_pooling(&mut self, x: &Value, head: &str) -> Result<Value, BoxError> {
        let [weights, biases] = ["weight", "bias"].map(|part| format!("{head}.attention.in_proj_{part}"));
        let [_, input_width] = self.tensors.shape(&weights)?;
        let weights = self.tensors.read(&weights)?.values;
        let biases = self.tensors.read(&biases)?.values;
        if [weights.len(), biases.len()] != [3 * input_width * input_width, 3 * input_width] {
            return Err(format!(
                "its tensors {head}.attention.in_proj_… do not have the shapes of the query, key and value projections"
            )
            .into());
        }

        // The checkpoints call the learned query "probe".
        let probe = self.weights(&format!("{head}.probe"))?;
        let graph = &mut self.graph;
        let heads = self.config.heads as i64;
        // `weights` and `biases` each concatenate three parts: the query (0), key (1) and value (2) projections.
        let [query_weights, key_weights, value_weights] =
            [0, 1, 2].map(|part| &weights[part * input_width * input_width..][..input_width * input_width]);
        let [query_bias, value_bias] =
            [0, 2].map(|part| graph.float_constant(&[input_width], &biases[part * input_width..][..input_width]));
        let [key_weights, value_weights] = [key_weights, value_weights].map(|values| {
            let matrix = graph.float_constant(&[input_width, input_width], values);
            graph.reshape(&matrix, &[heads, -1, input_width as i64])
        });

        // Project the query, divide it by the square root of the head size, and apply the key weights to it.
        let query = graph.matmul(&probe, query_weights, input_width);
        let query = graph.op("Add", &[&query, &query_bias]);
        let scale = (heads as f32 / input_width as f32).sqrt();
        let query = graph.reshape(&query, &[heads, 1, -1]);
        let scale = graph.float_constant(&[], &[scale]);
        let query = graph.op("Mul", &[&query, &scale]);
        let query = graph.op("MatMul", &[&query, &key_weights]);
        let query = graph.reshape(&query, &[heads, -1]);

        // For each head, compute the attention-weighted mean of the tokens, and apply the value weights to that mean.
        let tokens = graph.transpose(x, &[0, 2, 1]);
        let scores = graph.op("MatMul", &[&query, &tokens]);
        let attention = graph.op("Softmax", &[&scores]);
        let means = graph.op("MatMul", &[&attention, x]);
        let means = graph.reshape(&means, &[0, heads, -1, 1]);
        let x = graph.op("MatMul", &[&value_weights, &means]);
        let x = graph.reshape(&x, &[0, 1, -1]);
        let x = graph.op("Add", &[&x, &value_bias]);

        let x = self.linear(&x, &format!("{head}.attention.out_proj"))?;
        let normed = self.layer_norm(&x, &format!("{head}.layernorm"))?;
        let mlp_output = self.mlp(&normed, &format!("{head}.mlp"))?;
        Ok(self.graph.op("Add", &[&x, &mlp_output]))
    }
}
