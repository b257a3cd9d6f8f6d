//! Expired images. Reads omit them by the caller's clock. The leader deletes them soon (`node/expiry.rs`), so applying a
//! command needs no clock.

use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::schema::values::{self, Values};
use omma_index::attributes::matches;
use omma_proto::internal::v1::GroupRequestHeader;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::Upper;
use omma_proto::v1::{AttributeValue, Filter, RangeCondition};
use prost_types::Timestamp;

/// Which images of a collection have expired.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Expiry {
    /// The attribute that contains an image's expiry time. Empty: no image expires.
    pub attribute: String,
    /// Images have expired if their time is not after this one.
    pub until: Timestamp,
}

impl Expiry {
    /// The images that a read must omit; `None` if images of the collection do not expire.
    pub fn of(header: &GroupRequestHeader) -> Option<Self> {
        let until = header.now.filter(|_| !header.expiry_attribute.is_empty())?;
        Some(Self {
            attribute: header.expiry_attribute.clone(),
            until,
        })
    }

    /// A filter that expired images satisfy.
    pub fn filter(&self) -> Filter {
        let until = AttributeValue {
            kind: Some(Kind::TimestampValue(self.until)),
        };
        let range = RangeCondition {
            attribute: self.attribute.clone(),
            lower: None,
            upper: Some(Upper::AtMost(until)),
        };
        Filter::from(Condition::Range(range))
    }

    /// Whether an image has expired. `values` must have its attributes.
    pub fn includes(&self, values: &Values) -> bool {
        !self.attribute.is_empty()
            && matches(
                &self.filter(),
                "",
                &values::attributes_value(values, ATTRIBUTES).attributes,
            )
    }
}
