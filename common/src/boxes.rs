//! Validates, parses and formats bounding boxes. Coordinates are fractions of the image size.

use omma_proto::v1::BoundingBox;

/// The box that covers the whole image.
pub const WHOLE_IMAGE: BoundingBox = BoundingBox {
    left: 0.0,
    top: 0.0,
    width: 1.0,
    height: 1.0,
};
/// The minimum width and height of a box.
const MIN_SIDE: f32 = 0.001;
/// How far a box may extend past the image's edge, to allow for rounded coordinates.
const ROUNDING_TOLERANCE: f32 = 0.002;

/// Returns `[left, top, width, height]`.
pub fn to_array(bounds: BoundingBox) -> [f32; 4] {
    [bounds.left, bounds.top, bounds.width, bounds.height]
}

/// The inverse of [`to_array`].
pub fn from_array([left, top, width, height]: [f32; 4]) -> BoundingBox {
    BoundingBox {
        left,
        top,
        width,
        height,
    }
}

/// Validates a box, and returns it unchanged.
///
/// # Errors
/// Fails if the box is too small or lies outside the image. The message starts with "is", so that the caller can put
/// the name of the flag or request field in front of it.
pub fn check(bounds: BoundingBox) -> Result<BoundingBox, String> {
    let fits = |start: f32, side: f32| {
        (0.0..1.0).contains(&start) && side >= MIN_SIDE && start + side <= 1.0 + ROUNDING_TOLERANCE
    };
    if fits(bounds.left, bounds.width) && fits(bounds.top, bounds.height) {
        Ok(bounds)
    } else {
        Err(format!(
            "is {:.80}, but must lie in the image: left, top, width and height are fractions from 0 to 1, not pixels, and a \
             side is at least {MIN_SIDE}",
            to_text(bounds)
        ))
    }
}

/// Formats a box as `LEFT,TOP,WIDTH,HEIGHT`.
pub fn to_text(bounds: BoundingBox) -> String {
    to_array(bounds).map(|number| format!("{number:?}")).join(",")
}

/// Parses and validates a box in the form `LEFT,TOP,WIDTH,HEIGHT`.
///
/// # Errors
/// Fails if the text is malformed, or if [`check`] fails.
pub fn parse(text: &str) -> Result<BoundingBox, String> {
    const FORMAT_ERROR: &str = "must be LEFT,TOP,WIDTH,HEIGHT in fractions of the image, such as 0.1,0.2,0.5,0.4";

    // A fifth piece is enough to detect that there are more than four numbers.
    let numbers: Option<Vec<f32>> = text.splitn(5, ',').map(|number| number.trim().parse().ok()).collect();
    let coordinates: [f32; 4] = numbers
        .and_then(|numbers| numbers.try_into().ok())
        .ok_or(FORMAT_ERROR)?;
    check(from_array(coordinates))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn boxes_round_trip_as_text(left in 0f32..0.5, top in 0f32..0.5, width in MIN_SIDE..0.5, height in MIN_SIDE..0.5) {
            let bounds = BoundingBox { left, top, width, height };
            prop_assert_eq!(parse(&to_text(bounds)), Ok(bounds));
        }
    }

    #[test]
    fn only_boxes_in_the_image_pass() {
        assert_eq!(parse("0, 0, 1, 1"), Ok(WHOLE_IMAGE));
        assert!(parse("0.334,0,0.667,1").is_ok(), "rounding errors are tolerated");
        for bad in [
            "",
            "0,0,1",
            "0,0,1,1,1",
            "10,20,100,80",
            "0,0,0,1",
            "-0.1,0,1,1",
            "0.5,0,0.6,1",
            "NaN,0,1,1",
            "0,0,inf,1",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
