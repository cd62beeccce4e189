//! Splits a line into words as zkCli does. A quote is special only at the start of a word, and
//! there are no escapes, so `set /a {"key":"value"}` keeps its quotes.

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Word<'a> {
    /// The word's offset in the line, including its opening quote.
    pub(super) start: usize,
    pub(super) text: &'a str,
    /// Whether the word lacks its closing quote.
    pub(super) is_open: bool,
}

pub(super) fn split(line: &str) -> Vec<Word<'_>> {
    let is_space = |character: char| character.is_ascii_whitespace();
    let (mut words, mut rest) = (Vec::new(), line.trim_start_matches(is_space));
    while let Some(first) = rest.chars().next() {
        let start = line.len() - rest.len();
        let is_quoted = matches!(first, '"' | '\'');
        let inner = if is_quoted { &rest[1..] } else { rest };
        let parts = if is_quoted { inner.split_once(first) } else { inner.split_once(is_space) };
        let (text, after) = parts.unwrap_or((inner, ""));
        words.push(Word { start, text, is_open: is_quoted && parts.is_none() });
        rest = after.trim_start_matches(is_space);
    }
    words
}

/// Whether a line may hold a password or its hash. A misspelled `addauth` usually does too.
pub(super) fn is_secret(line: &str) -> bool {
    let line = line.to_lowercase();
    ["addauth", "digest", tree::path::USERS].iter().any(|word| line.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_count_only_at_the_start_of_a_word() {
        let words = split(" set\t'/a b' {\"k\":\"\\n\"} \"\" \"it's\"\r\n");
        let texts: Vec<_> = words.iter().map(|word| word.text).collect();
        assert_eq!(texts, ["set", "/a b", r#"{"k":"\n"}"#, "", "it's"]);
        assert_eq!(split("ls '/a b")[1], Word { start: 3, text: "/a b", is_open: true });
    }
}
