//! Which of two copies is the better one, by what their files know.

use omma_proto::v1::KeepReason;
use omma_proto::v1::attribute_value::Kind;

use crate::file_attributes::Attributes;

/// What speaks for keeping an image. The greater one is better; earlier fields count first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Merits {
    /// It is no page or frame of a larger file.
    pub is_whole_file: bool,
    /// Width times height; 0 if unknown.
    pub pixels: u64,
    /// Before the size, because a copy that was saved again often has more bytes, and no date.
    pub has_date: bool,
    /// Proportional to the size of a JPEG that looks as good.
    weight: u64,
}

impl Merits {
    /// The merits of the image `id` with these file attributes.
    pub fn of(id: &str, file: &Attributes) -> Self {
        let kind = |name: &str| file.get(name).and_then(|value| value.kind.as_ref());
        let number = |name| if let Some(Kind::IntegerValue(n)) = kind(name) { n.unsigned_abs() } else { 0 };
        let factor = match kind("format") {
            Some(Kind::StringValue(format)) if ["HEIC", "AVIF", "JPEG XL"].contains(&format.as_str()) => 5,
            Some(Kind::StringValue(format)) if format == "WebP" => 3,
            _ => 2,
        };
        Self {
            // The id of a film's frame is a media fragment.
            is_whole_file: !file.contains_key("pages") && !id.contains("#t="),
            pixels: number("width").saturating_mul(number("height")),
            has_date: file.contains_key("taken"),
            weight: number("bytes").saturating_mul(factor),
        }
    }

    /// Why an image with these merits is preferred to one with the `other` ones, of the same picture.
    pub fn reason_over(self, other: Self) -> KeepReason {
        if self.pixels > other.pixels {
            KeepReason::MorePixels
        } else if self.has_date && !other.has_date {
            KeepReason::HasDate
        } else if self.weight > other.weight {
            KeepReason::LessCompressed
        } else {
            KeepReason::FirstId
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_reason_is_the_first_merit_that_differs() {
        let of = |width: u32, format: &str, bytes: u32, taken: Option<u32>| {
            let file = json!({ "width": width, "height": 10, "format": format, "bytes": bytes, "taken": taken });
            Merits::of("a", &crate::file_attributes::from_json(file.as_object().unwrap()))
        };
        let jpeg = of(10, "JPEG", 100, None);
        for (better, reason) in [
            (of(11, "JPEG", 1, None), KeepReason::MorePixels),
            (of(10, "JPEG", 1, Some(5)), KeepReason::HasDate),
            (of(10, "HEIC", 50, None), KeepReason::LessCompressed),
            (jpeg, KeepReason::FirstId),
        ] {
            assert_eq!((better >= jpeg, better.reason_over(jpeg)), (true, reason));
        }
    }
}
