//! Tests that callers get the correct embedding, however a remote encoder behaves.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::{Load, OffloadedTask, RemoteEncoderHandle, Speed};

const TIMEOUT: Duration = Duration::from_secs(60);

fn add_remote_encoder(
    pipeline: &TestPipeline,
    latency: f64,
) -> (RemoteEncoderHandle, UnboundedReceiver<OffloadedTask>) {
    let (send, tasks) = unbounded_channel();
    let load = Load {
        speed: Speed {
            latency,
            seconds_per_image: latency / 32.0,
        },
        queue_length: 0,
    };
    (
        RemoteEncoderHandle::new(&pipeline.model.queue, load, Box::new(move |task| drop(send.send(task)))),
        tasks,
    )
}

fn start() -> Arc<TestPipeline> {
    pipeline(
        config(),
        vec![Box::new(Mean {
            pause: Duration::from_millis(50),
            ..Mean::default()
        })],
    )
}

fn encode(pipeline: &Arc<TestPipeline>, time: Duration) -> tokio::task::JoinHandle<Vec<f32>> {
    let pipeline = Arc::clone(pipeline);
    let mut png = Cursor::new(Vec::new());
    RgbImage::new(8, 8).write_to(&mut png, ImageFormat::Png).unwrap();
    tokio::spawn(async move {
        let encoded = pipeline
            .encode(png.into_inner().into(), Flow::DEFAULT, Deadline::after(time))
            .await;
        encoded.unwrap().embeddings.remove(0).whole_image
    })
}

#[tokio::test]
async fn the_fastest_remote_encoder_is_used_and_the_next_takes_over_on_failure() {
    let pipeline = start();
    let (_slow, mut slow_tasks) = add_remote_encoder(&pipeline, 0.002);
    let (_fast, mut fast_tasks) = add_remote_encoder(&pipeline, 0.001);
    let request = encode(&pipeline, TIMEOUT);
    drop(fast_tasks.recv().await);
    let task = slow_tasks.recv().await.unwrap();
    assert_eq!(task.request.pixels.len(), 8 * 8 * 3);
    task.finish(vec![2.0, 0.0], Duration::ZERO, 0);
    assert_eq!(
        (request.await.unwrap(), pipeline.counters().images),
        (vec![1.0, 0.0], 0)
    );
}

#[tokio::test]
async fn tasks_run_locally_if_a_remote_encoder_rejects_corrupts_or_stalls_them() {
    fn stall(task: OffloadedTask) {
        let mut task = Some(task);
        while let Some(waiting) = task {
            std::thread::sleep(Duration::from_millis(10));
            task = waiting.check_timeout();
        }
    }
    let faults: [fn(OffloadedTask); 5] = [
        OffloadedTask::run_locally,
        drop,
        stall,
        |task| task.finish(vec![f32::NAN, 1.0], Duration::ZERO, 0),
        |task| task.finish(vec![1.0; 3], Duration::MAX, usize::MAX),
    ];
    let expected = encode(&start(), TIMEOUT).await.unwrap();
    for fault in faults {
        let pipeline = start();
        let (_remote, mut tasks) = add_remote_encoder(&pipeline, 0.001);
        let request = encode(&pipeline, TIMEOUT);
        fault(tasks.recv().await.unwrap());
        assert_eq!(request.await.unwrap(), expected);
        assert!(tasks.is_empty());
    }
}

#[tokio::test]
async fn a_rejected_task_does_not_disable_the_remote_encoder() {
    let pipeline = start();
    let (remote, mut tasks) = add_remote_encoder(&pipeline, 0.001);
    for _ in 0..3 {
        remote.record_load(Load::default());
        let request = encode(&pipeline, TIMEOUT);
        tokio::time::timeout(TIMEOUT, tasks.recv())
            .await
            .unwrap()
            .unwrap()
            .run_locally();
        request.await.unwrap();
    }
}
