//! An ONNX Runtime session that turns batches of RGB pixels into vectors.

use std::borrow::Cow;
use std::sync::Arc;

use half::f16;
use half::slice::HalfFloatSliceExt;
use half::vec::HalfFloatVecExt;
use omma_common::error::ApiError;
use omma_common::limits::MAX_DIMENSION;
use omma_media::prepare::Preprocessing;
use ort::ep;
use ort::session::builder::{GraphOptimizationLevel, SessionBuilder};
use ort::session::{Session, SessionInputValue};
use ort::value::{DynValue, Outlet, Shape, Tensor, TensorElementType, TensorRef};

use super::device::Device;
use super::embedding_output::{EmbeddingOutput, IMAGE_OUTPUT_NAMES, Output};
use super::runtime::Runtime;
use super::shared::SharedSession;
use super::{byte_input, operators};
use crate::error::{BoxError, unusable_model};
use crate::model::projection::Projection;
use crate::model::{Model, OnnxGraph, weights};
use crate::onnx;
use crate::pipeline::Infer;
use crate::transformer::{BuiltGraph, Precision, WEIGHTS_FILE};

/// An image encoder on a device.
pub(crate) struct ImageSession {
    session: SharedSession,
    pub input: ImageInput,
    /// Inputs of a text encoder in the same graph.
    pub text_inputs: Vec<TextInput>,
    /// Which output of the graph holds the embeddings, and how to extract them from it.
    pub embedding_output: EmbeddingOutput,
    /// A matrix that reduces the embeddings to fewer dimensions, if the model has one.
    projection: Option<Arc<Projection>>,
    /// For a detector, the dimension of the object embeddings within its output.
    object_dimension: Option<usize>,
    /// Channels, height, width of one image.
    shape: [usize; 3],
    preprocessing: Preprocessing,
    /// The input of the latest run, as floats or as bytes. The buffers are reused, because new ones cause page faults.
    floats: Vec<f32>,
    bytes: Vec<u8>,
}

#[derive(Clone)]
pub(crate) struct ImageInput {
    name: String,
    format: InputFormat,
    /// Whether the graph was exported for a batch of exactly one.
    pub has_fixed_batch: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum InputFormat {
    Float32,
    Float16,
    /// RGB pixels, which the graph normalizes itself.
    Bytes,
}

/// A text input of a graph that contains both an image encoder and a text encoder. Every run must supply all inputs of
/// the graph, so this input is filled with dummy tokens when images are encoded.
#[derive(Clone)]
pub(crate) struct TextInput {
    name: String,
    element_type: TensorElementType,
    token_count: usize,
}

impl ImageSession {
    pub(crate) fn open(runtime: &Runtime, model: &Model, execution: ExecutionOptions) -> Result<Self, ApiError> {
        let session = open_session(runtime, &model.name, &model.graph, execution)?;
        Self::new(session, model).map_err(|error| unusable_model(&model.name, error))
    }

    fn new(session: SharedSession, model: &Model) -> Result<Self, BoxError> {
        let (width, height) = model.preprocessing.output_size().ok_or("its input size is not fixed")?;
        let (input, text_inputs) = find_inputs(session.inputs(), [height, width])?;
        let outputs = float_outputs(&session);
        let embedding_output = EmbeddingOutput::choose(&IMAGE_OUTPUT_NAMES, &outputs)
            .ok_or_else(|| format!("no output is an embedding; its float outputs are {outputs:?}"))?;
        let shape = [3, height as usize, width as usize];
        let projection = model.projection.clone();
        Ok(Self {
            session,
            input,
            text_inputs,
            embedding_output,
            projection,
            object_dimension: model.object_dimension(),
            shape,
            preprocessing: model.preprocessing.clone(),
            floats: Vec::new(),
            bytes: Vec::new(),
        })
    }

    /// Returns a session with the same weights. On a CPU, both may run at the same time.
    pub(crate) fn share(&self) -> Self {
        Self {
            session: self.session.clone(),
            input: self.input.clone(),
            text_inputs: self.text_inputs.clone(),
            embedding_output: self.embedding_output.clone(),
            projection: self.projection.clone(),
            preprocessing: self.preprocessing.clone(),
            floats: Vec::new(),
            bytes: Vec::new(),
            ..*self
        }
    }

