//! The location of a backup or of images to index: a local folder, or a prefix in a bucket.

use std::fmt;
use std::path::{Path, PathBuf};

use super::provider::Provider;

/// A folder, or a URL such as `s3://BUCKET/PREFIX`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreLocation {
    /// A local folder.
    Folder(PathBuf),
    /// A bucket in an object store.
    Bucket {
        /// The kind of object store.
        provider: Provider,
        /// Name of the bucket.
        name: String,
        /// Prefix of all object names, without slashes at its ends; may be empty.
        prefix: String,
    },
}

/// Returns whether a command-line path is an `s3://` URL.
pub fn is_bucket(path: &Path) -> bool {
    path.to_str()
        .is_some_and(|text| text.starts_with(Provider::S3.scheme()))
}

impl StoreLocation {
    /// Parses a location from the command line. Anything without `://` is a folder.
    ///
    /// # Errors
    /// Returns a complete error message if the scheme is unknown, or if the bucket name or prefix is invalid.
    pub fn parse(argument: &Path) -> Result<Self, String> {
        let Some(text) = argument.to_str().filter(|text| text.contains("://")) else {
            return Ok(Self::Folder(argument.to_owned()));
        };
        let strip_scheme = |provider: Provider| Some((provider, text.strip_prefix(provider.scheme())?));
        let Some((provider, rest)) = Provider::ALL.into_iter().find_map(strip_scheme) else {
            return Err(format!(
                "{text:?} cannot be used: use a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
            ));
        };
        let scheme = provider.scheme();
        let invalid = |reason| format!("{text:?} cannot be used: {reason}; use a folder, or {scheme}BUCKET/PREFIX");

        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_valid_char = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        if name.len() < 3 || name.len() > 255 || !name.chars().all(is_valid_char) {
            return Err(invalid(
                "a bucket's name has 3 to 255 letters, digits, dots, hyphens and underscores",
            ));
        }

        let prefix = prefix.strip_suffix('/').unwrap_or(prefix);
        let is_invalid_segment = |segment: &str| {
            segment.is_empty() || segment == "." || segment == ".." || segment.contains(char::is_control)
        };
        if !prefix.is_empty() && prefix.split('/').any(is_invalid_segment) {
            return Err(invalid("a part of its prefix is empty, \".\" or \"..\""));
        }

        Ok(Self::Bucket {
            provider,
            name: name.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    /// Returns the full name of a file at this location, for messages.
    pub fn display_path(&self, name: &str) -> String {
        match self {
            Self::Folder(folder) => folder.join(name).display().to_string(),
            Self::Bucket { .. } => format!("{self}/{name}"),
        }
    }
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(folder) => write!(f, "{}", folder.display()),
            Self::Bucket { provider, name, prefix } if prefix.is_empty() => write!(f, "{}{name}", provider.scheme()),
            Self::Bucket { provider, name, prefix } => write!(f, "{}{name}/{prefix}", provider.scheme()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<StoreLocation, String> {
        StoreLocation::parse(Path::new(text))
    }

    #[test]
    fn parses_folders_and_buckets() {
        for folder in ["a", "/a/b", "s3", "s3:/a", "./s3:a", "C:\\a"] {
            assert_eq!(parse(folder).unwrap(), StoreLocation::Folder(folder.into()), "{folder}");
        }
        for (text, name, prefix, child) in [
            ("s3://abc", "abc", "", "s3://abc/x"),
            ("s3://abc/", "abc", "", "s3://abc/x"),
            ("s3://a.b-c/d", "a.b-c", "d", "s3://a.b-c/d/x"),
            ("s3://abc/d e/f/", "abc", "d e/f", "s3://abc/d e/f/x"),
        ] {
            let location = parse(text).unwrap();
            assert_eq!(
                location,
                StoreLocation::Bucket {
                    provider: Provider::S3,
                    name: name.into(),
                    prefix: prefix.into()
                },
                "{text}"
            );
            assert_eq!(location.display_path("x"), child);
        }
        for url in ["gs://abc/d", "az://abc/d"] {
            assert!(matches!(parse(url), Ok(StoreLocation::Bucket { .. })));
            assert_eq!(parse(url).unwrap().to_string(), url);
        }
        assert_eq!(StoreLocation::Folder("/a".into()).display_path("x"), "/a/x");
    }

    #[test]
    fn invalid_locations_are_rejected() {
        for text in [
            "s3://",
            "s3:///a",
            "s3://ab",
            "s3://a b c/d",
            "s3://abc//d",
            "s3://abc/../d",
            "s3://abc/d//",
            "s3://abc/d\n",
            "https://abc/d",
            "S3://abc",
            "s3a://abc",
        ] {
            // The message must not mention backups, because `omma index` also parses locations.
            let reason = parse(text).unwrap_err();
            assert!(
                reason.contains("s3://BUCKET/PREFIX") && !reason.contains("backup"),
                "{reason}"
            );
        }
    }
}
