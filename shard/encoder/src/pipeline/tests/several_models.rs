// A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use super::*;

#[tokio::test]
async fn each_model_gets_its_own_input_and_results_keep_the_model_order() {
    let pipeline = pipeline(config(), vec![Box::new(Mean::default())]);
    let other = model(
        &pipeline,
        vec![Box::new(Mean {
            factor: Some(0.01),
            ..Mean::default()
        })],
    );
    let first = &pipeline.model.queue;
    let second = &other.queue;
    for (models, means) in [
        (vec![first, second], vec![100.0, 1.0]),
        (vec![second, first], vec![1.0, 100.0]),
        (vec![], vec![]),
    ] {
        let models: Vec<_> = models.into_iter().cloned().collect();
        let spec = standard_spec(models.len(), true);
        let encoded = pipeline
            .pipeline
            .encode(image(50), models, Flow::DEFAULT, soon(), spec)
            .await
            .unwrap();
        assert_eq!(
            encoded
                .embeddings
                .iter()
                .map(|vector| (vector.whole_image[0] / vector.whole_image[1]).round())
                .collect::<Vec<f32>>(),
            means
        );
        assert!(!encoded.thumbnail.is_empty() && !encoded.colors.is_empty());
    }
    assert_eq!(
        (
            pipeline.model.counters().images,
            other.counters().images,
            pipeline.counters().images
        ),
        (2, 2, 4)
    );
}

#[tokio::test]
async fn images_for_a_fast_model_overtake_images_for_a_slow_one() {
    for device in [Device::Cpu, Device::Cuda(0)] {
        let config = EncoderConfig {
            device,
            max_batch: 1,
            ..config()
        };
        let pipeline = pipeline(config, vec![Box::new(Mean::default())]);
        let (release, blocker) = mpsc::channel();
        let slow = model(&pipeline, vec![Box::new(Blocked(blocker))]);
        slow.queue
            .wait_estimate
            .record_inference(Flow::DEFAULT, Duration::from_secs(8 * 3600));
        let mut writes = JoinSet::new();
        // Use more clients than decode threads. The first client also sends the queries.
        for client in (0..40).map(|n| n % 5) {
            let pipeline = pipeline.clone();
            let both = vec![pipeline.model.queue.clone(), slow.queue.clone()];
            let flow = Flow {
                tenant: client,
                is_urgent: false,
            };
            writes.spawn(async move {
                pipeline
                    .pipeline
                    .encode(image(1), both, flow, soon(), standard_spec(2, false))
                    .await
            });
        }
        while pipeline.occupancy().0 < 40 || pipeline.model.counters().images < 5 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let query = Flow {
            tenant: 0,
            is_urgent: true,
        };
        // The queries only wait for each other, so the fast model can meet their deadlines.
        futures::future::try_join_all((0..20).map(|_| pipeline.encode(image(2), query, soon())))
            .await
            .unwrap();
        assert!(
            pipeline.estimate_backlog_time(Flow::DEFAULT) > Duration::from_secs(3600)
                && pipeline.estimate_backlog_time(query).is_zero()
        );
        assert!(pipeline.undecoded() >= 20 && writes.try_join_next().is_none());
        drop(release);
        assert!(writes.join_all().await.iter().all(Result::is_ok));
    }
}

/// Reports the niceness of its thread.
#[cfg(target_os = "linux")]
struct Niceness(mpsc::Sender<i32>);

#[cfg(target_os = "linux")]
impl Infer for Niceness {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        // Measure on a child thread, because ONNX Runtime starts its own threads.
        self.0.send(
            std::thread::spawn(|| rustix::process::getpriority_process(None))
                .join()
                .unwrap()?,
        )?;
        Ok(vec![vec![1.0, 1.0]; images.len()])
    }
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn only_jobs_run_at_a_lower_priority_and_sessions_are_dropped_with_their_model() {
    let default_niceness = rustix::process::getpriority_process(None).unwrap();
    for (workload, niceness) in [
        (Workload::Requests, default_niceness),
        (
            Workload::Jobs,
            (default_niceness + omma_server::os::JOB_NICENESS).min(19),
        ),
    ] {
        let pipeline = Pipeline::start(config(), workload, Arc::new(Budget::new(1 << 20))).unwrap();
        let (report, reports) = mpsc::channel();
        let model = model(&pipeline, vec![Box::new(Niceness(report))]);
        pipeline
            .encode(
                image(1),
                vec![model.queue.clone()],
                Flow::DEFAULT,
                soon(),
                standard_spec(1, false),
            )
            .await
            .unwrap();
        assert_eq!(reports.recv().unwrap(), niceness);
        drop(model);
        assert_eq!(
            reports.recv_timeout(Duration::from_secs(20)),
            Err(mpsc::RecvTimeoutError::Disconnected)
        );
    }
}
