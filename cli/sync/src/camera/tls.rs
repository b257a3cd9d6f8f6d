//! Decides how ffmpeg verifies the certificate of an `rtsps://` camera.

use std::net::IpAddr;

use url::Url;

use super::CameraOptions;
use crate::error::SyncError;

const UNVERIFIED_WARNING: &str = "warning: the camera's certificate is not verified, so an attacker on the network \
    could read its password and video: install ffmpeg 8.1 or later, or accept this with --camera-insecure";
const IP_ADDRESS_WARNING: &str = "warning: for an IP address, ffmpeg may accept a certificate that was issued to \
    another host: use the camera's host name, or set --camera-ca";

/// The TLS settings for the connections to one camera.
#[derive(Debug, Default)]
pub(super) struct TlsSettings<'a> {
    /// The names and values of options for ffmpeg's RTSP demuxer.
    pub(super) rtsp_options: Vec<(&'a str, &'a str)>,
    /// Tells the user that the certificate is not fully verified.
    pub(super) warning: Option<&'static str>,
}

impl<'a> TlsSettings<'a> {
    /// Enables verification if `rtsp_help`, the help text of ffmpeg's RTSP demuxer, lists it. Older versions of ffmpeg
    /// ignore the option, and connect anyway. Fails if `--camera-ca` would have no effect.
    pub(super) fn new(url: &Url, options: &'a CameraOptions, rtsp_help: &str) -> Result<Self, SyncError> {
        let uses_tls = url.scheme() == "rtsps";
        let can_verify = uses_tls && rtsp_help.contains("-tls_verify");
        if options.camera_ca.is_some() && !can_verify {
            return Err(SyncError::Usage(
                "--camera-ca needs an rtsps:// URL, and ffmpeg 8.1 or later".into(),
            ));
        }

        let mut settings = Self::default();
        if options.camera_insecure {
            settings.rtsp_options.push(("tls_verify", "0"));
        } else if can_verify {
            settings.rtsp_options.push(("tls_verify", "1"));
            if let Some(path) = options.camera_ca.as_deref() {
                settings.rtsp_options.push(("ca_file", path));
            } else if has_ip_address(url) {
                settings.warning = Some(IP_ADDRESS_WARNING);
            }
        } else if uses_tls {
            settings.warning = Some(UNVERIFIED_WARNING);
        }
        Ok(settings)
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
    fn certificates_are_verified_or_the_user_is_warned() {
        let options = CameraOptions::default();
        for (url, help, is_verified, warning) in [
            ("rtsps://cam/a", NEW_HELP, true, None),
            ("rtsps://10.0.0.1/a", NEW_HELP, true, Some(IP_ADDRESS_WARNING)),
            ("rtsps://[::1]/a", NEW_HELP, true, Some(IP_ADDRESS_WARNING)),
            ("rtsps://cam/a", OLD_HELP, false, Some(UNVERIFIED_WARNING)),
            ("rtsp://cam/a", OLD_HELP, false, None),
        ] {
            let settings = TlsSettings::new(&Url::parse(url).unwrap(), &options, help).unwrap();
            assert_eq!(settings.rtsp_options.contains(&("tls_verify", "1")), is_verified);
            assert_eq!(settings.warning, warning, "{url}");
        }
    }

    #[test]
    fn a_ca_file_is_never_ignored() {
        let options = CameraOptions {
            camera_ca: Some("ca.pem".into()),
            ..CameraOptions::default()
        };
        let url = Url::parse("rtsps://cam/a").unwrap();
        let settings = TlsSettings::new(&url, &options, NEW_HELP).unwrap();
        assert_eq!(settings.rtsp_options, [("tls_verify", "1"), ("ca_file", "ca.pem")]);
        assert!(TlsSettings::new(&url, &options, OLD_HELP).is_err());
        assert!(TlsSettings::new(&Url::parse("rtsp://cam/a").unwrap(), &options, NEW_HELP).is_err());
    }
}
