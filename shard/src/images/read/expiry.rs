//! Expired images. Reads omit them by the caller's clock. The leader deletes them soon (`node/expiry.rs`), so applying a
//! command needs no clock.

use std::collections::BTreeMap;

use omma_proto::internal::v1::GroupRequestHeader;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::Upper;
use omma_proto::v1::{AttributeValue, Filter, RangeCondition};
use prost_types::Timestamp;

use super::per_value::and_not;
use crate::images::state::ImageState;
use omma_index::attributes::matches;

/// Which images of a collection have expired.
#[derive(Debug, Clone, PartialEq)]
pub struct Expiry {
    /// The attribute that contains an image's expiry time.
    pub attribute: String,
    /// Images have expired if their time is not after this one.
    pub until: Timestamp,
}

impl Expiry {
    /// The images that a read must omit; `None` if images of the collection do not expire.
    pub fn of(header: &GroupRequestHeader) -> Option<Self> {
        let until = header.now.filter(|_| !header.expiry_attribute.is_empty())?;
        Some(Self { attribute: header.expiry_attribute.clone(), until })
    }

    /// A filter that expired images satisfy.
    pub fn filter(&self) -> Filter {
        let until = AttributeValue { kind: Some(Kind::TimestampValue(self.until)) };
        let range =
            RangeCondition { attribute: self.attribute.clone(), lower: None, upper: Some(Upper::AtMost(until)) };
        Filter { condition: Some(Condition::Range(range)) }
    }

    /// Whether an image with these attributes has expired.
    pub fn includes(&self, attributes: &BTreeMap<String, AttributeValue>) -> bool {
        matches(&self.filter(), attributes)
    }
}

impl ImageState {
    /// Whether a collection has expired images that are not deleted yet. Fast.
    pub fn has_expired(&self, uid: u64, expiry: &Expiry) -> bool {
        let collection = self.data().collections.live(uid);
        collection.is_some_and(|c| c.attributes.read().has_time_until(&expiry.attribute, &expiry.until))
    }

    /// `filter` without the expired images. Usually there are none. Then `filter` stays as it is, because a search without a
    /// filter is faster.
    pub fn without_expired(&self, uid: u64, filter: Option<Filter>, expiry: Option<&Expiry>) -> Option<Filter> {
        match expiry.filter(|expiry| self.has_expired(uid, expiry)) {
            Some(expiry) => Some(and_not(filter, expiry.filter())),
            None => filter,
        }
    }
}
