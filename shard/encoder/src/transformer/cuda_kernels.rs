//! Checks that every operator has a CUDA kernel, because ONNX Runtime silently runs an operator without one on the CPU.
//! The CUDA provider cannot be loaded without a driver, so the test searches its binary for mangled kernel names.

use std::collections::BTreeSet;

use prost::Message;

use super::tests::fixtures;
use super::{Precision, onnx};
use crate::ModelSource;
use crate::inference::runtime;
use crate::model::{Model, OnnxGraph};

/// Returns the operators in a model's image encoder.
fn operators(source: &ModelSource, precision: Precision) -> BTreeSet<String> {
    let bytes = match Model::read(source).unwrap().graph {
        OnnxGraph::Bytes(bytes) => bytes.to_vec(),
        OnnxGraph::Safetensors(transformer, modality) => {
            let runtime = runtime::load(crate::tests::config().runtime_library.as_deref()).unwrap();
            transformer.build_graph(modality, precision, &runtime).unwrap().model
        }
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

/// Whether `names` contains the kernel class of `operator`, either untyped or instantiated for `precision`.
fn has_kernel(names: &[&[u8]], operator: &str, precision: Precision) -> bool {
    let class = match operator {
        // `Shape` reads no tensor data, so it does not matter where it runs.
        "Shape" => return true,
        "LayerNormalization" => "LayerNorm",
        "GlobalAveragePool" | "AveragePool" => "Pool",
        "BatchNormalization" => "BatchNorm",
        other => other,
    };
    // In mangled C++ names, `E` ends a plain name, `ILb` starts a `bool` template argument, and `If` means `<float>`.
    let type_suffix = if precision == Precision::Float16 {
        "INS_9MLFloat16E"
    } else {
        "If"
    };
    ["E", "ILb", type_suffix].iter().any(|suffix| {
        let mangled = format!("{}{class}{suffix}", class.len());
        names.iter().any(|name| name.starts_with(mangled.as_bytes()))
    })
}

#[test]
#[ignore = "nightly: needs OMMA_CUDA_PROVIDER, the pinned libonnxruntime_providers_cuda.so"]
fn nightly_each_operator_for_a_gpu_has_a_cuda_kernel() {
    let library = std::fs::read(std::env::var_os("OMMA_CUDA_PROVIDER").expect("OMMA_CUDA_PROVIDER is set")).unwrap();
    let names_after = |prefix: &'static str| {
        memchr::memmem::find_iter(&library, prefix).map(|index| &library[index + prefix.len()..])
    };
    // These prefixes are the mangled namespaces `onnxruntime::cuda` and `onnxruntime::contrib::cuda`. Each item of
    // `names` is the rest of the binary after such a prefix, so it begins with a mangled class name.
    let names: Vec<_> = ["\0N11onnxruntime4cuda", "\0N11onnxruntime7contrib4cuda"]
        .into_iter()
        .flat_map(names_after)
        .collect();
    let missing_kernels = |source: &ModelSource, precision| {
        operators(source, precision)
            .into_iter()
            .filter(|operator| !has_kernel(&names, operator, precision))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        missing_kernels(&ModelSource::BuiltIn, Precision::Float),
        Vec::<String>::new()
    );
    for folder in std::fs::read_dir(fixtures())
        .unwrap()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
    {
        let source = ModelSource::Directory(folder);
        for precision in [Precision::Float16, Precision::Float] {
            assert_eq!(
                missing_kernels(&source, precision),
                Vec::<String>::new(),
                "{source:?} in {precision}"
            );
        }
        // As a control, check that the search does report an operator that is known to have no CUDA kernel.
        assert!(
            missing_kernels(&source, Precision::Int8)
                .iter()
                .any(|operator| operator == super::STEP_OPERATOR),
            "{source:?}"
        );
    }
}
