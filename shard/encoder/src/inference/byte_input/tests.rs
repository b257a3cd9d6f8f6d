//! Compares graphs that take bytes with those that take floats, on the CPU.

use std::path::Path;

use omma_media::prepare::Resize;

use super::*;
use crate::inference::gpu::synthetic_image;
use crate::inference::runtime;
use crate::inference::session::{ExecutionOptions, ImageSession};
use crate::model::{BUILT_IN_GRAPH, Model, OnnxGraph};
use crate::pipeline::Infer;
use crate::tests::config;
use crate::transformer::tests::fixtures;
use crate::{Device, ModelSource, Precision};

/// Returns a model whose graph is the file `graph`, and whose channels are each normalized differently.
fn export(graph: &Path) -> Model {
    let built_in = Model::read(&ModelSource::BuiltIn).unwrap();
    Model {
        graph: OnnxGraph::File(graph.to_owned()),
        preprocessing: Preprocessing {
            resize: Some(Resize::Exact { width: 8, height: 8 }),
            crop: None,
            factor: 1.0 / 255.0,
            mean: [0.2, 0.4, 0.6],
            std: [0.3, 0.5, 0.7],
            ..built_in.preprocessing
        },
        ..built_in
    }
}

/// Checks that the sessions for bytes and for floats agree, and returns whether the former really takes bytes.
fn compare_sessions(model: &Model) -> bool {
    let runtime = runtime::load(config().runtime_library.as_deref()).unwrap();
    let execution = ExecutionOptions {
        device: Device::Cpu,
        threads: 1,
        precision: Some(Precision::Float),
    };
    let mut floats = ImageSession::open(&runtime, model, execution).unwrap();
    let mut bytes = floats.reopen_for_bytes(&runtime, model, execution).unwrap();

    let images = [0, 1].map(|seed| synthetic_image(&model.preprocessing, seed));
    let count = if floats.input.has_fixed_batch { 1 } else { 2 };
    let batch: Vec<&[u8]> = images.iter().take(count).map(Vec::as_slice).collect();
    let expected = floats.run(&batch).unwrap().concat();
    let actual = bytes.run(&batch).unwrap().concat();
    assert_eq!(actual.len(), expected.len());
    for (actual, expected) in actual.iter().zip(expected) {
        assert!(
            (actual - expected).abs() < 1e-3,
            "{:?}: {actual}, {expected}",
            model.directory
        );
    }
    bytes.takes_bytes()
}

#[test]
fn models_compute_the_same_from_bytes() {
    let transformers = ["siglip", "clip", "dinov2", "owlvit"].map(|name| ModelSource::Directory(fixtures().join(name)));
    for source in transformers.iter().chain([&ModelSource::BuiltIn]) {
        assert!(compare_sessions(&Model::read(source).unwrap()), "{source:?}");
    }
    for name in ["tokens", "half", "towers", "batch1"] {
        let graph = fixtures().with_file_name(format!("{name}.onnx"));
        assert!(compare_sessions(&export(&graph)), "{name}");
    }
}

#[test]
fn an_export_with_external_weights_keeps_taking_floats() {
    let folder = tempfile::tempdir().unwrap();
    let graph = folder.path().join("model.onnx");
    std::fs::copy(fixtures().with_file_name("external.onnx"), &graph).unwrap();
    let weights = [1f32, 2.0, 3.0].map(f32::to_le_bytes);
    std::fs::write(folder.path().join("weights.bin"), weights.as_flattened()).unwrap();
    assert!(!compare_sessions(&export(&graph)));
}

#[test]
fn a_malformed_graph_is_an_error() {
    for (graph, message) in [
        (BUILT_IN_GRAPH, "does not declare"),
        (&BUILT_IN_GRAPH[..999], "truncated"),
    ] {
        let error = find_input(graph, "unknown").unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}
