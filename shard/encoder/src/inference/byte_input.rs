//! Makes an image encoder's graph normalize its own input. A GPU then receives the RGB bytes, which are a quarter of
//! the size of the floats, and need no work on the CPU.

use omma_media::prepare::Preprocessing;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::error::BoxError;
use crate::onnx::{self, Attribute, ValueInfo};

/// The name of the new input, whose shape is `[batch, height, width, 3]`.
pub(super) const PIXELS: &str = "omma.pixels";

// Field numbers in `onnx.proto`.
const MODEL_GRAPH: u32 = 7;
const GRAPH_INPUT: u32 = 11;
/// The one-byte key of `GraphProto.value_info`: the field number 13, and the wire type of a message.
const GRAPH_VALUE_INFO_KEY: u8 = 13 << 3 | 2;

/// Replaces the float input of a serialized model, which has the given name and ONNX data type, with RGB bytes.
///
/// The model is not decoded, because [`onnx::Model`] would lose the fields that it does not know.
///
/// # Errors
/// Fails if `model` is malformed, or has no such input.
pub(super) fn accept_bytes(
    mut model: Vec<u8>,
    input: &str,
    data_type: i32,
    preprocessing: &Preprocessing,
) -> Result<Vec<u8>, BoxError> {
    // The old input becomes an intermediate value, which keeps its declared shape.
    let key = find_input(&model, input)?;
    model[key] = GRAPH_VALUE_INFO_KEY;

    // Protobuf merges concatenated messages, so these nodes come to precede those of the model.
    let prefix = onnx::Model {
        graph: Some(normalizing_graph(input, data_type, preprocessing)),
        ..onnx::Model::default()
    };
    model.splice(..0, prefix.encode_to_vec());
    Ok(model)
}

/// Returns the position of the field that declares the input `name`.
fn find_input(model: &[u8], name: &str) -> Result<usize, BoxError> {
    for graph in find_fields(model, 0, MODEL_GRAPH)? {
        for input in find_fields(graph.content, graph.content_start, GRAPH_INPUT)? {
            if ValueInfo::decode(input.content)?.name == name {
                return Ok(input.key_start);
            }
        }
    }
    Err(format!("its graph does not declare the input {name}").into())
}

/// A field that holds a message. Its positions are relative to the whole model.
struct Field<'a> {
    key_start: usize,
    content_start: usize,
    content: &'a [u8],
}

/// Returns the fields with this number in `message`, which begins at the position `start` of the model.
fn find_fields(mut message: &[u8], start: usize, number: u32) -> Result<Vec<Field<'_>>, BoxError> {
    let end = start + message.len();
    let mut fields = Vec::new();
    while !message.is_empty() {
        let key_start = end - message.len();
        let (tag, wire_type) = decode_key(&mut message)?;
        if tag != number {
            skip_field(wire_type, tag, &mut message, DecodeContext::default())?;
            continue;
        }

        let length = prost::decode_length_delimiter(&mut message)?;
        fields.push(Field {
            key_start,
            content_start: end - message.len(),
            content: message.split_off(..length).ok_or("its graph is truncated")?,
        });
    }
    Ok(fields)
}

/// Returns a graph that computes [`Preprocessing::normalize`], and names the result `output`.
fn normalizing_graph(output: &str, data_type: i32, preprocessing: &Preprocessing) -> onnx::Graph {
    let Preprocessing { factor, mean, std, .. } = preprocessing;
    let (width, height) = preprocessing.output_size().unwrap_or_default();
    let shape = [None, Some(height as usize), Some(width as usize), Some(3)];

    let per_channel = |name: &str, value: &dyn Fn(usize) -> f64| onnx::Tensor {
        name: name.to_owned(),
        dims: vec![1, 3, 1, 1],
        data_type: onnx::FLOAT,
        raw_data: Some(
            (0..3)
                .flat_map(|channel| (value(channel) as f32).to_le_bytes())
                .collect(),
        ),
        ..onnx::Tensor::default()
    };
    let node = |operator: &str, inputs: &[&str], attribute: Option<Attribute>, output: &str| onnx::Node {
        op_type: operator.to_owned(),
        inputs: inputs.iter().map(|input| (*input).to_owned()).collect(),
        attributes: attribute.into_iter().collect(),
        outputs: vec![output.to_owned()],
        ..onnx::Node::default()
    };
    let channels_first = Some(Attribute::ints("perm", &[0, 3, 1, 2]));
    let to = |data_type: i32| Some(Attribute::int("to", data_type.into()));

    onnx::Graph {
        inputs: vec![ValueInfo::tensor(PIXELS, onnx::UINT8, &shape)],
        initializers: vec![
            per_channel("omma.scale", &|channel| factor / std[channel]),
            per_channel("omma.offset", &|channel| -mean[channel] / std[channel]),
        ],
        nodes: vec![
            node("Transpose", &[PIXELS], channels_first, "omma.planes"),
            node("Cast", &["omma.planes"], to(onnx::FLOAT), "omma.floats"),
            node("Mul", &["omma.floats", "omma.scale"], None, "omma.scaled"),
            node("Add", &["omma.scaled", "omma.offset"], None, "omma.normalized"),
            node("Cast", &["omma.normalized"], to(data_type), output),
        ],
        ..onnx::Graph::default()
    }
}

#[cfg(test)]
mod tests;
