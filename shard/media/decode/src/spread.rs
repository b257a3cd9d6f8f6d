//! Measures how much the pixels of a picture differ.

/// The largest difference between two values of one channel of `pixels` (three bytes each), and the middle of each
/// channel's values. Stops reading soon after a difference of `enough`.
pub fn spread(pixels: &[u8], enough: u8) -> (u8, [u8; 3]) {
    let (mut least, mut most, mut difference) = ([u8::MAX; 3], [u8::MIN; 3], 0);
    for some in pixels.as_chunks::<3>().0.chunks(64) {
        for pixel in some {
            for channel in 0..3 {
                least[channel] = pixel[channel].min(least[channel]);
                most[channel] = pixel[channel].max(most[channel]);
            }
        }
        difference = (0..3).map(|channel| most[channel] - least[channel]).max().unwrap_or(0);
        if difference >= enough {
            break;
        }
    }
    (
        difference,
        std::array::from_fn(|channel| least[channel].midpoint(most[channel])),
    )
}
