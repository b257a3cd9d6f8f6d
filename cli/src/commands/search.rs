//! `omma search`: finds similar images.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use omma_client::proto::weighted_target::Target as Part;
use omma_client::proto::{
    BoundingBox, Consistency, Embedding, Filter, GroupBy, Query, SearchResponse, SearchTimings, WeightedField,
};
use omma_client::{SearchOptions, filter, query};
use omma_common::boxes;
use omma_common::error::Reason;
use omma_common::ids::check_collection_name;
use omma_common::limits::{DEFAULT_K, MAX_K};
use omma_common::models::SENTENCES_ADVICE;
use omma_sync::{Limits, scale_to_fit};
use serde_json::json;

use super::hit_table::hit_table;
use super::{Context, duplicates, nothing_found};
use crate::args::InCollection;
use crate::exit::CliError;
use crate::originals::print_paths;
use crate::text::{duration, proto_duration};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("target").required(true).multiple(true), after_long_help = filters())]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    within: InCollection,
    /// The collection's model or field to search with; its default if left out. Several give one ranking, as in
    /// "siglip2,dinov2-small:2". A weight is from 0.001 to 100, and 1 if left out.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME[:WEIGHT]", value_delimiter = ',', value_parser = weighted)]
    fields: Vec<WeightedField>,
    /// Search for only this part of the picture or stored image, in fractions of its width and height: 0.5,0,0.5,0.5 is its
    /// top right quarter.
    #[arg(long = "box", value_name = "LEFT,TOP,WIDTH,HEIGHT", value_parser = crop)]
    crop: Option<BoundingBox>,
    /// Compare only whole images, even if the collection has regions.
    #[arg(long)]
    without_regions: bool,
    /// How much it counts that an image's name, keywords or other texts have the words, 0 to 100; 1 if left out. With 0, only
    /// what the pictures show counts.
    #[arg(long, value_name = "WEIGHT", value_parser = number(0.0, 100.0), requires = "text")]
    text_weight: Option<f32>,
    /// Search for a date in the text as ordinary words, instead of turning it into a filter on when the photo was taken.
    #[arg(long, requires = "text")]
    no_parse_dates: bool,
    /// Number of hits.
    #[arg(short, long, alias = "limit", default_value_t = DEFAULT_K, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_K)))]
    k: u32,
    /// Leave out hits with a lower score, -1 to 1. What is a good score depends on the model and on the kind of query.
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true, value_parser = number(-1.0, 1.0))]
    min_score: Option<f32>,
    /// Leave out hits with a lower relevance, 0 to 1. Relevance means the same for all models and queries.
    #[arg(long, value_name = "RELEVANCE", value_parser = number(0.0, 1.0))]
    min_relevance: Option<f32>,
    /// Leave out images that do not really match the query, even if none remain. The same as --min-relevance 0.5.
    #[arg(long, conflicts_with = "min_relevance")]
    only_matches: bool,
    /// How thoroughly to search, as a factor from 0.1 to 100. A higher one finds more of the nearest images, and takes
    /// longer.
    #[arg(long, value_name = "FACTOR", value_parser = number(0.1, 100.0))]
    accuracy: Option<f32>,
    /// Prefer hits that differ from each other, from 0 to 1: `--diverse` is `--diverse=0.5`.
    #[arg(long, value_name = "HOW MUCH", num_args = 0..=1, require_equals = true, default_missing_value = "0.5", value_parser = number(0.0, 1.0))]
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
    /// Also find the duplicates that are hidden.
    #[arg(long)]
    hidden: bool,
    /// Return the copies of one picture or stored image, and say what kind each is. A comparison of the pictures decides,
    /// not the score.
    #[arg(long, conflicts_with_all = ["fields", "k", "min_score", "min_relevance", "only_matches", "accuracy", "group_by",
                                      "distinct", "diverse", "filter", "consistency", "allow_partial", "crop", "without_regions",
                                      "page_token", "attribute_names", "thumbnails"])]
    copies: bool,
    /// Only images whose attributes satisfy this filter, such as "color = 'red' and price < 10"; see below.
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// How fresh the answer must be.
    #[arg(long, default_value = "linearizable", value_parser = consistency())]
    consistency: Consistency,
    /// Accept an answer that lacks some shard groups.
    #[arg(long)]
    allow_partial: bool,
    /// Print only the paths of the hits' files, one on each line. This machine must have indexed their folder.
    #[arg(long, conflicts_with_all = ["copies", "json"])]
    paths: bool,
    #[command(flatten)]
    page: PageArgs,
}

