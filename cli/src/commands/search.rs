//! `omma search`: finds similar images.
//!
//! A query has one or more weighted targets: the images, texts or embeddings to search with. A target with a negative
//! weight pushes similar images down the ranking.
//!
//! A collection stores each model's embeddings in a named field, so `--model` and `--field` mean the same. Hidden
//! duplicates are images that searches normally omit, because a better copy is shown in their place.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use omma_client::proto::weighted_target::Target;
use omma_client::proto::{
    BoundingBox, Consistency, Embedding, Filter, GroupBy, Query, SearchResponse, SearchTimings, WeightedField,
};
use omma_client::{SearchOptions, filter, query};
use omma_common::boxes;
use omma_common::error::Reason;
use omma_common::ids::check_collection_name;
use omma_common::limits::{DEFAULT_K, MAX_K};
use omma_sync::{ImageSizeLimits, scale_to_fit};
use serde_json::json;

use super::hit_table::hit_table;
use super::query_args::{self, PathKind};
use super::{Context, duplicates, model_advice, nothing_found};
use crate::args::CollectionArg;
use crate::exit::CliError;
use crate::originals::print_paths;
use crate::text::{duration_from_proto, format_duration};

/// The weight of every target that is not negative.
const POSITIVE_WEIGHT: f32 = 1.0;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("target").required(true).multiple(true), after_long_help = filter_help())]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Model or field to search. Defaults to the collection's default field.
    ///
    /// Several can be combined into one ranking, as in "siglip2,dinov2-small:2". Weights range from 0.001 to 100, and
    /// default to 1.
    #[arg(
        long = "model",
        visible_alias = "field",
        value_name = "NAME[:WEIGHT]",
        value_delimiter = ',',
        value_parser = parse_weighted_field
    )]
    fields: Vec<WeightedField>,
    /// Search for only this region of the query image, in fractions of its width and height. For example,
    /// 0.5,0,0.5,0.5 is the top right quarter.
    #[arg(long = "box", value_name = "LEFT,TOP,WIDTH,HEIGHT", value_parser = parse_box)]
    crop: Option<BoundingBox>,
    /// Compare only whole images, even if the collection also has embeddings for regions within images.
    #[arg(long)]
    without_regions: bool,
    /// Weight of keyword search relative to semantic search, from 0 to 100. Defaults to 1. With 0, matches in file
    /// names, keywords and other text are ignored.
    #[arg(long, value_name = "WEIGHT", value_parser = float_in_range(0.0, 100.0))]
    text_weight: Option<f32>,
    /// Treat dates in the text as ordinary words, instead of filtering by when the photo was taken.
    #[arg(long)]
    no_parse_dates: bool,
    /// Number of hits.
    #[arg(
        short,
        long,
        alias = "limit",
        default_value_t = DEFAULT_K,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_K))
    )]
    k: u32,
    /// Minimum score of a hit, from -1 to 1. A good threshold depends on the model and the type of query.
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true, value_parser = float_in_range(-1.0, 1.0))]
    min_score: Option<f32>,
    /// Minimum relevance of a hit, from 0 to 1. Unlike scores, relevance is comparable across models and queries.
    #[arg(long, value_name = "RELEVANCE", value_parser = float_in_range(0.0, 1.0))]
    min_relevance: Option<f32>,
    /// Only return good matches, even if that leaves no hits. Equivalent to --min-relevance 0.5.
    #[arg(long, conflicts_with = "min_relevance")]
    only_matches: bool,
    /// Multiplier for the number of candidates to examine, from 0.1 to 100. Higher values improve recall, but are
    /// slower.
    #[arg(long, value_name = "FACTOR", value_parser = float_in_range(0.1, 100.0))]
    accuracy: Option<f32>,
    /// Diversify the results, with a strength from 0 to 1. Without a value, the strength is 0.5.
    #[arg(
        long,
        value_name = "STRENGTH",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "0.5",
        value_parser = float_in_range(0.0, 1.0)
    )]
    diverse: Option<f32>,
    /// Return at most one hit for each value of this attribute, such as a product number.
    #[arg(long, value_name = "ATTRIBUTE")]
    group_by: Option<String>,
    /// With --group-by: return up to this many hits for each value.
    #[arg(long, value_name = "HITS", default_value_t = 1, requires = "group_by",
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_K)))]
    group_size: u32,
    /// Return only the best hit of each group that `omma duplicates` has found.
    #[arg(long, conflicts_with = "group_by")]
    distinct: bool,
    /// Include hidden duplicates.
    #[arg(long)]
    hidden: bool,
    /// Find copies of the query image, and show the kind of each copy. Uses geometric verification instead of scores.
    #[arg(long, conflicts_with_all = [
        "fields", "k", "min_score", "min_relevance", "only_matches", "accuracy", "group_by", "distinct", "diverse",
        "filter", "consistency", "allow_partial", "crop", "without_regions", "page_token", "attribute_names",
        "thumbnails",
    ])]
    copies: bool,
    /// Only return images that match this filter, such as "color = 'red' and price < 10". See below for the syntax.
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// Read consistency level.
    #[arg(long, default_value = "linearizable", value_parser = consistency_parser())]
    consistency: Consistency,
    /// Return partial results if some shard groups are unavailable.
    #[arg(long)]
    allow_partial: bool,
    /// Print only file paths, one per line. The folder must have been indexed from this machine.
    #[arg(long, conflicts_with_all = ["copies", "json"])]
    paths: bool,
    #[command(flatten)]
    page: PageArgs,
}

