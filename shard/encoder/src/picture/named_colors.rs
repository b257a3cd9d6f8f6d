//! Names the colors that a picture shows, and those that a text asks for: embeddings hardly distinguish colors.

use image::RgbImage;
use omma_decode::SrgbConversion;

/// The eleven basic color terms of English (Berlin and Kay, 1969), each with sample colors that people call by this
/// name. Each term is in a slice of its own, so that [`names`] can return it.
const NAMED: [(&[&str], &[u32]); 11] = [
    (&["black"], &[0x000000, 0x1d1d20, 0x2b2b2b]),
    (&["white"], &[0xffffff, 0xf0f0ee, 0xe6e4de, 0xd8d8d8]),
    (&["gray"], &[0x929591, 0x6b6b6b]),
    (&["red"], &[0xe50000, 0xb00020, 0x650021, 0xcf524e, 0x8f1402]),
    (&["orange"], &[0xf97306, 0xffa756, 0xff5b00, 0xe17701]),
    (&["yellow"], &[0xffff14, 0xfffd78, 0xceb301, 0xf5bf03, 0xf4d054]),
    (
        &["green"],
        &[
            0x15b01a, 0x96f97b, 0x033500, 0x029386, 0x6e750e, 0x4b6113, 0x77ab56, 0xa2bfa0, 0x89fe05, 0x06c2ac,
            0x4f6b58,
        ],
    ),
    (
        &["blue"],
        &[
            0x0343df, 0x95d0fc, 0x00035b, 0x01153e, 0x75bbfd, 0x3f6f9f, 0x5a7fa8, 0x107ab0, 0x0a2340, 0x8fa8c4,
            0x00a0c0,
        ],
    ),
    (
        &["purple"],
        &[0x7e1e9c, 0xbf77f6, 0x35063e, 0x9a0eea, 0xc79fef, 0x665fd1, 0x856798],
    ),
    (
        &["pink"],
        &[
            0xff81c0, 0xffd1df, 0xc20078, 0xcb416b, 0xff796c, 0xae7181, 0xe0a0b0, 0xd5869d,
        ],
    ),
    (
        &["brown"],
        &[
            0x653700, 0xad8150, 0xd1b26f, 0x3d2210, 0x7f5e45, 0xa58a6f, 0xc7ac7d, 0x8b5a3c,
        ],
    ),
];

/// Other color words, and the basic terms that match them.
const OTHER_WORDS: [(&str, &[&str]); 20] = [
    ("grey", &["gray"]),
    ("violet", &["purple"]),
    ("lilac", &["purple"]),
    ("indigo", &["purple", "blue"]),
    ("turquoise", &["blue", "green"]),
    ("teal", &["blue", "green"]),
    ("cyan", &["blue", "green"]),
    ("aqua", &["blue", "green"]),
    ("navy", &["blue"]),
    ("beige", &["brown", "white"]),
    ("tan", &["brown"]),
    ("khaki", &["brown", "green"]),
    ("maroon", &["red", "brown"]),
    ("burgundy", &["red"]),
    ("crimson", &["red"]),
    ("scarlet", &["red"]),
    ("magenta", &["pink", "purple"]),
    ("gold", &["yellow", "brown"]),
    ("golden", &["yellow", "brown"]),
    ("silver", &["gray", "white"]),
];

/// Words that are colors only before a noun: "an orange" is a fruit, "an orange bag" is not.
const ALSO_THINGS: [&str; 4] = ["orange", "gold", "golden", "silver"];

/// Sampling points per row and per column.
const POINTS: u32 = 32;
/// Radius of the part that counts, relative to half the picture: the subject is mostly in the middle.
const MIDDLE_RADIUS: f32 = 0.5;
/// Most that a dark photo is brightened, so that white in a dim room does not count as gray.
const MAX_GAIN: f32 = 1.6;
/// Weight of lightness in color distances: shadows change it more than the rest of a color.
const LIGHTNESS_WEIGHT: f32 = 0.6;
/// Distance in Oklab over which a point is shared between two colors.
const BLUR: f32 = 0.025;
/// Least share of a color in the points, and relative to the most common color.
const MIN_SHARE: (f32, f32) = (0.12, 0.5);