/// Which page of hits, and what they bring.
#[derive(Debug, Args)]
pub(super) struct PageArgs {
    /// Go on after an earlier page of the same search: its `next_page_token`, which --json writes.
    #[arg(long, value_name = "TOKEN", default_value = "", hide_default_value = true)]
    pub(super) page_token: String,
    /// Return only this attribute of the hits. May be repeated.
    #[arg(long = "attribute", value_name = "NAME")]
    pub(super) attribute_names: Vec<String>,
    /// With --json: return the thumbnails of the hits, in base64.
    #[arg(long)]
    pub(super) thumbnails: bool,
}

/// What to search for: pictures, words, stored images or embeddings. Several are added up.
#[derive(Debug, Args)]
struct TargetArgs {
    /// A picture file: JPEG, PNG, GIF, WebP, BMP, TIFF, HEIC, or a camera's raw file.
    #[arg(group = "target")]
    picture: Vec<PathBuf>,
    /// Find images that show this, have it written in them or are called so, such as "a ship on the sea" or "IMG_0417".
    #[arg(long, short, group = "target", value_name = "WORDS")]
    text: Vec<String>,
    /// Find images similar to this stored image.
    #[arg(long, group = "target", value_name = "ID")]
    id: Vec<String>,
    /// Find images similar to this embedding: a file of numbers, as a JSON array or separated by spaces, commas or line
    /// breaks.
    #[arg(long, group = "target", value_name = "FILE")]
    embedding: Vec<PathBuf>,
    /// Avoid images similar to this picture file.
    #[arg(long, value_name = "PICTURE")]
    less: Vec<PathBuf>,
    /// Avoid images that show this.
    #[arg(long, value_name = "WORDS")]
    less_text: Vec<String>,
    /// Avoid images similar to this stored image.
    #[arg(long, value_name = "ID")]
    less_id: Vec<String>,
    /// Weight of each --less, --less-text and --less-id. All other parts of the query have weight 1.
    #[arg(long, value_name = "WEIGHT", default_value_t = 0.5, value_parser = number(0.1, 100.0))]
    less_weight: f32,
}

/// Reads a consistency level by its name in the protocol.
pub(super) fn consistency() -> impl TypedValueParser<Value = Consistency> {
    let levels = [
        (
            "any",
            "Reads from any replica, even one that lags behind. Works while a group has no leader",
        ),
        (
            "session",
            "Sees the writes of this session. A single command has none, so this is the same as `any`",
        ),
        (
            "linearizable",
            "Sees every write that was acknowledged before the request",
        ),
    ];
    PossibleValuesParser::new(levels.map(|(name, help)| PossibleValue::new(name).help(help)))
        .map(|name| Consistency::from_str_name(&format!("CONSISTENCY_{}", name.to_uppercase())).unwrap_or_default())
}

fn filters() -> String {
    format!(
        "Filters (--where):\n{}\n\nNumbers compare by value: 3 equals 3.0. A list of strings equals each string in it. An \
         attribute\nthat is missing or has another type satisfies no comparison: \"a != 1\" also finds images without a.",
        filter::GRAMMAR
    )
}

