//! Simulates GPUs, with faults of each kind.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::*;

const SHAPE: [usize; 3] = [3, 8, 8];
const EACH: usize = 3 * 8 * 8;
const BATCH: usize = 32;

/// Its embedding of a picture is the picture. Clones share their state.
#[derive(Clone, Default)]
struct Fake(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Larger batches fail.
    memory: Option<usize>,
    /// What it does to its answers.
    damage: Option<fn(&mut Vec<Vec<f32>>)>,
    batches: Vec<usize>,
}

impl Infer for Fake {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let mut state = self.0.lock();
        state.batches.push(batch);
        if state.memory.is_some_and(|most| batch > most) {
            return Err("out of memory".into());
        }
        let mut embeddings = Vec::from_iter(pictures.chunks(EACH).map(<[f32]>::to_vec));
        state.damage.inspect(|damage| damage(&mut embeddings));
        Ok(embeddings)
    }
}

fn fake(memory: Option<usize>, damage: Option<fn(&mut Vec<Vec<f32>>)>) -> Fake {
    Fake(Arc::new(Mutex::new(State {
        memory,
        damage,
        batches: Vec::new(),
    })))
}

/// Tests a GPU that has these sessions for 16 and 32 bits.
fn test(half: Option<&Fake>, float: Option<&Fake>) -> Result<GpuTest, String> {
    let open = |device, precision| -> Result<Box<dyn Infer>, Problem> {
        let on_gpu = if precision == Some(Precision::Float16) {
            half
        } else {
            float
        };
        Ok(Box::new(if device == Device::Cpu {
            Fake::default()
        } else {
            on_gpu.ok_or("no driver")?.clone()
        }))
    };
    let candidate = Candidate {
        open: &open,
        precisions: precisions(true, None).unwrap(),
        shape: SHAPE,
        max_batch: BATCH,
    };
    candidate
        .open_on(Device::Cuda(0))
        .map(|(_, test)| test)
        .map_err(|problem| problem.to_string())
}

#[test]
fn a_gpu_passes_only_with_the_embeddings_of_the_cpu() {
    let good = test(Some(&Fake::default()), None).unwrap();
    assert!(
        good.precision == Some(Precision::Float16) && good.batch == BATCH && good.agreement > 0.9999,
        "{good:?}"
    );
    for (gpu, says) in [
        (None, "no driver"),
        (Some(fake(Some(0), None)), "a batch of 1 has failed: out of memory"),
        (
            Some(fake(None, Some(|all| all[0][0] = f32::NAN))),
            "not those of the CPU",
        ),
        (Some(fake(None, Some(|all| all.reverse()))), "not those of the CPU"),
        (
            Some(fake(
                None,
                Some(|all| all.iter_mut().skip(BATCH - 1).for_each(|last| last.reverse())),
            )),
            "not those",
        ),
        (Some(fake(None, Some(|all| all.truncate(1)))), "lacks pictures"),
    ] {
        let problem = test(gpu.as_ref(), gpu.as_ref()).unwrap_err();
        assert!(problem.contains(says), "{problem}");
    }
    assert!(
        precisions(true, Some(Precision::Int8))
            .unwrap_err()
            .to_string()
            .contains("--model-precision")
    );
}

#[test]
fn a_weaker_gpu_gets_more_bits_or_smaller_batches() {
    let overflows = fake(None, Some(|all| all[0].fill(f32::INFINITY)));
    let passed = test(Some(&overflows), Some(&fake(Some(20), None))).unwrap();
    assert_eq!((passed.precision, passed.batch), (Some(Precision::Float), 16));
}

/// Checks that each picture of a batch gets its own embedding. Returns the batches that the GPU and the CPU have seen.
fn run(guard: &mut Guard, devices: [&Fake; 2], count: usize) -> [Vec<usize>; 2] {
    let pictures = Vec::from_iter((0..count).flat_map(|number| sample(SHAPE, number)));
    assert!(guard.run(&pictures, count).unwrap().concat() == pictures);
    devices.map(|device| std::mem::take(&mut device.0.lock().batches))
}

fn guarded() -> (Guard, Fake, Fake) {
    let gpu = Fake::default();
    let cpu = Fake::default();
    let shared = SharedGpu::new(Default::default(), Box::new(gpu.clone()), BATCH, BATCH);
    (
        Guard {
            gpu: shared,
            cpu: Box::new(cpu.clone()),
        },
        gpu,
        cpu,
    )
}

