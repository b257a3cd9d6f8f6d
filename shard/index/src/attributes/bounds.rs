//! The order of values of different types, and ranges of them.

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
        // Adding 0 makes -0 a 0.
        (self.0 + 0.0).total_cmp(&(other.0 + 0.0))
    }
}

/// A value that can be compared: a number or a time.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scalar {
    Integer(i64),
    Float(Float),
    Time(Time),
}

impl Scalar {
    /// `None` for strings, lists and bools.
    pub(super) fn of(value: &AttributeValue) -> Option<Self> {
        match &value.kind {
            Some(Kind::IntegerValue(n)) => Some(Self::Integer(*n)),
            Some(Kind::FloatValue(x)) => Some(Self::Float(Float(*x))),
            Some(Kind::TimestampValue(t)) => Some(Self::Time((t.seconds, t.nanos))),
            _ => None,
        }
    }

    /// `None` for a number and a time.
    pub(super) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => Some(a.cmp(&b)),
            (Self::Float(a), Self::Float(b)) => Some(a.cmp(&b)),
            (Self::Time(a), Self::Time(b)) => Some(a.cmp(&b)),
            (Self::Integer(n), Self::Float(x)) => Some(integer_with_float(n, x)),
            (Self::Float(x), Self::Integer(n)) => Some(integer_with_float(n, x).reverse()),
            _ => None,
        }
    }
}

/// Compares exactly, without rounding either value.
fn integer_with_float(n: i64, Float(x): Float) -> Ordering {
    const BEYOND: f64 = 9_223_372_036_854_775_808.0;
    if x >= BEYOND {
        return Ordering::Less;
    }
    if x < -BEYOND {
        return Ordering::Greater;
    }
    let whole = x.floor();
    let fraction = if x > whole { Ordering::Less } else { Ordering::Equal };
    n.cmp(&(whole as i64)).then(fraction)
}

/// A range of values, unlimited where there is no bound.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    /// The lower bound, and whether a value equal to it is inside (`Equal`) or below (`Less`).
    lower: Option<(Scalar, Ordering)>,
    /// The upper bound, and whether a value equal to it is inside (`Equal`) or above (`Greater`).
    upper: Option<(Scalar, Ordering)>,
}

impl Bounds {
    /// `None` without a bound, or if one is neither a number nor a time.
    pub(super) fn of(range: &RangeCondition) -> Option<Self> {
        let lower = match &range.lower {
            None => None,
            Some(Lower::GreaterThan(value)) => Some((Scalar::of(value)?, Ordering::Less)),
            Some(Lower::AtLeast(value)) => Some((Scalar::of(value)?, Ordering::Equal)),
        };
        let upper = match &range.upper {
            None => None,
            Some(Upper::LessThan(value)) => Some((Scalar::of(value)?, Ordering::Greater)),
            Some(Upper::AtMost(value)) => Some((Scalar::of(value)?, Ordering::Equal)),
        };
        (lower.is_some() || upper.is_some()).then_some(Self { lower, upper })
    }

    /// The range with only this value.
    pub(super) fn equal_to(value: Scalar) -> Self {
        Self {
            lower: Some((value, Ordering::Equal)),
            upper: Some((value, Ordering::Equal)),
        }
    }

    /// Whether a value is below, inside or above the range; `None` if they cannot be compared.
    pub(super) fn compare(&self, value: Scalar) -> Option<Ordering> {
        let side = |bound: Option<(Scalar, Ordering)>, outside: Ordering| match bound {
            None => Some(Ordering::Equal),
            Some((bound, equal)) => Some(match value.compare(bound)? {
                Ordering::Equal => equal,
                order if order == outside => outside,
                _ => Ordering::Equal,
            }),
        };
        let (lower, upper) = (side(self.lower, Ordering::Less)?, side(self.upper, Ordering::Greater)?);
        Some(lower.then(upper))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_floats_compare_exactly() {
        let big = 1i64 << 53;
        for (n, x, want) in [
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
            let (a, b) = (Scalar::Integer(n), Scalar::Float(Float(x)));
            assert_eq!(
                (a.compare(b), b.compare(a)),
                (Some(want), Some(want.reverse())),
                "{n} {x}"
            );
        }
        assert_eq!(Scalar::Integer(1).compare(Scalar::Time((1, 0))), None);
        assert_eq!(Float(0.0).cmp(&Float(-0.0)), Ordering::Equal);
    }
}
