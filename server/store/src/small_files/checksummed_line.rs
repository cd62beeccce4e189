//! The format of small text files that hold one line and its checksum.
//!
//! Apache ZooKeeper reads only the first line of such a file, so the checksum is on a second line.

/// Returns the contents of the file `name` that stores `line`. The checksum covers both the name
/// and the line.
pub(crate) fn contents(name: &str, line: &str) -> String {
    let checksum = simd_adler32::adler32(&format!("{name} {line}").as_bytes());
    format!("{line}\nadler32 {checksum:08x}\n")
}

/// Returns the line stored in `text`, or `None` if its checksum is missing or wrong.
pub(crate) fn line<'a>(name: &str, text: &'a str) -> Option<&'a str> {
    let line = text.lines().next()?;
    (text == contents(name, line)).then_some(line)
}