/// Those of `names` that are basic terms, at most as many as there are.
pub(crate) fn known(names: &[String]) -> Vec<&'static str> {
    let terms = || NAMED.iter().flat_map(|(terms, _)| terms.iter().copied());
    names
        .iter()
        .filter_map(|name| terms().find(|term| term == name))
        .take(NAMED.len())
        .collect()
}

/// Names the colors in the middle of `picture`, the most common first: usually one, at most four. `profile` converts
/// its pixels to sRGB.
pub(crate) fn dominant(picture: &RgbImage, profile: Option<&SrgbConversion>) -> Vec<&'static str> {
    let middle = |i: u32, length: u32| ((2 * i + 1) * length / (2 * POINTS)).min(length - 1);
    let points = (0..POINTS * POINTS).map(|i| (i % POINTS, i / POINTS));
    let mut pixels: Vec<u8> = points
        .clone()
        .flat_map(|(x, y)| {
            picture
                .get_pixel(middle(x, picture.width()), middle(y, picture.height()))
                .0
        })
        .collect();
    if let Some(profile) = profile {
        profile.apply(&mut pixels);
    }
    let (pixels, _) = pixels.as_chunks::<3>();
    let gain = gain(pixels);
    let from_middle = |i: u32| (2 * i + 1) as f32 / POINTS as f32 - 1.0;
    let is_middle = |(x, y)| from_middle(x).hypot(from_middle(y)) <= MIDDLE_RADIUS;
    let samples = samples();
    let mut shares = [0.0_f32; NAMED.len()];
    let mut count = 0.0;
    for (_, pixel) in points.zip(pixels).filter(|(point, _)| is_middle(*point)) {
        let color = oklab(pixel.map(|value| (f32::from(value) * gain).min(255.0)));
        let distances = samples.each_ref().map(|samples| {
            samples
                .iter()
                .map(|sample| distance_squared(*sample, color))
                .fold(f32::INFINITY, f32::min)
        });
        let nearest = distances.into_iter().fold(f32::INFINITY, f32::min);
        let weights = distances.map(|distance| ((nearest - distance) / (2.0 * BLUR * BLUR)).exp());
        let sum: f32 = weights.iter().sum();
        shares
            .iter_mut()
            .zip(weights)
            .for_each(|(share, weight)| *share += weight / sum);
        count += 1.0;
    }
    let most = shares.into_iter().fold(0.0, f32::max);
    let least = (MIN_SHARE.0 * count).max(MIN_SHARE.1 * most);
    let mut found: Vec<_> = shares
        .into_iter()
        .zip(NAMED)
        .filter(|(share, _)| *share >= least)
        .collect();
    found.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    found.into_iter().map(|(_, (names, _))| names[0]).collect()
}

/// The factor that brightens `pixels` to the full range, at most [`MAX_GAIN`].
fn gain(pixels: &[[u8; 3]]) -> f32 {
    let mut brightness: Vec<u8> = pixels
        .iter()
        .map(|pixel| pixel.iter().copied().max().unwrap_or(0))
        .collect();
    let percentile = brightness.len() * 98 / 100;
    let (_, bright, _) = brightness.select_nth_unstable(percentile);
    (245.0 / f32::from(*bright).max(1.0)).clamp(1.0, MAX_GAIN)
}

fn samples() -> [Vec<[f32; 3]>; NAMED.len()] {
    let one = |rgb: &u32| oklab([rgb >> 16, rgb >> 8 & 255, rgb & 255].map(|value| value as f32));
    NAMED.map(|(_, samples)| samples.iter().map(one).collect())
}

fn distance_squared(a: [f32; 3], b: [f32; 3]) -> f32 {
    (LIGHTNESS_WEIGHT * (a[0] - b[0])).powi(2) + (a[1] - b[1]).powi(2) + (a[2] - b[2]).powi(2)
}

/// Converts sRGB, 0 to 255, to Oklab, where distances match human perception (Ottosson, 2020).
fn oklab(rgb: [f32; 3]) -> [f32; 3] {
    let [r, g, b] = rgb.map(|value| {
        let value = value / 255.0;
        if value <= 0.04045 {
            value / 12.92
        } else {
            ((value + 0.055) / 1.055).powf(2.4)
        }
    });
    let l = (0.412_221_46 * r + 0.536_332_55 * g + 0.051_445_995 * b).cbrt();
    let m = (0.211_903_5 * r + 0.680_699_5 * g + 0.107_396_96 * b).cbrt();
    let s = (0.088_302_46 * r + 0.281_718_85 * g + 0.629_978_7 * b).cbrt();
    [
        0.210_454_26 * l + 0.793_617_8 * m - 0.004_072_047 * s,
        1.977_998_5 * l - 2.428_592_2 * m + 0.450_593_7 * s,
        0.025_904_037 * l + 0.782_771_77 * m - 0.808_675_77 * s,
    ]
}

