//! Explains errors of folders and object stores, and says what to do about them.

use std::fmt::Display;

use object_store::Error;
use object_store::client::HttpError;

use crate::causes::{find, innermost};
use crate::http_client::RequestError;

/// Why a folder or bucket cannot be read or written.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub struct StoreError {
    pub(super) kind: Kind,
    text: String,
}

/// What callers tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    NoBucket,
    /// The server cannot be reached, or is not available.
    Unavailable,
    /// Settings, credentials or rights are wrong.
    Refused,
    Other,
}

impl StoreError {
    pub(super) fn cannot(what: &str, reason: impl Display) -> Self {
        Self {
            kind: Kind::Other,
            text: format!("cannot {what}: {reason}"),
        }
    }

    pub(super) fn settings(reason: impl Display) -> Self {
        Self {
            kind: Kind::Refused,
            text: format!("the settings of the object store cannot be used: {reason}"),
        }
    }

    /// Whether a later attempt may succeed.
    pub fn is_unavailable(&self) -> bool {
        self.kind == Kind::Unavailable
    }
}

/// Names of a bucket, for messages.
#[derive(Debug, Clone)]
pub(super) struct BucketNames {
    pub(super) bucket: String,
    pub(super) endpoint: String,
    /// The words that name the proxy on the way to the endpoint; empty without one.
    pub(super) route: String,
    pub(super) region: String,
}

/// Addresses at which cloud machines look up the credentials of their role.
const METADATA: [&str; 3] = ["169.254.169.254", "169.254.170.", "fd00:ec2::254"];
/// S3's codes for credentials that are unknown or have expired.
const CREDENTIALS: [&str; 7] = [
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "InvalidToken",
    "ExpiredToken",
    "NotSignedUp",
    "TokenRefreshRequired",
    "InvalidSecurity",
];

/// Explains `error`, which came of an attempt to do `what`. `names`: those of the bucket; `None` for a folder.
pub(super) fn explain(what: &str, names: Option<&BucketNames>, error: &Error) -> StoreError {
    let Some(BucketNames {
        bucket,
        endpoint,
        route,
        region,
    }) = names
    else {
        return StoreError::cannot(what, innermost(error));
    };
    let said = error.to_string();
    let refused = |text: String| StoreError {
        kind: Kind::Refused,
        text,
    };
    let unavailable = |text: String| StoreError {
        kind: Kind::Unavailable,
        text,
    };
    if METADATA.iter().any(|address| said.contains(address)) {
        return refused(format!(
            "there are no credentials for {endpoint}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or run this \
             where the machine has a role; profiles are not read (aws configure export-credentials --format env prints \
             one as variables)"
        ));
    }
    if let Some(failure) = find::<HttpError>(error) {
        let reason = innermost(failure);
        return match find::<RequestError>(failure) {
            Some(RequestError::Plaintext(_)) => refused(format!(
                "{reason}: use https, or set AWS_ALLOW_HTTP=true, which lets everybody on the network read what is sent"
            )),
            Some(_) => StoreError::settings(reason),
            None => unavailable(format!(
                "cannot {what}: {endpoint} cannot be reached{route}: {reason}; check AWS_ENDPOINT_URL and AWS_REGION"
            )),
        };
    }
    match (element(&said, "Code").unwrap_or_default(), status(&said)) {
        ("NoSuchBucket", _) => {
            let advice = "make it, or check its name, AWS_ENDPOINT_URL and AWS_REGION";
            StoreError {
                kind: Kind::NoBucket,
                text: format!("there is no bucket {bucket:?} at {endpoint}: {advice}"),
            }
        }
        (code, _) if CREDENTIALS.contains(&code) => refused(format!(
            "{endpoint} does not accept the credentials ({code}): check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, \
             if they are temporary ones, AWS_SESSION_TOKEN"
        )),
        ("RequestTimeTooSkewed" | "RequestExpired", _) => refused(format!(
            "{endpoint} refuses requests because this machine's clock is wrong: set it"
        )),
        (code, status)
            if ["AuthorizationHeaderMalformed", "PermanentRedirect", "TemporaryRedirect"].contains(&code)
                || matches!(status, Some(300..=399))
                || said.contains("redirect without LOCATION") =>
        {
            let expected = element(&said, "Region")
                .map(|region| format!("={region}"))
                .unwrap_or_default();
            refused(format!(
                "the bucket {bucket:?} is not in the region {region}: set AWS_REGION{expected}"
            ))
        }
        (_, Some(407)) => refused(format!(
            "cannot {what}{route}: the proxy wants another user name or password"
        )),
        ("AccessDenied" | "AllAccessDisabled", _) | (_, Some(401 | 403)) => refused(format!(
            "cannot {what}{route}: access was denied; the credentials need s3:GetObject, s3:ListBucket and, for a \
             backup, s3:PutObject and s3:AbortMultipartUpload, and with --keep s3:DeleteObject"
        )),
        (code, Some(status @ (429 | 500..))) => {
            let code = if code.is_empty() {
                status.to_string()
            } else {
                code.to_owned()
            };
            let advice = "run the command again later to continue";
            unavailable(format!(
                "cannot {what}: {endpoint} is not available{route} ({code}); {advice}"
            ))
        }
        _ => StoreError::cannot(what, element(&said, "Message").unwrap_or(&said)),
    }
}

