//! An operator without a CUDA kernel runs on the CPU, and nothing says so. The library cannot be loaded without a driver, so this
//! looks for the type names of its kernels.

use std::collections::BTreeSet;

use prost::Message;

use super::tests::fixtures;
use super::{Precision, onnx};
use crate::ModelSource;
use crate::model::{Model, OnnxGraph};

/// The operators of the graph for pictures.
fn operators(source: &ModelSource, precision: Precision) -> BTreeSet<String> {
    let bytes = match Model::read(source).unwrap().graph {
        OnnxGraph::Bytes(bytes) => bytes.to_vec(),
        OnnxGraph::Built(transformer, tower) => transformer.graph(tower, precision).unwrap().model,
        OnnxGraph::File(path) => std::fs::read(path).unwrap(),
    };
    onnx::Model::decode(&*bytes)
        .unwrap()
        .graph
        .unwrap()
        .nodes
        .into_iter()
        .map(|node| node.op_type)
        .collect()
}

/// Whether `names` has the class of an operator's kernel, for all types or for that of `precision`.
fn has_kernel(names: &[&[u8]], operator: &str, precision: Precision) -> bool {
    let class = match operator {
        // It reads no numbers.
        "Shape" => return true,
        "LayerNormalization" => "LayerNorm",
        "GlobalAveragePool" | "AveragePool" => "Pool",
        "BatchNormalization" => "BatchNorm",
        other => other,
    };
    let typed = if precision == Precision::Float16 {
        "INS_9MLFloat16E"
    } else {
        "If"
    };
    ["E", "ILb", typed].iter().any(|rest| {
        let mangled = format!("{}{class}{rest}", class.len());
        names.iter().any(|name| name.starts_with(mangled.as_bytes()))
    })
}

#[test]
#[ignore = "nightly: needs OMMA_CUDA_PROVIDER, the pinned libonnxruntime_providers_cuda.so"]
fn nightly_each_operator_for_a_gpu_has_a_cuda_kernel() {
    let library = std::fs::read(std::env::var_os("OMMA_CUDA_PROVIDER").expect("OMMA_CUDA_PROVIDER is set")).unwrap();
    let after =
        |prefix: &'static str| memchr::memmem::find_iter(&library, prefix).map(|at| &library[at + prefix.len()..]);
    let names = Vec::from_iter(
        ["\0N11onnxruntime4cuda", "\0N11onnxruntime7contrib4cuda"]
            .into_iter()
            .flat_map(after),
    );
    let lacking = |source: &ModelSource, precision| {
        Vec::from_iter(
            operators(source, precision)
                .into_iter()
                .filter(|own| !has_kernel(&names, own, precision)),
        )
    };
    assert_eq!(lacking(&ModelSource::BuiltIn, Precision::Float), [""; 0]);
    for folder in std::fs::read_dir(fixtures())
        .unwrap()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
    {
        let source = ModelSource::Directory(folder);
        for precision in [Precision::Float16, Precision::Float] {
            assert_eq!(lacking(&source, precision), [""; 0], "{source:?} in {precision}");
        }
        assert!(
            lacking(&source, Precision::Int8)
                .iter()
                .any(|own| own == "MatMulIntegerToFloat"),
            "{source:?}"
        );
    }
}
