use futures::FutureExt;
use futures::future::try_join_all;

use super::*;

const FLOOD: Flow = Flow {
    client: 1,
    urgent: true,
};
const POLITE: Flow = Flow {
    client: 2,
    urgent: true,
};

/// A pipeline in which no picture of [`FLOOD`] begins until the turn is dropped.
fn stalled(config: EncoderConfig) -> (Arc<WithModel>, picture::Turn) {
    let pipeline = pipeline(
        EncoderConfig {
            decode_threads: 1,
            ..config
        },
        vec![Box::new(Mean::default())],
    );
    let turn = picture::Turn::hold(
        &pipeline.shared,
        Lane {
            flow: FLOOD,
            models: pipeline.model.queue.lane,
        },
    );
    (pipeline, turn)
}

/// A call that has been admitted.
fn waiting<F: Future>(call: F) -> std::pin::Pin<Box<F>> {
    let mut call = Box::pin(call);
    assert!(call.as_mut().now_or_never().is_none());
    call
}

#[tokio::test]
async fn a_tenant_with_its_share_of_the_pictures_or_of_their_bytes_holds_up_no_other() {
    for (config, flag) in [
        (EncoderConfig { queue: 16, ..config() }, "--max-encoder-queue"),
        (
            EncoderConfig {
                waiting_bytes: 16 * picture(1).len(),
                ..config()
            },
            "--memory-limit-mib",
        ),
    ] {
        let (pipeline, turn) = stalled(config);
        let encode = |flow| pipeline.encode(picture(1), flow, soon());
        let mut flood: Vec<_> = (0..9).map(|_| waiting(encode(FLOOD))).collect();
        let refused = encode(FLOOD).await.unwrap_err();
        assert!(
            refused.reason == Reason::Overloaded && refused.message.contains(flag),
            "{refused}"
        );
        // A caller that has gone frees its place at once.
        flood.truncate(8);
        flood.push(waiting(encode(FLOOD)));
        encode(POLITE).await.unwrap();
        drop(turn);
        try_join_all(flood).await.unwrap();
        encode(FLOOD).await.unwrap();
    }
}

#[tokio::test]
async fn a_query_is_only_refused_if_it_cannot_meet_its_deadline() {
    let (pipeline, turn) = stalled(config());
    (0..99).for_each(|_| {
        pipeline
            .model
            .queue
            .wait_estimate
            .inferred(FLOOD, Duration::from_secs(20))
    });
    let encode = |flow, seconds| pipeline.encode(picture(1), flow, Deadline::after(Duration::from_secs(seconds)));
    let mut calls: Vec<_> = (0..4).map(|_| waiting(encode(FLOOD, 130))).collect();
    let refused = encode(FLOOD, 130).await.unwrap_err();
    assert!(
        refused.reason == Reason::Overloaded && refused.message.contains("would wait 80.0s"),
        "{refused}"
    );
    // One has time to wait, one goes first, and writes always wait.
    calls.extend(
        [
            encode(FLOOD, 200),
            encode(FLOOD, 50),
            encode(Flow { urgent: false, ..FLOOD }, 100),
        ]
        .map(waiting),
    );
    try_join_all((0..9).map(|_| encode(POLITE, 100))).await.unwrap();
    drop(turn);
    try_join_all(calls).await.unwrap();
}

#[tokio::test]
async fn a_model_takes_a_tenants_picture_before_the_decoded_ones_of_another() {
    let (release, held) = mpsc::channel();
    let pipeline = pipeline(
        EncoderConfig {
            max_batch: 1,
            ..config()
        },
        vec![Box::new(Blocked(held))],
    );
    let own = &pipeline.model.queue;
    // Each further model makes a lane, whose first picture always finds room at the first model.
    let others: Vec<_> = (0..4)
        .map(|_| model(&pipeline, 1.0, vec![Box::new(Mean::default())]))
        .collect();
    let encode = |other: &Workers| {
        pipeline.pipeline.encode(
            picture(1),
            vec![own.clone(), other.queue.clone()],
            FLOOD,
            soon(),
            published(2, false),
        )
    };
    let decoded = async |count| {
        while pipeline.waiting_bytes.occupancy().0 > 0 || own.waiting.sum(|_, length| length) != count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let _flood: Vec<_> = others.iter().map(encode).map(waiting).collect();
    decoded(3).await;
    let polite = waiting(pipeline.encode(picture(2), POLITE, soon()));
    decoded(4).await;
    (0..2).for_each(|_| release.send(()).unwrap());
    polite.await.unwrap();
}

#[tokio::test]
async fn jobs_wait_for_the_cores_of_jobs_and_requests_do_not() {
    let [jobs, requests] = [Purpose::Jobs, Purpose::Requests]
        .map(|purpose| Pipeline::start(config(), purpose, Arc::new(Budget::new(1 << 20))).unwrap());
    let decode = async |pipeline: &Pipeline| {
        pipeline
            .encode(picture(1), vec![], Flow::COMMON, soon(), published(0, true))
            .await
    };
    let all = job_share::take_cores(9, crate::cores(), soon()).unwrap();
    let mut job = waiting(decode(&jobs));
    try_join_all((0..20).map(|_| decode(&requests))).await.unwrap();
    assert!(job.as_mut().now_or_never().is_none());
    drop(all);
    job.await.unwrap();
}