pub(crate) async fn run(context: &Context, args: SearchArgs) -> Result<(), CliError> {
    let mut parts = read_parts(args.target).await?;
    fit(&mut parts, Limits::default()).await;
    if args.copies {
        return duplicates::search_duplicates(context, &args.within.collection, parts).await;
    }
    let mut query = Query {
        collapse_duplicates: args.distinct,
        include_hidden: args.hidden,
        without_regions: args.without_regions,
        min_score: args.min_score,
        min_relevance: args.min_relevance.or(args.only_matches.then_some(query::ALIKE)),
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
        ..target(parts.clone(), args.crop, args.k)?
    };
    let omma = context.connect().await?;
    let options = SearchOptions {
        consistency: args.consistency,
        allow_partial: args.allow_partial,
        include_attributes: true,
        attribute_names: args.page.attribute_names,
        include_thumbnail: args.page.thumbnails,
    };
    let collection = &args.within.collection;
    let token = &args.page.page_token;
    let mut answer = omma.search_page(collection, query.clone(), &options, token).await;
    if let Err(error) = &answer
        && error.reason() == Some(Reason::ImageTooLarge)
    {
        fit(&mut parts, Limits::from_errors(std::iter::once(error))).await;
        Query {
            target: query.target,
            targets: query.targets,
            ..
        } = target(parts, args.crop, args.k)?;
        answer = omma.search_page(collection, query.clone(), &options, token).await;
    }
    let answer = answer?;
    if args.paths {
        return print_paths(&omma, collection, answer.hits.into_iter().map(|hit| hit.id).collect()).await;
    }
    if answer.hits.is_empty() {
        let why = match (
            token.is_empty(),
            answer.fields.is_empty() && !answer.unknown_words.is_empty(),
        ) {
            (false, _) => "There are no more hits.".to_owned(),
            (true, true) => {
                "The model knows nothing that these words name, and no hit has them in its texts.".to_owned()
            }
            (true, false) => nothing_found::reason(&omma, collection, &query, &options).await,
        };
        let for_programs = || {
            let mut value = json!(answer);
            value["nothing_found"] = json!(why);
            value
        };
        return context
            .output
            .result(for_programs, || human(collection, &answer, format!("{why}\n")));
    }
    if let Some(GroupBy { attribute, .. }) = &query.group_by
        && !answer
            .hits
            .iter()
            .any(|hit| hit.attributes.contains_key(attribute) || hit.file_attributes.contains_key(attribute))
    {
        nothing_found::tell_wrong_name(&omma, collection, vec![(attribute.as_str(), None)]).await?;
    }
    context
        .output
        .result(|| json!(answer), || human(collection, &answer, hit_table(&answer.hits)))
}

/// The query for `parts`, of which `crop` is for the only picture or stored image that is wanted.
fn target(parts: Vec<(Part, f32)>, crop: Option<BoundingBox>, k: u32) -> Result<Query, CliError> {
    let is_cropped = |(part, weight): &(Part, f32)| *weight > 0.0 && matches!(part, Part::Image(_) | Part::ImageId(_));
    let positions: Vec<_> = (0..parts.len()).filter(|at| is_cropped(&parts[*at])).collect();
    let mut query = query::terms(parts, k);
    match &positions[..] {
        _ if crop.is_none() => {}
        [only] if !query.targets.is_empty() => query.targets[*only].r#box = crop,
        [_] => query.r#box = crop,
        _ => return Err(CliError::Usage("--box needs exactly one picture or --id".into())),
    }
    Ok(query)
}

pub(super) fn crop(text: &str) -> Result<BoundingBox, String> {
    boxes::parse(text).map_err(|problem| format!("it {problem}"))
}

async fn read_parts(args: TargetArgs) -> Result<Vec<(Part, f32)>, CliError> {
    let less = -args.less_weight;
    let mut parts = Vec::new();
    for (path, weight) in args
        .picture
        .iter()
        .map(|path| (path, 1.0))
        .chain(args.less.iter().map(|path| (path, less)))
    {
        let bytes = tokio::fs::read(path).await.map_err(CliError::reading(path))?;
        parts.push((Part::Image(bytes.into()), weight));
    }
    for path in &args.embedding {
        let text = tokio::fs::read_to_string(path).await.map_err(CliError::reading(path))?;
        parts.push((
            Part::Embedding(Embedding {
                values: parse_embedding(&text, path)?,
            }),
            1.0,
        ));
    }
    parts.extend(args.text.into_iter().map(|text| (Part::Text(text), 1.0)));
    parts.extend(args.id.into_iter().map(|id| (Part::ImageId(id), 1.0)));
    parts.extend(args.less_text.into_iter().map(|text| (Part::Text(text), less)));
    parts.extend(args.less_id.into_iter().map(|id| (Part::ImageId(id), less)));
    Ok(parts)
}

/// Scales pictures down if a server would refuse them.
async fn fit(parts: &mut [(Part, f32)], limits: Limits) {
    for (part, _) in parts {
        let Part::Image(picture) = part else { continue };
        let whole = picture.clone();
        // If decoding fails, the picture is sent as it is: the server says what is wrong.
        if let Ok(smaller) = tokio::task::spawn_blocking(move || scale_to_fit(whole, &limits)).await {
            *picture = smaller;
        }
    }
}