/// Options for pagination, and for the data that is returned with each hit.
#[derive(Debug, Args)]
pub(super) struct PageArgs {
    /// Fetch the next page, using the `next_page_token` from the --json output of the same search.
    #[arg(long, value_name = "TOKEN", default_value = "", hide_default_value = true)]
    pub(super) page_token: String,
    /// Return only this attribute of the hits. May be repeated.
    #[arg(long = "attribute", value_name = "NAME")]
    pub(super) attribute_names: Vec<String>,
    /// Include base64-encoded thumbnails in the --json output.
    #[arg(long)]
    pub(super) thumbnails: bool,
}

/// The targets of a search: image files, text, stored images or embeddings. Several targets form a weighted sum.
#[derive(Debug, Args)]
struct TargetArgs {
    /// Words to search for, or image files to search with.
    ///
    /// Words match image content, recognized text and file names. An argument that looks like a path, such as dog.jpg
    /// or ./dog, must be an existing file.
    #[arg(group = "target", value_name = "TEXT|IMAGE")]
    query: Vec<PathBuf>,
    /// Search for this text, even if it looks like a path. May be repeated.
    #[arg(long, short, group = "target", value_name = "TEXT")]
    text: Vec<String>,
    /// Find images similar to this stored image.
    #[arg(long, group = "target", value_name = "ID")]
    id: Vec<String>,
    /// Find images similar to this embedding: a file of numbers, as a JSON array or separated by spaces, commas or line
    /// breaks.
    #[arg(long, group = "target", value_name = "FILE")]
    embedding: Vec<PathBuf>,
    /// Avoid images similar to this image file.
    #[arg(long, value_name = "IMAGE")]
    negative: Vec<PathBuf>,
    /// Avoid images that match this text.
    #[arg(long, value_name = "TEXT")]
    negative_text: Vec<String>,
    /// Avoid images similar to this stored image.
    #[arg(long, value_name = "ID")]
    negative_id: Vec<String>,
    /// Weight of each --negative, --negative-text and --negative-id. All other targets have weight 1.
    #[arg(long, value_name = "WEIGHT", default_value_t = 0.5, value_parser = float_in_range(0.1, 100.0))]
    negative_weight: f32,
}

/// Returns the parser for `--consistency`.
pub(super) fn consistency_parser() -> impl TypedValueParser<Value = Consistency> {
    let levels = [
        (
            "any",
            "Reads from any replica, even one that lags behind. Works while a group has no leader",
        ),
        (
            "session",
            "Sees the session's own writes. A CLI command has no earlier writes, so this is the same as `any`",
        ),
        (
            "linearizable",
            "Sees every write that was acknowledged before the request",
        ),
    ];
    PossibleValuesParser::new(levels.map(|(name, help)| PossibleValue::new(name).help(help)))
        .map(|name| Consistency::from_str_name(&format!("CONSISTENCY_{}", name.to_uppercase())).unwrap_or_default())
}