/// Text of an element in the XML of an S3 error.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once("</").map(|(value, _)| value)
}

/// HTTP status in the text of an error.
fn status(text: &str) -> Option<u16> {
    let (_, rest) = text.split_once("status code: ")?;
    rest.get(..3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> BucketNames {
        BucketNames {
            bucket: "abc".into(),
            endpoint: "http://here".into(),
            route: String::new(),
            region: "r1".into(),
        }
    }

    fn said(text: &str) -> StoreError {
        let error = Error::Generic {
            store: "S3",
            source: text.into(),
        };
        explain("read x", Some(&names()), &error)
    }

    fn answered(status: &str, code: &str, more: &str) -> StoreError {
        said(&format!(
            "Error performing GET http://here/abc/x in 1ms - Server returned non-2xx status code: {status}: \
             <Error><Code>{code}</Code><Message>m</Message>{more}</Error>"
        ))
    }

    #[test]
    fn s3_errors_have_hints() {
        for (status, code, hint) in [
            ("404 Not Found", "NoSuchBucket", "no bucket \"abc\" at http://here"),
            ("403 Forbidden", "InvalidAccessKeyId", "AWS_ACCESS_KEY_ID"),
            ("403 Forbidden", "SignatureDoesNotMatch", "(SignatureDoesNotMatch)"),
            ("400 Bad Request", "ExpiredToken", "AWS_SESSION_TOKEN"),
            ("403 Forbidden", "AccessDenied", "s3:PutObject"),
            ("403 Forbidden", "", "s3:PutObject"),
            ("403 Forbidden", "RequestTimeTooSkewed", "clock"),
            ("503 Service Unavailable", "SlowDown", "SlowDown"),
            ("502 Bad Gateway", "", "502"),
            ("400 Bad Request", "EntityTooSmall", "cannot read x: m"),
        ] {
            let text = answered(status, code, "").to_string();
            assert!(text.contains(hint), "{status} {code}: {text}");
        }
        let region = answered(
            "400 Bad Request",
            "AuthorizationHeaderMalformed",
            "<Region>eu-1</Region>",
        )
        .to_string();
        assert!(region.contains("AWS_REGION=eu-1") && region.contains("r1"), "{region}");
        assert!(
            answered("301 Moved Permanently", "", "")
                .to_string()
                .contains("AWS_REGION")
        );
        assert!(
            said("Received redirect without LOCATION, this")
                .to_string()
                .ends_with("AWS_REGION")
        );
        assert!(answered("503 x", "", "").is_unavailable() && !answered("404 x", "NoSuchBucket", "").is_unavailable());
    }

    #[test]
    fn connection_errors_have_hints() {
        let http = |source| {
            let source = HttpError::new_boxed(object_store::client::HttpErrorKind::Connect, source);
            explain(
                "read x",
                Some(&names()),
                &Error::Generic {
                    store: "S3",
                    source: Box::new(source),
                },
            )
        };
        let refused = http("refused".into());
        assert!(refused.is_unavailable() && refused.to_string().contains("http://here cannot be reached: refused"));
        let plain = http(RequestError::Plaintext("1.2.3.4:9000".into()).into());
        assert!(plain.to_string().contains("AWS_ALLOW_HTTP=true"), "{plain}");
        assert!(
            said("PUT http://169.254.169.254/latest/api/token")
                .to_string()
                .contains("no credentials")
        );
        let full = Error::Generic {
            store: "L",
            source: std::io::Error::other("no space left").into(),
        };
        let text = explain("write /a/x", None, &full).to_string();
        assert_eq!(text, "cannot write /a/x: no space left");
    }
}