/// Parses numbers in a JSON array, or separated by spaces, commas and line breaks.
fn parse_embedding(text: &str, path: &Path) -> Result<Vec<f32>, CliError> {
    let number = |word: &str| {
        word.parse::<f32>()
            .map_err(|_| CliError::Usage(format!("{}: {word:?} is not a number", path.display())))
    };
    let inner = text.trim().trim_start_matches('[').trim_end_matches(']');
    let words = inner
        .split(|c: char| c.is_whitespace() || c == ',')
        .filter(|word| !word.is_empty());
    let values = words.map(number).collect::<Result<Vec<f32>, _>>()?;
    if values.is_empty() {
        Err(CliError::Usage(format!("{} holds no numbers", path.display())))
    } else {
        Ok(values)
    }
}

/// Reads `NAME` or `NAME:WEIGHT`.
pub(crate) fn weighted(text: &str) -> Result<WeightedField, String> {
    let (name, weight) = text
        .split_once(':')
        .map_or((text, None), |(name, weight)| (name, Some(weight)));
    check_collection_name(name).map_err(|problem| format!("the name {problem}"))?;
    let weight = weight
        .map(number(0.001, 100.0))
        .transpose()
        .map_err(|problem| format!("the weight {problem}"))?;
    Ok(WeightedField {
        name: name.to_owned(),
        weight,
    })
}

pub(crate) fn number(least: f32, most: f32) -> impl Fn(&str) -> Result<f32, String> + Clone {
    move |text| match text.parse::<f32>() {
        Ok(number) if (least..=most).contains(&number) => Ok(number),
        _ => Err(format!("must be a number from {least} to {most}")),
    }
}

/// Formats an answer: the hits or why there are none, then timings and shard groups that are missing.
fn human(collection: &str, answer: &SearchResponse, found: String) -> String {
    let mut out = found;
    if !answer.unknown_words.is_empty() {
        let advice = SENTENCES_ADVICE.replace("COLLECTION", collection);
        out.push_str(&format!(
            "\nUnknown words, ignored: {}.\n{advice}.\n",
            answer.unknown_words.join(", ")
        ));
    }
    out.extend(answer.parsed_query.as_ref().map(super::reading::explained));
    out.extend(super::missing_counts::warnings(&answer.missing_counts).map(|warning| format!("\n{warning}\n")));
    if let Some(timings) = &answer.timings {
        out.push_str(&format!("\n{}\n", where_time_went(timings)));
    }
    if let Some(coverage) = answer
        .coverage
        .as_ref()
        .filter(|c| c.successful_groups < c.total_groups)
    {
        let answered = coverage.successful_groups;
        let asked = coverage.total_groups;
        out.push_str(&format!("Partial: {answered} of {asked} shard groups answered.\n"));
        for failure in &coverage.failures {
            out.push_str(&format!("  group {}: {}\n", failure.group_id, failure.message));
        }
    }
    out
}

/// One line with the total time and the steps that took time.
pub(crate) fn where_time_went(t: &SearchTimings) -> String {
    let step = |name: &str, d: &Option<prost_types::Duration>| {
        let took = proto_duration(d.as_ref());
        (!took.is_zero()).then(|| format!("{name} {}", duration(took)))
    };
    let list = |steps: &[Option<String>], begin: &str, end: &str| {
        let steps = steps.iter().flatten().cloned().collect::<Vec<_>>().join(", ");
        if steps.is_empty() {
            steps
        } else {
            format!("{begin}{steps}{end}")
        }
    };
    let of_encode = [
        step("decode", &t.decode),
        step("wait", &t.encode_queue),
        step("model", &t.inference),
    ];
    let encode = step("encode", &t.encode).map(|text| text + &list(&of_encode, " (", ")"));
    let steps = list(
        &[
            encode,
            step("shard groups", &t.fan_out),
            step("merge", &t.merge),
            step("verification", &t.rerank),
        ],
        ": ",
        "",
    );
    format!("Took {}{steps}.", duration(proto_duration(t.total.as_ref())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embeddings_are_read_in_either_form() {
        let path = Path::new("e.json");
        for text in ["[1, -2.5,3e-1]", "1 -2.5 0.3", "1\n-2.5\n0.3\n", " [ 1,-2.5 , 0.3 ] "] {
            assert_eq!(parse_embedding(text, path).unwrap(), [1.0, -2.5, 0.3], "{text:?}");
        }
        for bad in ["", "[]", "1 two 3"] {
            assert!(parse_embedding(bad, path).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn only_slow_steps_are_named() {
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
        let text = where_time_went(&timings);
        assert_eq!(
            text,
            "Took 12.0 ms: encode 10.0 ms (model 9.00 ms), shard groups 2.00 ms."
        );
    }
}
