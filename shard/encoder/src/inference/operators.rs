//! Runs the [`Step`]s of an 8-bit transformer as a custom operator of ONNX Runtime.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use omma_kernels::{Attention, Dense, merge_equal_tokens};
use ort::operator::{
    BoxedKernel, ComputeContext, KernelContext, Operator, OperatorDomain, OperatorInput, OperatorOutput,
};
use ort::value::TensorElementType::Float32;
use parking_lot::Mutex;

use crate::cores;
use crate::error::BoxError;
use crate::transformer::{OutputTokens, STEP_DOMAIN, STEP_INDEX, STEP_OPERATOR, Step};

/// Each thread gets a multiple of this many tokens, which is the size of the kernels' tiles.
const TOKEN_MULTIPLE: usize = 6;

/// Returns the operator for a graph with these steps.
pub(super) fn domain(steps: Vec<Step>) -> ort::Result<OperatorDomain> {
    OperatorDomain::new(STEP_DOMAIN)?.add(StepOperator(steps.into_iter().map(Arc::new).collect()))
}

struct StepOperator(Vec<Arc<Step>>);

impl Operator for StepOperator {
    type Kernel<'attributes> = BoxedKernel<'attributes>;

    fn name(&self) -> &str {
        STEP_OPERATOR
    }

    fn inputs(&self) -> impl IntoIterator<Item = OperatorInput> {
        [OperatorInput::required(Float32), OperatorInput::optional(Float32)]
    }

    fn outputs(&self) -> impl IntoIterator<Item = OperatorOutput> {
        [OperatorOutput::required(Float32), OperatorOutput::optional(Float32)]
    }

    fn create_kernel<'attributes>(&self, node: &KernelContext<'attributes>) -> ort::Result<Self::Kernel<'attributes>> {
        let step = node.get::<i64>(STEP_INDEX).and_then(|index| self.0.get(index as usize));
        let step = Arc::clone(step.ok_or_else(|| ort::Error::new("the node names no step"))?);
        Ok(Box::new(move |context: &ComputeContext| {
            catch_panic(|| compute(&step, context)).map_err(|error| ort::Error::new(error.to_string()))
        }))
    }
}

/// Turns a panic into an error. It would abort the process if it reached ONNX Runtime.
fn catch_panic(work: impl FnOnce() -> Result<(), BoxError>) -> Result<(), BoxError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err("an operator panicked".into()))
}

/// A tensor of the shape `[batch, tokens, width]`.
#[derive(Clone, Copy)]
struct Tokens<'a> {
    values: &'a [f32],
    batch: usize,
    count: usize,
    width: usize,
}

fn compute(step: &Step, context: &ComputeContext) -> Result<(), BoxError> {
    let first_input = context.input(0)?.ok_or("an input is missing")?;
    let (shape, values) = first_input.try_extract_tensor::<f32>()?;
    let [batch, count, width] = <[i64; 3]>::try_from(&shape[..])?.map(|length| length as usize);
    let tokens = Tokens {
        values,
        batch,
        count,
        width,
    };
    let second_input = if context.num_inputs()? > 1 {
        context.input(1)?
    } else {
        None
    };
    let second = match &second_input {
        Some(input) => Some(input.try_extract_tensor::<f32>()?.1),
        None => None,
    };

    let runner = Runner {
        context,
        threads: cores::wait_for_turn(),
    };
    match *step {
        Step::Dense(ref dense) => runner.dense(dense, tokens, second),
        Step::Attention {
            heads,
            is_causal,
            output,
        } => {
            let attention = Attention {
                projections: &[],
                width: width / 3,
                heads,
                is_causal,
                counts: second,
            };
            runner.attend(attention, tokens, output)
        }
        Step::Merge => {
            let merged = merge_equal_tokens(values, width);
            runner.write(0, [1, merged.counts.len(), width], |output| {
                output.copy_from_slice(&merged.tokens);
                Ok(())
            })?;
            runner.write(1, [1, merged.counts.len(), 1], |output| {
                output.copy_from_slice(&merged.counts);
                Ok(())
            })
        }
    }
}

/// Computes the outputs of one step with a given number of threads.
struct Runner<'a> {
    context: &'a ComputeContext,
    threads: usize,
}

impl Runner<'_> {
    fn dense(&self, dense: &Dense, tokens: Tokens<'_>, residual: Option<&[f32]>) -> Result<(), BoxError> {
        let output_width = dense.output_width();
        let output_len = tokens.batch * tokens.count * output_width;
        if tokens.width != dense.input_width() || residual.is_some_and(|residual| residual.len() != output_len) {
            return Err("the widths of consecutive layers differ".into());
        }

        self.write(0, [tokens.batch, tokens.count, output_width], |output| {
            self.split(output, output_width, &|first, output| {
                let input = &tokens.values[first * tokens.width..][..output.len() / output_width * tokens.width];
                let residual = residual.map(|residual| &residual[first * output_width..]);
                dense.compute(input, residual, output)
            })
        })
    }

    /// Applies `attention` to each sequence of `tokens`.
    fn attend(&self, attention: Attention<'_>, tokens: Tokens<'_>, output: OutputTokens) -> Result<(), BoxError> {
        let (first_query, queries) = match output {
            OutputTokens::All => (0, tokens.count),
            OutputTokens::First => (0, 1),
            OutputTokens::Last => (tokens.count - 1, 1),
        };
        self.write(0, [tokens.batch, queries, attention.width], |output| {
            let sequences = tokens.values.chunks_exact(tokens.count * tokens.width);
            for (projections, output) in sequences.zip(output.chunks_exact_mut(queries * attention.width)) {
                let attention = Attention {
                    projections,
                    ..attention
                };
                self.split(output, attention.width, &|first, output| {
                    attention.compute(first_query + first, output);
                    Ok(())
                })?;
            }
            Ok(())
        })
    }

    /// Allocates the output `index`, and lets `fill` compute it.
    fn write(
        &self,
        index: usize,
        shape: [usize; 3],
        fill: impl FnOnce(&mut [f32]) -> Result<(), BoxError>,
    ) -> Result<(), BoxError> {
        let mut output = self.context.output(index, shape)?.ok_or("an output is missing")?;
        fill(output.try_extract_tensor_mut()?.1)
    }

    /// Splits the rows of `output` among the threads. `fill` gets the index of a part's first row, and the part.
    fn split(&self, output: &mut [f32], width: usize, fill: &FillRows<'_>) -> Result<(), BoxError> {
        let rows = output.len() / width;
        let rows_per_part = rows.div_ceil(self.threads).next_multiple_of(TOKEN_MULTIPLE);
        if rows_per_part >= rows {
            return fill(0, output);
        }

        let parts: Vec<_> = output.chunks_mut(rows_per_part * width).map(Mutex::new).collect();
        let result = Mutex::new(Ok(()));
        self.context.par_for(parts.len(), parts.len(), |index| {
            if let Err(error) = catch_panic(|| fill(index * rows_per_part, &mut parts[index].lock())) {
                *result.lock() = Err(error);
            }
        })?;
        result.into_inner()
    }
}

type FillRows<'a> = dyn Fn(usize, &mut [f32]) -> Result<(), BoxError> + Sync + 'a;
