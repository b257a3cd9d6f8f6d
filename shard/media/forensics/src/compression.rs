//! Finds traces of earlier JPEG compression.
//!
//! Coefficients that were rounded to coarse steps once stay near the multiples of these, so their histograms have gaps (Lukáš and
//! Fridrich, 2003). Each step is tried by a likelihood ratio. Saving again with the same steps leaves the luma, and blurs the colours.

use omma_resize::Pixels;

use crate::blocks::{self, Block};

/// The quantisation steps of the ten lowest frequencies of the luma, in zigzag order. All 1 for a lossless file.
pub type Steps = [u16; 10];

/// Those of quality 50. ITU-T T.81, table K.1.
const USUAL: Steps = [16, 11, 12, 14, 12, 10, 16, 14, 13, 14];
/// The coarsest earlier step that is looked for, and the largest coefficient that is counted.
const COARSEST: usize = 48;
const LARGEST: f32 = 400.0;
/// The log-likelihood ratio from which a step is believed: this much, and this much more for each coefficient.
const BELIEVED: (f32, f32) = (8.0, 0.02);
/// The ratio below which a quality is ruled out.
const RULED_OUT: f32 = -40.0;
/// The share of the coefficients that may be anywhere, and how far rounding to pixels moves the others.
const STRAYS: f32 = 0.3;
const NOISE: f32 = 0.25;

/// What the blocks of a picture show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compression {
    /// The quality, 1 to 100, of a JPEG that the picture was before, if that was lower than it is now.
    pub earlier_quality: Option<u8>,
    /// The highest quality that it has surely never had; 0 if it is too plain to tell.
    pub ruled_out: u8,
    /// A bit of the coded luma for each of 64 blocks. Saving again at the same quality changes few, and another shot half of them.
    pub parities: u64,
    /// The sum of the squared steps in colour, which falls whenever a JPEG is saved again.
    pub chroma_energy: u64,
}

/// The quality from 1 to 100 at which libjpeg has about these steps.
pub fn quality_of(steps: &Steps) -> u8 {
    let distance = |quality: &u8| {
        steps_of(*quality)
            .iter()
            .zip(steps)
            .map(|(a, b)| u32::from(a.abs_diff(*b)))
            .sum::<u32>()
    };
    (1..=100).rev().min_by_key(distance).unwrap_or(100)
}

/// Whether these are the steps of libjpeg, as most programs have them. Many cameras have their own.
pub fn is_of_libjpeg(steps: &Steps) -> bool {
    steps_of(quality_of(steps)) == *steps
}

/// Whether compressing `original` with these `steps` gives about `copy`, which has its size: its coefficients then lie anywhere within
/// half a step of the copy's. If it was made of the copy, by way of another format or size, they lie further off or much nearer.
pub fn is_compressed_from(copy: Pixels<'_>, steps: &Steps, original: Pixels<'_>) -> bool {
    let pairs = blocks::sample(copy).into_iter().zip(blocks::sample(original));
    let (mut all, mut astray, mut rounded) = (0, 0, Vec::new());
    for (one, other) in pairs.filter(|(one, other)| !one.is_clipped && !other.is_clipped) {
        for ((own, theirs), step) in one
            .coefficients
            .iter()
            .zip(other.coefficients)
            .zip(steps.map(f32::from))
        {
            let apart = (own - theirs).abs();
            (all, astray) = (all + 1, astray + usize::from(apart > step / 2.0 + 4.0 * NOISE));
            rounded.extend((own.abs() > step / 2.0).then_some(apart / step));
        }
    }
    // Rounding moves by a quarter of a step on average.
    astray * 25 <= all && rounded.iter().sum::<f32>() >= 0.2 * rounded.len() as f32
}

fn steps_of(quality: u8) -> Steps {
    let percent = if quality < 50 {
        5000 / u32::from(quality)
    } else {
        200 - 2 * u32::from(quality)
    };
    USUAL.map(|step| ((u32::from(step) * percent + 50) / 100).clamp(1, 255) as u16)
}

impl Compression {
    /// `pixels`: as they are stored, from a corner of a block on. `steps`: those of their file.
    pub fn of(pixels: Pixels<'_>, steps: &Steps) -> Self {
        let (blocks, steps) = (blocks::sample(pixels), steps.map(|step| step.max(1)));
        let parity = |n: usize| {
            let Block { coefficients, .. } = blocks.get(n * blocks.len() / 64)?;
            let coded = coefficients
                .iter()
                .zip(steps)
                .map(|(value, step)| (value / f32::from(step)).round() as i64);
            Some(((coded.sum::<i64>() & 1) as u64) << n)
        };
        let (earlier_quality, ruled_out) = history(&blocks, &steps);
        Self {
            earlier_quality,
            ruled_out,
            parities: (0..64).filter_map(parity).sum(),
            chroma_energy: blocks.iter().map(|block| f64::from(block.chroma_energy)).sum::<f64>() as u64,
        }
    }
}

