//! Detects that the GPU of an encoder node has failed for good. Many CUDA errors last until the process ends, so only a
//! restart can help. Until then, the node would hold its GPU and compute on the CPU.

use std::time::Duration;

use futures::future::join_all;
use omma_encoder::LoadedModel;
use omma_server::threads::blocking;

use crate::models::Models;

/// The pause before each check.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which a retry counts as failed.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of consecutive failed checks after which the node gives up. A brief lack of GPU memory passes sooner.
const MAX_FAILED_CHECKS: u32 = 6;

/// Returns the GPU's error once a model has failed on it for about a minute.
pub(super) async fn wait_for_lasting_failure(models: &Models) -> String {
    wait_for_repeated_failure(async || {
        let failures = join_all(models.registered_embedding_models().map(check)).await;
        failures.into_iter().flatten().next()
    })
    .await
}

/// Returns the error of a model's GPU, unless a retry ends it. The node cannot wait for a batch to retry the GPU,
/// because it may get no work while it is slow.
async fn check(model: LoadedModel) -> Option<String> {
    model.gpu_failure()?;
    let retried_model = model.clone();
    let _ = tokio::time::timeout(RETRY_TIMEOUT, blocking(move || retried_model.retry_gpu())).await;
    model.gpu_failure()
}

async fn wait_for_repeated_failure(mut check: impl AsyncFnMut() -> Option<String>) -> String {
    let mut failed_checks = 0;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(failure) = check().await else {
            failed_checks = 0;
            continue;
        };

        failed_checks += 1;
        if failed_checks == MAX_FAILED_CHECKS {
            return failure;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_consecutive_failures_count() {
        let mut count = 0;
        let check = async || {
            count += 1;
            (count != MAX_FAILED_CHECKS).then(|| count.to_string())
        };
        assert_eq!(
            wait_for_repeated_failure(check).await,
            (2 * MAX_FAILED_CHECKS).to_string()
        );
    }
}
