//! Downloads one file. Continues an interrupted download.

use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use reqwest::StatusCode;
use ring::digest::Context;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};

use super::listing::HubFile;
use super::request::{broken, get};
use crate::causes::innermost;
use crate::exit::CliError;
use crate::http_client::HttpClient;

const ATTEMPTS: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const BUFFER: usize = 1 << 20;

/// Fetches `url` into `to`, unless that file is complete. An incomplete file has another name, which contains the
/// expected digest. So the next download can continue it safely.
pub(super) async fn download(
    client: &HttpClient,
    url: &str,
    file: &HubFile,
    to: &Path,
    progress: &ProgressBar,
) -> Result<(), CliError> {
    let before = progress.position();
    if to.is_file() {
        let (hasher, bytes) = hashed(to, file).await?;
        if bytes == file.size && file.is(hasher) {
            progress.set_position(before + bytes);
            return Ok(());
        }
    }
    let part = to.with_added_extension(format!("{}.part", file.short_digest()));
    let mut pause = FIRST_PAUSE;
    for attempt in 1.. {
        match resume(client, url, file, &part, before, progress).await {
            Ok(()) => break,
            Err(CliError::Unavailable(_)) if attempt < ATTEMPTS => {
                tokio::time::sleep(pause).await;
                pause *= 2;
            }
            Err(error) => return Err(error),
        }
    }
    std::fs::rename(&part, to).map_err(CliError::writing(to))
}

/// Appends the missing bytes to `part`, and checks the whole file.
async fn resume(
    client: &HttpClient,
    url: &str,
    file: &HubFile,
    part: &Path,
    before: u64,
    progress: &ProgressBar,
) -> Result<(), CliError> {
    let (mut hasher, mut written) = if part.is_file() {
        hashed(part, file).await?
    } else {
        (file.hasher(), 0)
    };
    let failed = || CliError::writing(part);
    if written < file.size {
        let mut answer = get(client, url, written).await?;
        if written > 0 && answer.status() != StatusCode::PARTIAL_CONTENT {
            // The server sends the whole file again.
            (hasher, written) = (file.hasher(), 0);
        }
        let mut options = File::options();
        options
            .create(true)
            .write(true)
            .truncate(written == 0)
            .append(written > 0);
        let mut out = BufWriter::with_capacity(BUFFER, options.open(part).await.map_err(failed())?);
        let ended = loop {
            progress.set_position(before + written);
            let bytes = match answer.chunk().await {
                Ok(Some(bytes)) => bytes,
                Ok(None) => break Ok(()),
                Err(error) => break Err(broken(url, innermost(&error))),
            };
            written += bytes.len() as u64;
            if written > file.size {
                break Ok(());
            }
            hasher.update(&bytes);
            out.write_all(&bytes).await.map_err(failed())?;
        };
        // Keeps the received bytes, even if the download failed.
        out.flush().await.map_err(failed())?;
        ended?;
        out.get_ref().sync_all().await.map_err(failed())?;
    }
    if written < file.size {
        return Err(broken(url, format!("it ended after {written} of {} bytes", file.size)));
    }
    if written > file.size || !file.is(hasher) {
        std::fs::remove_file(part).map_err(failed())?;
        let path = &file.path;
        let digest = file.whole_digest();
        let why = format!("{path} does not have the digest {digest} that the hub gives for it; it was deleted");
        return Err(CliError::Failed(why));
    }
    Ok(())
}

/// The digest so far, and the size, of the file at `path`.
async fn hashed(path: &Path, file: &HubFile) -> Result<(Context, u64), CliError> {
    let mut hasher = file.hasher();
    let mut bytes = 0;
    let mut content = File::open(path).await.map_err(CliError::writing(path))?;
    let mut buffer = vec![0; BUFFER];
    loop {
        match content.read(&mut buffer).await.map_err(CliError::writing(path))? {
            0 => return Ok((hasher, bytes)),
            n => {
                hasher.update(&buffer[..n]);
                bytes += n as u64;
            }
        }
    }
}
