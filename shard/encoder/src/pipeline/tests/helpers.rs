//! Whatever a helper does with a picture, its caller gets the right embedding.

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::{Helper, Load, Loan, Speed};

const PATIENCE: Duration = Duration::from_secs(60);

fn add_helper(pipeline: &WithModel, latency: f64) -> (Helper, UnboundedReceiver<Loan>) {
    let (send, loans) = unbounded_channel();
    let load = Load {
        speed: Speed {
            latency,
            interval: latency / 32.0,
        },
        ahead: 0,
    };
    (
        Helper::new(&pipeline.model.queue, load, Box::new(move |loan| drop(send.send(loan)))),
        loans,
    )
}

fn start() -> Arc<WithModel> {
    pipeline(
        config(),
        vec![Box::new(Mean {
            pause: Duration::from_millis(50),
            ..Mean::default()
        })],
    )
}

fn encode(pipeline: &Arc<WithModel>, time: Duration) -> tokio::task::JoinHandle<Vec<f32>> {
    let pipeline = Arc::clone(pipeline);
    let mut png = Cursor::new(Vec::new());
    RgbImage::new(8, 8).write_to(&mut png, ImageFormat::Png).unwrap();
    tokio::spawn(async move {
        let encoded = pipeline
            .encode(png.into_inner().into(), Flow::COMMON, Deadline::after(time))
            .await;
        encoded.unwrap().embeddings.remove(0).whole
    })
}

#[tokio::test]
async fn the_quickest_helper_gets_the_pixels_and_the_next_one_takes_over() {
    let pipeline = start();
    let (_slow, mut of_slow) = add_helper(&pipeline, 0.002);
    let (_quick, mut of_quick) = add_helper(&pipeline, 0.001);
    let answer = encode(&pipeline, PATIENCE);
    drop(of_quick.recv().await);
    let loan = of_slow.recv().await.unwrap();
    assert_eq!(loan.inference.pixels.len(), 8 * 8 * 3);
    loan.finish(vec![2.0, 0.0], Duration::ZERO, 0);
    assert_eq!((answer.await.unwrap(), pipeline.counters().images), (vec![1.0, 0.0], 0));
}

#[tokio::test]
async fn this_node_runs_what_a_helper_refuses_spoils_or_sits_on() {
    fn sit_on(loan: Loan) {
        let mut loan = Some(loan);
        while let Some(waiting) = loan {
            std::thread::sleep(Duration::from_millis(10));
            loan = waiting.unless_overdue();
        }
    }
    let faults: [fn(Loan); 5] = [
        Loan::take_back,
        drop,
        sit_on,
        |loan| loan.finish(vec![f32::NAN, 1.0], Duration::ZERO, 0),
        |loan| loan.finish(vec![1.0; 3], Duration::MAX, usize::MAX),
    ];
    let right = encode(&start(), PATIENCE).await.unwrap();
    for fault in faults {
        let pipeline = start();
        let (_helper, mut loans) = add_helper(&pipeline, 0.001);
        let answer = encode(&pipeline, PATIENCE);
        fault(loans.recv().await.unwrap());
        assert_eq!(answer.await.unwrap(), right);
        assert!(loans.is_empty());
    }
}

#[tokio::test]
async fn a_refused_picture_does_not_cost_other_tenants_the_helper() {
    let pipeline = start();
    let (helper, mut loans) = add_helper(&pipeline, 0.001);
    for _ in 0..3 {
        helper.report(Load::default());
        let answer = encode(&pipeline, PATIENCE);
        tokio::time::timeout(PATIENCE, loans.recv())
            .await
            .unwrap()
            .unwrap()
            .take_back();
        answer.await.unwrap();
    }
}
