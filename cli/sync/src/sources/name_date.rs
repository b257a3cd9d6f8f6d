//! Infers the capture time from a file name. Chat images, screenshots and many videos have no other date.

use omma_common::file_attributes::{Attributes, SOURCE_FILE_NAME, TAKEN_ATTRIBUTE, TAKEN_SOURCE, from_json};
use omma_media::metadata::FileMetadata;

const MIN_YEAR: u32 = 1900;
/// Eight digits without separators could be any number, so they only count as a date in the era of digital cameras.
const MIN_YEAR_WITHOUT_SEPARATORS: u32 = 1995;
const MAX_YEAR: u32 = 2039;

/// Returns the capture time in a name such as `IMG-20190714-WA0007.jpg` or `Screenshot 2019-07-14 at 9.25.30 PM.png`.
/// The result is empty if the name contains no date.
pub fn infer_capture_time(name: &str) -> Attributes {
    // Digits that follow a hexadecimal digit are probably part of a hash.
    let may_start_date =
        |index: &usize| !name[..*index].ends_with(|c: char| c.is_ascii_digit() || ('a'..='f').contains(&c));
    let times = name
        .char_indices()
        .map(|(index, _)| index)
        .filter(may_start_date)
        .filter_map(|index| parse_year_first(&name[index..]).or_else(|| parse_day_first(&name[index..])));
    let metadata = times.map(|time| {
        FileMetadata::from_iter([
            (TAKEN_ATTRIBUTE.to_owned(), time.into()),
            (TAKEN_SOURCE.to_owned(), SOURCE_FILE_NAME.into()),
        ])
    });
    // `from_json` drops impossible dates such as February 30, so this returns the first valid date in the name.
    metadata
        .map(|metadata| from_json(&metadata))
        .find(|attributes| !attributes.is_empty())
        .unwrap_or_default()
}

/// Parses a date and an optional time at the start of `text`, and formats them as RFC 3339.
fn parse_year_first(mut text: &str) -> Option<String> {
    let year = take_number(&mut text, 4)?;
    let separator = text
        .get(..1)
        .filter(|separator| ["-", "_", "."].contains(separator))
        .unwrap_or_default();
    let mut next_number = || {
        text = text.strip_prefix(separator)?;
        take_number(&mut text, 2)
    };
    let month = next_number()?;
    let day = next_number()?;

    let time_of_day = parse_time_of_day(text);
    let ends_at_boundary = time_of_day.is_some() || !text.starts_with(|c: char| c.is_ascii_alphanumeric());
    let [hour, minute, second] = time_of_day.unwrap_or_default();
    let min_year = if separator.is_empty() {
        MIN_YEAR_WITHOUT_SEPARATORS
    } else {
        MIN_YEAR
    };
    (ends_at_boundary && (min_year..=MAX_YEAR).contains(&year))
        .then(|| format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z"))
}

/// Parses a date such as "14.07.2019". Other separators are ambiguous, because the month may come first.
fn parse_day_first(text: &str) -> Option<String> {
    let parts: Vec<_> = text.get(..10)?.split('.').collect();
    let [day, month, year] = parts[..] else {
        return None;
    };
    parse_year_first(&format!("{year}-{month}-{day}{}", &text[10..]))
}

/// Parses the time that follows a date, and returns the hour, minute and second.
fn parse_time_of_day(text: &str) -> Option<[u32; 3]> {
    // Screenshot names are localized: "um" and "à" are German and French for "at".
    let mut text = [" at ", " um ", " à ", "_", "-", " ", "T", ""]
        .iter()
        .find_map(|separator| text.strip_prefix(separator))?;
    // The hour has a single digit in a time such as "9.25.30".
    let digits = if text.get(1..2) == Some(".") { 1 } else { 2 };
    let hour = take_number(&mut text, digits)?;
    let mut next_number = || {
        text = text.strip_prefix(['.', '-', ':', '_']).unwrap_or(text);
        take_number(&mut text, 2).filter(|number| *number < 60)
    };
    let minute = next_number();
    let second = next_number();
    let hour = match text.trim_start().get(..2) {
        Some("AM") => hour % 12,
        Some("PM") => hour % 12 + 12,
        _ => hour,
    };
    if hour >= 24 {
        return None;
    }
    Some([hour, minute?, second?])
}

/// Consumes a number with exactly `digits` digits from the start of `text`.
fn take_number(text: &mut &str, digits: usize) -> Option<u32> {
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
    fn parses_dates_and_ignores_other_numbers() {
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
                serde_json::json!(infer_capture_time(name)[TAKEN_ATTRIBUTE])["time"],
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
            assert_eq!(infer_capture_time(name), Attributes::new(), "{name}");
        }
    }
}
