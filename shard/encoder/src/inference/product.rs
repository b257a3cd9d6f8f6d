//! ONNX Runtime's integer matrix product, which uses VNNI, AMX or Arm's dot product instructions.
//!
//! The library exports the product only as an operator, so each matrix gets a session of a single node. These sessions
//! have no threads. `operators` decides how many cores a step may use.

use omma_kernels::{Library, Product, ProductError};
use ort::value::{TensorRef, TensorRefMut};

use super::device::Device;
use super::runtime::Runtime;
use super::session::{ExecutionOptions, open_built_graph, session_builder};
use super::shared::SharedSession;
use crate::transformer::{PRODUCT_INPUT, PRODUCT_OUTPUT, product_graph};

impl Library for Runtime {
    fn prepare(&self, weights: &[i8], input_width: usize) -> Result<Box<dyn Product>, ProductError> {
        let execution = ExecutionOptions {
            device: Device::Cpu,
            threads: 1,
            precision: None,
        };
        let builder = session_builder(self, execution)?;
        Ok(Box::new(SessionProduct {
            session: SharedSession::new(open_built_graph(builder, product_graph(weights, input_width))?),
            input_width,
            output_width: weights.len() / input_width,
        }))
    }
}

struct SessionProduct {
    session: SharedSession,
    input_width: usize,
    output_width: usize,
}

impl Product for SessionProduct {
    fn multiply(&self, tokens: &[u8], sums: &mut [i32]) -> Result<(), ProductError> {
        let count = tokens.len() / self.input_width;
        let tokens = TensorRef::from_array_view(([count, self.input_width], tokens))?;
        let sums = TensorRefMut::from_array_view_mut(([count, self.output_width], sums))?;
        self.session
            .run_into(&[(PRODUCT_INPUT, tokens.into())], PRODUCT_OUTPUT, sums)
    }
}

#[cfg(test)]
mod tests {
    use omma_kernels::{Dense, LinearWeights, Multiplier};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::inference::runtime;

    fn runtime() -> Runtime {
        runtime::load(crate::tests::config().runtime_library.as_deref()).unwrap()
    }

    #[test]
    fn concurrent_products_are_exact() {
        const WIDTH: usize = 256;
        let mut rng = StdRng::seed_from_u64(1);
        // Larger weights would saturate on a CPU without VNNI.
        let weights: Vec<i8> = (0..37 * WIDTH).map(|_| rng.random_range(-64..=64)).collect();
        let product = runtime().prepare(&weights, WIDTH).unwrap();

        let check = |tokens: Vec<u8>| {
            let dot = |token: &[u8], row: &[i8]| -> i32 {
                let terms = token.iter().zip(row);
                terms.map(|(a, b)| (i32::from(*a) - 128) * i32::from(*b)).sum()
            };
            let row_sums = |token| weights.chunks(WIDTH).map(move |row| dot(token, row));
            let expected: Vec<i32> = tokens.chunks(WIDTH).flat_map(row_sums).collect();
            for _ in 0..200 {
                let mut sums = vec![0; expected.len()];
                product.multiply(&tokens, &mut sums).unwrap();
                assert_eq!(sums, expected);
            }
        };
        std::thread::scope(|scope| {
            for count in [1, 7, 7, 50] {
                let tokens = (0..count * WIDTH).map(|_| rng.random()).collect();
                scope.spawn(move || check(tokens));
            }
        });
    }

    #[test]
    fn the_product_that_is_chosen_for_this_cpu_does_not_saturate() {
        // The rotation turns a single channel into many of the same, maximal size, in the token and in the weights.
        const WIDTH: usize = 1024;
        let mut matrix = LinearWeights {
            matrix: (0..WIDTH * WIDTH).map(|i| f32::from(i / WIDTH == i % WIDTH)).collect(),
            bias: vec![0.0; WIDTH],
        };
        let token: Vec<f32> = (0..WIDTH).map(|channel| f32::from(channel < 8)).collect();
        matrix.matrix[..WIDTH].copy_from_slice(&token);

        let runtime = runtime();
        let dense = Dense::new(None, None, matrix, Multiplier::choose(&runtime).unwrap()).unwrap();
        let mut output = vec![0.0; WIDTH];
        dense.compute(&token, None, &mut output).unwrap();
        assert!((output[0] - 8.0).abs() < 0.2, "{}", output[0]);
        assert!(output[1..].iter().zip(&token[1..]).all(|(a, b)| (a - b).abs() < 0.03));
    }
}
