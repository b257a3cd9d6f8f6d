//! The `--boost` options, which raise or lower hits by their attributes.

use clap::Args;
use omma_client::proto::Boost;
use omma_client::{boost, filter};
use prost_types::Timestamp;

use super::parse_number;

const HEADING: &str = "Boosts";

#[derive(Debug, Args)]
pub(super) struct BoostArgs {
    /// Rank the images that match this filter higher, as in "stock > 0". May be repeated.
    ///
    /// Every boost may end with a weight from -3 to 3, as in "stock = 0^-1". The default is 0.3. A weight of 1 lifts an
    /// unrelated image to the rank of a match.
    #[arg(long, value_name = "FILTER[^WEIGHT]", value_parser = weighted(parse_filter), help_heading = HEADING)]
    boost: Vec<Boost>,
    /// Boost by a number, as in "rating=1..5". Append ",log" for a logarithmic scale, as in "sales=0..5000,log".
    #[arg(long, value_name = "NAME=MIN..MAX", value_parser = weighted(parse_value), help_heading = HEADING)]
    boost_value: Vec<Boost>,
    /// Boost recent images, as in "added=30d". The boost halves with each half-life.
    ///
    /// To measure from another time than the present, append it, as in "taken=7d,2026-03-01".
    #[arg(long, value_name = "NAME=HALF_LIFE", value_parser = weighted(parse_time_decay), help_heading = HEADING)]
    boost_recent: Vec<Boost>,
    /// Boost numbers near a value. With "price=50,20", the boost is full at 50, and half at 30 and 70.
    #[arg(long, value_name = "NAME=VALUE,DISTANCE", value_parser = weighted(parse_value_decay), help_heading = HEADING)]
    boost_near: Vec<Boost>,
}

impl BoostArgs {
    pub(super) fn into_boosts(self) -> Vec<Boost> {
        [self.boost, self.boost_value, self.boost_recent, self.boost_near].concat()
    }
}

/// Extends the parser of a boost to accept the suffix `^WEIGHT`.
fn weighted(parse: fn(&str) -> Result<Boost, String>) -> impl Fn(&str) -> Result<Boost, String> + Clone {
    move |text| match text.rsplit_once('^') {
        // A caret that is followed by a quotation mark is part of a filter's string or attribute name.
        Some((definition, weight)) if !weight.contains(['\'', '"', '`']) => {
            Ok(boost::with_weight(parse(definition)?, parse_number(weight)? as f32))
        }
        _ => parse(text),
    }
}

fn parse_filter(text: &str) -> Result<Boost, String> {
    filter::parse(text)
        .map(boost::filter)
        .map_err(|error| error.to_string())
}

fn parse_value(text: &str) -> Result<Boost, String> {
    let usage = "expected an attribute and a range, such as rating=1..5 or sales=0..5000,log";
    let (attribute, range) = text.rsplit_once('=').ok_or(usage)?;
    let (min, max) = range.split_once("..").ok_or(usage)?;
    let min = parse_number(min)?;
    Ok(match max.strip_suffix(",log") {
        Some(max) => boost::logarithmic(attribute.trim(), min..=parse_number(max)?),
        None => boost::linear(attribute.trim(), min..=parse_number(max)?),
    })
}

fn parse_time_decay(text: &str) -> Result<Boost, String> {
    let usage = "expected an attribute and a half-life, such as added=30d or taken=7d,2026-03-01";
    let (attribute, parameters) = text.rsplit_once('=').ok_or(usage)?;
    let (half_life, origin) = match parameters.split_once(',') {
        Some((half_life, origin)) => (half_life, Some(origin.trim().parse::<Timestamp>().map_err(|_| usage)?)),
        None => (parameters, None),
    };
    let half_life = humantime::parse_duration(half_life).map_err(|_| usage)?;

    let mut boost = boost::time_decay(attribute.trim(), half_life);
    if let Some(decay) = &mut boost.time_decay {
        decay.origin = origin;
    }
    Ok(boost)
}

fn parse_value_decay(text: &str) -> Result<Boost, String> {
    let usage = "expected an attribute, a value and a distance, such as price=50,20";
    let (attribute, parameters) = text.rsplit_once('=').ok_or(usage)?;
    let (origin, half_distance) = parameters.split_once(',').ok_or(usage)?;
    let origin = parse_number(origin)?;
    Ok(boost::value_decay(
        attribute.trim(),
        origin,
        parse_number(half_distance)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caret_starts_the_weight_unless_it_is_quoted() {
        for (text, weight) in [
            ("a = 0^-1", Some(-1.0)),
            ("a = 'x^2'", None),
            ("a = 'x^2' ^ 0.5", Some(0.5)),
        ] {
            assert_eq!(weighted(parse_filter)(text).unwrap().weight, weight, "{text}");
        }
        assert!(weighted(parse_filter)("a = 0^high").is_err());
    }

    #[test]
    fn every_kind_of_boost_is_parsed() {
        assert_eq!(parse_value("a=-1.5..5"), Ok(boost::linear("a", -1.5..=5.0)));
        assert_eq!(parse_value("a=0..9,log"), Ok(boost::logarithmic("a", 0.0..=9.0)));
        assert_eq!(parse_value_decay("a=50,20"), Ok(boost::value_decay("a", 50.0, 20.0)));

        let decay = parse_time_decay("a=1h,1970-01-02").unwrap().time_decay.unwrap();
        assert_eq!(decay.half_life.unwrap().seconds, 3600);
        assert_eq!(decay.origin.unwrap().seconds, 86_400);
    }

    #[test]
    fn incomplete_boosts_are_rejected_with_an_example() {
        for parse in [parse_value, parse_time_decay, parse_value_decay] {
            for text in ["a", "a=", "a=5"] {
                assert!(parse(text).unwrap_err().contains("such as"), "{text}");
            }
        }
    }
}