fn filter_help() -> String {
    format!(
        "Filters (--where):\n{}\n\n\
         Numbers are compared by value, so 3 equals 3.0. A list of strings matches each of its elements.\n\
         Comparisons with a missing attribute or a different type are false, except that \"a != 1\" also\n\
         matches images without a.",
        filter::GRAMMAR
    )
}

pub(crate) async fn run(context: &Context, args: SearchArgs) -> Result<(), CliError> {
    let mut targets = read_targets(args.target).await?;
    let has_text = targets
        .iter()
        .any(|(target, weight)| *weight > 0.0 && matches!(target, Target::Text(_)));
    if !has_text && (args.text_weight.is_some() || args.no_parse_dates) {
        return Err(CliError::Usage(
            "--text-weight and --no-parse-dates need a text query".into(),
        ));
    }

    shrink_images(&mut targets, ImageSizeLimits::default()).await;
    if args.copies {
        return duplicates::search_duplicates(context, &args.collection_arg.collection, targets).await;
    }

    let mut query = Query {
        collapse_duplicates: args.distinct,
        include_hidden: args.hidden,
        without_regions: args.without_regions,
        min_score: args.min_score,
        min_relevance: args
            .min_relevance
            .or(args.only_matches.then_some(query::MIN_MATCH_RELEVANCE)),
        accuracy: args.accuracy,
        diversity: args.diverse,
        text_weight: args.text_weight,
        parse_dates: !args.no_parse_dates,
        filter: args.filter,
        fields: args.fields,
        group_by: args.group_by.map(|attribute| GroupBy {
            attribute,
            max_hits: args.group_size,
        }),
        ..build_query(targets.clone(), args.crop, args.k)?
    };

    let omma = context.connect().await?;
    let options = SearchOptions {
        consistency: args.consistency,
        allow_partial: args.allow_partial,
        include_attributes: true,
        attribute_names: args.page.attribute_names,
        include_thumbnail: args.page.thumbnails,
    };
    let collection = &args.collection_arg.collection;
    let page_token = &args.page.page_token;
    let mut response = omma.search_page(collection, query.clone(), &options, page_token).await;
    if let Err(error) = &response
        && error.reason() == Some(Reason::ImageTooLarge)
    {
        // The server's limits are lower than the defaults. Retry once with the limits from its error.
        shrink_images(&mut targets, ImageSizeLimits::from_errors(std::iter::once(error))).await;
        let smaller_query = build_query(targets, args.crop, args.k)?;
        query.target = smaller_query.target;
        query.targets = smaller_query.targets;
        response = omma.search_page(collection, query.clone(), &options, page_token).await;
    }

    let response = response?;
    if args.paths {
        return print_paths(&omma, collection, response.hits.into_iter().map(|hit| hit.id).collect()).await;
    }

    let advice = if has_text && page_token.is_empty() && !context.output.json {
        model_advice::fetch(&omma, collection, &query, &response).await
    } else {
        None
    };
    if response.hits.is_empty() {
        let reason = if !page_token.is_empty() {
            "There are no more hits.".to_owned()
        } else if response.fields.is_empty() && !response.unknown_words.is_empty() {
            // No embeddings were searched, because all words of the query are outside the model's vocabulary.
            "The model does not know any of these words, and keyword search found no matches.".to_owned()
        } else {
            nothing_found::explain_empty_result(&omma, collection, &query, &options).await
        };
        let render_json = || {
            let mut value = json!(response);
            value["nothing_found"] = json!(reason);
            value
        };
        return context
            .output
            .print_result(render_json, || render_text(&response, format!("{reason}\n"), advice));
    }

    // If no hit has the --group-by attribute, its name may be misspelled.
    if let Some(GroupBy { attribute, .. }) = &query.group_by
        && !response
            .hits
            .iter()
            .any(|hit| hit.attributes.contains_key(attribute) || hit.file_attributes.contains_key(attribute))
    {
        nothing_found::print_attribute_hint(&omma, collection, vec![(attribute.as_str(), None)]).await?;
    }

    context.output.print_result(
        || json!(response),
        || render_text(&response, hit_table(&response.hits), advice),
    )
}

