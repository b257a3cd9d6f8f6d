//! An ONNX Runtime session that turns batches of preprocessed pictures into vectors.

use std::borrow::Cow;
use std::sync::Arc;

use half::f16;
use half::slice::HalfFloatSliceExt;
use half::vec::HalfFloatVecExt;
use omma_common::error::ApiError;
use omma_common::limits::MAX_DIMENSION;
use ort::ep;
use ort::session::builder::{GraphOptimizationLevel, SessionBuilder};
use ort::session::{Session, SessionInputValue};
use ort::value::{DynValue, Outlet, Shape, Tensor, TensorElementType, TensorRef};

use super::device::Device;
use super::gpu;
use super::readout::{Output, PICTURE_NAMES, Readout};
use super::runtime::Runtime;
use crate::error::{Problem, no_encoder, unusable_model};
use crate::model::projection::Projection;
use crate::model::{Model, OnnxGraph};
use crate::pipeline::Infer;
use crate::transformer::{BuiltGraph, Precision, WEIGHTS_FILE};

/// The image tower on a device. Each worker has its own.
pub(crate) struct PictureSession {
    session: Session,
    pub input: PictureInput,
    /// Inputs of a text tower in the same graph.
    pub text_inputs: Vec<TextInput>,
    /// The output in use, and how it is read.
    pub readout: Readout,
    projection: Option<Arc<Projection>>,
    /// Channels, height, width of one picture.
    pub shape: [usize; 3],
}

pub(crate) struct PictureInput {
    name: String,
    /// Whether it takes 16-bit floats.
    half: bool,
    /// Whether the graph was exported for a batch of exactly one.
    pub one_at_a_time: bool,
}

/// An input of a text tower in the same graph. It gets one token when pictures are encoded.
pub(crate) struct TextInput {
    name: String,
    kind: TensorElementType,
    length: usize,
}

impl PictureSession {
    pub(crate) fn open(runtime: &Runtime, model: &Model, how: Execution) -> Result<Self, ApiError> {
        let session = build(runtime, &model.name, &model.graph, how)?;
        Self::new(session, model).map_err(|problem| unusable_model(&model.name, problem))
    }

    fn new(session: Session, model: &Model) -> Result<Self, Problem> {
        let (width, height) = model.preprocessing.output().ok_or("its pictures have no size")?;
        let (input, text_inputs) = inputs(session.inputs(), [height, width])?;
        let outputs = float_outputs(&session);
        let readout = Readout::choose(&PICTURE_NAMES, &outputs)
            .ok_or_else(|| format!("no output is an embedding; its float outputs are {outputs:?}"))?;
        let shape = [3, height as usize, width as usize];
        let projection = model.projection.clone();
        Ok(Self {
            session,
            input,
            text_inputs,
            readout,
            projection,
            shape,
        })
    }

    /// Tests the model with a plain picture and a striped one. Returns the dimension of its embeddings.
    pub(crate) fn probe(&mut self) -> Result<u32, Problem> {
        let picture = vec![0.0; self.shape.iter().product()];
        let embedding = self.run(&picture, 1)?.pop().unwrap_or_default();
        if !embedding.iter().all(|number| number.is_finite()) {
            return Err("its output for a plain picture is infinite or not a number".into());
        }
        let dimension = embedding.len();
        match u32::try_from(dimension) {
            Ok(d) if (1..=MAX_DIMENSION).contains(&d) => self.check_sees(&embedding).map(|()| d),
            _ => Err(format!("its dimension is {dimension}; 1 to {MAX_DIMENSION} are accepted").into()),
        }
    }

    /// Refuses a model that gives a striped picture the embedding of the `plain` one. With it, every hit would score 1.
    fn check_sees(&mut self, plain: &[f32]) -> Result<(), Problem> {
        let stripes = Vec::from_iter((0..self.shape.iter().product()).map(|at: usize| (at % 7) as f32 / 6.0));
        let striped = self.run(&stripes, 1)?.pop().unwrap_or_default();
        match plain.iter().zip(striped).any(|(a, b)| (a - b).abs() > 1e-6 * a.abs()) {
            true => Ok(()),
            false => Err("it does not tell different pictures apart: its weights may be damaged".into()),
        }
    }
}