/// The earlier quality, and the highest one that is ruled out.
fn history(blocks: &[Block], steps: &Steps) -> (Option<u8>, u8) {
    // A plain ground has the same few values again and again.
    let tells = |block: &&Block| !block.is_clipped && block.coefficients[1].abs() + block.coefficients[2].abs() > 1.0;
    let of = |at: usize| {
        ratios(
            blocks.iter().filter(tells).map(|block| block.coefficients[at]),
            steps[at],
            at == 0,
        )
    };
    let ratios: [_; 10] = std::array::from_fn(of);
    // Most programs have the steps of libjpeg, and all of these together show even a faint trace.
    let together = |quality: u8| {
        let each = ratios
            .iter()
            .zip(steps_of(quality))
            .filter_map(|(ratios, step)| ratios.get(usize::from(step)));
        (each.sum::<f32>(), quality)
    };
    let all = Vec::from_iter((20..quality_of(steps)).map(together));
    let usual = all.iter().copied().max_by(|a, b| a.0.total_cmp(&b.0));
    let ruled_out = all
        .iter()
        .take_while(|(ratio, _)| *ratio < RULED_OUT)
        .last()
        .map_or(0, |(_, quality)| *quality);
    let own = || {
        let best = |ratios: &[f32; COARSEST + 1]| {
            (0..=COARSEST)
                .max_by(|a, b| ratios[*a].total_cmp(&ratios[*b]))
                .filter(|step| ratios[*step] > BELIEVED.0)
        };
        let found = ratios.each_ref().map(best);
        let earlier = std::array::from_fn(|at| found[at].map_or(steps[at], |step| step as u16));
        (found.iter().flatten().count() >= 4).then(|| quality_of(&earlier))
    };
    (
        usual
            .filter(|(ratio, _)| *ratio > 2.0 * BELIEVED.0)
            .map(|(_, quality)| quality)
            .or_else(own),
        ruled_out,
    )
}

/// For each earlier step, the log-likelihood ratio of it against none, less what chance gives; 0 for those that leave no trace.
fn ratios(values: impl Iterator<Item = f32>, step: u16, is_mean: bool) -> [f32; COARSEST + 1] {
    let (width, mut ratios) = (f32::from(step), [0.0; COARSEST + 1]);
    let mut counts = vec![0.0_f32; (LARGEST / width) as usize + 2];
    for bin in values
        .map(|value| (value.abs() / width + 0.5) as usize)
        .filter(|bin| *bin > 0)
    {
        counts.get_mut(bin).into_iter().for_each(|count| *count += 1.0);
    }
    let (all, mut below) = (counts.iter().sum::<f32>(), 0.0);
    let median = counts.iter().position(|count| {
        below += count;
        2.0 * below >= all
    });
    let Some(median) = median.filter(|_| all >= 30.0) else {
        return ratios;
    };
    // The share of the coefficients between two sizes before any rounding: a smooth law with a heavy tail.
    let scale = median as f32 * width * if is_mean { 3.0 } else { 0.7 };
    let share = |centre: f32, width: f32| width * scale / ((centre + scale).powi(2) - width * width / 4.0);
    let plain = Vec::from_iter((0..counts.len()).map(|bin| {
        if bin == 0 {
            0.0
        } else {
            share(bin as f32 * width, width)
        }
    }));
    let (plain_sum, mut combed) = (plain.iter().sum::<f32>(), plain.clone());
    for (earlier, of_step) in ratios.iter_mut().enumerate().skip(usize::from(step) + 1) {
        combed.fill(0.0);
        for value in (earlier..LARGEST as usize).step_by(earlier).map(|value| value as f32) {
            let (bin, beyond) = ((value / width) as usize, value % width - width / 2.0);
            let (all, up) = (
                share(value, earlier as f32),
                (0.5 + beyond / (4.5 * NOISE)).clamp(0.0, 1.0),
            );
            combed[bin] += all * (1.0 - up);
            combed[bin + 1] += all * up;
        }
        let weight = (1.0 - STRAYS) * plain_sum / combed.iter().sum::<f32>();
        let seen = (1..counts.len()).filter(|bin| counts[*bin] > 0.0);
        let ratio = seen
            .map(|bin| counts[bin] * (STRAYS + weight * combed[bin] / plain[bin]).ln())
            .sum::<f32>();
        *of_step = ratio - BELIEVED.1 * all;
    }
    ratios
}