/// Builds the query for `targets`. `crop` applies to the query image, so it requires exactly one image with a positive
/// weight among the targets.
fn build_query(targets: Vec<(Target, f32)>, crop: Option<BoundingBox>, k: u32) -> Result<Query, CliError> {
    let is_positive_image =
        |(target, weight): &(Target, f32)| *weight > 0.0 && matches!(target, Target::Image(_) | Target::ImageId(_));
    let image_indexes: Vec<_> = (0..targets.len())
        .filter(|index| is_positive_image(&targets[*index]))
        .collect();
    let mut query = query::targets(targets, k);
    if crop.is_none() {
        return Ok(query);
    }

    let [image_index] = image_indexes[..] else {
        return Err(CliError::Usage("--box needs exactly one image or --id".into()));
    };
    // A query with a single target stores that target and its box directly, and leaves the `targets` list empty.
    if query.targets.is_empty() {
        query.r#box = crop;
    } else {
        query.targets[image_index].r#box = crop;
    }
    Ok(query)
}

pub(super) fn parse_box(text: &str) -> Result<BoundingBox, String> {
    boxes::parse(text).map_err(|problem| format!("it {problem}"))
}

/// Reads the files that `args` names, and returns each target with its weight.
async fn read_targets(args: TargetArgs) -> Result<Vec<(Target, f32)>, CliError> {
    let positional = query_args::classify(args.query, PathKind::from_path).map_err(CliError::Usage)?;
    let negative_weight = -args.negative_weight;
    let mut targets = Vec::new();
    let positive_files = positional.files.iter().map(|path| (path, POSITIVE_WEIGHT));
    let negative_files = args.negative.iter().map(|path| (path, negative_weight));
    for (path, weight) in positive_files.chain(negative_files) {
        let bytes = tokio::fs::read(path).await.map_err(CliError::read_error(path))?;
        targets.push((Target::Image(bytes.into()), weight));
    }
    for path in &args.embedding {
        let text = tokio::fs::read_to_string(path)
            .await
            .map_err(CliError::read_error(path))?;
        targets.push((
            Target::Embedding(Embedding {
                values: parse_embedding(&text, path)?,
            }),
            POSITIVE_WEIGHT,
        ));
    }

    let texts = positional.text.into_iter().chain(args.text);
    targets.extend(texts.map(|text| (Target::Text(text), POSITIVE_WEIGHT)));
    targets.extend(args.id.into_iter().map(|id| (Target::ImageId(id), POSITIVE_WEIGHT)));
    targets.extend(
        args.negative_text
            .into_iter()
            .map(|text| (Target::Text(text), negative_weight)),
    );
    targets.extend(
        args.negative_id
            .into_iter()
            .map(|id| (Target::ImageId(id), negative_weight)),
    );
    Ok(targets)
}

/// Scales down the image files that exceed `limits`.
async fn shrink_images(targets: &mut [(Target, f32)], limits: ImageSizeLimits) {
    for (target, _) in targets {
        let Target::Image(image) = target else { continue };
        let original = image.clone();
        // If decoding fails, the file is sent unchanged, and the server reports the error.
        if let Ok(scaled_image) = tokio::task::spawn_blocking(move || scale_to_fit(original, &limits)).await {
            *image = scaled_image;
        }
    }
}

/// Parses numbers in a JSON array, or separated by spaces, commas and line breaks.
pub(super) fn parse_embedding(text: &str, path: &Path) -> Result<Vec<f32>, CliError> {
    let parse_number = |word: &str| {
        word.parse::<f32>()
            .map_err(|_| CliError::Usage(format!("{}: {word:?} is not a number", path.display())))
    };
    let inner = text.trim().trim_start_matches('[').trim_end_matches(']');
    let words = inner
        .split(|c: char| c.is_whitespace() || c == ',')
        .filter(|word| !word.is_empty());
    let values = words.map(parse_number).collect::<Result<Vec<f32>, _>>()?;
    if values.is_empty() {
        Err(CliError::Usage(format!("{} holds no numbers", path.display())))
    } else {
        Ok(values)
    }
}

/// Parses `NAME` or `NAME:WEIGHT`.
pub(crate) fn parse_weighted_field(text: &str) -> Result<WeightedField, String> {
    let (name, weight) = text
        .split_once(':')
        .map_or((text, None), |(name, weight)| (name, Some(weight)));
    check_collection_name(name).map_err(|problem| format!("the name {problem}"))?;
    let weight = weight
        .map(float_in_range(0.001, 100.0))
        .transpose()
        .map_err(|problem| format!("the weight {problem}"))?;
    Ok(WeightedField {
        name: name.to_owned(),
        weight,
    })
}

