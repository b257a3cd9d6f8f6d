//! Selects the output of an ONNX graph that holds the embedding, and pools it into one vector per input.

/// The name and rank of a graph output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Output {
    /// Name in the graph.
    pub name: String,
    /// Number of dimensions.
    pub rank: usize,
}

/// Reduces an output of shape `[batch_size, …]` to one vector per image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pooling {
    /// `[batch_size, d]`: unchanged.
    None,
    /// `[batch_size, tokens, d]`: the first token, which represents the image in transformers.
    FirstToken,
    /// `[batch_size, d, height, width]`: global average pooling, as in convolutional networks.
    MeanPlane,
}

/// The graph output that holds the embedding, and its pooling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EmbeddingOutput {
    /// Name of the output.
    pub name: String,
    /// How the output is reduced to one vector per image.
    pub pooling: Pooling,
}

/// The output names of image encoders, in order of preference: the projection of CLIP-like models, the pooled state,
/// and the names that various exporters use for these two.
pub(crate) const IMAGE_OUTPUT_NAMES: [&str; 8] = [
    "image_embeds",
    "pooler_output",
    "image_embedding",
    "sentence_embedding",
    "embedding",
    "l2norm_image_embeddings",
    "image_embeddings",
    "embeddings",
];
/// The output names of text encoders, in order of preference.
pub(crate) const TEXT_OUTPUT_NAMES: [&str; 7] = [
    "text_embeds",
    "pooler_output",
    "l2norm_text_embeddings",
    "text_embeddings",
    "sentence_embedding",
    "embedding",
    "embeddings",
];

impl EmbeddingOutput {
    /// Chooses the output that holds the embedding. Tries `names` in order, then the first output with two dimensions,
    /// and finally `last_hidden_state`.
    pub(crate) fn choose(names: &[&str], outputs: &[Output]) -> Option<Self> {
        let find_by_name = |name: &str| {
            outputs
                .iter()
                .find(|output| output.name == name && (output.rank == 2 || output.rank == 4))
        };
        let output = names
            .iter()
            .find_map(|name| find_by_name(name))
            .or_else(|| outputs.iter().find(|output| output.rank == 2))
            .or_else(|| outputs.iter().find(|output| output.name == "last_hidden_state"))?;
        let pooling = match output.rank {
            2 => Pooling::None,
            3 => Pooling::FirstToken,
            4 => Pooling::MeanPlane,
            _ => return None,
        };
        Some(Self {
            name: output.name.clone(),
            pooling,
        })
    }

    /// Returns the name and the pooling as a string. The string is hashed into the ID of the model's vector space, so
    /// its format must never change: stored embeddings would no longer count as compatible with the model.
    pub(crate) fn canonical_string(&self) -> String {
        format!("{}:{:?}", self.name, self.pooling)
    }

    /// Returns one vector per image, or an error if the shape is unexpected. `values` is a row-major tensor of `shape`.
    pub(crate) fn extract_embeddings(
        &self,
        shape: &[i64],
        values: &[f32],
        batch_size: usize,
    ) -> Result<Vec<Vec<f32>>, String> {
        let shape_error = || format!("output {} has shape {shape:?} for a batch of {batch_size}", self.name);
        let dims: Option<Vec<usize>> = shape
            .iter()
            .map(|&n| usize::try_from(n).ok().filter(|&n| n > 0))
            .collect();
        let dims =
            dims.filter(|dims| dims.first() == Some(&batch_size) && dims.iter().product::<usize>() == values.len());
        let dims = dims.ok_or_else(shape_error)?;

        // This cannot panic: all dimensions are positive, so neither `batch_size` nor the chunk length is zero.
        let per_image = values.chunks_exact(values.len() / batch_size);
        match (self.pooling, dims.as_slice()) {
            (Pooling::None, [_, _]) => Ok(per_image.map(<[f32]>::to_vec).collect()),
            (Pooling::FirstToken, &[_, _, dimension]) => {
                Ok(per_image.map(|tokens| tokens[..dimension].to_vec()).collect())
            }
            (Pooling::MeanPlane, &[_, _, height, width]) => {
                let plane_len = height * width;
                let mean = |plane: &[f32]| plane.iter().sum::<f32>() / plane.len() as f32;
                Ok(per_image
                    .map(|planes| planes.chunks_exact(plane_len).map(mean).collect())
                    .collect())
            }
            _ => Err(shape_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(outputs: &[(&str, usize)]) -> Option<(String, Pooling)> {
        let outputs: Vec<Output> = outputs
            .iter()
            .map(|&(n, rank)| Output { name: n.into(), rank })
            .collect();
        EmbeddingOutput::choose(&IMAGE_OUTPUT_NAMES, &outputs)
            .map(|embedding_output| (embedding_output.name, embedding_output.pooling))
    }

    #[test]
    fn the_best_output_is_chosen() {
        assert_eq!(
            choose(&[("last_hidden_state", 3), ("pooler_output", 2), ("image_embeds", 2)]),
            Some(("image_embeds".into(), Pooling::None))
        );
        assert_eq!(
            choose(&[("last_hidden_state", 3)]),
            Some(("last_hidden_state".into(), Pooling::FirstToken))
        );
        assert_eq!(
            choose(&[("last_hidden_state", 4)]),
            Some(("last_hidden_state".into(), Pooling::MeanPlane))
        );
        assert_eq!(
            choose(&[("pooler_output", 4)]),
            Some(("pooler_output".into(), Pooling::MeanPlane))
        );
        assert_eq!(
            choose(&[("x", 3), ("logits", 2)]),
            Some(("logits".into(), Pooling::None))
        );
        assert_eq!(choose(&[("x", 3)]), None);
        assert_eq!(choose(&[]), None);
    }

    #[test]
    fn shapes_are_read_or_rejected() {
        let values: Vec<f32> = (0..12u8).map(f32::from).collect();
        let read = |pooling, shape: &[i64], batch_size| {
            EmbeddingOutput {
                name: "o".into(),
                pooling,
            }
            .extract_embeddings(shape, &values, batch_size)
            .ok()
        };
        assert_eq!(read(Pooling::None, &[3, 4], 3).unwrap()[1], [4.0, 5.0, 6.0, 7.0]);
        assert_eq!(
            read(Pooling::FirstToken, &[2, 3, 2], 2).unwrap(),
            [[0.0, 1.0], [6.0, 7.0]]
        );
        assert_eq!(read(Pooling::MeanPlane, &[1, 3, 2, 2], 1).unwrap(), [[1.5, 5.5, 9.5]]);
        for (pooling, shape, batch_size) in [
            (Pooling::None, &[3, 4][..], 2),
            (Pooling::None, &[3, 5], 3),
            (Pooling::None, &[2, 3, 2], 2),
            (Pooling::FirstToken, &[12], 12),
            (Pooling::None, &[-1, 4], 3),
            (Pooling::None, &[], 1),
            (Pooling::None, &[0, 12], 0),
        ] {
            assert_eq!(read(pooling, shape, batch_size), None, "{shape:?}");
        }
    }
}
