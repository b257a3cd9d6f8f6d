//! `omma list` and `omma count`: list or count the images that match a filter.

use clap::Args;
use omma_cli_common::flags::CollectionArg;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{AttributeCounts, Filter, Image, ImageOrder, OrderBy, Period, ValueCount};
use omma_client::{ListOptions, filter};
use omma_cluster::file_parts::first_of_file;
use omma_common::limits::MAX_IDS;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use omma_terminal::table::{Column, Table};
use serde_json::json;

use super::image_table::image_table;
use super::missing_counts;
use super::nothing_found::{print_attribute_hint, required_attributes};
use super::search::parse_order_by;
use crate::paths::{PathSeparator, print_paths};

/// The maximum number of distinct values that the server returns per attribute.
const MAX_FACET_VALUES: u32 = 1000;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Only list images that match this filter (see `omma search --help`).
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// List each video or document once, by its first matching frame or page.
    #[arg(long)]
    files: bool,
    /// Only list images whose ID starts with this prefix.
    #[arg(long, value_name = "PREFIX", default_value = "")]
    prefix: String,
    /// Sort by this number, timestamp or string instead of by ID. Prefix the name with '-' for descending order.
    /// Images without the attribute are omitted.
    #[arg(long, value_name = "ATTRIBUTE", allow_hyphen_values = true, value_parser = parse_order_by)]
    order_by: Option<OrderBy>,
    /// Sort by the time when each image was first stored, newest first. Updates do not change this order.
    #[arg(long, conflicts_with = "order_by")]
    newest: bool,
    /// Sort by the time when each image was first stored, oldest first.
    #[arg(long, conflicts_with_all = ["order_by", "newest"])]
    oldest: bool,
    /// List images in a fixed pseudorandom order, so that the first results are a random sample.
    #[arg(long, conflicts_with_all = ["order_by", "newest", "oldest"])]
    shuffled: bool,
    /// Print only file paths, one per line. The folder must have been indexed from this machine.
    #[arg(long, conflicts_with = "json")]
    paths: bool,
    /// With --paths, end each path with a NUL byte instead of a newline, as `xargs -0` expects.
    #[arg(long, requires = "paths")]
    null: bool,
    /// Maximum number of images to list, or 0 for all.
    #[arg(short = 'n', long, value_name = "IMAGES", default_value_t = 100)]
    limit: usize,
}

#[derive(Debug, Args)]
pub(crate) struct CountArgs {
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Only count images that match this filter (see `omma search --help`).
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// Count each video or document once, instead of its frames or pages.
    #[arg(long)]
    files: bool,
    /// Also count the images for each value of this attribute. May be repeated.
    #[arg(long, value_name = "ATTRIBUTE")]
    by: Vec<String>,
    /// With --by, group timestamps by day, month or year.
    #[arg(long, requires = "by", value_parser = ["day", "month", "year"])]
    per: Option<String>,
    /// With --by, the maximum number of values to show, most frequent first.
    #[arg(short = 'n', long, value_name = "VALUES", default_value_t = 100, requires = "by",
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_FACET_VALUES)))]
    limit: u32,
}

/// Restricts `filter` to the first matching frame or page of each file.
fn once_per_file(filter: Option<Filter>) -> Filter {
    filter::all_of([first_of_file()].into_iter().chain(filter))
}

