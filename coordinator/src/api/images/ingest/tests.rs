use super::*;

/// Simulates an encoder that processes one image at a time. Returns the final window size and the highest latency.
fn simulate(time_per_image: Duration) -> (usize, Duration) {
    let mut window = INITIAL_WINDOW;
    let mut max_latency = Duration::ZERO;
    for _ in 0..300 {
        // Each new image waits for all earlier ones.
        let latency = time_per_image * window as u32;
        max_latency = max_latency.max(latency);
        window = adjust_window(window, 64, latency);
    }
    (window, max_latency)
}

#[test]
fn the_window_adapts_to_the_speed_of_the_encoder() {
    assert_eq!(simulate(Duration::from_millis(10)).0, 64);
    let (window, max_latency) = simulate(Duration::from_secs(1));
    assert!(
        (2..=5).contains(&window) && max_latency < Duration::from_secs(10),
        "{window} {max_latency:?}"
    );
    assert_eq!(simulate(Duration::from_secs(9)).0, 1);
}
