//! Lets nodes run models for each other, so that one GPU can serve a whole cluster.
//!
//! A shard node always decodes its images itself. It can then leave the inference to a *remote encoder*, which is any
//! other shard node or an [`encoder_node`]. Each remote encoder runs a [`worker`] that opens a stream to the shard node
//! ([`link`]), and reports its load. The shard node sends each decoded image to the node that will finish first, and
//! reassigns tasks that time out.
//!
//! Because the remote encoder is the gRPC client, a task is sent to it as a `RunTasksResponse`. Each task carries its
//! `Flow`, the tenant and priority under which it waits in the fair queue. The message calls the tenant `client`. An
//! image may be embedded as several *views* (crops), with one task for each.

pub(crate) mod encoder_node;
mod gpu_watchdog;
pub(crate) mod link;
pub(crate) mod worker;

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_encoder::{Flow, InferenceRequest, Load, Speed};
use omma_proto_internal::v1::{EncoderLoad, RunTasksResponse};

/// The maximum time between two load reports of a remote encoder.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

fn load_to_message(load: Load) -> EncoderLoad {
    EncoderLoad {
        latency_micros: (load.speed.latency * 1e6) as u32,
        interval_micros: (load.speed.seconds_per_image * 1e6) as u32,
        queue_length: load.queue_length as u32,
    }
}

fn load_from_message(message: EncoderLoad) -> Load {
    let seconds = |micros: u32| f64::from(micros.max(1)) / 1e6;
    Load {
        speed: Speed {
            latency: seconds(message.latency_micros),
            seconds_per_image: seconds(message.interval_micros),
        },
        queue_length: message.queue_length as usize,
    }
}

/// Converts an inference task into a message. The caller sets the task ID.
fn task_to_message(inference: InferenceRequest, vector_space_id: String) -> RunTasksResponse {
    let InferenceRequest {
        pixels,
        flow: Flow {
            tenant: client,
            is_urgent: urgent,
        },
        is_background: background,
        is_last_view,
        deadline,
    } = inference;
    let timeout_millis = u32::try_from(deadline.remaining().as_millis()).unwrap_or(u32::MAX);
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

fn task_from_message(task: RunTasksResponse) -> InferenceRequest {
    let RunTasksResponse {
        pixels,
        client,
        background,
        urgent,
        timeout_millis,
        is_last_view,
        ..
    } = task;
    let deadline = Deadline::after(Duration::from_millis(timeout_millis.into()));
    InferenceRequest {
        pixels,
        flow: Flow {
            tenant: client,
            is_urgent: urgent,
        },
        is_background: background,
        is_last_view,
        deadline,
    }
}
