use futures::FutureExt;

use super::*;

#[tokio::test]
async fn a_tenant_with_its_share_of_the_calls_or_of_their_bytes_holds_up_no_other() {
    let comparer = Comparer::start(false).unwrap();
    let deadline = Deadline::after(Duration::from_secs(60));
    // None of the first tenant's calls begins.
    (0..crate::cores()).for_each(|_| {
        comparer.queue.hold(
            Flow {
                client: 1,
                urgent: true,
            }
            .into(),
        )
    });
    for (bytes, admitted, limit) in [
        (1, 513, "1024 waiting comparisons"),
        (1 << 20, 129, "bytes of waiting comparisons"),
    ] {
        let thumbnail = Bytes::from(vec![0; bytes]);
        let call = |tenant| Box::pin(comparer.compare(thumbnail.clone(), Vec::new(), tenant, deadline));
        let mut flood: Vec<_> = (0..admitted).map(|_| call(1)).collect();
        assert!(flood.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        let refused = call(1).await.unwrap_err();
        assert!(
            refused.reason == Reason::Overloaded && refused.message.contains(limit),
            "{refused}"
        );
        call(2).await.unwrap();
    }
}
