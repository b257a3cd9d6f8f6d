//! Deserializers for JSON lists and maps with a maximum length, for serde's `deserialize_with`. Without the limit, many
//! small items would take far more memory than the request body.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The default limit. It is higher than the API's limits on lists and maps, so that a request that is only slightly too
/// large reaches validation, which gives a better error message.
pub const MAX_ENTRIES: usize = 1024;
/// The limit for [`labels`]. Like the default limit, it is higher than the API's limit, which is 50,000 labels.
const MAX_LABELS: usize = 64 * 1024;

/// Precedes the limit in the message of [`too_many_entries`].
const LIMIT_PREFIX: &str = "the number of entries exceeds ";

/// Returns the error for a list, a map or a filter with more than `limit` entries.
pub(super) fn too_many_entries<E: Error>(limit: usize) -> E {
    E::custom(format_args!("{LIMIT_PREFIX}{limit}"))
}

/// Returns the limit that a list, a map or a filter has exceeded, if that is the cause of a deserialization `error`.
pub fn exceeded_limit(error: &impl Error) -> Option<usize> {
    // A serde error carries nothing but its message.
    let message = error.to_string();
    let (_, rest) = message.rsplit_once(LIMIT_PREFIX)?;
    rest.split(' ').next()?.parse().ok()
}

/// Deserializes a list with the default limit.
pub fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    list_of::<_, _, MAX_ENTRIES>(deserializer)
}

/// Deserializes a list of at most `MAX_LEN` items.
pub fn list_of<'de, D: Deserializer<'de>, T: Deserialize<'de>, const MAX_LEN: usize>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(BoundedList::<T, MAX_LEN>(PhantomData))
}

/// Deserializes a map with the default limit.
pub fn map<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<BTreeMap<String, T>, D::Error> {
    deserializer.deserialize_map(BoundedMap::<T, MAX_ENTRIES>(PhantomData))
}

/// Deserializes `LearnProjectionRequest.labels`, which has an entry for each training image, and so needs a high limit.
pub fn labels<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    deserializer.deserialize_map(BoundedMap::<String, MAX_LABELS>(PhantomData))
}

struct BoundedList<T, const MAX_LEN: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX_LEN: usize> Visitor<'de> for BoundedList<T, MAX_LEN> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of at most {MAX_LEN}")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<T>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            if items.len() == MAX_LEN {
                return Err(too_many_entries(MAX_LEN));
            }
            items.push(item);
        }
        Ok(items)
    }
}

pub(super) struct BoundedMap<T, const MAX_LEN: usize>(pub(super) PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX_LEN: usize> Visitor<'de> for BoundedMap<T, MAX_LEN> {
    type Value = BTreeMap<String, T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an object of at most {MAX_LEN} entries")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = BTreeMap::new();
        while let Some(name) = map.next_key::<String>()? {
            let value = map
                .next_value()
                .map_err(|error| A::Error::custom(format!("in \"{name:.64}\": {error}")))?;
            entries.insert(name, value);
            if entries.len() > MAX_LEN {
                return Err(too_many_entries(MAX_LEN));
            }
        }
        Ok(entries)
    }
}
