//! Rectangles in pictures: their check, and their form as a text.

use omma_proto::v1::BoundingBox;

/// All of a picture.
pub const WHOLE: BoundingBox = BoundingBox {
    left: 0.0,
    top: 0.0,
    width: 1.0,
    height: 1.0,
};
/// The least width and height of a box.
const MIN_SIDE: f32 = 0.001;
/// A box may stick out of its picture by this much: its numbers were rounded.
const ROUNDING: f32 = 0.002;

/// Left, top, width and height.
pub fn to_array(of: BoundingBox) -> [f32; 4] {
    [of.left, of.top, of.width, of.height]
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

/// Checks that a box has an area and lies in its picture. An error continues the sentence "the box …".
pub fn check(given: BoundingBox) -> Result<BoundingBox, String> {
    let fits =
        |start: f32, side: f32| (0.0..1.0).contains(&start) && side >= MIN_SIDE && start + side <= 1.0 + ROUNDING;
    match fits(given.left, given.width) && fits(given.top, given.height) {
        true => Ok(given),
        false => Err(format!(
            "is {:.80}, but must lie in the picture: left, top, width and height are fractions from 0 to 1, not pixels, and a \
             side is at least {MIN_SIDE}",
            to_text(given)
        )),
    }
}

/// `LEFT,TOP,WIDTH,HEIGHT`
pub fn to_text(of: BoundingBox) -> String {
    to_array(of).map(|number| format!("{number:?}")).join(",")
}

/// The inverse of [`to_text`], followed by [`check`].
pub fn parse(text: &str) -> Result<BoundingBox, String> {
    let numbers: Option<Vec<f32>> = text.splitn(5, ',').map(|number| number.trim().parse().ok()).collect();
    let numbers = numbers.and_then(|numbers| numbers.try_into().ok());
    check(from_array(numbers.ok_or(
        "must be LEFT,TOP,WIDTH,HEIGHT in fractions of the picture, such as 0.1,0.2,0.5,0.4",
    )?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_text_keeps_every_bit(left in 0f32..0.5, top in 0f32..0.5, width in MIN_SIDE..0.5, height in MIN_SIDE..0.5) {
            let given = BoundingBox { left, top, width, height };
            prop_assert_eq!(parse(&to_text(given)), Ok(given));
        }
    }

    #[test]
    fn only_boxes_in_the_picture_pass() {
        assert_eq!(parse("0, 0, 1, 1"), Ok(WHOLE));
        assert!(parse("0.334,0,0.667,1").is_ok(), "rounded");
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
