//! Integer matrix products, and the rounding of their weights.

#[cfg(target_arch = "x86_64")]
mod avx2;

use crate::math::ROUNDING_BIAS;

/// The code of an activation of zero. Activations are unsigned, as the instructions of x86 CPUs require.
pub const ZERO_POINT: u8 = 128;

/// The channels of a token form groups of this size. Each group has two *strands* of 16 channels: those whose index is 0
/// or 1 modulo 4, and the others.
pub(crate) const GROUP: usize = 32;
/// Layers are padded to a multiple of this many outputs.
pub(crate) const OUTPUT_MULTIPLE: usize = 16;
/// The greatest Euclidean length of a strand of a quantized token, on which the AVX2 product relies. A typical token
/// reaches it at about the same scale at which its largest value reaches 127, so it costs little precision.
pub(crate) const MAX_TOKEN_STRAND_LENGTH: f32 = 214.0;
/// The most that rounding its 16 values can add to the length of a strand.
pub(crate) const STRAND_ROUNDING_ERROR: f32 = 2.0;

/// The reason why a library could not compute a product.
pub type ProductError = Box<dyn std::error::Error + Send + Sync>;

/// Multiplies tokens by one matrix of integer weights.
pub trait Product: Send + Sync {
    /// Sets `sums[token][output]` to the dot product of `tokens[token]`, less [`ZERO_POINT`], and the weights of
    /// `output`.
    ///
    /// # Errors
    /// Fails if the library that computes the product does.
    fn multiply(&self, tokens: &[u8], sums: &mut [i32]) -> Result<(), ProductError>;
}

/// A library of matrix products.
pub trait Library {
    /// Prepares the product with `weights`, which has a row of `input_width` values for each output.
    ///
    /// # Errors
    /// Fails if the library does.
    fn prepare(&self, weights: &[i8], input_width: usize) -> Result<Box<dyn Product>, ProductError>;
}

/// The fastest kind of product on this CPU.
#[derive(Clone, Copy)]
pub struct Multiplier<'a>(Kind<'a>);

#[derive(Clone, Copy)]
enum Kind<'a> {
    Library {
        library: &'a dyn Library,
        max_weight: f32,
    },
    #[cfg(target_arch = "x86_64")]
    Avx2(fearless_simd::Avx2),
}

impl<'a> Multiplier<'a> {
    /// Chooses `library`, unless it multiplies bytes with saturating 16-bit sums. It does that on x86 CPUs that lack an
    /// instruction for the dot product of bytes (VNNI), where this crate has a faster product.
    ///
    /// # Errors
    /// Fails if the library does.
    pub fn choose(library: &'a dyn Library) -> Result<Self, ProductError> {
        const SIDE: usize = 128;
        let mut sums = vec![0; SIDE * SIDE];
        let product = library.prepare(&[i8::MAX; SIDE * SIDE], SIDE)?;
        product.multiply(&[u8::MAX; SIDE * SIDE], &mut sums)?;
        let saturates = sums.iter().any(|sum| *sum != 127 * 127 * SIDE as i32);

        #[cfg(target_arch = "x86_64")]
        if saturates && let Some(avx2) = fearless_simd::Level::new().as_avx2() {
            return Ok(Self(Kind::Avx2(avx2)));
        }
        // Two products of 255 and 64 fit in 16 bits.
        let max_weight = if saturates { 64.0 } else { 127.0 };
        Ok(Self(Kind::Library { library, max_weight }))
    }

    /// Rounds `weights`, which has a row of `input_width` values for each output. Returns their product, and the size
    /// of each output's quantization step.
    pub(crate) fn prepare(
        self,
        weights: &[f32],
        input_width: usize,
    ) -> Result<(Box<dyn Product>, Vec<f32>), ProductError> {
        match self.0 {
            Kind::Library { library, max_weight } => {
                let mut codes = Vec::with_capacity(weights.len());
                let mut steps = Vec::new();
                for row in weights.chunks_exact(input_width) {
                    let step = (max_magnitude(row) / max_weight).max(MIN_STEP);
                    let inverse_step = step.recip();
                    codes.extend(row.iter().map(|weight| round(weight * inverse_step)));
                    steps.push(step);
                }
                Ok((library.prepare(&codes, input_width)?, steps))
            }
            #[cfg(target_arch = "x86_64")]
            Kind::Avx2(avx2) => {
                let (product, steps) = avx2::Avx2Product::new(avx2, weights, input_width);
                Ok((Box::new(product), steps))
            }
        }
    }

    /// Returns every kind of product that this CPU can run, with an exact `library`.
    #[cfg(test)]
    pub(crate) fn all(library: &'a dyn Library) -> Vec<Self> {
        let all = [
            Self::choose(library).ok(),
            #[cfg(target_arch = "x86_64")]
            fearless_simd::Level::new().as_avx2().map(Kind::Avx2).map(Self),
        ];
        all.into_iter().flatten().collect()
    }
}

/// Prevents a division by zero for a row of zeros.
const MIN_STEP: f32 = 1e-30;

/// Returns the largest absolute value. The bit patterns of non-negative floats have the same order as the floats, and
/// the compiler vectorizes their comparison.
#[inline(always)]
fn max_magnitude(values: &[f32]) -> f32 {
    f32::from_bits(values.iter().map(|value| value.abs().to_bits()).fold(0, u32::max))
}

#[inline(always)]
fn round(value: f32) -> i8 {
    (value + ROUNDING_BIAS).to_bits() as i8
}