#[test]
fn a_gpu_sees_four_sizes_of_batches() {
    let (mut guard, gpu, cpu) = guarded();
    let seen = Vec::from_iter((1..=BATCH).map(|count| run(&mut guard, [&gpu, &cpu], count)));
    assert!(
        seen.iter()
            .all(|[on_gpu, on_cpu]| on_gpu.len() == 1 && on_cpu.is_empty())
    );
    assert_eq!(
        BTreeSet::from_iter(seen.iter().map(|[on_gpu, _]| on_gpu[0])),
        [1, 4, 16, 32].into()
    );
}

#[test]
fn no_picture_is_lost_when_a_gpu_fails_and_it_is_used_again_when_it_works() {
    let (mut guard, gpu, cpu) = guarded();
    gpu.0.lock().memory = Some(5);
    assert_eq!(run(&mut guard, [&gpu, &cpu], 9), [vec![16, 4, 4, 1], vec![]]);
    gpu.0.lock().memory = Some(0);
    assert_eq!(run(&mut guard, [&gpu, &cpu], 3), [vec![4, 1], vec![1; 3]]);
    gpu.0.lock().memory = None;
    assert!(
        run(&mut guard, [&gpu, &cpu], 2) == [vec![], vec![1; 2]] && guard.gpu.failure().unwrap() == "out of memory"
    );
    guard.gpu.retry_now();
    assert!(run(&mut guard, [&gpu, &cpu], 2) == [vec![4], vec![]] && guard.gpu.failure().is_none());
    assert_eq!(run(&mut guard, [&gpu, &cpu], 20), [vec![32], vec![]]);
}

#[test]
fn a_picture_that_overflows_goes_to_the_cpu() {
    let (mut guard, gpu, cpu) = guarded();
    gpu.0.lock().damage = Some(|all| all[1][7] = f32::INFINITY);
    assert!(run(&mut guard, [&gpu, &cpu], 4) == [vec![4], vec![1]] && guard.gpu.failure().is_none());
}

#[test]
fn a_gpu_that_gives_no_finite_embedding_has_failed() {
    let (mut guard, gpu, cpu) = guarded();
    gpu.0.lock().damage = Some(|all| all.iter_mut().for_each(|one| one.fill(f32::NAN)));
    assert_eq!(run(&mut guard, [&gpu, &cpu], BATCH), [vec![BATCH], vec![1; BATCH]]);
    assert!(run(&mut guard, [&gpu, &cpu], 1) == [vec![], vec![1]] && guard.gpu.failure().is_some());
}

#[test]
fn errors_lose_their_places_in_the_source() {
    let whole =
        "/src/info.cc:60 Parse : FAIL : CUDA failure 35: CUDA driver version is insufficient ; GPU=-1 ; line=67 \n";
    assert_eq!(
        gist(&whole.into()),
        "CUDA failure 35: CUDA driver version is insufficient"
    );
}

#[test]
fn the_cpu_takes_over_while_a_batch_hangs() {
    /// Says that it runs, and waits until the sender is dropped.
    struct Stuck(std::sync::mpsc::Sender<()>, std::sync::mpsc::Receiver<()>);
    struct Constant;

    impl Infer for Stuck {
        fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
            let _ = (self.0.send(()), self.1.recv());
            Constant.run(pictures, batch)
        }
    }

    impl Infer for Constant {
        fn run(&mut self, _: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
            Ok(vec![vec![1.0]; batch])
        }
    }

    let (runs, has_begun) = std::sync::mpsc::channel();
    let (release, released) = std::sync::mpsc::channel();
    let gpu = SharedGpu::new(Default::default(), Box::new(Stuck(runs, released)), 1, 1);
    let [mut first, mut second] = [(); 2].map(|()| Guard {
        gpu: gpu.clone(),
        cpu: Box::new(Constant),
    });
    let stuck = std::thread::spawn(move || first.run(&[0.0], 1).is_ok());
    has_begun.recv().unwrap();
    assert!(second.run(&[0.0], 1).is_ok() && second.is_fallback());
    drop(release);
    assert!(stuck.join().unwrap() && second.run(&[0.0], 1).is_ok() && !second.is_fallback());
}
