//! Runs the ONNX graph of a text encoder, which turns tokens into a vector. Graphs differ in the inputs that they take,
//! so the role of each input is inferred from its name, type and shape.

use ort::session::SessionInputValue;
use ort::value::{DynValue, Tensor, TensorElementType};

use super::settings::TokenPooling;
use super::tokens::Tokens;
use crate::error::BoxError;
use crate::inference::embedding_output::{EmbeddingOutput, Pooling, TEXT_OUTPUT_NAMES};
use crate::inference::session::{extract_floats, float_outputs, integer_tensor, is_integer, shape};
use crate::inference::shared::SharedSession;
use crate::transformer::TokenTable;

/// An ONNX Runtime session of a text encoder, with a description of its inputs and its output.
pub(super) struct TextSession {
    session: SharedSession,
    inputs: Vec<Input>,
    embedding_output: EmbeddingOutput,
    pooling: TokenPooling,
    /// The token embedding table, for a graph that takes token embeddings instead of token IDs.
    token_table: Option<TokenTable>,
    /// Number of tokens that the graph needs, if it is fixed.
    pub fixed_length: Option<usize>,
}

struct Input {
    name: String,
    data_type: TensorElementType,
    role: InputRole,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InputRole {
    TokenIds,
    /// The token embeddings.
    TokenEmbeddings,
    AttentionMask,
    /// The token type IDs, which distinguish the texts of a pair. They are always 0.
    TokenTypeIds,
    /// The input of an image encoder in the same graph, with its channels, height and width. It is fed an empty batch.
    Images([usize; 3]),
}

impl TextSession {
    /// Detects the inputs and the output of `session`. `image_shape` is the model's channels, height and width.
    ///
    /// # Errors
    /// Fails if the graph needs an unknown input, or has no output that is an embedding.
    pub(super) fn new(
        session: SharedSession,
        pooling: TokenPooling,
        image_shape: [usize; 3],
        token_table: Option<TokenTable>,
    ) -> Result<Self, BoxError> {
        let mut inputs = Vec::new();
        let mut fixed_length = None;
        for graph_input in session.inputs() {
            let name = graph_input.name();
            let shape = shape(graph_input);
            let role = match name {
                _ if token_table.is_some() => InputRole::TokenEmbeddings,
                _ if !is_integer(graph_input) && shape.len() == 4 => InputRole::Images(image_shape),
                _ if !is_integer(graph_input) || shape.len() != 2 => {
                    let data_type = graph_input.dtype();
                    return Err(format!("it has an input {name} of {data_type:?}, which is not a text input").into());
                }
                _ if name.contains("mask") => InputRole::AttentionMask,
                _ if name.contains("type") => InputRole::TokenTypeIds,
                _ if inputs.iter().any(|input: &Input| input.role == InputRole::TokenIds) => {
                    return Err(format!("it has an unknown input {name}").into());
                }
                _ => InputRole::TokenIds,
            };
            if role == InputRole::TokenIds {
                // The shape is `[batch, tokens]`. A dynamic number of tokens is reported as -1.
                fixed_length = usize::try_from(shape[1]).ok().filter(|&fixed_length| fixed_length > 0);
            }
            let data_type = graph_input.dtype().tensor_type().unwrap_or(TensorElementType::Int64);
            inputs.push(Input {
                name: name.to_owned(),
                data_type,
                role,
            });
        }
        if !inputs
            .iter()
            .any(|input| matches!(input.role, InputRole::TokenIds | InputRole::TokenEmbeddings))
        {
            return Err("it has no input for tokens".into());
        }

        let outputs = float_outputs(&session);
        let embedding_output = EmbeddingOutput::choose(&TEXT_OUTPUT_NAMES, &outputs)
            .ok_or_else(|| format!("none of its outputs is an embedding: {outputs:?}"))?;
        Ok(Self {
            session,
            inputs,
            embedding_output,
            pooling,
            token_table,
            fixed_length,
        })
    }

    /// Whether the attention mask is used: either as an input of the graph, or when the token embeddings are looked up.
    pub(super) fn takes_mask(&self) -> bool {
        self.inputs
            .iter()
            .any(|input| matches!(input.role, InputRole::AttentionMask | InputRole::TokenEmbeddings))
    }

    /// Embeds one text. The vector is not normalized.
    pub(super) fn run(&self, tokens: &Tokens) -> Result<Vec<f32>, BoxError> {
        let build_tensor = |input: &Input| -> Result<SessionInputValue<'static>, BoxError> {
            match input.role {
                InputRole::TokenIds => integer_tensor(input.data_type, &tokens.ids),
                InputRole::TokenEmbeddings => {
                    let token_table = self.token_table.as_ref().ok_or("it has no token embedding table")?;
                    Ok(Tensor::from_array(token_table.input_tensor(&tokens.ids, &tokens.mask)?)?.into())
                }
                InputRole::AttentionMask => integer_tensor(input.data_type, &tokens.mask),
                InputRole::TokenTypeIds => integer_tensor(input.data_type, &vec![0; tokens.ids.len()]),
                InputRole::Images([channels, height, width]) => {
                    Ok(Tensor::from_array(([0, channels, height, width], Vec::<f32>::new()))?.into())
                }
            }
        };
        let inputs: Result<Vec<_>, BoxError> = self
            .inputs
            .iter()
            .map(|input| Ok((input.name.as_str(), build_tensor(input)?)))
            .collect();

        self.session.run(&inputs?, &self.embedding_output.name, |output| {
            self.pool(output, tokens)
        })
    }

    /// Extracts the embedding of `tokens` from the graph's `output`.
    fn pool(&self, output: &DynValue, tokens: &Tokens) -> Result<Vec<f32>, BoxError> {
        let (shape, values) = extract_floats(output)?;
        // `Pooling::FirstToken` means that the output has one vector per token, of which the first is used by default.
        // If the model's configuration asks for mean pooling, combine the vectors of all tokens instead.
        if let (Pooling::FirstToken, TokenPooling::Mean) = (self.embedding_output.pooling, self.pooling) {
            return masked_sum(&values, &tokens.mask);
        }
        self.embedding_output
            .extract_embeddings(shape, &values, 1)?
            .pop()
            .ok_or_else(|| "the output is empty".into())
    }
}

/// Sums the vectors of all non-padding tokens. This is mean pooling without the division, since the caller normalizes
/// the result.
fn masked_sum(values: &[f32], mask: &[i64]) -> Result<Vec<f32>, BoxError> {
    let dimension = values.len() / mask.len().max(1);
    if dimension == 0 || values.len() != dimension * mask.len() {
        return Err(format!("the output has {} numbers for {} tokens", values.len(), mask.len()).into());
    }
    let mut sum = vec![0.0; dimension];
    for (vector, _) in values.chunks_exact(dimension).zip(mask).filter(|(_, mask)| **mask == 1) {
        for (sum, value) in sum.iter_mut().zip(vector) {
            *sum += value;
        }
    }
    Ok(sum)
}