impl Infer for PictureSession {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let [channels, height, width] = self.shape;
        let shape = [batch, channels, height, width];
        let half: Vec<f16>;
        let picture: SessionInputValue<'_> = if self.input.half {
            half = Vec::from_f32_slice(pictures);
            TensorRef::from_array_view((shape, half.as_slice()))?.into()
        } else {
            TensorRef::from_array_view((shape, pictures))?.into()
        };
        let mut inputs = vec![(self.input.name.as_str(), picture)];
        for TextInput { name, kind, length } in &self.text_inputs {
            inputs.push((name, integers(*kind, &vec![1; *length])?));
        }
        let outputs = self.session.run(inputs)?;
        let (shape, numbers) = floats(outputs.get(&self.readout.output).ok_or("the output is missing")?)?;
        let vectors = self.readout.read(shape, &numbers, batch)?;
        Ok(match &self.projection {
            Some(projection) => vectors.iter().map(|vector| projection.apply(vector)).collect(),
            None => vectors,
        })
    }
}

/// A session that is only open while it is used. Its threads get the priority of the thread that uses it.
pub(crate) struct LazySession {
    pub runtime: Runtime,
    pub model: Arc<Model>,
    pub how: Execution,
    pub open: Option<PictureSession>,
}

impl Infer for LazySession {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let Self {
            runtime,
            model,
            how,
            open,
        } = self;
        if let Some(session) = open {
            return session.run(pictures, batch);
        }
        if model.graph.digest(&model.name)? != model.digest {
            return Err(format!("the files of the model {} have changed: restart the node", model.name).into());
        }
        open.insert(PictureSession::open(runtime, model, *how)?)
            .run(pictures, batch)
    }

    fn rest(&mut self) {
        self.open = None;
    }
}

/// Where and how a session runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Execution {
    /// [`Device::Auto`] is the CPU here.
    pub device: Device,
    /// Threads that share the work of one run.
    pub threads: usize,
    /// For a graph that Omma builds. `None`: 8 bits.
    pub precision: Option<Precision>,
}

/// Opens a session of `graph`. `model` is its name, for messages.
pub(crate) fn build(runtime: &Runtime, model: &str, graph: &OnnxGraph, how: Execution) -> Result<Session, ApiError> {
    let open = || -> Result<Session, Problem> {
        let mut builder = options(runtime, how)?;
        Ok(match graph {
            OnnxGraph::Bytes(bytes) => builder.commit_from_memory(bytes)?,
            OnnxGraph::File(path) => builder.commit_from_file(path)?,
            OnnxGraph::Built(transformer, tower) => commit_built(
                builder,
                transformer.graph(*tower, how.precision.unwrap_or(Precision::Int8))?,
            )?,
        })
    };
    open().map_err(|problem| match how.device {
        Device::Cuda(_) => no_encoder(gpu::gist(&problem)),
        _ => unusable_model(model, problem),
    })
}

pub(super) fn options(runtime: &Runtime, how: Execution) -> ort::Result<SessionBuilder> {
    // No spinning: several sessions run in parallel, and decoding needs cores too.
    let mut builder = Session::builder(&runtime.environment)?
        .with_intra_threads(how.threads)?
        .with_intra_op_spinning(false)?
        .with_optimization_level(GraphOptimizationLevel::All)?;
    if let Device::Cuda(number) = how.device {
        // By default it would time all ways of a convolution for each new shape, and take far more memory than a batch needs.
        let provider = ep::CUDA::default()
            .with_device_id(number)
            .with_conv_algorithm_search(ep::cuda::ConvAlgorithmSearch::Heuristic)
            .with_conv_max_workspace(false)
            .with_arena_extend_strategy(ep::ArenaExtendStrategy::SameAsRequested);
        // A pattern would take a second block of memory for each size of batch, after the test.
        builder = builder
            .with_memory_pattern(false)?
            .with_execution_providers([provider.build().error_on_failure()])?;
    }
    Ok(builder)
}

