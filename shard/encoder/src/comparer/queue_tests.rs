// A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use futures::FutureExt;

use super::*;

#[tokio::test]
async fn a_tenant_at_its_request_or_byte_limit_does_not_block_others() {
    const THREADS: usize = 2;
    let comparer = Comparer::start(THREADS, None).unwrap();
    let deadline = Deadline::after(Duration::from_secs(60));
    // Occupy all of the first tenant's threads, so that none of its requests starts.
    for _ in 0..THREADS {
        comparer.queue.hold(
            Flow {
                tenant: 1,
                is_urgent: true,
            }
            .into(),
        );
    }
    for (bytes, admitted, limit) in [
        (1, 513, "1024 waiting comparisons"),
        (1 << 20, 129, "bytes of waiting comparisons"),
    ] {
        let thumbnail = Bytes::from(vec![0; bytes]);
        let compare = |tenant| Box::pin(comparer.compare(thumbnail.clone(), Vec::new(), tenant, deadline));
        let mut flood: Vec<_> = (0..admitted).map(|_| compare(1)).collect();
        assert!(flood.iter_mut().all(|request| request.now_or_never().is_none()));
        let error = compare(1).await.unwrap_err();
        assert!(
            error.reason == Reason::Overloaded && error.message.contains(limit),
            "{error}"
        );
        compare(2).await.unwrap();
    }
}
