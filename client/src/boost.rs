//! Functions that build boosts, which raise or lower hits by their attributes.
//!
//! A boost has a strength from 0 to 1 for each image, and moves the image by its weight times that strength. The weight
//! ranges from -3 to 3, and defaults to 0.3.
//!
//! ```
//! use omma_client::{boost, filter, query};
//!
//! let mut query = query::text("a summer dress", 24);
//! query.boosts = vec![
//!     boost::logarithmic("sales", 0.0..=5000.0),
//!     boost::with_weight(boost::filter(filter::exists("discount")), 0.5),
//! ];
//! ```

use std::ops::RangeInclusive;
use std::time::Duration;

use omma_proto::v1::{Boost, Filter, TimeDecay, ValueBoost, ValueDecay};

/// Boosts the images that match a filter.
pub fn filter(filter: Filter) -> Boost {
    Boost {
        filter: Some(filter),
        ..Boost::default()
    }
}

/// Boosts by a numeric attribute, such as a rating. The strength grows linearly from 0 to 1 over `range`.
pub fn linear(attribute: impl Into<String>, range: RangeInclusive<f64>) -> Boost {
    from_value(ValueBoost {
        attribute: attribute.into(),
        min: *range.start(),
        max: *range.end(),
        logarithmic: false,
    })
}

/// Boosts by a count, such as sales or views. The strength grows logarithmically from 0 to 1 over `range`.
pub fn logarithmic(attribute: impl Into<String>, range: RangeInclusive<f64>) -> Boost {
    from_value(ValueBoost {
        attribute: attribute.into(),
        min: *range.start(),
        max: *range.end(),
        logarithmic: true,
    })
}

fn from_value(value: ValueBoost) -> Boost {
    Boost {
        value: Some(value),
        ..Boost::default()
    }
}

/// Boosts recent images. The strength halves with each `half_life` between a timestamp attribute and the present.
pub fn time_decay(attribute: impl Into<String>, half_life: Duration) -> Boost {
    Boost {
        time_decay: Some(TimeDecay {
            attribute: attribute.into(),
            // A half-life that is too long for the API is omitted, and the server rejects the boost.
            half_life: half_life.try_into().ok(),
            origin: None,
        }),
        ..Boost::default()
    }
}

/// Boosts images whose numeric attribute is close to `origin`. The strength halves with each `half_distance`.
pub fn value_decay(attribute: impl Into<String>, origin: f64, half_distance: f64) -> Boost {
    Boost {
        value_decay: Some(ValueDecay {
            attribute: attribute.into(),
            half_distance,
            origin,
        }),
        ..Boost::default()
    }
}

/// Sets the weight of a boost. A negative weight lowers the images.
pub fn with_weight(boost: Boost, weight: f32) -> Boost {
    Boost {
        weight: Some(weight),
        ..boost
    }
}
