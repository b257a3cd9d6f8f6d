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
    timeout: Duration,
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
    timeout: SECOND.saturating_mul(5),
    threshold: 6,
};
const READINESS: Probe = Probe {
    path: "/readyz",
    period: SECOND.saturating_mul(3),
    timeout: SECOND.saturating_mul(3),
    threshold: 2,
};

impl Probe {
    /// Returns the timer of the probe. A slow probe does not shift the schedule.
    fn timer(self) -> Interval {
        let mut timer = interval(self.period);
        timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
        timer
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
struct FailureCount(u32);

impl FailureCount {
    /// Counts a failure. Returns whether this reaches the threshold.
    fn increment(&mut self, threshold: u32) -> bool {
        self.0 += 1;
        self.0 == threshold
    }
}

/// Watches one process, until it is dropped.
#[derive(Debug)]
pub struct Kubelet {
    events: Arc<Mutex<Vec<(Duration, KubeletEvent)>>>,
    task: JoinHandle<()>,
}

impl Kubelet {
    /// Starts probing the admin port at `address`, as for a new container.
    pub fn watch(address: &str) -> Self {
        let events = Arc::new(Mutex::new(Vec::new()));
        let address = address.to_owned();
        let log = events.clone();
        let started_at = Instant::now();
        let record = move |event| {
            log.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push((started_at.elapsed(), event))
        };
        let task = tokio::spawn(async move {
            let mut timer = STARTUP.timer();
            loop {
                timer.tick().await;
                if run_probe(&address, STARTUP).await.is_ok() {
                    break;
                }
            }
            record(KubeletEvent::Started);
            tokio::join!(watch_liveness(&address, &record), watch_readiness(&address, &record));
        });
        Self { events, task }
    }

    /// Whether the process receives traffic.
    pub fn is_ready(&self) -> bool {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let readiness = |event: &KubeletEvent| match event {
            KubeletEvent::Ready => Some(true),
            KubeletEvent::NotReady(_) => Some(false),
            KubeletEvent::Started | KubeletEvent::Killed(_) => None,
        };
        events
            .iter()
            .rev()
            .find_map(|(_, event)| readiness(event))
            .unwrap_or(false)
    }

    /// Returns all events so far, each with its time since the start.
    pub fn events(&self) -> Vec<(Duration, KubeletEvent)> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs a probe once. Fails unless it returns HTTP 200 within its timeout.
async fn run_probe(address: &str, probe: Probe) -> Result<(), String> {
    match timeout(probe.timeout, admin::get(address, probe.path)).await {
        Ok(Ok((200, _))) => Ok(()),
        Ok(Ok((status, body))) => Err(format!("{status}: {}", body.trim())),
        Ok(Err(error)) => Err(format!("{error:#}")),
        Err(_) => Err(format!("no response in {:?}", probe.timeout)),
    }
}

async fn watch_liveness(address: &str, record: &impl Fn(KubeletEvent)) {
    let mut failures = FailureCount::default();
    let mut timer = LIVENESS.timer();
    loop {
        timer.tick().await;
        match run_probe(address, LIVENESS).await {
            Ok(()) => failures = FailureCount::default(),
            Err(reason) if failures.increment(LIVENESS.threshold) => record(KubeletEvent::Killed(reason)),
            Err(_) => {}
        }
    }
}

async fn watch_readiness(address: &str, record: &impl Fn(KubeletEvent)) {
    let mut failures = FailureCount::default();
    let mut ready = false;
    let mut timer = READINESS.timer();
    loop {
        timer.tick().await;
        match run_probe(address, READINESS).await {
            Ok(()) => {
                failures = FailureCount::default();
                if !std::mem::replace(&mut ready, true) {
                    record(KubeletEvent::Ready);
                }
            }
            Err(reason) => {
                if failures.increment(READINESS.threshold) && std::mem::take(&mut ready) {
                    record(KubeletEvent::NotReady(reason));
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
    fn probe_settings_match_helm_chart() {
        let chart = std::fs::read_to_string(repository().join("helm/templates/_pods.tpl")).unwrap();
        for (name, probe) in [("livenessProbe", LIVENESS), ("readinessProbe", READINESS)] {
            let path = probe.path;
            let period = probe.period.as_secs();
            let timeout = probe.timeout.as_secs();
            let threshold = probe.threshold;
            let block = format!(
                "{name}:\n  httpGet: {{path: {path}, port: admin}}\n  periodSeconds: {period}\n  \
                 timeoutSeconds: {timeout}\n  failureThreshold: {threshold}\n"
            );
            assert!(chart.contains(&block), "not in the chart:\n{block}");
        }
        assert!(chart.contains("startupProbe:\n  httpGet: {path: /startupz, port: admin}\n  periodSeconds: 2\n"));
    }

    #[tokio::test]
    async fn unreachable_process_never_starts() {
        let kubelet = Kubelet::watch("127.0.0.1:1");
        tokio::time::sleep(SECOND / 5).await;
        assert_eq!((kubelet.events(), kubelet.is_ready()), (vec![], false));
    }
}
