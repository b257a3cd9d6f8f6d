//! Runs the graph of a text tower, which turns tokens into a vector. Its inputs are detected from the graph.

use ort::session::{Session, SessionInputValue};
use ort::value::{Tensor, TensorElementType};

use super::settings::TokenPooling;
use super::tokens::Tokens;
use crate::error::Problem;
use crate::inference::readout::{Pooling, Readout, TEXT_NAMES};
use crate::inference::session::{float_outputs, floats, integers, is_integer, shape};
use crate::transformer::TokenTable;

/// A text tower on its device.
pub(super) struct TextSession {
    session: Session,
    inputs: Vec<Input>,
    readout: Readout,
    pooling: TokenPooling,
    /// For a graph that takes the vectors of tokens instead of their ids.
    table: Option<TokenTable>,
    /// Number of tokens that the graph needs, if it is fixed.
    pub length: Option<usize>,
}

struct Input {
    name: String,
    kind: TensorElementType,
    role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Ids,
    /// The vectors of the tokens.
    Vectors,
    Mask,
    /// The token types, which distinguish two texts: always the first.
    Types,
    /// Pictures for an image tower in the same graph, as channels, height and width. Gets an empty batch.
    Pictures([usize; 3]),
}

impl TextSession {
    /// `picture` is channels, height and width of the model's pictures.
    ///
    /// # Errors
    /// If the graph needs an unknown input, or has no output that is an embedding.
    pub(super) fn new(
        session: Session,
        pooling: TokenPooling,
        picture: [usize; 3],
        table: Option<TokenTable>,
    ) -> Result<Self, Problem> {
        let mut inputs = Vec::new();
        let mut length = None;
        for outlet in session.inputs() {
            let name = outlet.name();
            let shape = shape(outlet);
            let role = match name {
                _ if table.is_some() => Role::Vectors,
                _ if !is_integer(outlet) && shape.len() == 4 => Role::Pictures(picture),
                _ if !is_integer(outlet) || shape.len() != 2 => {
                    let kind = outlet.dtype();
                    return Err(format!("it has an input {name} of {kind:?}, which is not for texts").into());
                }
                _ if name.contains("mask") => Role::Mask,
                _ if name.contains("type") => Role::Types,
                _ if inputs.iter().any(|input: &Input| input.role == Role::Ids) => {
                    return Err(format!("it has an unknown input {name}").into());
                }
                _ => Role::Ids,
            };
            if role == Role::Ids {
                length = usize::try_from(shape[1]).ok().filter(|&length| length > 0);
            }
            let kind = outlet.dtype().tensor_type().unwrap_or(TensorElementType::Int64);
            inputs.push(Input {
                name: name.to_owned(),
                kind,
                role,
            });
        }
        if !inputs
            .iter()
            .any(|input| matches!(input.role, Role::Ids | Role::Vectors))
        {
            return Err("it has no input for tokens".into());
        }
        let outputs = float_outputs(&session);
        let readout = Readout::choose(&TEXT_NAMES, &outputs)
            .ok_or_else(|| format!("none of its outputs is an embedding: {outputs:?}"))?;
        Ok(Self {
            session,
            inputs,
            readout,
            pooling,
            table,
            length,
        })
    }

    /// Whether it is told which tokens are padding.
    pub(super) fn takes_mask(&self) -> bool {
        self.inputs
            .iter()
            .any(|input| matches!(input.role, Role::Mask | Role::Vectors))
    }

    /// Embeds one text. The vector is not normalised.
    pub(super) fn run(&mut self, tokens: &Tokens) -> Result<Vec<f32>, Problem> {
        let value = |input: &Input| -> Result<SessionInputValue<'static>, Problem> {
            match input.role {
                Role::Ids => integers(input.kind, &tokens.ids),
                Role::Vectors => {
                    let table = self.table.as_ref().ok_or("it has no table of tokens")?;
                    Ok(Tensor::from_array(table.input(&tokens.ids, &tokens.mask)?)?.into())
                }
                Role::Mask => integers(input.kind, &tokens.mask),
                Role::Types => integers(input.kind, &vec![0; tokens.ids.len()]),
                Role::Pictures([channels, height, width]) => {
                    Ok(Tensor::from_array(([0, channels, height, width], Vec::<f32>::new()))?.into())
                }
            }
        };
        let inputs: Result<Vec<_>, Problem> = self
            .inputs
            .iter()
            .map(|input| Ok((input.name.as_str(), value(input)?)))
            .collect();
        let outputs = self.session.run(inputs?)?;
        let (shape, numbers) = floats(outputs.get(&self.readout.output).ok_or("the output is missing")?)?;
        if let (Pooling::FirstToken, TokenPooling::Mean) = (self.readout.pooling, self.pooling) {
            return masked_sum(&numbers, &tokens.mask);
        }
        self.readout
            .read(shape, &numbers, 1)?
            .pop()
            .ok_or_else(|| "the output is empty".into())
    }
}

/// The sum of the vectors of all tokens but padding: the caller normalises it, so it needs no division.
fn masked_sum(numbers: &[f32], mask: &[i64]) -> Result<Vec<f32>, Problem> {
    let dimension = numbers.len() / mask.len().max(1);
    if dimension == 0 || numbers.len() != dimension * mask.len() {
        return Err(format!("the output has {} numbers for {} tokens", numbers.len(), mask.len()).into());
    }
    let mut sum = vec![0.0; dimension];
    for (vector, _) in numbers
        .chunks_exact(dimension)
        .zip(mask)
        .filter(|(_, mask)| **mask == 1)
    {
        sum.iter_mut().zip(vector).for_each(|(sum, number)| *sum += number);
    }
    Ok(sum)
}
