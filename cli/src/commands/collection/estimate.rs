//! Estimates how long a newly added model will take to embed the existing images of a collection.

use omma_cli_common::text::format_count;
use omma_client::proto::GetClusterStatusResponse;

/// If the estimate is at least this long, the message suggests ways to speed up the backfill.
const SLOW_BACKFILL_SECONDS: f64 = 3600.0;

/// Returns a message with the estimated duration, or `None` if it is below a second or the throughput is unknown.
pub(super) fn describe_backfill_time(
    status: &GetClusterStatusResponse,
    model: &str,
    image_count: u64,
) -> Option<String> {
    // The model runs on the shard nodes and on any encoder nodes, which are inference workers that store no data.
    let shard_models = status.nodes.iter().flat_map(|node| &node.models);
    let encoder_models = status.encoder_nodes.iter().flat_map(|node| &node.models);
    let instances: Vec<_> = shard_models
        .chain(encoder_models)
        .filter(|instance| instance.name == model && instance.loaded)
        .collect();
    let throughput: f64 = instances.iter().map(|instance| instance.images_per_second).sum();
    let seconds = image_count as f64 / throughput;
    if !seconds.is_finite() || seconds < 1.0 {
        return None;
    }

    let advice = if seconds < SLOW_BACKFILL_SECONDS {
        ""
    } else if instances.iter().any(|instance| instance.device != "cpu") {
        " The estimate covers only inference on the GPU; decoding the images may take longer."
    } else if model == "siglip2" {
        " To speed this up, add a GPU with `omma encoder`, or use siglip2-160, which is twice as fast."
    } else {
        " To speed this up, add a GPU with `omma encoder`."
    };
    let images = format_count(image_count, "image", "images");
    let time = format_rounded(seconds);

    Some(format!(
        "{images} will take about {time} on idle nodes, starting with the newest.{advice}"
    ))
}

/// Formats a duration in one unit: seconds up to 90 s, minutes up to 90 min, hours up to 48 h, and days above that.
fn format_rounded(seconds: f64) -> String {
    let (unit_seconds, singular, plural) = match seconds {
        ..90.0 => (1.0, "second", "seconds"),
        ..5400.0 => (60.0, "minute", "minutes"),
        ..172_800.0 => (3600.0, "hour", "hours"),
        _ => (86_400.0, "day", "days"),
    };
    format_count((seconds / unit_seconds).round() as u64, singular, plural)
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{EncoderNodeStatus, ModelStatus, NodeStatus};

    use super::*;

    #[test]
    fn the_rates_of_all_nodes_add_up() {
        let models_on = |device: &str, images_per_second| {
            let name = "siglip2".into();
            let device = device.into();
            vec![ModelStatus {
                name,
                device,
                images_per_second,
                loaded: true,
                ..Default::default()
            }]
        };

        let nodes = vec![
            NodeStatus {
                models: models_on("cpu", 2.0),
                ..Default::default()
            };
            2
        ];
        let mut status = GetClusterStatusResponse {
            nodes,
            ..Default::default()
        };
        let message = describe_backfill_time(&status, "siglip2", 1_000_000).unwrap();
        assert!(
            message.starts_with("1,000,000 images will take about 3 days") && message.contains("siglip2-160"),
            "{message}"
        );
        status.encoder_nodes.push(EncoderNodeStatus {
            models: models_on("cuda:0", 276.0),
            ..Default::default()
        });
        assert!(
            describe_backfill_time(&status, "siglip2", 1_000_000)
                .unwrap()
                .contains("about 60 minutes")
        );
        assert_eq!(
            (
                describe_backfill_time(&status, "other", 9),
                describe_backfill_time(&status, "siglip2", 0)
            ),
            (None, None)
        );
    }
}
