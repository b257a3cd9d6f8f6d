use super::*;

/// Images at once, and the longest wait, with an encoder that takes `each` picture by itself.
fn settled(each: Duration) -> (usize, Duration) {
    let mut at_once = FIRST_AT_ONCE;
    let mut longest = Duration::ZERO;
    for _ in 0..300 {
        // Each new image waits for all earlier ones.
        let wait = each * at_once as u32;
        longest = longest.max(wait);
        at_once = paced(at_once, 64, wait);
    }
    (at_once, longest)
}

#[test]
fn a_slow_encoder_gets_few_at_once_and_a_quick_one_many() {
    assert_eq!(settled(Duration::from_millis(10)).0, 64);
    let (at_once, longest) = settled(Duration::from_secs(1));
    assert!(
        (2..=5).contains(&at_once) && longest < Duration::from_secs(10),
        "{at_once} {longest:?}"
    );
    assert_eq!(settled(Duration::from_secs(9)).0, 1);
}