fn commit_built(builder: SessionBuilder, BuiltGraph { model, weights }: BuiltGraph) -> ort::Result<Session> {
    // The runtime repacks the weights. In its arena, the originals would keep their memory.
    let builder = builder.with_device_allocated_initializers()?;
    builder
        .with_external_initializer_file_in_memory(WEIGHTS_FILE, weights)?
        .commit_from_memory(&model)
}

/// Finds the input for pictures of `size` (height, width), and the inputs of a text tower in the same graph.
fn inputs(inputs: &[Outlet], size: [u32; 2]) -> Result<(PictureInput, Vec<TextInput>), String> {
    let (texts, pictures): (Vec<&Outlet>, Vec<&Outlet>) = inputs
        .iter()
        .partition(|input| inputs.len() > 1 && is_integer(input) && shape(input).len() == 2);
    let [picture] = pictures[..] else {
        let names: Vec<&str> = inputs.iter().map(Outlet::name).collect();
        return Err(format!("it takes the inputs {names:?}, not one for pictures"));
    };
    let text_input = |input: &Outlet| {
        let kind = input.dtype().tensor_type().unwrap_or(TensorElementType::Int64);
        // A negative length allows any.
        TextInput {
            name: input.name().to_owned(),
            kind,
            length: shape(input)[1].max(1) as usize,
        }
    };
    Ok((
        picture_input(picture, size)?,
        texts.into_iter().map(text_input).collect(),
    ))
}

fn picture_input(input: &Outlet, [height, width]: [u32; 2]) -> Result<PictureInput, String> {
    let name = input.name();
    let shape = shape(input);
    let half = match input.dtype().tensor_type() {
        Some(TensorElementType::Float32) => false,
        Some(TensorElementType::Float16) => true,
        _ => {
            return Err(format!(
                "its input {name} is {:?}, not a tensor of floats",
                input.dtype()
            ));
        }
    };
    // A negative side allows any size.
    let fits = |at: usize, n: u32| shape[at] < 0 || shape[at] == i64::from(n);
    if shape.len() != 4 || !fits(1, 3) || !fits(2, height) || !fits(3, width) {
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
    Ok(PictureInput {
        name: name.to_owned(),
        half,
        one_at_a_time: shape[0] == 1,
    })
}

/// The shape of an input or output; negative sides allow any size.
pub(crate) fn shape(outlet: &Outlet) -> &[i64] {
    outlet.dtype().tensor_shape().map_or(&[], |shape| shape)
}

pub(crate) fn is_integer(outlet: &Outlet) -> bool {
    matches!(
        outlet.dtype().tensor_type(),
        Some(TensorElementType::Int32 | TensorElementType::Int64)
    )
}

/// A tensor of `kind` with one row of integers.
pub(crate) fn integers(kind: TensorElementType, row: &[i64]) -> Result<SessionInputValue<'static>, Problem> {
    let shape = [1, row.len()];
    if kind == TensorElementType::Int32 {
        let row = row.iter().map(|&n| i32::try_from(n)).collect::<Result<Vec<i32>, _>>()?;
        return Ok(Tensor::from_array((shape, row))?.into());
    }
    Ok(Tensor::from_array((shape, row.to_vec()))?.into())
}

/// The outputs of floats, which may be embeddings.
pub(crate) fn float_outputs(session: &Session) -> Vec<Output> {
    let float = |outlet: &&Outlet| {
        matches!(
            outlet.dtype().tensor_type(),
            Some(TensorElementType::Float32 | TensorElementType::Float16)
        )
    };
    let output = |outlet: &Outlet| Output {
        name: outlet.name().to_owned(),
        rank: shape(outlet).len(),
    };
    session.outputs().iter().filter(float).map(output).collect()
}

/// Shape and numbers of a tensor of 32-bit or 16-bit floats.
pub(crate) fn floats(value: &DynValue) -> Result<(&Shape, Cow<'_, [f32]>), Problem> {
    if let Ok((shape, numbers)) = value.try_extract_tensor::<f32>() {
        return Ok((shape, Cow::Borrowed(numbers)));
    }
    let (shape, numbers) = value.try_extract_tensor::<f16>()?;
    Ok((shape, Cow::Owned(numbers.to_f32_vec())))
}
