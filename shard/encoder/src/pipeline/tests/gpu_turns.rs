//! Tests how the workers of a GPU form their batches.

use super::*;

/// Reports the size of each batch, and then blocks until the sender of `release` is dropped.
#[derive(Clone)]
struct BusyGpu {
    sizes: tokio::sync::mpsc::UnboundedSender<usize>,
    release: Arc<Mutex<mpsc::Receiver<()>>>,
}

impl Infer for BusyGpu {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        self.sizes.send(images.len())?;
        let _ = self.release.lock().recv();
        Mean::default().run(images)
    }
}

#[tokio::test]
async fn a_batch_fills_up_while_the_gpu_is_busy() {
    let (sizes, mut batches) = tokio::sync::mpsc::unbounded_channel();
    let (busy, release) = mpsc::channel();
    let gpu = BusyGpu {
        sizes,
        release: Arc::new(Mutex::new(release)),
    };
    let pipeline = Pipeline::start(config(), Workload::Requests, Arc::new(Budget::new(1 << 20))).unwrap();
    let setup = ModelSetup {
        gpu_turn: Some(Arc::default()),
        ..setup(&pipeline, 2)
    };
    let model = Workers::start(&pipeline, setup, vec![Box::new(gpu.clone()), Box::new(gpu)]).unwrap();
    let pipeline = Arc::new(TestPipeline { pipeline, model });
    let mut requests = JoinSet::new();
    let mut submit = || {
        let pipeline = Arc::clone(&pipeline);
        requests.spawn(async move { pipeline.encode(image(1), Flow::DEFAULT, soon()).await });
    };

    submit();
    assert_eq!(batches.recv().await, Some(1));
    // The images arrive one by one, and further apart than an idle GPU would wait for them.
    for unfinished in 2..=5 {
        submit();
        let deadline = soon();
        loop {
            tokio::time::sleep(Duration::from_millis(5)).await;
            if pipeline.model.queue.local_load().queue_length == unfinished {
                break;
            }
            assert!(!deadline.has_passed(), "the image was not decoded");
        }
    }

    drop(busy);
    assert_eq!(batches.recv().await, Some(4));
    assert!(requests.join_all().await.iter().all(Result::is_ok));
}
