// A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use futures::FutureExt;
use futures::future::try_join_all;
use omma_common::cpu::core_count;

use super::*;

const FLOOD: Flow = Flow {
    tenant: 1,
    is_urgent: true,
};
const OTHER_TENANT: Flow = Flow {
    tenant: 2,
    is_urgent: true,
};

/// Returns a pipeline that starts no image of [`FLOOD`] until the permit is dropped.
fn stalled(config: EncoderConfig) -> (Arc<TestPipeline>, task::TenantPermit) {
    let pipeline = pipeline(
        EncoderConfig {
            decode_threads: 1,
            ..config
        },
        vec![Box::new(Mean::default())],
    );
    let permit = task::TenantPermit::hold(
        &pipeline.shared,
        Lane {
            flow: FLOOD,
            model_set_id: pipeline.model.queue.id,
        },
    );
    (pipeline, permit)
}

/// Polls a request once, so that it is admitted, and asserts that it is still pending.
fn enqueue<F: Future>(request: F) -> std::pin::Pin<Box<F>> {
    let mut request = Box::pin(request);
    assert!(request.as_mut().now_or_never().is_none());
    request
}

#[tokio::test]
async fn a_tenant_at_its_image_or_byte_limit_does_not_block_others() {
    for (config, flag) in [
        (
            EncoderConfig {
                max_queued_images: 16,
                ..config()
            },
            "--max-encoder-queue",
        ),
        (
            EncoderConfig {
                max_queued_bytes: 16 * image(1).len(),
                ..config()
            },
            "--memory-limit-mib",
        ),
    ] {
        let (pipeline, permit) = stalled(config);
        let encode = |flow| pipeline.encode(image(1), flow, soon());
        let mut flood: Vec<_> = (0..9).map(|_| enqueue(encode(FLOOD))).collect();
        let error = encode(FLOOD).await.unwrap_err();
        assert!(
            error.reason == Reason::Overloaded && error.message.contains(flag),
            "{error}"
        );
        // A cancelled request frees its reservation immediately.
        flood.truncate(8);
        flood.push(enqueue(encode(FLOOD)));
        encode(OTHER_TENANT).await.unwrap();
        drop(permit);
        try_join_all(flood).await.unwrap();
        encode(FLOOD).await.unwrap();
    }
}

#[tokio::test]
async fn a_query_is_only_rejected_if_it_cannot_meet_its_deadline() {
    let (pipeline, permit) = stalled(config());
    for _ in 0..99 {
        pipeline
            .model
            .queue
            .wait_estimate
            .record_inference(FLOOD, Duration::from_secs(20));
    }
    let encode = |flow, seconds| pipeline.encode(image(1), flow, Deadline::after(Duration::from_secs(seconds)));
    let mut requests: Vec<_> = (0..4).map(|_| enqueue(encode(FLOOD, 160))).collect();
    let error = encode(FLOOD, 160).await.unwrap_err();
    assert!(
        error.reason == Reason::Overloaded && error.message.contains("would wait 80.0s"),
        "{error}"
    );
    // The first query has time to wait, the second moves to the front, and writes are always queued.
    requests.extend(
        [
            encode(FLOOD, 200),
            encode(FLOOD, 50),
            encode(
                Flow {
                    is_urgent: false,
                    ..FLOOD
                },
                100,
            ),
        ]
        .map(enqueue),
    );
    try_join_all((0..9).map(|_| encode(OTHER_TENANT, 100))).await.unwrap();
    drop(permit);
    try_join_all(requests).await.unwrap();
}

#[tokio::test]
async fn an_image_overtakes_the_decoded_backlog_of_another_tenant() {
    let (release, blocker) = mpsc::channel();
    let pipeline = pipeline(
        EncoderConfig {
            max_batch: 1,
            ..config()
        },
        vec![Box::new(Blocked(blocker))],
    );
    let first_model = &pipeline.model.queue;
    // Each additional model creates a lane, and the first image of a lane is always decoded.
    let others: Vec<_> = (0..4)
        .map(|_| model(&pipeline, vec![Box::new(Mean::default())]))
        .collect();
    let encode = |other: &Workers| {
        pipeline.pipeline.encode(
            image(1),
            vec![first_model.clone(), other.queue.clone()],
            FLOOD,
            soon(),
            standard_spec(2, false),
        )
    };
    let wait_until_decoded = async |count| {
        while pipeline.byte_capacity.used() > 0 || first_model.waiting.sum_over_lanes(|_, length| length) != count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let _flood: Vec<_> = others.iter().map(encode).map(enqueue).collect();
    wait_until_decoded(3).await;
    let other_tenant = enqueue(pipeline.encode(image(2), OTHER_TENANT, soon()));
    wait_until_decoded(4).await;
    for _ in 0..2 {
        release.send(()).unwrap();
    }
    other_tenant.await.unwrap();
}

#[tokio::test]
async fn only_jobs_wait_for_the_core_budget() {
    let config = config();
    let [jobs, requests] = [Workload::Jobs, Workload::Requests]
        .map(|workload| Pipeline::start(config.clone(), workload, Arc::new(Budget::new(1 << 20))).unwrap());
    let decode = async |pipeline: &Pipeline| {
        pipeline
            .encode(image(1), vec![], Flow::DEFAULT, soon(), standard_spec(0, true))
            .await
    };
    let all_cores = config.background.acquire_job_cores(9, core_count(), soon()).unwrap();
    let mut job = enqueue(decode(&jobs));
    try_join_all((0..20).map(|_| decode(&requests))).await.unwrap();
    assert!(job.as_mut().now_or_never().is_none());
    drop(all_cores);
    job.await.unwrap();
}
