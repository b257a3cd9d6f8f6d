//! Turns the picture of one line into its text. The graph gives the likelihood of each character for every few columns, and the best
//! path decodes these (Graves et al. 2006, "Connectionist temporal classification").

use omma_common::error::ApiError;
use omma_encoder::{Graph, RgbImage};

use crate::{Files, alphabet, sample, unusable};

/// The height of its input, and its least and greatest width.
const HEIGHT: usize = 48;
const WIDTH: [usize; 2] = [320, 3200];
/// A line that is so many times as high as wide is probably turned.
const TALL: f32 = 1.5;
/// A line with less confidence is also tried in other directions. One of these must be better by the second number.
const DOUBTFUL: (f32, f32) = (0.85, 0.15);
/// A line with less is no text.
const LEAST_CONFIDENCE: f32 = 0.5;

pub(crate) struct Recogniser {
    graph: Graph,
    /// By its classes, of which the first is the blank.
    alphabet: Vec<String>,
    /// How many it has seen in all.
    pub(crate) columns: usize,
}

impl Recogniser {
    pub(crate) fn new(graph: Graph, files: &Files) -> Result<Self, ApiError> {
        let own = match &files.settings {
            Some(file) => alphabet::of_settings(&std::fs::read_to_string(file).map_err(unusable)?),
            None => graph
                .metadata("character")
                .unwrap_or_default()
                .lines()
                .map(str::to_owned)
                .collect(),
        };
        Ok(Self {
            graph,
            alphabet: [vec![String::new()], own, vec![" ".to_owned()]].concat(),
            columns: 0,
        })
    }

    /// The text of a line that may be turned; `None` if it has none.
    pub(crate) fn read_any_way(&mut self, line: RgbImage) -> Result<Option<String>, ApiError> {
        let is_tall = line.height() as f32 >= TALL * line.width() as f32;
        let (usual, others): (u32, &[u32]) = if is_tall { (1, &[3, 0]) } else { (0, &[2]) };
        let (mut text, mut confidence) = self.read(&sample::turned(&line, usual))?;
        for quarters in others {
            if confidence < DOUBTFUL.0 {
                let other = self.read(&sample::turned(&line, *quarters))?;
                if other.1 >= DOUBTFUL.0.max(confidence + DOUBTFUL.1) {
                    (text, confidence) = other;
                }
            }
        }
        Ok(Some(text.trim().to_owned()).filter(|text| confidence >= LEAST_CONFIDENCE && !text.is_empty()))
    }

    /// The text of an upright line, and the mean likelihood of its characters.
    pub(crate) fn read(&mut self, line: &RgbImage) -> Result<(String, f32), ApiError> {
        let exact = HEIGHT as f32 * line.width() as f32 / line.height() as f32;
        let stride = (exact as usize).clamp(WIDTH[0], WIDTH[1]);
        let input = sample::planes(
            line,
            ((exact.ceil() as usize).min(stride), HEIGHT),
            stride,
            [0.5; 3],
            [0.5; 3],
        );
        self.columns += stride;
        let (alphabet, classes) = (&self.alphabet, self.alphabet.len());
        let decode = |shape: &[i64], output: &[f32]| match shape.last().copied().unwrap_or(0) {
            own if own == classes as i64 => Ok(best_path(output, alphabet)),
            own => Err(unusable(format!(
                "its recogniser knows {} characters, and its alphabet has {}: put its inference.yml beside it",
                own - 2,
                classes - 2
            ))),
        };
        self.graph.run([1, 3, HEIGHT, stride], &input, decode)?
    }
}

/// The likeliest class of each step, without repeats and blanks.
fn best_path(likelihoods: &[f32], alphabet: &[String]) -> (String, f32) {
    let (mut text, mut sum, mut count, mut previous) = (String::new(), 0.0, 0u16, 0);
    for step in likelihoods.chunks_exact(alphabet.len()) {
        let (class, likelihood) = step
            .iter()
            .copied()
            .enumerate()
            .fold((0, 0.0), |best, own| if own.1 > best.1 { own } else { best });
        if class != std::mem::replace(&mut previous, class) && class != 0 {
            text.push_str(&alphabet[class]);
            (sum, count) = (sum + likelihood, count.saturating_add(1));
        }
    }
    (text, sum / f32::from(count.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_separates_equal_characters() {
        let alphabet = ["", "a", "b"].map(str::to_owned);
        let steps = [
            [0.0, 1.0, 0.0],
            [0.1, 0.9, 0.0],
            [0.8, 0.1, 0.1],
            [0.2, 0.5, 0.3],
            [0.0, 0.25, 0.75],
        ];
        assert_eq!(best_path(steps.as_flattened(), &alphabet), ("aab".to_owned(), 0.75));
        assert_eq!(best_path(&[1.0, 0.0, 0.0], &alphabet), (String::new(), 0.0));
    }
}
