//! Says beforehand how long a model will take for the images of a collection.

use omma_client::proto::GetClusterStatusResponse;

use crate::text::count;

/// From so many seconds on, faster ways are worth a word.
const LONG: f64 = 3600.0;

/// A sentence, unless it takes no time or no rate is known.
pub(super) fn sentence(status: &GetClusterStatusResponse, model: &str, images: u64) -> Option<String> {
    let of_shard_nodes = status.nodes.iter().flat_map(|node| &node.models);
    let all = of_shard_nodes.chain(status.encoder_nodes.iter().flat_map(|node| &node.models));
    let own = all.filter(|own| own.name == model && own.loaded);
    let rate = own.clone().map(|own| own.images_per_second).sum::<f64>();
    let seconds = Some(images as f64 / rate).filter(|seconds| seconds.is_finite() && *seconds >= 1.0)?;
    let advice = match own.clone().all(|own| own.device == "cpu") {
        _ if seconds < LONG => "",
        true if model == "siglip2" => " `omma encoder` lends the cluster a GPU, and siglip2-160 takes half the time.",
        true => " `omma encoder` lends the cluster a GPU.",
        false => " With a GPU, decoding may take longer than that.",
    };
    let images = count(images, "image", "images");
    let time = roughly(seconds);
    Some(format!(
        "{images} will take about {time} on idle nodes; the newest come first.{advice}"
    ))
}

fn roughly(seconds: f64) -> String {
    let (unit, one, many) = match seconds {
        ..90.0 => (1.0, "second", "seconds"),
        ..5400.0 => (60.0, "minute", "minutes"),
        ..172_800.0 => (3600.0, "hour", "hours"),
        _ => (86_400.0, "day", "days"),
    };
    count((seconds / unit).round() as u64, one, many)
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{EncoderNodeStatus, ModelStatus, NodeStatus};

    use super::*;

    #[test]
    fn the_rates_of_all_nodes_add_up() {
        let on = |device: &str, images_per_second| {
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
                models: on("cpu", 2.0),
                ..Default::default()
            };
            2
        ];
        let mut status = GetClusterStatusResponse {
            nodes,
            ..Default::default()
        };
        let slow = sentence(&status, "siglip2", 1_000_000).unwrap();
        assert!(
            slow.starts_with("1,000,000 images will take about 3 days") && slow.contains("siglip2-160"),
            "{slow}"
        );
        status.encoder_nodes.push(EncoderNodeStatus {
            models: on("cuda:0", 276.0),
            ..Default::default()
        });
        assert!(
            sentence(&status, "siglip2", 1_000_000)
                .unwrap()
                .contains("about 60 minutes")
        );
        assert_eq!(
            (sentence(&status, "other", 9), sentence(&status, "siglip2", 0)),
            (None, None)
        );
    }
}
