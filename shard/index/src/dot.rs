//! The inner product of two f32 vectors, as fast as the processor allows.

/// Inner product of `a` and `b`; the longer one's surplus is ignored.
///
/// The instruction set is chosen at run time. Different ones sum in different orders, so results differ in their last
/// bits between machines: never let replicated state depend on them.
pub fn dot(a: &[f32], b: &[f32]) -> f32 {
    let n = a.len().min(b.len());
    let a = &a[..n];
    let b = &b[..n];
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("fma") {
        // SAFETY: the processor has AVX2 and FMA, which is all that the function asks for.
        return unsafe { x86::avx2(a, b) };
    }
    #[cfg(target_arch = "aarch64")]
    if std::arch::is_aarch64_feature_detected!("neon") {
        // SAFETY: the processor has NEON, which is all that the function asks for.
        return unsafe { arm::neon(a, b) };
    }
    portable(a, b)
}

/// Sixteen sums at once, which compilers turn into whatever vectors the target has.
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

    /// Four independent sums hide the latency of the fused multiply-add. AVX-512 is hardly faster, because the loads set the pace.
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

/// Scales `numbers` to length 1, unless all are 0.
pub(crate) fn unit(mut numbers: Vec<f32>) -> Vec<f32> {
    let length = dot(&numbers, &numbers).sqrt().max(f32::MIN_POSITIVE);
    numbers.iter_mut().for_each(|number| *number /= length);
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Every implementation that this processor can run.
    fn all(a: &[f32], b: &[f32]) -> Vec<(&'static str, f32)> {
        vec![("dispatched", dot(a, b)), ("portable", portable(a, b))]
    }

    proptest! {
        #[test]
        fn equals_f64(pairs in prop::collection::vec((-1f32..1.0, -1f32..1.0), 0..700)) {
            let (a, b): (Vec<f32>, Vec<f32>) = pairs.into_iter().unzip();
            let exact: f64 = a.iter().zip(&b).map(|(&a, &b)| f64::from(a) * f64::from(b)).sum();
            let magnitude: f64 = a.iter().zip(&b).map(|(&a, &b)| f64::from(a * b).abs()).sum();
            for (name, got) in all(&a, &b) {
                let error = (f64::from(got) - exact).abs();
                prop_assert!(error <= magnitude * 1e-5 + 1e-12, "{name}: {got} for {exact}");
            }
        }
    }

    #[test]
    fn surplus_numbers_are_ignored() {
        assert_eq!(dot(&[1.0, 2.0, 3.0], &[4.0, 5.0]), 14.0);
        assert_eq!(dot(&[], &[1.0]), 0.0);
    }

    /// Every length around every block size, with values that sum exactly, so that no lane is lost or read twice.
    #[test]
    fn every_length_is_exact_on_small_integers() {
        for n in 0..200usize {
            let a: Vec<f32> = (0..n).map(|i| (i % 7) as f32).collect();
            let b: Vec<f32> = (0..n).map(|i| (i % 5) as f32).collect();
            let want: usize = (0..n).map(|i| (i % 7) * (i % 5)).sum();
            for (name, got) in all(&a, &b) {
                assert_eq!(got, want as f32, "{name}, length {n}");
            }
        }
    }
}
