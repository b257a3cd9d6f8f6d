//! Exports the expiry times of the certificates that a server has loaded.
//!
//! rustls checks a certificate's validity period, but does not expose it. This module reads that one field from the
//! operator's own files, and no security decision depends on it.

use std::sync::LazyLock;

use prost_types::Timestamp;
use rustls::pki_types::CertificateDer;

use crate::metrics::Gauges;

/// The DER tag of a certificate's optional `version` field.
const VERSION_TAG: u8 = 0xa0;
const UTC_TIME_TAG: u8 = 0x17;
const GENERALIZED_TIME_TAG: u8 = 0x18;
/// If this bit is set in the first byte of a DER length, the other bits count the bytes that hold the length.
const LONG_LENGTH_BIT: u8 = 0x80;

/// The expiry gauge. It has one series for each configured certificate file.
static CERTIFICATE_EXPIRY: LazyLock<Gauges> = LazyLock::new(|| {
    Gauges::new(
        "omma_certificate_expiry_timestamp_seconds",
        "Unix time of the earliest expiry among the certificates in a loaded file.",
        &["certificate"],
    )
});

/// Exports the earliest expiry time of `certificates` under the label `name`.
pub(super) fn record(name: &str, certificates: &[CertificateDer<'_>]) {
    match certificates.iter().filter_map(|der| not_after(der)).min() {
        Some(seconds) => CERTIFICATE_EXPIRY.with(&[name]).set(seconds),
        None => tracing::warn!(certificate = name, "cannot read the expiry time of a certificate"),
    }
}

/// Returns `tbsCertificate.validity.notAfter` (RFC 5280, section 4.1) in Unix seconds, or `None` if `der` is malformed.
fn not_after(der: &[u8]) -> Option<i64> {
    let (_, certificate) = elements(der).next()?;
    let (_, tbs_certificate) = elements(certificate).next()?;
    // The validity follows the serial number, the signature algorithm and the issuer.
    let (_, validity) = elements(tbs_certificate)
        .skip_while(|(tag, _)| *tag == VERSION_TAG)
        .nth(3)?;
    let (tag, time) = elements(validity).nth(1)?;
    parse_time(tag, str::from_utf8(time).ok()?)
}

/// Yields the tag and the content of consecutive DER elements, up to the first malformed one.
fn elements(mut der: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let tag = *der.split_off_first()?;
        let first_byte = *der.split_off_first()?;
        let length = if first_byte & LONG_LENGTH_BIT == 0 {
            usize::from(first_byte)
        } else {
            let bytes = der.split_off(..usize::from(first_byte & !LONG_LENGTH_BIT))?;
            bytes.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte))
        };
        Some((tag, der.split_off(..length)?))
    })
}

/// Converts `YYMMDDHHMMSSZ` (the years 1950 to 2049) or `YYYYMMDDHHMMSSZ` to Unix seconds.
fn parse_time(tag: u8, time: &str) -> Option<i64> {
    let time = match tag {
        UTC_TIME_TAG if time < "50" => format!("20{time}"),
        UTC_TIME_TAG => format!("19{time}"),
        GENERALIZED_TIME_TAG => time.to_owned(),
        _ => return None,
    };
    let year = time.get(..4)?.parse().ok()?;
    let [month, day, hour, minute, second] =
        [4, 6, 8, 10, 12].map(|start| time.get(start..start + 2)?.parse::<u8>().ok());
    let timestamp = Timestamp::date_time(year, month?, day?, hour?, minute?, second?).ok()?;
    Some(timestamp.seconds)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use proptest::prelude::*;
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::tls::issue::CertificateAuthority;

    fn expiring_at(seconds: u32) -> CertificateDer<'static> {
        let lifetime = Duration::from_secs(seconds.into());
        let authority = CertificateAuthority::new(lifetime).unwrap();
        let issued = authority.issue("x", None, &["x".into()], UNIX_EPOCH, lifetime).unwrap();
        CertificateDer::from_pem_slice(issued.cert.as_bytes()).unwrap()
    }

    proptest! {
        /// The years 1970 to 2106 cover both time formats.
        #[test]
        fn the_expiry_is_read_and_damage_causes_no_panic(seconds: u32, position in 0..200_usize, byte: u8) {
            let mut der = expiring_at(seconds).to_vec();
            prop_assert_eq!(not_after(&der), Some(i64::from(seconds)));
            prop_assert_eq!(not_after(&der[..position]), None);
            der[position] = byte;
            not_after(&der);
        }
    }

    #[test]
    fn the_metric_has_the_earliest_expiry_of_the_latest_chain() {
        record("test", &[expiring_at(2000), expiring_at(1000)]);
        assert_eq!(CERTIFICATE_EXPIRY.with(&["test"]).get(), 1000);
        record("test", &[expiring_at(3000)]);
        assert_eq!(CERTIFICATE_EXPIRY.with(&["test"]).get(), 3000);
    }
}
