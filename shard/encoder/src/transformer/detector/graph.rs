//! Builds OWL-ViT's graph: CLIP's image encoder without pooling, followed by a box head and a class head.
//!
//! The heads are not quantized, because no later layer would average out the errors.

use crate::error::BoxError;
use crate::onnx::Attribute;
use crate::transformer::graph::Value;
use crate::transformer::layers::{CLIP_BLOCK, EncoderBuilder, OutputTokens};
use crate::transformer::vision::CLIP_EMBEDDING;

/// Returns the predictions for images of `size`, given as height and width. Their shape is `[batch, patches, 6 +
/// dimension]`. Each row has the center, width and height of a box, the shift and the scale of its logits, and the
/// embedding of its object.
pub(in crate::transformer) fn predict(layers: &mut EncoderBuilder<'_>, size: [usize; 2]) -> Result<Value, BoxError> {
    let features = patch_features(layers, size)?;
    let boxes = box_head(layers, &features, size)?;
    let shift = layers.linear(&features, "class_head.logit_shift")?;
    let scale = layers.linear(&features, "class_head.logit_scale")?;
    let embeddings = layers.linear(&features, "class_head.dense0")?;

    let columns = [&boxes, &shift, &scale, &embeddings];
    Ok(layers.graph.op_with("Concat", &columns, [Attribute::int("axis", 2)]))
}

/// Encodes the image, and multiplies each patch token by the class token. Returns `[batch, patches, width]`.
fn patch_features(layers: &mut EncoderBuilder<'_>, size: [usize; 2]) -> Result<Value, BoxError> {
    let x = layers.embed_patches(size, &CLIP_EMBEDDING)?;
    let x = layers.layer_norm(&x, "vision_model.pre_layernorm")?;
    let x = layers.blocks(x, "vision_model.encoder.layers", &CLIP_BLOCK, OutputTokens::All)?;
    let x = layers.layer_norm(&x, "vision_model.post_layernorm")?;

    let class_token = layers.graph.slice(&x, 1, 0, 1);
    let patches = layers.graph.slice(&x, 1, 1, i64::MAX);
    let merged = layers.graph.op("Mul", &[&patches, &class_token]);
    layers.layer_norm(&merged, "layer_norm")
}

/// Predicts one box for each patch, in fractions of the image size. Returns `[batch, patches, 4]`.
fn box_head(layers: &mut EncoderBuilder<'_>, features: &Value, size: [usize; 2]) -> Result<Value, BoxError> {
    let mut x = layers.linear(features, "box_head.dense0")?;
    for layer in ["box_head.dense1", "box_head.dense2"] {
        let activations = layers.graph.op("Gelu", &[&x]);
        x = layers.linear(&activations, layer)?;
    }

    let [_, _, patch_size, _] = layers.tensors.shape(&format!("{}.weight", CLIP_EMBEDDING.patches))?;
    let [rows, columns] = size.map(|side| side / patch_size);
    let bias = box_bias(rows, columns);
    let bias = layers.graph.float_constant(&[rows * columns, 4], &bias);
    let logits = layers.graph.op("Add", &[&x, &bias]);
    Ok(layers.graph.op("Sigmoid", &[&logits]))
}

/// Returns the logits of each patch's default box, which is as large as the patch, and is centered on its bottom right
/// corner. The box head predicts the difference from these logits.
fn box_bias(rows: usize, columns: usize) -> Vec<f32> {
    const EPSILON: f32 = 1e-4;
    let logit = |x: f32| (x + EPSILON).ln() - (EPSILON - x).ln_1p();
    let horizontal = |patches: usize| logit(patches as f32 / columns as f32);
    let vertical = |patches: usize| logit(patches as f32 / rows as f32);

    let mut bias = Vec::new();
    for row in 1..=rows {
        for column in 1..=columns {
            bias.extend([horizontal(column), vertical(row), horizontal(1), vertical(1)]);
        }
    }
    bias
}
