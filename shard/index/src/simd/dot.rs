//! The inner product and normalization of `f32` vectors.

/// Returns the inner product of `a` and `b`. If their lengths differ, the extra elements are ignored.
///
/// The instruction set is selected at run time and determines the order of summation, so the last bits of the result
/// differ between machines. Replicated state must not depend on them.
pub fn dot(a: &[f32], b: &[f32]) -> f32 {
    let len = a.len().min(b.len());
    let a = &a[..len];
    let b = &b[..len];
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("fma") {
        // SAFETY: the processor supports AVX2 and FMA.
        return unsafe { x86::avx2(a, b) };
    }
    #[cfg(target_arch = "aarch64")]
    if std::arch::is_aarch64_feature_detected!("neon") {
        // SAFETY: the processor supports NEON.
        return unsafe { arm::neon(a, b) };
    }
    portable(a, b)
}

/// Uses 16 independent accumulators, so that the compiler can vectorize the loop.
fn portable(a: &[f32], b: &[f32]) -> f32 {
    let (a, a_rest) = a.as_chunks::<16>();
    let (b, b_rest) = b.as_chunks::<16>();
    let mut sums = [0.0f32; 16];
    for (a, b) in a.iter().zip(b) {
        for i in 0..16 {
            sums[i] += a[i] * b[i];
        }
    }
    sums.iter().sum::<f32>() + a_rest.iter().zip(b_rest).map(|(a, b)| a * b).sum::<f32>()
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::*;

    /// Four independent sums hide the latency of the fused multiply-add. AVX-512 is barely faster, because the
    /// loads are the bottleneck.
    #[target_feature(enable = "avx2,fma")]
    pub(super) fn avx2(a: &[f32], b: &[f32]) -> f32 {
        let mut sums = [_mm256_setzero_ps(); 4];
        let (a_blocks, a) = a.as_chunks::<32>();
        let (b_blocks, b) = b.as_chunks::<32>();
        for (a, b) in a_blocks.iter().zip(b_blocks) {
            for (i, sum) in sums.iter_mut().enumerate() {
                // SAFETY: i < 4, so 8 floats from 8 * i lie inside the 32 of each block; loadu needs no alignment.
                let (x, y) = unsafe {
                    (
                        _mm256_loadu_ps(a[8 * i..].as_ptr()),
                        _mm256_loadu_ps(b[8 * i..].as_ptr()),
                    )
                };
                *sum = _mm256_fmadd_ps(x, y, *sum);
            }
        }
        let sum = _mm256_add_ps(_mm256_add_ps(sums[0], sums[1]), _mm256_add_ps(sums[2], sums[3]));
        let mut lanes = [0.0f32; 8];
        // SAFETY: `lanes` has room for 8 floats; storeu needs no alignment.
        unsafe { _mm256_storeu_ps(lanes.as_mut_ptr(), sum) };
        lanes.iter().sum::<f32>() + a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>()
    }
}

#[cfg(target_arch = "aarch64")]
mod arm {
    use std::arch::aarch64::*;

    /// Four independent sums hide the latency of the fused multiply-add.
    #[target_feature(enable = "neon")]
    pub(super) fn neon(a: &[f32], b: &[f32]) -> f32 {
        let mut sums = [vdupq_n_f32(0.0); 4];
        let (a_blocks, a) = a.as_chunks::<16>();
        let (b_blocks, b) = b.as_chunks::<16>();
        for (a, b) in a_blocks.iter().zip(b_blocks) {
            for (i, sum) in sums.iter_mut().enumerate() {
                // SAFETY: i < 4, so 4 floats from 4 * i lie inside the 16 of each block.
                let (x, y) = unsafe { (vld1q_f32(a.as_ptr().add(4 * i)), vld1q_f32(b.as_ptr().add(4 * i))) };
                *sum = vfmaq_f32(*sum, x, y);
            }
        }
        let sum = vaddq_f32(vaddq_f32(sums[0], sums[1]), vaddq_f32(sums[2], sums[3]));
        vaddvq_f32(sum) + a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>()
    }
}

/// Scales `vector` to unit length. A zero vector is left unchanged.
pub(crate) fn normalize(vector: &mut [f32]) {
    let norm = dot(vector, vector).sqrt();
    if norm > 0.0 {
        for value in vector {
            *value /= norm;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the name and the result of each implementation that this processor supports.
    fn run_implementations(a: &[f32], b: &[f32]) -> Vec<(&'static str, f32)> {
        vec![("dispatched", dot(a, b)), ("portable", portable(a, b))]
    }

    proptest! {
        #[test]
        fn matches_double_precision(pairs in prop::collection::vec((-1f32..1.0, -1f32..1.0), 0..700)) {
            let (a, b): (Vec<f32>, Vec<f32>) = pairs.into_iter().unzip();
            let exact: f64 = a.iter().zip(&b).map(|(&a, &b)| f64::from(a) * f64::from(b)).sum();
            let magnitude: f64 = a.iter().zip(&b).map(|(&a, &b)| f64::from(a * b).abs()).sum();
            for (name, actual) in run_implementations(&a, &b) {
                let error = (f64::from(actual) - exact).abs();
                prop_assert!(error <= magnitude * 1e-5 + 1e-12, "{name}: {actual} for {exact}");
            }
        }
    }

    #[test]
    fn extra_elements_are_ignored() {
        assert_eq!(dot(&[1.0, 2.0, 3.0], &[4.0, 5.0]), 14.0);
        assert_eq!(dot(&[], &[1.0]), 0.0);
    }

    /// Small integers sum exactly, which reveals a lane that is skipped or read twice.
    #[test]
    fn every_length_is_exact_on_small_integers() {
        for len in 0..200usize {
            let a: Vec<f32> = (0..len).map(|i| (i % 7) as f32).collect();
            let b: Vec<f32> = (0..len).map(|i| (i % 5) as f32).collect();
            let expected: usize = (0..len).map(|i| (i % 7) * (i % 5)).sum();
            for (name, actual) in run_implementations(&a, &b) {
                assert_eq!(actual, expected as f32, "{name}, length {len}");
            }
        }
    }
}
