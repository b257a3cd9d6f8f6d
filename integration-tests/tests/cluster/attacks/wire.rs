//! Encodes HTTP/2 frames, for requests that no client library sends.

/// The beginning of a connection: the preface and empty settings. RFC 9113, 3.4.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Whether a request ends with its headers.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Ends {
    Here,
    Later,
}

/// The frame with all headers of a call. RFC 9113, 6.2.
pub(crate) fn call(stream: u32, path: &str, more: &[(&str, &[u8])], ends: Ends) -> Vec<u8> {
    const HEADERS: u8 = 1;
    const END_STREAM: u8 = 1;
    const END_HEADERS: u8 = 4;
    // `:method: POST`, `:scheme: http`. RFC 7541, appendix A.
    let mut headers = vec![0x83, 0x86];
    let usual: [(&str, &[u8]); 4] = [
        (":path", path.as_bytes()),
        (":authority", b"x"),
        ("content-type", b"application/grpc"),
        ("te", b"trailers"),
    ];
    for (name, value) in usual.iter().chain(more) {
        // A literal header that is not added to the table. RFC 7541, 6.2.2.
        headers.push(0);
        text(&mut headers, name.as_bytes());
        text(&mut headers, value);
    }
    let flags = END_HEADERS | if ends == Ends::Here { END_STREAM } else { 0 };
    let length = (headers.len() as u32).to_be_bytes();
    [&length[1..], &[HEADERS, flags], &stream.to_be_bytes(), &headers].concat()
}

/// Appends a string: its length, with the first seven bits in the first byte, then its bytes. RFC 7541, 5.1 and 5.2.
fn text(into: &mut Vec<u8>, text: &[u8]) {
    match text.len().checked_sub(127) {
        None => into.push(text.len() as u8),
        Some(more) => {
            into.push(127);
            prost::encoding::encode_varint(more as u64, into);
        }
    }
    into.extend_from_slice(text);
}