    /// Opens this session's `model` again, with a graph that normalizes the pixels itself.
    ///
    /// An export with external weights still takes floats. ONNX Runtime only finds those weights next to the file of an
    /// unchanged graph.
    pub(crate) fn reopen_for_bytes(
        &self,
        runtime: &Runtime,
        model: &Model,
        execution: ExecutionOptions,
    ) -> Result<Self, BoxError> {
        let data_type = if self.input.format == InputFormat::Float16 {
            onnx::FLOAT16
        } else {
            onnx::FLOAT
        };
        let extend = |graph| byte_input::accept_bytes(graph, &self.input.name, data_type, &self.preprocessing);

        let mut builder = session_builder(runtime, execution)?;
        let session = match &model.graph {
            OnnxGraph::File(path) if weights::list_files(path)?.len() > 1 => {
                return Self::new(SharedSession::new(builder.commit_from_file(path)?), model);
            }
            OnnxGraph::File(path) => builder.commit_from_memory(&extend(std::fs::read(path)?)?)?,
            OnnxGraph::Bytes(bytes) => builder.commit_from_memory(&extend(bytes.to_vec())?)?,
            OnnxGraph::Safetensors(transformer, modality) => {
                let precision = execution.precision.unwrap_or(Precision::Int8);
                let mut graph = transformer.build_graph(*modality, precision, runtime)?;
                graph.model = extend(graph.model)?;
                open_built_graph(builder, graph)?
            }
        };
        Ok(Self {
            session: SharedSession::new(session),
            input: ImageInput {
                name: byte_input::PIXELS.to_owned(),
                format: InputFormat::Bytes,
                ..self.input
            },
            ..self.share()
        })
    }

    pub(crate) fn takes_bytes(&self) -> bool {
        self.input.format == InputFormat::Bytes
    }

    /// Tests the model with a blank and a striped image. Returns the embedding dimension.
    pub(crate) fn self_test(&self) -> Result<u32, BoxError> {
        let image = vec![0.0; self.shape.iter().product()];
        let embedding = self.run_normalized(&image)?.pop().unwrap_or_default();
        if !embedding.iter().all(|number| number.is_finite()) {
            return Err("its output for a plain image is infinite or not a number".into());
        }
        let dimension = self.object_dimension.unwrap_or(embedding.len());
        match u32::try_from(dimension) {
            Ok(dimension) if (1..=MAX_DIMENSION).contains(&dimension) => {
                self.check_distinguishes_images(&embedding).map(|()| dimension)
            }
            _ => Err(format!("its dimension is {dimension}; 1 to {MAX_DIMENSION} are accepted").into()),
        }
    }

    /// Rejects a model whose embedding of a striped image equals `blank_embedding`. Such a model ignores its input, so
    /// every image would match every query with a score of 1.
    fn check_distinguishes_images(&self, blank_embedding: &[f32]) -> Result<(), BoxError> {
        const RELATIVE_TOLERANCE: f32 = 1e-6;
        // A ramp from 0 to 1 that repeats every seven pixels.
        let stripes: Vec<_> = (0..self.shape.iter().product())
            .map(|index: usize| (index % 7) as f32 / 6.0)
            .collect();
        let striped_embedding = self.run_normalized(&stripes)?.pop().unwrap_or_default();
        if blank_embedding
            .iter()
            .zip(striped_embedding)
            .any(|(a, b)| (a - b).abs() > RELATIVE_TOLERANCE * a.abs())
        {
            Ok(())
        } else {
            Err("it does not tell different images apart: its weights may be damaged".into())
        }
    }

    /// Embeds normalized images, whose channels-first tensors are concatenated in `images`.
    pub(crate) fn run_normalized(&self, images: &[f32]) -> Result<Vec<Vec<f32>>, BoxError> {
        let [channels, height, width] = self.shape;
        let batch_size = images.len() / (channels * height * width);
        let shape = [batch_size, channels, height, width];
        if self.input.format == InputFormat::Float16 {
            let images: Vec<f16> = Vec::from_f32_slice(images);
            self.run_graph(
                TensorRef::from_array_view((shape, images.as_slice()))?.into(),
                batch_size,
            )
        } else {
            self.run_graph(TensorRef::from_array_view((shape, images))?.into(), batch_size)
        }
    }

