//! Orders the writes of a request that names an image ID more than once.
//!
//! A Raft command can write each ID only once, so such a request is sent in successive *passes*. The first pass has the
//! first write of every ID, the second pass has the second writes, and so on.

use std::collections::HashMap;

use omma_nodes::error::is_transient_code;
use omma_proto::RpcStatus;
use omma_proto::v1::WriteResult;
use tonic::Code;

use super::{BatchOutcome, ImageWrite};

/// Returns the positions of the writes in each pass, in ascending order.
pub(super) fn split_into_passes(writes: &[impl ImageWrite]) -> Vec<Vec<usize>> {
    let mut passes: Vec<Vec<usize>> = Vec::new();
    let mut next_pass_by_id: HashMap<&str, usize> = HashMap::with_capacity(writes.len());
    for (position, write) in writes.iter().enumerate() {
        let pass = next_pass_by_id.entry(write.id()).or_default();
        if *pass == passes.len() {
            passes.push(Vec::new());
        }
        passes[*pass].push(position);
        *pass += 1;
    }
    passes
}

/// The IDs with a failed write that may still succeed, for example when the client retries it. Later writes of these
/// IDs are not sent, because the earlier write would then overwrite them.
#[derive(Debug, Default)]
pub(super) struct BlockedIds {
    failures: HashMap<String, FailedWrite>,
}

#[derive(Debug)]
struct FailedWrite {
    /// The write's position in the request.
    position: usize,
    error: RpcStatus,
}

impl BlockedIds {
    pub(super) fn contains(&self, id: &str) -> bool {
        self.failures.contains_key(id)
    }

    /// Blocks all IDs of a batch that failed as a whole, or otherwise the IDs that have a transient error.
    pub(super) fn record(&mut self, writes: &[impl ImageWrite], (batch, response): &BatchOutcome) {
        let errors: Vec<Option<RpcStatus>> = match response {
            Ok(response) => response.results.iter().map(transient_error).collect(),
            Err(error) => vec![Some(error.to_rpc_status()); batch.positions.len()],
        };
        for (&position, error) in batch.positions.iter().zip(errors) {
            if let Some(error) = error {
                let id = writes[position].id().to_owned();
                self.failures.insert(id, FailedWrite { position, error });
            }
        }
    }

    /// Gives each write that was not sent the error of the write that blocked it. `results` is in request order.
    pub(super) fn fail_unsent_writes(&self, results: &mut [WriteResult]) {
        for (position, result) in results.iter_mut().enumerate() {
            if let Some(failure) = self.failures.get(&result.id)
                && position > failure.position
            {
                result.error = Some(failure.error.clone());
            }
        }
    }
}

fn transient_error(result: &WriteResult) -> Option<RpcStatus> {
    let error = result.error.as_ref()?;
    is_transient_code(Code::from_i32(error.code)).then(|| error.clone())
}
