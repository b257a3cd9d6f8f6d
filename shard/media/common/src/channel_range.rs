//! Measures the range of the pixel values in an image.

/// The number of pixels that are scanned between checks for an early exit.
const CHUNK_PIXELS: usize = 64;

/// Returns the largest range (maximum minus minimum) of any RGB channel, and the midpoint of each channel's range.
///
/// `pixels` has three bytes per pixel. Scanning stops soon after the range reaches `stop_at`, and the result then only
/// describes the pixels scanned so far.
pub fn channel_range(pixels: &[u8], stop_at: u8) -> (u8, [u8; 3]) {
    let mut min = [u8::MAX; 3];
    let mut max = [u8::MIN; 3];
    let mut range = 0;

    for chunk in pixels.as_chunks::<3>().0.chunks(CHUNK_PIXELS) {
        for pixel in chunk {
            for channel in 0..3 {
                min[channel] = pixel[channel].min(min[channel]);
                max[channel] = pixel[channel].max(max[channel]);
            }
        }
        range = (0..3).map(|channel| max[channel] - min[channel]).max().unwrap_or(0);
        if range >= stop_at {
            break;
        }
    }

    let midpoint = std::array::from_fn(|channel| min[channel].midpoint(max[channel]));
    (range, midpoint)
}