/// Returns a parser for a number from `min` to `max`, inclusive.
pub(crate) fn float_in_range(min: f32, max: f32) -> impl Fn(&str) -> Result<f32, String> + Clone {
    move |text| match text.parse::<f32>() {
        Ok(number) if (min..=max).contains(&number) => Ok(number),
        _ => Err(format!("must be a number from {min} to {max}")),
    }
}

/// Appends the response's warnings, `advice`, timings and shard group failures to `body`, which shows the hits.
fn render_text(response: &SearchResponse, body: String, advice: Option<String>) -> String {
    let mut out = body;
    if !response.unknown_words.is_empty() {
        let words = response.unknown_words.join(", ");
        out.push_str(&format!("\nUnknown words, ignored: {words}.\n"));
    }
    if let Some(advice) = advice {
        out.push_str(&format!("\n{advice}\n"));
    }

    if let Some(parsed_query) = &response.parsed_query {
        out.push_str(&super::parsed_query::explain(parsed_query));
    }
    for warning in super::missing_counts::warnings(&response.missing_counts) {
        out.push_str(&format!("\n{warning}\n"));
    }
    if let Some(timings) = &response.timings {
        out.push_str(&format!("\n{}\n", format_timings(timings)));
    }
    if let Some(coverage) = &response.coverage
        && coverage.successful_groups < coverage.total_groups
    {
        let successful_groups = coverage.successful_groups;
        let total = coverage.total_groups;
        out.push_str(&format!(
            "Partial: {successful_groups} of {total} shard groups responded.\n"
        ));
        for failure in &coverage.failures {
            out.push_str(&format!("  group {}: {}\n", failure.group_id, failure.message));
        }
    }
    out
}

/// Formats the total latency and its breakdown on one line. Steps with zero duration are omitted.
fn format_timings(timings: &SearchTimings) -> String {
    let format_step = |name: &str, value: &Option<prost_types::Duration>| {
        let elapsed = duration_from_proto(value.as_ref());
        (!elapsed.is_zero()).then(|| format!("{name} {}", format_duration(elapsed)))
    };
    let join_steps = |steps: &[Option<String>], prefix: &str, suffix: &str| {
        let steps = steps.iter().flatten().cloned().collect::<Vec<_>>().join(", ");
        if steps.is_empty() {
            steps
        } else {
            format!("{prefix}{steps}{suffix}")
        }
    };

    let encode_steps = [
        format_step("decode", &timings.decode),
        format_step("wait", &timings.encode_queue),
        format_step("model", &timings.inference),
    ];
    let encode = format_step("encode", &timings.encode).map(|text| text + &join_steps(&encode_steps, " (", ")"));
    let steps = join_steps(
        &[
            encode,
            format_step("shard groups", &timings.fan_out),
            format_step("merge", &timings.merge),
            format_step("verification", &timings.rerank),
        ],
        ": ",
        "",
    );
    format!(
        "Took {}{steps}.",
        format_duration(duration_from_proto(timings.total.as_ref()))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embeddings_are_parsed_from_json_arrays_and_plain_numbers() {
        let path = Path::new("e.json");
        for text in ["[1, -2.5,3e-1]", "1 -2.5 0.3", "1\n-2.5\n0.3\n", " [ 1,-2.5 , 0.3 ] "] {
            assert_eq!(parse_embedding(text, path).unwrap(), [1.0, -2.5, 0.3], "{text:?}");
        }
        for bad in ["", "[]", "1 two 3"] {
            assert!(parse_embedding(bad, path).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn steps_with_zero_duration_are_omitted() {
        let ms = |n: i32| {
            Some(prost_types::Duration {
                seconds: 0,
                nanos: n * 1_000_000,
            })
        };
        let timings = SearchTimings {
            total: ms(12),
            encode: ms(10),
            inference: ms(9),
            fan_out: ms(2),
            ..SearchTimings::default()
        };
        let text = format_timings(&timings);
        assert_eq!(
            text,
            "Took 12.0 ms: encode 10.0 ms (model 9.00 ms), shard groups 2.00 ms."
        );
    }
}
