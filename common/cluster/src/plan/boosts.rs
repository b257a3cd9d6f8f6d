//! Computes the *strength* of a boost for an attribute value: a number from 0 to 1, by which the boost's weight is
//! multiplied. `proto/omma/v1/boost.proto` defines the functions.

use std::cmp::Ordering;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Boost};

/// A function from numbers or timestamps to strengths. It has a single peak, so the values that reach any given
/// strength form one range.
#[derive(Debug, Clone, Copy)]
pub struct Curve {
    shape: Shape,
    takes_timestamps: bool,
}

#[derive(Debug, Clone, Copy)]
enum Shape {
    Linear { min: f64, max: f64 },
    Logarithmic { min: f64, max: f64 },
    Decay { origin: f64, half_distance: f64 },
}

impl Curve {
    /// Returns the attribute and the curve of a boost whose defaults have been filled in, or `None` for a filter boost.
    pub fn from_boost(boost: &Boost) -> Option<(&str, Self)> {
        let (attribute, shape) = if let Some(decay) = &boost.time_decay {
            let (origin, half_life) = decay.origin.zip(decay.half_life)?;
            let shape = Shape::Decay {
                origin: to_seconds(origin.seconds, origin.nanos),
                half_distance: to_seconds(half_life.seconds, half_life.nanos),
            };
            (&decay.attribute, shape)
        } else if let Some(decay) = &boost.value_decay {
            let shape = Shape::Decay {
                origin: decay.origin,
                half_distance: decay.half_distance,
            };
            (&decay.attribute, shape)
        } else {
            let value = boost.value.as_ref()?;
            let min = value.min;
            let max = value.max;
            let shape = if value.logarithmic {
                Shape::Logarithmic { min, max }
            } else {
                Shape::Linear { min, max }
            };
            (&value.attribute, shape)
        };

        let curve = Self {
            shape,
            takes_timestamps: boost.time_decay.is_some(),
        };
        Some((attribute.as_str(), curve))
    }

    /// Whether the curve applies to timestamps, as seconds since 1970, instead of numbers.
    pub fn takes_timestamps(&self) -> bool {
        self.takes_timestamps
    }

    /// Returns the strength of a value, or the highest strength in a list. A value of the wrong type has strength 0.
    pub fn strength(&self, value: &AttributeValue) -> f64 {
        match (&value.kind, self.takes_timestamps) {
            (Some(Kind::TimestampValue(time)), true) => self.strength_at(to_seconds(time.seconds, time.nanos)),
            (Some(Kind::IntegerValue(n)), false) => self.strength_at(*n as f64),
            (Some(Kind::FloatValue(x)), false) => self.strength_at(*x),
            (Some(Kind::NumberListValue(list)), false) => {
                list.values.iter().map(|x| self.strength_at(*x)).fold(0.0, f64::max)
            }
            _ => 0.0,
        }
    }

    /// Locates `x` relative to the range of values whose strength is at least `min_strength`. Returns `Less` below that
    /// range, `Equal` inside it, and `Greater` above it.
    pub fn locate(&self, x: f64, min_strength: f64) -> Ordering {
        if self.strength_at(x) >= min_strength {
            return Ordering::Equal;
        }
        match self.shape {
            Shape::Decay { origin, .. } if x > origin => Ordering::Greater,
            _ => Ordering::Less,
        }
    }

    fn strength_at(&self, x: f64) -> f64 {
        // The difference of two finite numbers can overflow, and dividing two infinities would give NaN.
        let distance = |from: f64, to: f64| (to - from).abs().min(f64::MAX);
        match self.shape {
            Shape::Linear { min, .. } | Shape::Logarithmic { min, .. } if x <= min => 0.0,
            Shape::Linear { max, .. } | Shape::Logarithmic { max, .. } if x >= max => 1.0,
            Shape::Linear { min, max } => distance(min, x) / distance(min, max),
            Shape::Logarithmic { min, max } => distance(min, x).ln_1p() / distance(min, max).ln_1p(),
            Shape::Decay { origin, half_distance } => (-distance(origin, x) / half_distance).exp2(),
        }
    }
}

/// Converts the two parts of a timestamp or a duration to fractional seconds.
pub fn to_seconds(seconds: i64, nanos: i32) -> f64 {
    seconds as f64 + f64::from(nanos) / 1e9
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{float, integer, numbers, string, timestamp};
    use omma_proto::v1::{TimeDecay, ValueBoost, ValueDecay};
    use prost_types::{Duration, Timestamp};

    use super::*;

    #[test]
    fn strengths_follow_the_documented_functions() {
        let time = |seconds| Timestamp { seconds, nanos: 0 };
        let growth = |min, max, logarithmic| Boost {
            value: Some(ValueBoost {
                attribute: "sales".into(),
                min,
                max,
                logarithmic,
            }),
            ..Boost::default()
        };
        let linear = growth(10.0, 20.0, false);
        let logarithmic = growth(1.0, 100.0, true);
        let widest = growth(f64::MIN, f64::MAX, true);
        let near = Boost {
            value_decay: Some(ValueDecay {
                attribute: "size".into(),
                half_distance: 2.0,
                origin: 40.0,
            }),
            ..Boost::default()
        };
        let recent = Boost {
            time_decay: Some(TimeDecay {
                attribute: "listed".into(),
                half_life: Some(Duration { seconds: 60, nanos: 0 }),
                origin: Some(time(1000)),
            }),
            ..Boost::default()
        };

        for (boost, value, expected) in [
            (&linear, integer(5), 0.0),
            (&linear, float(12.5), 0.25),
            (&linear, integer(i64::MAX), 1.0),
            (&linear, string("15"), 0.0),
            (&linear, timestamp(time(15)), 0.0),
            (&logarithmic, integer(-5), 0.0),
            (&logarithmic, integer(10), 0.5),
            (&widest, float(1e300), 1.0),
            (&near, integer(40), 1.0),
            (&near, integer(44), 0.25),
            (&near, numbers([30.0, 38.0, 50.0]), 0.5),
            (&recent, timestamp(time(880)), 0.25),
            (&recent, timestamp(time(1060)), 0.5),
            (&recent, integer(1000), 0.0),
        ] {
            let (_, curve) = Curve::from_boost(boost).unwrap();
            let strength = curve.strength(&value);
            assert!((strength - expected).abs() < 1e-9, "{curve:?} {value:?}: {strength}");
        }
    }
}
