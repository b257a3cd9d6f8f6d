//! Indexes a live RTSP stream. A camera cannot be paused, so `capture` never waits for `upload`: the `backlog` between
//! them drops frames if the server is too slow.

mod backlog;
mod capture;
mod source;
mod tls;
mod upload;

use std::convert::Infallible;
use std::time::Duration;

use omma_client::Builder;
use omma_common::shutdown::Shutdown;

use crate::error::SyncError;
use crate::observer::{Event, FrameCounts, Observer};
use crate::options::Options;
use crate::sources::videos::Ffmpeg;
use backlog::Backlog;
use capture::Capture;
pub(crate) use source::Camera;
use upload::FrameUploader;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Indexes the stream until the signal that `stop` returns, or until an error that a retry cannot fix.
pub(crate) async fn run(
    camera: &Camera,
    options: &Options,
    client: Builder,
    observer: &dyn Observer,
    stop: impl FnOnce() -> Shutdown,
) -> Result<(), SyncError> {
    let ffmpeg = Ffmpeg::detect(Duration::MAX, options.sampling)
        .await
        .filter(|ffmpeg| !ffmpeg.is_before_5_1)
        .ok_or_else(|| SyncError::Failed("cameras need ffmpeg 5.1 or later: install it and index again".into()))?;
    let rtsp_help = Ffmpeg::read_rtsp_help()
        .await
        .map_err(|reason| SyncError::Failed(format!("camera {} {reason}", camera.name)))?;
    let rtsp_options = tls::rtsp_options(&camera.url, &options.camera, &rtsp_help)?;

    let uploader = FrameUploader::new(client.connect().await?, &camera.name, options, observer).await?;
    let backlog = Backlog::new(options.camera.backlog.into());
    let capture = Capture {
        camera,
        ffmpeg,
        rtsp_options: &rtsp_options,
        stall_timeout: options.camera.stall_timeout,
        backlog: &backlog,
        observer,
    };

    let result = tokio::select! {
        biased;
        () = stop().wait() => Ok(()),
        result = report_progress(&camera.name, &backlog, observer) => result.map(drop),
        result = uploader.run(&backlog) => result.map(drop),
        result = capture.run() => result.map(drop),
    };
    observer.event(Event::CameraProgress {
        camera: &camera.name,
        counts: backlog.finish(),
    })?;
    result
}

async fn report_progress(camera: &str, backlog: &Backlog, observer: &dyn Observer) -> Result<Infallible, SyncError> {
    let mut reported = FrameCounts::default();
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let counts = backlog.counts();
        if reported.dropped == 0 && counts.dropped > 0 {
            observer
                .note("dropping frames, because the server cannot keep up: lower --frame-rate or raise --min-change");
        }
        if counts != reported {
            observer.event(Event::CameraProgress { camera, counts })?;
            reported = counts;
        }
    }
}
