//! Reads a camera's frames into the backlog, and reconnects when the stream ends or stalls.

use std::convert::Infallible;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use omma_cli_common::text::format_duration;
use omma_common::retry::Backoff;

use super::Camera;
use super::backlog::{Backlog, LiveFrame};
use crate::error::SyncError;
use crate::observer::{Event, Observer};
use crate::sources::videos::Ffmpeg;
use crate::sources::videos::decoder::DecodeError;

const INITIAL_RECONNECT_DELAY: Duration = Duration::from_millis(500);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(3);
/// How far a frame's time may lag behind this machine's clock.
const MAX_CLOCK_LAG: Duration = Duration::from_secs(5);
/// The resolution of the time in a frame's ID.
const TICK_MILLIS: u64 = 100;

const UNAUTHORIZED: &str = "the user name or password was rejected";
const UNTRUSTED: &str = "its certificate is not trusted (check the host name, or set --camera-ca)";
/// Parts of ffmpeg's errors, and what to report for each. The errors themselves may contain parts of the URL.
const KNOWN_ERRORS: [(&str, &str); 9] = [
    ("failed: 401", UNAUTHORIZED),
    ("failed: 403", "access is forbidden"),
    ("failed: 404", "there is no stream at this path"),
    ("failed: 461", "RTSP over TCP is not supported"),
    ("certificate", UNTRUSTED),
    ("Connection refused", "the connection was refused"),
    ("Failed to resolve", "the host name is unknown"),
    ("No route to host", "the host is unreachable"),
    ("unreachable", "the network is unreachable"),
];

pub(super) struct Capture<'a> {
    pub(super) camera: &'a Camera,
    pub(super) ffmpeg: Ffmpeg,
    pub(super) rtsp_options: &'a [(&'a str, &'a str)],
    pub(super) stall_timeout: Duration,
    pub(super) backlog: &'a Backlog,
    pub(super) observer: &'a dyn Observer,
}

impl Capture<'_> {
    /// Runs until it is dropped. Fails if the camera rejects credentials that it has never accepted, because retrying
    /// a wrong password can lock the account.
    pub(super) async fn run(&self) -> Result<Infallible, SyncError> {
        let name = &self.camera.name;
        let new_backoff = || Backoff::new(INITIAL_RECONNECT_DELAY, MAX_RECONNECT_DELAY);
        let mut backoff = new_backoff();
        let mut clock = StreamClock::default();
        let mut connection = 0;
        let mut reported_reason = String::new();
        loop {
            let reason = self.read_stream(connection, &mut clock).await?;
            if clock.is_running() {
                clock.stop();
                connection += 1;
                backoff = new_backoff();
                reported_reason.clear();
            }

            if connection == 0 && reason == UNAUTHORIZED {
                return Err(SyncError::Failed(format!("camera {name}: {reason}")));
            }
            if reason != reported_reason {
                self.observer.note(&format!("camera {name}: {reason}; reconnecting"));
                reported_reason = reason;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Reads the frames of one connection, and returns why it ended.
    async fn read_stream(&self, connection: u64, clock: &mut StreamClock) -> Result<String, SyncError> {
        let mut decoder = self
            .ffmpeg
            .open_stream(self.camera.url.as_str(), self.rtsp_options, self.stall_timeout)
            .map_err(SyncError::Failed)?;
        loop {
            let frame = match decoder.next(None).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok("the stream has ended".to_owned()),
                Err(DecodeError::Failed(error)) => return Ok(describe_error(&error).to_owned()),
                Err(_) => {
                    return Ok(format!(
                        "there was no video for {}",
                        format_duration(self.stall_timeout)
                    ));
                }
            };
            if !clock.is_running() {
                self.observer.event(Event::CameraConnected(&self.camera.name))?;
            }

            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let time = clock.assign_time(frame.position, now);
            self.backlog.push(LiveFrame {
                frame,
                time,
                connection,
            });
        }
    }
}

fn describe_error(error: &str) -> &'static str {
    let known = KNOWN_ERRORS.into_iter().find(|(part, _)| error.contains(part));
    known.map_or(
        "ffmpeg cannot read the stream (run ffprobe on its URL for details)",
        |(_, reason)| reason,
    )
}

/// Converts positions in a stream to Unix times. Positions are free of network jitter, but a camera's clock drifts, so
/// the result is kept close to this machine's clock. It always increases, so that IDs are unique.
#[derive(Default)]
struct StreamClock {
    /// The estimated Unix time of position zero, once the current connection has delivered a frame.
    origin: Option<Duration>,
    last_tick: u64,
}

impl StreamClock {
    fn is_running(&self) -> bool {
        self.origin.is_some()
    }

    fn stop(&mut self) {
        self.origin = None;
    }

    fn assign_time(&mut self, position: Duration, now: Duration) -> Duration {
        let estimate = self.origin.map_or(now, |origin| origin + position);
        let time = estimate.clamp(now.saturating_sub(MAX_CLOCK_LAG), now);
        self.origin = Some(time.saturating_sub(position));
        self.last_tick = (time.as_millis() as u64 / TICK_MILLIS).max(self.last_tick + 1);
        Duration::from_millis(self.last_tick * TICK_MILLIS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_ignore_jitter_follow_the_clock_and_never_repeat() {
        let mut clock = StreamClock::default();
        let millis = [(0, 100), (1, 103), (50, 104), (51, 200), (52, 150)].map(|(position, now)| {
            clock
                .assign_time(Duration::from_secs(position), Duration::from_secs(now))
                .as_millis()
        });
        assert_eq!(millis, [100_000, 101_000, 104_000, 195_000, 195_100]);
    }
}
