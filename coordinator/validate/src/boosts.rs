//! Validates the boosts of a query.

use omma_common::error::ApiError;
use omma_common::limits::MAX_BOOSTS;
use omma_proto::attributes::timestamp;
use omma_proto::v1::{AttributeDeclaration, Boost, TimeDecay, ValueBoost, ValueDecay};

use super::attributes::check_value;
use super::{NamedLimit, attribute_name, check_entry_count, filter};

const DEFAULT_WEIGHT: f32 = 0.3;
const MAX_WEIGHT: f32 = 3.0;

/// Validates boosts, parses their filters, and fills in the default weight. `types` are the collection's declared
/// attribute types.
pub fn boosts(path: &str, boosts: &[Boost], types: &[AttributeDeclaration]) -> Result<Vec<Boost>, ApiError> {
    let limit = NamedLimit {
        name: "boosts",
        max: MAX_BOOSTS,
    };
    check_entry_count(path, boosts.len(), limit)?;

    boosts
        .iter()
        .enumerate()
        .map(|(i, boost)| validate_boost(&format!("{path}[{i}]"), boost, types))
        .collect()
}

fn validate_boost(path: &str, boost: &Boost, types: &[AttributeDeclaration]) -> Result<Boost, ApiError> {
    let weight = boost.weight.unwrap_or(DEFAULT_WEIGHT);
    if !(-MAX_WEIGHT..=MAX_WEIGHT).contains(&weight) {
        let problem = format!("is {weight}; -{MAX_WEIGHT} to {MAX_WEIGHT} are allowed");
        return Err(ApiError::invalid_field(format!("{path}.weight"), problem));
    }

    let mut parsed_filter = None;
    match (&boost.filter, &boost.value, &boost.time_decay, &boost.value_decay) {
        (Some(condition), None, None, None) => {
            let condition = filter::validate(&format!("{path}.filter"), Some(condition), types)?;
            // An empty expression matches all images, and so does the default filter.
            parsed_filter = Some(condition.unwrap_or_default());
        }
        (None, Some(value), None, None) => check_value_boost(&format!("{path}.value"), value)?,
        (None, None, Some(decay), None) => check_time_decay(&format!("{path}.time_decay"), decay)?,
        (None, None, None, Some(decay)) => check_value_decay(&format!("{path}.value_decay"), decay)?,
        _ => {
            let problem = "must have exactly one of filter, value, time_decay and value_decay";
            return Err(ApiError::invalid_field(path, problem));
        }
    }
    Ok(Boost {
        weight: Some(weight),
        filter: parsed_filter,
        ..boost.clone()
    })
}

fn check_value_boost(path: &str, boost: &ValueBoost) -> Result<(), ApiError> {
    attribute_name(&format!("{path}.attribute"), &boost.attribute)?;
    if !boost.min.is_finite() {
        return Err(ApiError::invalid_field(format!("{path}.min"), "must be finite"));
    }
    if !is_positive_and_finite(boost.max - boost.min) {
        let problem = "must be finite and greater than min: set it to the value that earns the full boost";
        return Err(ApiError::invalid_field(format!("{path}.max"), problem));
    }
    Ok(())
}

fn check_time_decay(path: &str, decay: &TimeDecay) -> Result<(), ApiError> {
    attribute_name(&format!("{path}.attribute"), &decay.attribute)?;
    let prost_types::Duration { seconds, nanos } = decay.half_life.unwrap_or_default();
    if seconds < 0 || !(0..1_000_000_000).contains(&nanos) || (seconds, nanos) == (0, 0) {
        let problem = "must be a positive duration";
        return Err(ApiError::invalid_field(format!("{path}.half_life"), problem));
    }
    check_value(&timestamp(decay.origin.unwrap_or_default()))
        .map_err(|problem| ApiError::invalid_field(format!("{path}.origin"), problem))
}

fn check_value_decay(path: &str, decay: &ValueDecay) -> Result<(), ApiError> {
    attribute_name(&format!("{path}.attribute"), &decay.attribute)?;
    if !is_positive_and_finite(decay.half_distance) {
        let problem = "must be positive and finite";
        return Err(ApiError::invalid_field(format!("{path}.half_distance"), problem));
    }
    if !decay.origin.is_finite() {
        return Err(ApiError::invalid_field(format!("{path}.origin"), "must be finite"));
    }
    Ok(())
}

fn is_positive_and_finite(number: f64) -> bool {
    number > 0.0 && number.is_finite()
}

#[cfg(test)]
mod tests {
    use omma_common::filter::exists;

    use super::*;

    fn validate_json(json: &str) -> Result<Vec<Boost>, ApiError> {
        boosts("boosts", &[serde_json::from_str(json).unwrap()], &[])
    }

    #[test]
    fn filters_are_parsed_and_weights_have_a_default() {
        let parsed = validate_json(r#"{"filter": "exists(a)"}"#).unwrap();
        assert_eq!(parsed[0].filter, Some(exists("a")));
        assert_eq!(parsed[0].weight, Some(DEFAULT_WEIGHT));
    }

    #[test]
    fn errors_name_the_invalid_field() {
        for (json, path) in [
            ("{}", ""),
            (r#"{"filter": "a = 1", "value": {}}"#, ""),
            (r#"{"filter": "a = 1", "weight": -3.1}"#, ".weight"),
            (r#"{"value": {"max": 1}}"#, ".value.attribute"),
            (r#"{"value": {"attribute": "a"}}"#, ".value.max"),
            (
                r#"{"value": {"attribute": "a", "min": -1e308, "max": 1e308}}"#,
                ".value.max",
            ),
            (r#"{"time_decay": {"attribute": "a"}}"#, ".time_decay.half_life"),
            (r#"{"value_decay": {"attribute": "a"}}"#, ".value_decay.half_distance"),
        ] {
            assert_eq!(validate_json(json).unwrap_err().fields[0].0, format!("boosts[0]{path}"));
        }
    }
}
