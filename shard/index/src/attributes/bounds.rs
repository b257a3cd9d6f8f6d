//! Comparisons between integers, floats and timestamps, and range checks on them.

use std::cmp::Ordering;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{AttributeValue, RangeCondition};

/// Seconds and nanoseconds since 1970.
pub(super) type Time = (i64, i32);

/// A finite float with a total order, in which 0 equals -0.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Float(pub(super) f64);

impl Eq for Float {}

impl PartialOrd for Float {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Float {
    fn cmp(&self, other: &Self) -> Ordering {
        // `total_cmp` orders -0.0 before 0.0. Adding 0.0 turns -0.0 into 0.0, so that the two compare as equal.
        (self.0 + 0.0).total_cmp(&(other.0 + 0.0))
    }
}

/// An attribute value that has an order: a number or a timestamp.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scalar {
    Integer(i64),
    Float(Float),
    Time(Time),
}

impl Scalar {
    /// Returns `None` for strings, lists and booleans.
    pub(super) fn from_value(value: &AttributeValue) -> Option<Self> {
        match &value.kind {
            Some(Kind::IntegerValue(n)) => Some(Self::Integer(*n)),
            Some(Kind::FloatValue(x)) => Some(Self::Float(Float(*x))),
            Some(Kind::TimestampValue(t)) => Some(Self::Time((t.seconds, t.nanos))),
            _ => None,
        }
    }

    /// Returns `None` if one value is a number and the other is a timestamp.
    pub(super) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => Some(a.cmp(&b)),
            (Self::Float(a), Self::Float(b)) => Some(a.cmp(&b)),
            (Self::Time(a), Self::Time(b)) => Some(a.cmp(&b)),
            (Self::Integer(n), Self::Float(x)) => Some(compare_integer_with_float(n, x)),
            (Self::Float(x), Self::Integer(n)) => Some(compare_integer_with_float(n, x).reverse()),
            _ => None,
        }
    }
}

/// Compares exactly, without rounding either value.
fn compare_integer_with_float(n: i64, Float(x): Float) -> Ordering {
    // 2^63, the smallest float that is greater than every `i64`.
    const I64_LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if x >= I64_LIMIT {
        return Ordering::Less;
    }
    if x < -I64_LIMIT {
        return Ordering::Greater;
    }

    let floor = x.floor();
    // If `n` equals the integer part of `x`, any fractional part makes `x` the greater value.
    let order_on_tie = if x > floor { Ordering::Less } else { Ordering::Equal };
    n.cmp(&(floor as i64)).then(order_on_tie)
}

/// One end of a range.
#[derive(Debug, Clone, Copy)]
enum Bound {
    Inclusive(Scalar),
    Exclusive(Scalar),
}

/// A range of values. Either end may be unbounded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    lower: Option<Bound>,
    upper: Option<Bound>,
}

impl Bounds {
    /// Returns `None` if the range has no bounds, or if a bound is neither a number nor a timestamp.
    pub(super) fn from_condition(range: &RangeCondition) -> Option<Self> {
        let lower = match &range.lower {
            None => None,
            Some(Lower::GreaterThan(value)) => Some(Bound::Exclusive(Scalar::from_value(value)?)),
            Some(Lower::AtLeast(value)) => Some(Bound::Inclusive(Scalar::from_value(value)?)),
        };
        let upper = match &range.upper {
            None => None,
            Some(Upper::LessThan(value)) => Some(Bound::Exclusive(Scalar::from_value(value)?)),
            Some(Upper::AtMost(value)) => Some(Bound::Inclusive(Scalar::from_value(value)?)),
        };
        (lower.is_some() || upper.is_some()).then_some(Self { lower, upper })
    }

    /// Returns the range that contains only `value`.
    pub(super) fn equal_to(value: Scalar) -> Self {
        Self {
            lower: Some(Bound::Inclusive(value)),
            upper: Some(Bound::Inclusive(value)),
        }
    }

    /// Returns `Less` if `value` is below the range, `Equal` if it is inside, and `Greater` if it is above.
    /// Returns `None` if it is not comparable with the bounds.
    pub(super) fn compare(&self, value: Scalar) -> Option<Ordering> {
        let is_below = match self.lower {
            None => false,
            Some(Bound::Inclusive(bound)) => value.compare(bound)?.is_lt(),
            Some(Bound::Exclusive(bound)) => value.compare(bound)?.is_le(),
        };
        let is_above = match self.upper {
            None => false,
            Some(Bound::Inclusive(bound)) => value.compare(bound)?.is_gt(),
            Some(Bound::Exclusive(bound)) => value.compare(bound)?.is_ge(),
        };

        if is_below {
            Some(Ordering::Less)
        } else if is_above {
            Some(Ordering::Greater)
        } else {
            Some(Ordering::Equal)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_floats_compare_exactly() {
        let big = 1i64 << 53;
        for (n, x, expected) in [
            (3, 3.0, Ordering::Equal),
            (3, 3.5, Ordering::Less),
            (-3, -3.5, Ordering::Greater),
            (0, -0.0, Ordering::Equal),
            (big + 1, big as f64, Ordering::Greater),
            (big, big as f64, Ordering::Equal),
            (i64::MAX, 9_223_372_036_854_775_808.0, Ordering::Less),
            (i64::MIN, -9_223_372_036_854_775_808.0, Ordering::Equal),
            (i64::MIN, -9_223_372_036_854_777_856.0, Ordering::Greater),
            (0, f64::MIN_POSITIVE, Ordering::Less),
        ] {
            let a = Scalar::Integer(n);
            let b = Scalar::Float(Float(x));
            assert_eq!(
                (a.compare(b), b.compare(a)),
                (Some(expected), Some(expected.reverse())),
                "{n} {x}"
            );
        }
        assert_eq!(Scalar::Integer(1).compare(Scalar::Time((1, 0))), None);
        assert_eq!(Float(0.0).cmp(&Float(-0.0)), Ordering::Equal);
    }
}