    fn run_graph(&self, image: SessionInputValue<'_>, batch_size: usize) -> Result<Vec<Vec<f32>>, BoxError> {
        let mut inputs = vec![(self.input.name.as_str(), image)];
        for TextInput {
            name,
            element_type,
            token_count,
        } in &self.text_inputs
        {
            inputs.push((name, integer_tensor(*element_type, &vec![1; *token_count])?));
        }

        let vectors = self.session.run(&inputs, &self.embedding_output.name, |output| {
            let (shape, values) = extract_floats(output)?;
            Ok(self.embedding_output.extract_embeddings(shape, &values, batch_size)?)
        })?;
        Ok(match &self.projection {
            Some(projection) => vectors.iter().map(|vector| projection.apply(vector)).collect(),
            None => vectors,
        })
    }
}

impl Infer for ImageSession {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let [channels, height, width] = self.shape;
        let batch_len = images.len() * channels * height * width;
        if self.takes_bytes() {
            self.bytes.clear();
            self.bytes.reserve_exact(batch_len);
            for pixels in images {
                self.bytes.extend_from_slice(pixels);
            }
            let tensor = TensorRef::from_array_view(([images.len(), height, width, channels], self.bytes.as_slice()))?;
            return self.run_graph(tensor.into(), images.len());
        }

        self.floats.clear();
        self.floats.reserve_exact(batch_len);
        for pixels in images {
            self.preprocessing.normalize(pixels, &mut self.floats);
        }
        self.run_normalized(&self.floats)
    }
}

/// Where and how a session runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExecutionOptions {
    /// The device. [`Device::Auto`] is treated as the CPU.
    pub device: Device,
    /// The most threads that share the work of one run.
    pub threads: usize,
    /// The precision of a graph that is built from safetensors files. Defaults to 8-bit integers.
    pub precision: Option<Precision>,
}

/// Opens a session of `graph`. `model` is its name, for messages.
pub(crate) fn open_session(
    runtime: &Runtime,
    model: &str,
    graph: &OnnxGraph,
    execution: ExecutionOptions,
) -> Result<SharedSession, ApiError> {
    let open = || -> Result<Session, BoxError> {
        let mut builder = session_builder(runtime, execution)?;
        Ok(match graph {
            OnnxGraph::Bytes(bytes) => builder.commit_from_memory(bytes)?,
            OnnxGraph::File(path) => builder.commit_from_file(path)?,
            OnnxGraph::Safetensors(transformer, modality) => open_built_graph(
                builder,
                transformer.build_graph(*modality, execution.precision.unwrap_or(Precision::Int8), runtime)?,
            )?,
        })
    };
    open()
        .map(SharedSession::new)
        .map_err(|error| unusable_model(model, error))
}

pub(super) fn session_builder(runtime: &Runtime, execution: ExecutionOptions) -> ort::Result<SessionBuilder> {
    // Idle threads must not busy-wait (spin), because other sessions and the image decoders need the same cores.
    let mut builder = Session::builder(&runtime.environment)?
        .with_intra_threads(execution.threads)?
        .with_intra_op_spinning(false)?
        .with_optimization_level(GraphOptimizationLevel::All)?;
    if let Device::Cuda(number) = execution.device {
        // By default, cuDNN benchmarks all convolution algorithms for each new shape, which takes far more memory than
        // a batch needs.
        let provider = ep::CUDA::default()
            .with_device_id(number)
            .with_conv_algorithm_search(ep::cuda::ConvAlgorithmSearch::Heuristic)
            .with_conv_max_workspace(false)
            .with_arena_extend_strategy(ep::ArenaExtendStrategy::SameAsRequested);
        // ONNX Runtime's memory pattern optimization allocates another block of GPU memory when a batch size recurs.
        // Disable it, because the GPU self-test runs each batch size only once to check that it fits in memory.
        builder = builder
            .with_memory_pattern(false)?
            .with_execution_providers([provider.build().error_on_failure()])?;
    }
    Ok(builder)
}

/// Opens a session of a graph that was built in memory from safetensors files.
pub(super) fn open_built_graph(mut builder: SessionBuilder, graph: BuiltGraph) -> ort::Result<Session> {
    let BuiltGraph { model, weights, steps } = graph;
    if !steps.is_empty() {
        // Memory cannot be planned from the shape of the input, because the number of tokens depends on its values.
        builder = builder
            .with_memory_pattern(false)?
            .with_operators(operators::domain(steps)?)?;
    }
    // ONNX Runtime copies the weights (initializers) into its own layout. Allocate the originals outside its memory
    // arena, because the arena would never release their memory.
    let builder = builder.with_device_allocated_initializers()?;
    builder
        .with_external_initializer_file_in_memory(WEIGHTS_FILE, weights)?
        .commit_from_memory(&model)
}

