//! Decides how ffmpeg verifies the certificate of an `rtsps://` camera.

use std::net::IpAddr;

use url::Url;

use crate::error::SyncError;
use crate::options::CameraOptions;

const CANNOT_VERIFY: &str = "this ffmpeg cannot verify the camera's certificate, so an attacker on the network could \
    read its password and video: install ffmpeg 8.1 or later, or accept that with --camera-insecure";
const CANNOT_VERIFY_ADDRESS: &str = "for an IP address, ffmpeg may accept a certificate that was issued to another \
    host: use the camera's host name, or pass its certificate with --camera-ca";

/// Returns the names and values of the TLS options for ffmpeg's RTSP demuxer, whose help text is `rtsp_help`.
///
/// # Errors
/// Fails if the certificate would not be verified, unless the user has accepted that. A version of ffmpeg that does not
/// list the option ignores it, and connects anyway.
pub(super) fn rtsp_options<'a>(
    url: &Url,
    options: &'a CameraOptions,
    rtsp_help: &str,
) -> Result<Vec<(&'a str, &'a str)>, SyncError> {
    let ca_file = options.camera_ca.as_deref();
    if options.camera_insecure {
        return Ok(vec![("tls_verify", "0")]);
    }
    if url.scheme() != "rtsps" {
        return match ca_file {
            Some(_) => Err(SyncError::Usage("--camera-ca needs an rtsps:// URL".into())),
            None => Ok(Vec::new()),
        };
    }

    if !rtsp_help.contains("-tls_verify") {
        return Err(SyncError::Usage(CANNOT_VERIFY.into()));
    }
    match ca_file {
        Some(path) => Ok(vec![("tls_verify", "1"), ("ca_file", path)]),
        None if has_ip_address(url) => Err(SyncError::Usage(CANNOT_VERIFY_ADDRESS.into())),
        None => Ok(vec![("tls_verify", "1")]),
    }
}

fn has_ip_address(url: &Url) -> bool {
    // `Url::host` only recognizes IPv4 addresses for special schemes such as http, and not for rtsps.
    let host = url.host_str().unwrap_or_default();
    host.starts_with('[') || host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW_HELP: &str = "-timeout <int64>\n-tls_verify <boolean>";
    const OLD_HELP: &str = "-timeout <int64>";

    #[test]
    fn no_certificate_goes_unverified_by_default() {
        let options = CameraOptions::default();
        for (url, help, expected) in [
            ("rtsps://cam/a", NEW_HELP, Some(vec![("tls_verify", "1")])),
            ("RTSPS://cam/a", OLD_HELP, None),
            ("rtsps://10.0.0.1/a", NEW_HELP, None),
            ("rtsps://[::1]/a", NEW_HELP, None),
            ("rtsp://cam/a", OLD_HELP, Some(Vec::new())),
        ] {
            assert_eq!(
                rtsp_options(&Url::parse(url).unwrap(), &options, help).ok(),
                expected,
                "{url}"
            );
        }
    }

    #[test]
    fn a_ca_file_is_never_ignored() {
        let options = CameraOptions {
            camera_ca: Some("ca.pem".into()),
            ..CameraOptions::default()
        };
        let url = Url::parse("rtsps://10.0.0.1/a").unwrap();
        let expected = [("tls_verify", "1"), ("ca_file", "ca.pem")];
        assert_eq!(rtsp_options(&url, &options, NEW_HELP).unwrap(), expected);
        assert!(rtsp_options(&url, &options, OLD_HELP).is_err());
        assert!(rtsp_options(&Url::parse("rtsp://cam/a").unwrap(), &options, NEW_HELP).is_err());
    }
}
