//! Keeps the secrets in URLs on the command line out of error messages.

use std::ffi::OsString;

/// Returns `argument` without the parts of its URL that may be secret: the credentials, the query, and the path of a
/// camera or a path with parameters. A URL parser would not do, because a password with an unescaped `#` or `/` makes
/// the URL invalid.
pub fn without_secrets(argument: &str) -> String {
    let Some((start, rest)) = argument.split_once("://") else {
        return argument.to_owned();
    };
    let address = match rest.rsplit_once('@') {
        // If the `@` follows a parameter, it may be a part of a password in the path or the query.
        Some((before, _)) if before.contains('=') => "…",
        Some((_credentials, address)) => address,
        None => rest,
    };

    let address = address.split(['?', '#']).next().unwrap_or_default();
    let scheme = start.to_ascii_lowercase();
    let has_secret_path = scheme.ends_with("rtsp") || scheme.ends_with("rtsps") || address.contains('=');
    match address.split_once('/') {
        Some((host, _)) if has_secret_path => format!("{start}://{host}"),
        _ => format!("{start}://{address}"),
    }
}

/// Removes the secrets from each URL in `message` that is quoted from `arguments`.
pub(crate) fn hide_in_message(mut message: String, arguments: impl IntoIterator<Item = OsString>) -> String {
    for argument in arguments {
        let argument = argument.to_string_lossy();
        // Skip the name of a flag or a collection, as in `--urls=URL`.
        let Some((start, _)) = argument.split_once("://") else {
            continue;
        };
        let url = &argument[start.rfind('=').map_or(0, |index| index + 1)..];
        message = message.replace(url, &without_secrets(url));
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_message_quotes_a_secret() {
        for url in [
            "rtsp://user:secret@cam/live",
            "rtsp://user:#/?@secret@cam/live",
            "RTSPS://cam/secret/live",
            "rtsp://cam/live?password=a@secret",
            "http://cam/live?password=secret",
            "http://cam/user=admin_password=secret",
        ] {
            for argument in [url.to_owned(), format!("--urls={url}")] {
                let message = hide_in_message(format!("cannot read {url}: no such file"), [argument.into()]);
                assert!(
                    message.ends_with(": no such file") && !message.contains("secret"),
                    "{message}"
                );
            }
        }
        assert_eq!(without_secrets("s3://bucket/2024"), "s3://bucket/2024");
    }
}
