//! Validates the external versions of writes, and the time for which a collection keeps them after a deletion.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_common::error::ApiError;
use omma_common::limits::{MAX_EXTERNAL_VERSION, MAX_TOMBSTONE_RETENTION};

use super::{NamedLimit, check_entry_count, duration_at_most, image_id};

/// Checks the external version of one write, if it has one.
pub(crate) fn external_version(path: &str, version: Option<u64>) -> Result<(), ApiError> {
    match version {
        Some(version) if version > MAX_EXTERNAL_VERSION => {
            let problem = format!("is {version}, but must be from 0 to 2^63 - 1");
            Err(ApiError::invalid_field(path, problem).with_limit("external version", MAX_EXTERNAL_VERSION))
        }
        _ => Ok(()),
    }
}

/// Checks the external versions of a deletion. `ids` must be sorted.
pub fn external_versions(versions: &BTreeMap<String, u64>, ids: &[String]) -> Result<(), ApiError> {
    const PATH: &str = "external_versions";

    let limit = NamedLimit {
        name: "ids",
        max: ids.len(),
    };
    check_entry_count(PATH, versions.len(), limit)?;

    for (id, version) in versions {
        image_id(PATH, id)?;
        if ids.binary_search(id).is_err() {
            let problem = format!("has {id:?}, which must also be in ids");
            return Err(ApiError::invalid_field(PATH, problem));
        }
        external_version(&format!("{PATH}[{id:?}]"), Some(*version))?;
    }
    Ok(())
}

/// Checks a collection's tombstone retention, if it is set.
pub fn tombstone_retention(path: &str, retention: Option<prost_types::Duration>) -> Result<(), ApiError> {
    let Some(retention) = retention else { return Ok(()) };
    if duration_at_most(retention, MAX_TOMBSTONE_RETENTION).is_none_or(|retention| retention < Duration::from_secs(1)) {
        return Err(ApiError::invalid_field(path, "must be from 1 second to 365 days"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_in_range_and_belongs_to_a_deleted_id() {
        let check = |id: &str, version: u64| external_versions(&[(id.to_owned(), version)].into(), &["a".to_owned()]);
        check("a", 0).unwrap();
        check("a", MAX_EXTERNAL_VERSION).unwrap();
        assert!(check("a", MAX_EXTERNAL_VERSION + 1).is_err());
        assert!(check("b", 1).is_err());
    }

    #[test]
    fn the_retention_is_from_a_second_to_a_year() {
        const YEAR_SECONDS: i64 = 365 * 86_400;
        let check = |seconds| tombstone_retention("retention", Some(prost_types::Duration { seconds, nanos: 0 }));
        check(1).unwrap();
        check(YEAR_SECONDS).unwrap();
        for seconds in [i64::MIN, -1, 0, YEAR_SECONDS + 1, i64::MAX] {
            assert!(check(seconds).is_err(), "{seconds}");
        }
    }
}
