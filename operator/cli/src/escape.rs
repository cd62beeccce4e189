//! Makes users' text safe to show on a terminal.
//!
//! A control character can move the cursor, change the window title or reorder the text around it.
//! Each one is replaced with an escape sequence that is also valid in a JSON string.

use std::fmt::Write;

pub(crate) use tree::path::is_control;

/// Escapes every control character, so that the result is one line.
pub(crate) fn line(text: &str) -> String {
    except(text, &[])
}

/// Escapes every control character except line feeds and tabs.
pub(crate) fn lines(text: &str) -> String {
    except(text, &['\n', '\t'])
}

/// Like [`line()`], for data that may not be UTF-8. An invalid byte becomes `\xNN`.
pub(crate) fn bytes(data: &[u8]) -> String {
    decode(data, line)
}

/// Like [`lines`], for data that may not be UTF-8. An invalid byte becomes `\xNN`.
pub(crate) fn byte_lines(data: &[u8]) -> String {
    decode(data, lines)
}

/// Whether `data` is text whose only control characters are tabs and line ends.
pub(crate) fn is_plain_text(data: &[u8]) -> bool {
    let is_plain = |line: &str| line.chars().all(|it| it == '\t' || !is_control(it));
    str::from_utf8(data).is_ok_and(|text| text.lines().all(is_plain))
}

fn decode(data: &[u8], escape: fn(&str) -> String) -> String {
    let mut result = String::with_capacity(data.len());
    for chunk in data.utf8_chunks() {
        result.push_str(&escape(chunk.valid()));
        for byte in chunk.invalid() {
            let _ = write!(result, "\\x{byte:02x}");
        }
    }
    result
}

fn except(text: &str, kept: &[char]) -> String {
    // Without a branch for each byte, the compiler checks many at once.
    if text.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~')) {
        return text.to_owned();
    }
    let mut result = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if !is_control(character) || kept.contains(&character) => result.push(character),
            '\n' => result.push_str("\\n"),
            '\r' => result.push_str("\\r"),
            '\t' => result.push_str("\\t"),
            _ => {
                let _ = write!(result, "\\u{:04x}", u32::from(character));
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let text = "a\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{2066}\r\n\té";
        assert_eq!(line(text), r"a\u001b[2J\u007f\u009b\u202e\u2066\r\n\té");
        assert_eq!(lines(text), "a\\u001b[2J\\u007f\\u009b\\u202e\\u2066\\r\n\té");
    }

    #[test]
    fn invalid_bytes_are_escaped() {
        assert_eq!(bytes(b"a\x9b\xff\n"), r"a\x9b\xff\n");
        assert_eq!(byte_lines(b"a\x9b\n"), "a\\x9b\n");
    }
}
