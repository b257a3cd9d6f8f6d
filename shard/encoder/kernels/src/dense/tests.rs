use rand::RngExt;
use rand::rngs::StdRng;

use super::*;
use crate::test_data::{PlainLibrary, activate, floats, rng};

fn random_layer(rng: &mut StdRng, inputs: usize, outputs: usize) -> LinearWeights {
    LinearWeights {
        matrix: floats(rng, inputs * outputs, 2.0 / (inputs as f32).sqrt()),
        bias: floats(rng, outputs, 0.3),
    }
}

fn linear(layer: &LinearWeights, token: &[f32]) -> Vec<f32> {
    let dot = |row: &[f32]| row.iter().zip(token).map(|(a, b)| a * b).sum::<f32>();
    let rows = layer.matrix.chunks(token.len());
    rows.zip(&layer.bias).map(|(row, bias)| dot(row) + bias).collect()
}

fn normalize(norm: &LayerNorm, token: &[f32]) -> Vec<f32> {
    let mean = token.iter().sum::<f32>() / token.len() as f32;
    let variance = token.iter().map(|x| (x - mean).powi(2)).sum::<f32>() / token.len() as f32;
    let value = |i: usize| (token[i] - mean) / (variance + norm.epsilon).sqrt() * norm.gain[i] + norm.bias[i];
    (0..token.len()).map(value).collect()
}

fn relative_error(actual: &[f32], expected: &[f32]) -> f32 {
    let errors: f32 = actual.iter().zip(expected).map(|(a, b)| (a - b).powi(2)).sum();
    (errors / expected.iter().map(|x| x * x).sum::<f32>()).sqrt()
}

#[test]
fn any_chain_is_close_to_floats_however_its_tokens_are_split() {
    let mut rng = rng();
    let activations = [None, Some(Activation::TanhGelu), Some(Activation::SwiGlu)];
    for (case, activation) in activations.into_iter().cycle().take(24).enumerate() {
        let [tokens, inputs, hidden_width, outputs] = [250, 150, 150, 50].map(|limit| rng.random_range(8..limit));
        let norm = (case % 2 == 0).then(|| LayerNorm {
            gain: floats(&mut rng, inputs, 2.0),
            bias: floats(&mut rng, inputs, 0.5),
            epsilon: 0.1,
        });
        let hidden = activation.map(|activation| (random_layer(&mut rng, inputs, 2 * hidden_width), activation));
        let last_inputs = activation.map_or(inputs, |activation| activation.output_width(2 * hidden_width));
        let output = random_layer(&mut rng, last_inputs, outputs);
        let input = floats(&mut rng, tokens * inputs, 2.0);
        let residual = floats(&mut rng, tokens * outputs, 0.5);

        let reference = |token: &[f32]| {
            let token = norm.as_ref().map_or(token.to_vec(), |norm| normalize(norm, token));
            match &hidden {
                Some((hidden, activation)) => linear(&output, &activate(*activation, &linear(hidden, &token))),
                None => linear(&output, &token),
            }
        };
        let results = input.chunks(inputs).flat_map(reference);
        let expected: Vec<f32> = results.zip(&residual).map(|(a, b)| a + b).collect();

        for multiplier in Multiplier::all(&PlainLibrary) {
            let dense = Dense::new(norm.clone(), hidden.clone(), output.clone(), multiplier).unwrap();
            let mut whole = vec![0.0; tokens * outputs];
            dense.compute(&input, Some(&residual), &mut whole).unwrap();
            let error = relative_error(&whole, &expected);
            assert!(error < 0.025, "case {case}: {error}");

            let first = rng.random_range(0..tokens);
            let mut part = vec![0.0; (tokens - first) * outputs];
            let residual = &residual[first * outputs..];
            dense
                .compute(&input[first * inputs..], Some(residual), &mut part)
                .unwrap();
            assert_eq!(part, whole[first * outputs..], "case {case}");
        }
    }
}

#[test]
fn one_large_channel_does_not_erase_the_others() {
    // Without the rotation, the other values would round to 0, which is a relative error of almost 1.
    let mut rng = rng();
    let mut layer = random_layer(&mut rng, 768, 64);
    layer.matrix.iter_mut().step_by(768).for_each(|weight| *weight = 0.0);
    let mut token = floats(&mut rng, 768, 1.0);
    token[0] = 300.0;

    for multiplier in Multiplier::all(&PlainLibrary) {
        let mut actual = vec![0.0; 64];
        let dense = Dense::new(None, None, layer.clone(), multiplier).unwrap();
        dense.compute(&token, None, &mut actual).unwrap();
        let error = relative_error(&actual, &linear(&layer, &token));
        assert!(error < 0.4, "{error}");
    }
}

#[test]
fn zeros_give_the_bias() {
    let zeros = |inputs: usize| LinearWeights {
        matrix: vec![0.0; inputs * 3],
        bias: vec![0.0, 0.0, 2.0],
    };
    for multiplier in Multiplier::all(&PlainLibrary) {
        let dense = Dense::new(None, Some((zeros(5), Activation::Gelu)), zeros(3), multiplier).unwrap();
        let mut output = [f32::NAN; 3];
        dense.compute(&[0.0; 5], None, &mut output).unwrap();
        assert_eq!(output, [0.0, 0.0, 2.0]);
    }
}

#[test]
fn layers_of_different_widths_are_rejected() {
    let mut rng = rng();
    let multiplier = Multiplier::choose(&PlainLibrary).unwrap();
    let hidden = (random_layer(&mut rng, 4, 8), Activation::SwiGlu);
    assert!(Dense::new(None, Some(hidden), random_layer(&mut rng, 8, 4), multiplier).is_err());
}