pub(crate) async fn run(context: &Context, args: ListArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let limit = if args.limit == 0 { usize::MAX } else { args.limit };

    let by_create_time = args.newest || args.oldest;
    let order = if let Some(OrderBy { attribute, descending }) = args.order_by {
        Some(ImageOrder {
            attribute,
            descending,
            ..ImageOrder::default()
        })
    } else if by_create_time || args.shuffled {
        Some(ImageOrder {
            attribute: String::new(),
            descending: args.newest,
            by_create_time,
            shuffled: args.shuffled,
        })
    } else {
        // The server sorts by ID.
        None
    };

    let options = ListOptions {
        filter: if args.files {
            Some(once_per_file(args.filter.clone()))
        } else {
            args.filter.clone()
        },
        id_prefix: args.prefix,
        order,
        // Request one extra image to find out whether there are more than `limit`.
        page_size: limit.saturating_add(1).min(MAX_IDS) as u32,
        ..ListOptions::default()
    };
    let collection = &args.collection_arg.collection;
    let mut images = Vec::<Image>::new();
    let mut page_token = String::new();
    loop {
        let page = omma.list_images(collection, &options, &page_token).await?;
        let is_first_page = page_token.is_empty();
        if is_first_page {
            // Warn if the request depends on a value that the server has not computed for all images yet.
            missing_counts::print_warnings(&page.missing_counts);
        }
        images.extend(page.images);
        page_token = page.next_page_token;
        if images.len() > limit || page_token.is_empty() {
            break;
        }
    }
    let has_more = images.len() > limit;
    images.truncate(limit);

    if images.is_empty() {
        // Tell the user if the request names an attribute that no image has, or that has an unsuitable type.
        let attribute_order = options.order.iter().filter(|order| !order.attribute.is_empty());
        let sort_attribute = attribute_order.map(|order| (order.attribute.as_str(), None));
        let filter_attributes = args.filter.iter().flat_map(required_attributes);
        print_attribute_hint(&omma, collection, sort_attribute.chain(filter_attributes).collect()).await?;
    }

    if args.paths {
        let ids = images.into_iter().map(|image| image.id).collect();
        print_paths(
            &omma,
            collection,
            ids,
            &Default::default(),
            PathSeparator::from_null_flag(args.null),
        )
        .await?;
    } else {
        let order = options.order.unwrap_or_default();
        context.output.print_result(
            || json!({ "images": images, "more": has_more }),
            || {
                if images.is_empty() {
                    "No images found.".to_owned()
                } else {
                    image_table(&images, &order)
                }
            },
        )?;
    }
    if has_more {
        print_note(format!(
            "omma: there are more images; list all with -n 0, or twice as many with -n {}",
            limit.saturating_mul(2)
        ));
    }
    Ok(())
}

pub(crate) async fn count(context: &Context, args: CountArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let collection = &args.collection_arg.collection;
    let period = args
        .per
        .and_then(|name| Period::from_str_name(&format!("PERIOD_{}", name.to_uppercase())))
        .unwrap_or_default();
    let filter = if args.files {
        Some(once_per_file(args.filter.clone()))
    } else {
        args.filter.clone()
    };
    let counts = omma
        .count_by_period(collection, filter, args.by, period, args.limit)
        .await?;
    missing_counts::print_warnings(&counts.missing_counts);
    if counts.image_count == 0 {
        print_attribute_hint(
            &omma,
            collection,
            args.filter.iter().flat_map(required_attributes).collect(),
        )
        .await?;
    }

    for facet in counts.attributes.iter().filter(|facet| facet.truncated) {
        let attribute = &facet.attribute;
        let value_count = facet.values.len();
        if facet.ranking_uncertain {
            print_note(format!(
                "omma: {attribute} has too many values to compare them all; one that is not shown may be more frequent"
            ));
            continue;
        }
        let hint = if value_count < MAX_FACET_VALUES as usize {
            format!(" (-n {MAX_FACET_VALUES} shows more)")
        } else {
            String::new()
        };
        print_note(format!(
            "omma: {attribute} has more values than the {value_count} most frequent ones shown{hint}"
        ));
    }

    context.output.print_result(
        || json!(counts),
        || {
            let tables = counts.attributes.iter().map(|facet| value_table(facet, period));
            std::iter::once(format!("{}\n", counts.image_count))
                .chain(tables)
                .collect::<Vec<_>>()
                .join("\n")
        },
    )
}

/// Renders the image count for each value of an attribute. Time periods are sorted chronologically.
fn value_table(counts: &AttributeCounts, period: Period) -> String {
    let mut table = Table::new(&[Column::left("value"), Column::right("images")]);
    // Timestamps are truncated to YYYY-MM-DD, YYYY-MM or YYYY.
    let format_value = |value: &ValueCount| match (value.value.as_ref().and_then(|value| value.kind.as_ref()), period) {
        (Some(Kind::TimestampValue(time)), Period::Day) => format!("{:.10}", time.to_string()),
        (Some(Kind::TimestampValue(time)), Period::Month) => format!("{:.7}", time.to_string()),
        (Some(Kind::TimestampValue(time)), Period::Year) => format!("{:.4}", time.to_string()),
        _ => json!(value.value).to_string(),
    };
    let mut rows: Vec<_> = counts
        .values
        .iter()
        .map(|value| [format_value(value), value.image_count.to_string()])
        .collect();
    if period != Period::Unspecified {
        rows.sort();
    }

    for row in rows {
        table.add_row(row);
    }
    format!("{}:\n{}", counts.attribute, table.render())
}
