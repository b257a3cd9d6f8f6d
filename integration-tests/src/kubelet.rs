//! Calls the three probes of a process like a kubelet, and records how Kubernetes would react.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, timeout};

use crate::admin;

/// Settings of a probe, as in the chart (`helm/templates/_pods.tpl`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    path: &'static str,
    period: Duration,
    patience: Duration,
    /// Consecutive failures that trigger a reaction.
    threshold: u32,
}

const SECOND: Duration = Duration::from_secs(1);
const STARTUP: Probe = Probe {
    path: "/startupz",
    period: SECOND.saturating_mul(2),
    ..LIVENESS
};
const LIVENESS: Probe = Probe {
    path: "/livez",
    period: SECOND.saturating_mul(10),
    patience: SECOND.saturating_mul(5),
    threshold: 6,
};
const READINESS: Probe = Probe {
    path: "/readyz",
    period: SECOND.saturating_mul(3),
    patience: SECOND.saturating_mul(3),
    threshold: 2,
};

impl Probe {
    /// Schedule of the calls. A slow call does not delay the next one.
    fn turns(self) -> Interval {
        let mut turns = interval(self.period);
        turns.set_missed_tick_behavior(MissedTickBehavior::Skip);
        turns
    }
}

/// A reaction of Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KubeletEvent {
    /// The startup probe has succeeded, and the other two begin.
    Started,
    /// The process receives traffic.
    Ready,
    /// The process receives no more traffic.
    NotReady(String),
    /// The process is killed and restarted.
    Killed(String),
}

/// Counts consecutive failures of a probe.
#[derive(Debug, Default)]
struct Count(u32);

impl Count {
    /// Counts a failure. Returns whether this reaches the threshold.
    fn failed(&mut self, threshold: u32) -> bool {
        self.0 += 1;
        self.0 == threshold
    }
}

/// Watches one process, until it is dropped.
#[derive(Debug)]
pub struct Kubelet {
    seen: Arc<Mutex<Vec<(Duration, KubeletEvent)>>>,
    task: JoinHandle<()>,
}

impl Kubelet {
    /// Starts to call the admin port at `address`, as for a new container.
    pub fn watch(address: &str) -> Self {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let address = address.to_owned();
        let log = seen.clone();
        let begun = Instant::now();
        let note = move |what| {
            log.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push((begun.elapsed(), what))
        };
        let task = tokio::spawn(async move {
            let mut turns = STARTUP.turns();
            loop {
                turns.tick().await;
                if ask(&address, STARTUP).await.is_ok() {
                    break;
                }
            }
            note(KubeletEvent::Started);
            tokio::join!(live(&address, &note), ready(&address, &note));
        });
        Self { seen, task }
    }

    /// Whether the process receives traffic.
    pub fn ready(&self) -> bool {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let traffic = |what: &KubeletEvent| match what {
            KubeletEvent::Ready => Some(true),
            KubeletEvent::NotReady(_) => Some(false),
            KubeletEvent::Started | KubeletEvent::Killed(_) => None,
        };
        seen.iter().rev().find_map(|(_, what)| traffic(what)).unwrap_or(false)
    }

    /// All reactions so far, with the time since the start.
    pub fn seen(&self) -> Vec<(Duration, KubeletEvent)> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Calls a probe. Returns the reason if the answer is not 200 in time.
async fn ask(address: &str, probe: Probe) -> Result<(), String> {
    match timeout(probe.patience, admin::get(address, probe.path)).await {
        Ok(Ok((200, _))) => Ok(()),
        Ok(Ok((status, body))) => Err(format!("{status}: {}", body.trim())),
        Ok(Err(error)) => Err(format!("{error:#}")),
        Err(_) => Err(format!("no answer in {:?}", probe.patience)),
    }
}

async fn live(address: &str, note: &impl Fn(KubeletEvent)) {
    let mut failures = Count::default();
    let mut turns = LIVENESS.turns();
    loop {
        turns.tick().await;
        match ask(address, LIVENESS).await {
            Ok(()) => failures = Count::default(),
            Err(why) if failures.failed(LIVENESS.threshold) => note(KubeletEvent::Killed(why)),
            Err(_) => {}
        }
    }
}

async fn ready(address: &str, note: &impl Fn(KubeletEvent)) {
    let mut failures = Count::default();
    let mut ready = false;
    let mut turns = READINESS.turns();
    loop {
        turns.tick().await;
        match ask(address, READINESS).await {
            Ok(()) => {
                failures = Count::default();
                if !std::mem::replace(&mut ready, true) {
                    note(KubeletEvent::Ready);
                }
            }
            Err(why) => {
                if failures.failed(READINESS.threshold) && std::mem::take(&mut ready) {
                    note(KubeletEvent::NotReady(why));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folders::repository;

    #[test]
    fn asks_as_the_chart_says() {
        let chart = std::fs::read_to_string(repository().join("helm/templates/_pods.tpl")).unwrap();
        for (name, probe) in [("livenessProbe", LIVENESS), ("readinessProbe", READINESS)] {
            let path = probe.path;
            let period = probe.period.as_secs();
            let patience = probe.patience.as_secs();
            let threshold = probe.threshold;
            let block = format!(
                "{name}:\n  httpGet: {{path: {path}, port: admin}}\n  periodSeconds: {period}\n  \
                 timeoutSeconds: {patience}\n  failureThreshold: {threshold}\n"
            );
            assert!(chart.contains(&block), "not in the chart:\n{block}");
        }
        assert!(chart.contains("startupProbe:\n  httpGet: {path: /startupz, port: admin}\n  periodSeconds: 2\n"));
    }

    #[tokio::test]
    async fn nobody_there_is_never_started() {
        let nobody = Kubelet::watch("127.0.0.1:1");
        tokio::time::sleep(SECOND / 5).await;
        assert_eq!((nobody.seen(), nobody.ready()), (vec![], false));
    }
}
