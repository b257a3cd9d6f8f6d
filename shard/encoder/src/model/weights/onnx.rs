//! Finds the external data files of an ONNX model. The messages here are subsets of those in `onnx.proto`, with only
//! the fields that lead to tensors.

use std::collections::BTreeSet;

use prost::{DecodeError, Message};

/// Returns the paths of all external data files of a serialized model, exactly as the model spells them.
pub(super) fn external_files(model: &[u8]) -> Result<BTreeSet<String>, DecodeError> {
    let Model { graph, functions } = Model::decode(model)?;
    let mut tensors = Tensors::default();
    if let Some(graph) = graph {
        tensors.add_graph(graph);
    }
    for Function {
        nodes,
        default_attributes,
    } in functions
    {
        tensors.add_nodes(nodes);
        for attribute in default_attributes {
            tensors.add_attribute(attribute);
        }
    }

    let external_tensors = tensors
        .0
        .into_iter()
        .filter(|tensor| tensor.data_location != INLINE_DATA);
    let entries = external_tensors.flat_map(|tensor| tensor.external_data);
    Ok(entries
        .filter(|entry| entry.key == "location")
        .map(|entry| entry.value)
        .collect())
}

/// Collects the tensors of a model recursively. The recursion is bounded by prost's limit on message nesting.
#[derive(Default)]
struct Tensors(Vec<Tensor>);

impl Tensors {
    fn add_graph(&mut self, graph: Graph) {
        self.0.extend(graph.initializers);
        self.add_sparse(graph.sparse_initializers);
        self.add_nodes(graph.nodes);
    }

    fn add_nodes(&mut self, nodes: Vec<Node>) {
        for attribute in nodes.into_iter().flat_map(|node| node.attributes) {
            self.add_attribute(attribute);
        }
    }

    fn add_attribute(&mut self, attribute: Attribute) {
        self.0.extend(attribute.tensor.into_iter().chain(attribute.tensors));
        self.add_sparse(attribute.sparse_tensor.into_iter().chain(attribute.sparse_tensors));
        for graph in attribute.graph.into_iter().chain(attribute.graphs) {
            self.add_graph(graph);
        }
    }

    fn add_sparse(&mut self, tensors: impl IntoIterator<Item = SparseTensor>) {
        self.0.extend(
            tensors
                .into_iter()
                .flat_map(|sparse| [sparse.values, sparse.indices])
                .flatten(),
        );
    }
}

#[derive(Message)]
struct Model {
    #[prost(message, optional, tag = "7")]
    graph: Option<Graph>,
    #[prost(message, repeated, tag = "25")]
    functions: Vec<Function>,
}

#[derive(Message)]
struct Function {
    #[prost(message, repeated, tag = "7")]
    nodes: Vec<Node>,
    #[prost(message, repeated, tag = "11")]
    default_attributes: Vec<Attribute>,
}

#[derive(Message)]
struct Graph {
    #[prost(message, repeated, tag = "1")]
    nodes: Vec<Node>,
    #[prost(message, repeated, tag = "5")]
    initializers: Vec<Tensor>,
    #[prost(message, repeated, tag = "15")]
    sparse_initializers: Vec<SparseTensor>,
}

#[derive(Message)]
struct Node {
    #[prost(message, repeated, tag = "5")]
    attributes: Vec<Attribute>,
}

#[derive(Message)]
struct Attribute {
    #[prost(message, optional, tag = "5")]
    tensor: Option<Tensor>,
    #[prost(message, optional, tag = "6")]
    graph: Option<Graph>,
    #[prost(message, repeated, tag = "10")]
    tensors: Vec<Tensor>,
    #[prost(message, repeated, tag = "11")]
    graphs: Vec<Graph>,
    #[prost(message, optional, tag = "22")]
    sparse_tensor: Option<SparseTensor>,
    #[prost(message, repeated, tag = "23")]
    sparse_tensors: Vec<SparseTensor>,
}

#[derive(Message)]
struct SparseTensor {
    #[prost(message, optional, tag = "1")]
    values: Option<Tensor>,
    #[prost(message, optional, tag = "2")]
    indices: Option<Tensor>,
}

/// The default of [`Tensor::data_location`].
const INLINE_DATA: i32 = 0;

#[derive(Message)]
struct Tensor {
    #[prost(message, repeated, tag = "13")]
    external_data: Vec<Entry>,
    #[prost(int32, tag = "14")]
    data_location: i32,
}

#[derive(Message)]
struct Entry {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
}
