//! Validates the options of searches and other reads. `path` is the location of a value in the request.
//!
//! Each function is named after the option that it validates, so that a call reads as `validate::min_score(..)`.

use omma_common::error::ApiError;
use omma_common::limits::DEFAULT_K;
use omma_common::session::Session;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1::{Consistency, GroupBy, SessionToken};

use super::{NamedLimit, attribute_name, bytes_at_most, check_entry_count, list_length};
use crate::Limits;

/// The maximum number and total size of the session tokens in one request.
const MAX_SESSION_TOKENS: usize = 10_000;
const MAX_SESSION_TOKEN_BYTES: usize = 1 << 20;

/// Checks the number of queries in a batch.
pub fn query_count(queries: usize, limits: &Limits) -> Result<(), ApiError> {
    list_length("queries", queries, "max-queries", limits.max_queries)
}

/// Validates the number of hits. Zero selects the default of 10, or `--max-k` if that is lower.
pub fn k(path: &str, k: u32, limits: &Limits) -> Result<usize, ApiError> {
    let max_k = limits.max_k;
    match k as usize {
        0 => Ok(max_k.min(DEFAULT_K as usize)),
        k if k > max_k => {
            let problem = format!("is {k}; at most {max_k} hits are allowed");
            Err(ApiError::invalid_field(path, problem).with_limit("max-k", max_k))
        }
        k => Ok(k),
    }
}

/// Checks that a minimum score is between -1 and 1.
pub fn min_score(path: &str, score: Option<f32>) -> Result<Option<f32>, ApiError> {
    match score {
        Some(value) if !(-1.0..=1.0).contains(&value) => Err(ApiError::invalid_field(
            path,
            format!("is {value}; -1 to 1 are allowed"),
        )),
        _ => Ok(score),
    }
}

/// Checks that a minimum relevance is between 0 and 1. Relevance is a score that is calibrated for the model.
pub fn min_relevance(path: &str, relevance: Option<f32>) -> Result<Option<f32>, ApiError> {
    match relevance {
        Some(value) if !(0.0..=1.0).contains(&value) => {
            Err(ApiError::invalid_field(path, format!("is {value}; 0 to 1 are allowed")))
        }
        _ => Ok(relevance),
    }
}

/// Checks that the weight of diversity in maximal marginal relevance (MMR) is between 0 and 1. The default is 0.
pub fn diversity(path: &str, diversity: Option<f32>) -> Result<f32, ApiError> {
    // Diversity has the same valid range as relevance.
    min_relevance(path, diversity).map(Option::unwrap_or_default)
}

/// Checks that the weight of keyword matches is between 0 and 100. The default is 1.
pub fn text_weight(path: &str, weight: Option<f32>) -> Result<f32, ApiError> {
    match weight.unwrap_or(1.0) {
        weight @ 0.0..=100.0 => Ok(weight),
        weight => Err(ApiError::invalid_field(
            path,
            format!("is {weight}; 0 to 100 are allowed, and the default is 1"),
        )),
    }
}

/// Checks that the accuracy factor is between 0.1 and 100. 100 selects an exact search.
pub fn accuracy(path: &str, accuracy: Option<f32>) -> Result<Option<f32>, ApiError> {
    match accuracy {
        Some(value) if !(0.1..=omma_common::limits::EXACT_ACCURACY).contains(&value) => Err(ApiError::invalid_field(
            path,
            format!("is {value}; 0.1 to 100 are allowed, and the default is 1"),
        )),
        _ => Ok(accuracy),
    }
}

/// Validates a grouping, which allows at most `max_hits` hits for each value of an attribute. `max_hits` defaults to 1.
pub fn group_by(path: &str, grouping: Option<GroupBy>, limits: &Limits) -> Result<Option<GroupBy>, ApiError> {
    let Some(GroupBy { attribute, max_hits }) = grouping else {
        return Ok(None);
    };
    attribute_name(&format!("{path}.attribute"), &attribute)?;
    // `max_hits` has the same upper limit as `k`. Zero means that it is unset.
    let max_hits = k(&format!("{path}.max_hits"), max_hits.max(1), limits)? as u32;
    Ok(Some(GroupBy { attribute, max_hits }))
}

/// Validates the consistency level and the session tokens of a read, which together determine how up to date a replica
/// must be. A session token identifies earlier writes that the read must see (read-your-writes).
pub fn read_consistency(consistency: i32, tokens: &[SessionToken]) -> Result<ReadConsistency, ApiError> {
    let consistency = Consistency::try_from(consistency).map_err(|_| {
        ApiError::invalid_field(
            "consistency",
            format!("is {consistency}, which is not a consistency level"),
        )
    })?;

    check_entry_count(
        "session_tokens",
        tokens.len(),
        NamedLimit {
            name: "session tokens",
            max: MAX_SESSION_TOKENS,
        },
    )?;
    let bytes = tokens.iter().map(|token| token.value.len()).sum();
    bytes_at_most("session_tokens", bytes, "session token bytes", MAX_SESSION_TOKEN_BYTES)?;
    let session = Session::from_tokens(tokens).map_err(|problem| ApiError::invalid_field("session_tokens", problem))?;

    Ok(ReadConsistency {
        consistency: if consistency == Consistency::Unspecified {
            Consistency::Linearizable
        } else {
            consistency
        },
        session,
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::limits;
    use super::*;

    #[test]
    fn k_and_scores_have_ranges() {
        let validate_k = |value| k("query.k", value, &limits());
        assert_eq!(
            (
                validate_k(0).unwrap(),
                validate_k(1).unwrap(),
                validate_k(1000).unwrap()
            ),
            (10, 1, 1000)
        );
        assert_eq!(validate_k(1001).unwrap_err().fields[0].0, "query.k");
        assert!(min_score("s", None).is_ok() && min_score("s", Some(-1.0)).is_ok());
        for value in [1.01, -1.5, f32::NAN, f32::INFINITY] {
            assert!(min_score("s", Some(value)).is_err(), "{value}");
        }
        assert!(accuracy("a", None).is_ok() && accuracy("a", Some(0.1)).is_ok() && accuracy("a", Some(100.0)).is_ok());
        for value in [0.0, 0.09, 101.0, f32::NAN] {
            assert!(accuracy("a", Some(value)).is_err(), "{value}");
        }
    }

    #[test]
    fn consistency_and_session_tokens_are_checked() {
        assert_eq!(read_consistency(0, &[]).unwrap().consistency, Consistency::Linearizable);
        assert_eq!(read_consistency(9, &[]).unwrap_err().fields[0].0, "consistency");
        let token = SessionToken { value: vec![9, 9] };
        assert_eq!(read_consistency(2, &[token]).unwrap_err().fields[0].0, "session_tokens");
    }
}
