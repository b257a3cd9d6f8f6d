//! Recognizes regions without content, which are not worth an embedding.

/// Whether an RGB image that is `width` pixels wide has almost no edges, like a clear sky or an empty page.
pub(crate) fn is_blank(pixels: &[u8], width: usize) -> bool {
    /// Two pixels that are `PIXEL_DISTANCE` apart form an edge if a channel differs by more than this.
    const EDGE_THRESHOLD: u8 = 12;
    const PIXEL_DISTANCE: usize = 6;
    const MAX_EDGES_PER_MILLE: usize = 1;
    const SAMPLING_STRIDE: usize = 5;

    let pixels = pixels.as_chunks::<3>().0;
    let mut edge_count = 0;
    let mut sample_count = 0;
    for index in (0..pixels.len())
        .step_by(SAMPLING_STRIDE)
        .filter(|index| index % width + PIXEL_DISTANCE < width)
    {
        let differs = |other: &[u8; 3]| {
            other
                .iter()
                .zip(pixels[index])
                .any(|(a, b)| a.abs_diff(b) > EDGE_THRESHOLD)
        };
        let right_index = index + PIXEL_DISTANCE;
        let below_index = index + PIXEL_DISTANCE * width;
        if pixels.get(right_index).is_some_and(differs) || pixels.get(below_index).is_some_and(differs) {
            edge_count += 1;
        }
        sample_count += 1;
    }
    edge_count * 1000 < sample_count * MAX_EDGES_PER_MILLE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gradient_is_blank_and_a_small_mark_is_not() {
        let sky: Vec<u8> = (0..224 * 224)
            .flat_map(|index| [90, 120, (index / 224) as u8])
            .collect();
        assert!(is_blank(&sky, 224));
        let mut bird = sky;
        for row in 100..112 {
            bird[3 * (224 * row + 50)..][..3 * 12].fill(0);
        }
        assert!(!is_blank(&bird, 224));
    }
}
