//! Recognizes text files that an editor or a shell has saved in an unusable encoding.

/// The bytes of the UTF-8 byte order mark, read as ISO-8859-1.
pub(super) const UTF8_BYTE_ORDER_MARK: &str = "\u{ef}\u{bb}\u{bf}";

/// Returns the problem and its remedy if `content` is UTF-16 or UTF-32, as Windows PowerShell
/// writes it.
pub(super) fn wide_encoding_problem(content: &[u8]) -> Option<String> {
    // Without a byte order mark, the zero bytes of ASCII characters show the encoding.
    let name = match content {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => "UTF-32",
        [1..=255, 0, 0, 0, 1..=255, 0, ..] | [0, 0, 0, 1..=255, ..] => "UTF-32",
        [0xff, 0xfe, ..]
        | [0xfe, 0xff, ..]
        | [1..=255, 0, 1..=255, 0, ..]
        | [0, 1..=255, 0, 1..=255, ..] => "UTF-16",
        _ => return None,
    };
    Some(format!(
        "the file is encoded in {name}, which neither zab-server nor Apache ZooKeeper reads. Save \
         it as ASCII, or as UTF-8 without a byte order mark"
    ))
}
