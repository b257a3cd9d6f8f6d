//! Guesses when a picture was taken from its name. Chats, screenshots and many videos have their date nowhere else. Pure.

use omma_common::file_attributes::{GUESSED, SOURCE, TAKEN, from_json};
use omma_decode::FileMetadata;

use crate::attributes::Attributes;

/// Eight digits without a sign between them may be any number, so they count only for the years of digital pictures.
const YEARS: (u32, u32, u32) = (1900, 1995, 2039);

/// Reads `IMG-20190714-WA0007.jpg`, `Screenshot 2019-07-14 at 9.25.30 PM.png` and their like. Empty for other names.
pub(crate) fn guess(name: &str) -> Attributes {
    // Hashes have digits after small letters and digits.
    let may_begin = |at: &usize| !name[..*at].ends_with(|c: char| c.is_ascii_digit() || ('a'..='f').contains(&c));
    let times = name
        .char_indices()
        .map(|(at, _)| at)
        .filter(may_begin)
        .filter_map(|at| time(&name[at..]).or_else(|| day_first(&name[at..])));
    let facts = times
        .map(|time| FileMetadata::from_iter([(TAKEN.to_owned(), time.into()), (SOURCE.to_owned(), GUESSED.into())]));
    facts
        .map(|facts| from_json(&facts))
        .find(|found| !found.is_empty())
        .unwrap_or_default()
}

/// In the form of RFC 3339, if `text` begins with a date.
fn time(mut text: &str) -> Option<String> {
    let year = number(&mut text, 4)?;
    let sign = text
        .get(..1)
        .filter(|sign| ["-", "_", "."].contains(sign))
        .unwrap_or_default();
    let mut next = || {
        text = text.strip_prefix(sign)?;
        number(&mut text, 2)
    };
    let month = next()?;
    let day = next()?;
    let clock = clock(text);
    let has_ended = clock.is_some() || !text.starts_with(|c: char| c.is_ascii_alphanumeric());
    let [hour, minute, second] = clock.unwrap_or_default();
    let first = if sign.is_empty() { YEARS.1 } else { YEARS.0 };
    (has_ended && (first..=YEARS.2).contains(&year))
        .then(|| format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z"))
}

/// "14.07.2019". With other signs, the month may come first.
fn day_first(text: &str) -> Option<String> {
    let &[day, month, year] = &Vec::from_iter(text.get(..10)?.split('.'))[..] else {
        return None;
    };
    time(&format!("{year}-{month}-{day}{}", &text[10..]))
}

fn clock(text: &str) -> Option<[u32; 3]> {
    let mut text = [" at ", " um ", " à ", "_", "-", " ", "T", ""]
        .iter()
        .find_map(|sign| text.strip_prefix(sign))?;
    let digits = if text.get(1..2) == Some(".") { 1 } else { 2 };
    let hour = number(&mut text, digits)?;
    let [minute, second] = [(); 2].map(|()| {
        text = text.strip_prefix(['.', '-', ':', '_']).unwrap_or(text);
        number(&mut text, 2).filter(|number| *number < 60)
    });
    let hour = match text.trim_start().get(..2) {
        Some("AM") => hour % 12,
        Some("PM") => hour % 12 + 12,
        _ => hour,
    };
    Some([hour, minute?, second?]).filter(|_| hour < 24)
}

/// Takes so many digits off the front.
fn number(text: &mut &str, digits: usize) -> Option<u32> {
    let (number, rest) = text
        .split_at_checked(digits)
        .filter(|(number, _)| number.bytes().all(|b| b.is_ascii_digit()))?;
    *text = rest;
    number.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_found_and_other_numbers_are_none() {
        for (name, expected) in [
            ("IMG-20190714-WA0007.jpg", "00:00:00"),
            ("Screenshot_20190714-212530.png", "21:25:30"),
            ("PXL_20190714_212530123.jpg", "21:25:30"),
            ("VID20190714212530.mp4", "21:25:30"),
            ("Screenshot 2019-07-14 at 9.25.30\u{202f}PM.png", "21:25:30"),
            ("14.07.2019 Party.jpg", "00:00:00"),
            ("été 2019.07.14.jpg", "00:00:00"),
        ] {
            assert_eq!(
                serde_json::json!(guess(name)[TAKEN])["time"],
                format!("2019-07-14T{expected}Z"),
                "{name}"
            );
        }
        for name in [
            "19780615.jpg",
            "20191314.jpg",
            "20190230.jpg",
            "a20190714.jpg",
            "20190714f.jpg",
            "201907141.jpg",
            "2019-0714",
        ] {
            assert_eq!(guess(name), Attributes::new(), "{name}");
        }
    }
}
