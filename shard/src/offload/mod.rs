//! Nodes run models for each other, so that one GPU serves a whole cluster.
//!
//! A shard node decodes its pictures itself. Every other shard node, and every [`encoder_node`], is a [`helper`] that keeps a [`link`]
//! to it and reports its load. The encoder sends each picture's pixels to whoever will finish first, and takes back what is not answered.

pub(crate) mod encoder_node;
pub(crate) mod helper;
pub(crate) mod link;

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_encoder::{Flow, Inference, Load, Speed};
use omma_proto::internal::v1::{EncoderLoad, RunTasksResponse};

/// A helper reports at least so often.
const HEARTBEAT: Duration = Duration::from_secs(1);

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

fn load_message(Load { speed, ahead }: Load) -> EncoderLoad {
    let [latency_micros, interval_micros] = [speed.latency, speed.interval].map(|seconds| (seconds * 1e6) as u32);
    EncoderLoad {
        latency_micros,
        interval_micros,
        ahead: ahead as u32,
    }
}

fn load_of(
    EncoderLoad {
        latency_micros,
        interval_micros,
        ahead,
    }: EncoderLoad,
) -> Load {
    let [latency, interval] = [latency_micros, interval_micros].map(|micros| f64::from(micros.max(1)) / 1e6);
    Load {
        speed: Speed { latency, interval },
        ahead: ahead as usize,
    }
}

/// Without its id.
fn task_message(inference: Inference, vector_space_id: String) -> RunTasksResponse {
    let Inference {
        pixels,
        flow: Flow { client, urgent },
        is_of_job: background,
        is_last_view,
        deadline,
    } = inference;
    let timeout_millis = u32::try_from(deadline.left().as_millis()).unwrap_or(u32::MAX);
    RunTasksResponse {
        task_id: 0,
        vector_space_id,
        pixels,
        client,
        background,
        urgent,
        timeout_millis,
        is_last_view,
    }
}

fn inference_of(task: RunTasksResponse) -> Inference {
    let RunTasksResponse {
        pixels,
        client,
        background: is_of_job,
        urgent,
        timeout_millis,
        is_last_view,
        ..
    } = task;
    let deadline = Deadline::after(Duration::from_millis(timeout_millis.into()));
    Inference {
        pixels,
        flow: Flow { client, urgent },
        is_of_job,
        is_last_view,
        deadline,
    }
}