/// Finds the input for images of `size` (height, width), and the inputs of a text encoder in the same graph.
fn find_inputs(inputs: &[Outlet], size: [u32; 2]) -> Result<(ImageInput, Vec<TextInput>), String> {
    // Text inputs, such as token IDs and attention masks, are integer tensors of shape `[batch_size, tokens]`.
    let (texts, images): (Vec<&Outlet>, Vec<&Outlet>) = inputs
        .iter()
        .partition(|input| inputs.len() > 1 && is_integer(input) && shape(input).len() == 2);
    let [image] = images[..] else {
        let names: Vec<&str> = inputs.iter().map(Outlet::name).collect();
        return Err(format!(
            "it takes the inputs {names:?}, but exactly one image input is required"
        ));
    };
    let text_input = |input: &Outlet| {
        let element_type = input.dtype().tensor_type().unwrap_or(TensorElementType::Int64);
        // A negative length means that the input accepts any number of tokens, so a single dummy token is enough.
        TextInput {
            name: input.name().to_owned(),
            element_type,
            token_count: shape(input)[1].max(1) as usize,
        }
    };
    Ok((image_input(image, size)?, texts.into_iter().map(text_input).collect()))
}

fn image_input(input: &Outlet, [height, width]: [u32; 2]) -> Result<ImageInput, String> {
    let name = input.name();
    let shape = shape(input);
    let format = match input.dtype().tensor_type() {
        Some(TensorElementType::Float32) => InputFormat::Float32,
        Some(TensorElementType::Float16) => InputFormat::Float16,
        _ => {
            return Err(format!(
                "its input {name} is {:?}, not a tensor of floats",
                input.dtype()
            ));
        }
    };

    // A negative dimension is dynamic.
    let dimension_matches = |index: usize, n: u32| shape[index] < 0 || shape[index] == i64::from(n);
    if shape.len() != 4 || !dimension_matches(1, 3) || !dimension_matches(2, height) || !dimension_matches(3, width) {
        return Err(format!(
            "its input {name} has shape {shape:?}, but the preprocessing makes [batch, 3, {height}, {width}]"
        ));
    }
    if shape[0] == 0 || shape[0] > 1 {
        return Err(format!(
            "it only takes batches of {}; export it with a dynamic batch dimension",
            shape[0]
        ));
    }
    Ok(ImageInput {
        name: name.to_owned(),
        format,
        has_fixed_batch: shape[0] == 1,
    })
}

/// Returns the shape of an input or output. Negative dimensions are dynamic.
pub(crate) fn shape(outlet: &Outlet) -> &[i64] {
    outlet.dtype().tensor_shape().map_or(&[], |shape| shape)
}

pub(crate) fn is_integer(outlet: &Outlet) -> bool {
    matches!(
        outlet.dtype().tensor_type(),
        Some(TensorElementType::Int32 | TensorElementType::Int64)
    )
}

/// Creates a `[1, n]` integer tensor from the `n` values of `row`.
pub(crate) fn integer_tensor(
    element_type: TensorElementType,
    row: &[i64],
) -> Result<SessionInputValue<'static>, BoxError> {
    let shape = [1, row.len()];
    if element_type == TensorElementType::Int32 {
        let row = row.iter().map(|&n| i32::try_from(n)).collect::<Result<Vec<i32>, _>>()?;
        return Ok(Tensor::from_array((shape, row))?.into());
    }
    Ok(Tensor::from_array((shape, row.to_vec()))?.into())
}

/// Returns the float outputs, which are the candidates for the embedding.
pub(crate) fn float_outputs(session: &SharedSession) -> Vec<Output> {
    let is_float = |outlet: &&Outlet| {
        matches!(
            outlet.dtype().tensor_type(),
            Some(TensorElementType::Float32 | TensorElementType::Float16)
        )
    };
    let output = |outlet: &Outlet| Output {
        name: outlet.name().to_owned(),
        rank: shape(outlet).len(),
    };
    session.outputs().iter().filter(is_float).map(output).collect()
}

/// Returns the shape and the values of a tensor of 32-bit or 16-bit floats.
pub(crate) fn extract_floats(value: &DynValue) -> Result<(&Shape, Cow<'_, [f32]>), BoxError> {
    if let Ok((shape, values)) = value.try_extract_tensor::<f32>() {
        return Ok((shape, Cow::Borrowed(values)));
    }
    let (shape, values) = value.try_extract_tensor::<f16>()?;
    Ok((shape, Cow::Owned(values.to_f32_vec())))
}