/// Parses a color at the start of `words`. Returns its names, any of which matches, and the number of words.
/// `is_thing` tells whether a word names a thing, not a color.
pub(crate) fn requested(words: &[String], is_thing: impl Fn(&str) -> bool) -> Option<(&'static [&'static str], usize)> {
    const SHADES: [&str; 5] = ["light", "dark", "bright", "pale", "deep"];
    let (shade, rest) = match words {
        [first, rest @ ..] if SHADES.contains(&first.as_str()) => (1, rest),
        _ => (0, words),
    };
    let (word, rest) = rest.split_first()?;
    let names = names(word)?;
    let colored = usize::from(rest.first().is_some_and(|next| next == "coloured" || next == "colored"));
    let before_thing = rest.get(colored).is_some_and(|next| is_thing(next));
    (before_thing || !ALSO_THINGS.contains(&word.as_str())).then_some((names, shade + 1 + colored))
}

fn names(word: &str) -> Option<&'static [&'static str]> {
    let basic = NAMED.into_iter().map(|(names, _)| (names[0], names));
    basic
        .chain(OTHER_WORDS)
        .find(|(known, _)| *known == word)
        .map(|(_, names)| names)
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    fn on(background: [u8; 3], thing: [u8; 3]) -> Vec<&'static str> {
        let is_thing = |x: u32, y: u32| (60..140).contains(&x) && (30..170).contains(&y);
        let picture = RgbImage::from_fn(200, 200, |x, y| Rgb(if is_thing(x, y) { thing } else { background }));
        dominant(&picture, None)
    }

    #[test]
    fn the_middle_of_the_picture_counts() {
        const WHITE: [u8; 3] = [250; 3];
        assert_eq!(on(WHITE, [200, 20, 30])[0], "red");
        assert_eq!(on([200, 20, 30], [20, 20, 22])[0], "black");
        assert_eq!(on(WHITE, [40, 90, 200])[0], "blue");
        assert_eq!(on([120, 80, 50], [250, 220, 40])[0], "yellow");
        assert_eq!(on([60, 60, 60], [170, 168, 165]), ["white"], "in a dim room");
        assert_eq!(dominant(&RgbImage::from_pixel(1, 1, Rgb([0, 160, 0])), None), ["green"]);
        let half = RgbImage::from_fn(100, 100, |x, _| Rgb(if x < 50 { [220, 10, 10] } else { WHITE }));
        let mut both = dominant(&half, None);
        both.sort_unstable();
        assert_eq!(both, ["red", "white"]);
    }

    #[test]
    fn a_sample_has_its_own_name() {
        for (names, samples) in NAMED {
            for rgb in samples {
                let [_, r, g, b] = rgb.to_be_bytes();
                // With some white, so that the picture is not brightened.
                let picture = RgbImage::from_fn(90, 90, |_, y| Rgb(if y < 9 { [255; 3] } else { [r, g, b] }));
                assert_eq!(dominant(&picture, None)[0], names[0], "{rgb:06x}");
            }
        }
    }

    #[test]
    fn colors_are_distinguished_from_things() {
        let requested = |text: &str| {
            let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
            requested(&words, |word| ["bag", "orange"].contains(&word))
        };
        assert_eq!(requested("red bag"), Some((&["red"][..], 1)));
        assert_eq!(requested("grey"), Some((&["gray"][..], 1)));
        assert_eq!(requested("dark blue bag"), Some((&["blue"][..], 2)));
        assert_eq!(requested("light teal coloured bag"), Some((&["blue", "green"][..], 3)));
        assert_eq!(requested("orange bag"), Some((&["orange"][..], 1)));
        for thing in ["orange", "orange and banana", "bag", "dark", "dark bag", "silver"] {
            assert_eq!(requested(thing), None, "{thing}");
        }
    }
}
