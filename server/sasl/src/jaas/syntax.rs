//! The tokens and the grammar of a JAAS file.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use secrecy::SecretString;

const INVISIBLE: &str = "a no-break space, or another character that is invisible or not UTF-8, \
                         counts as a part of the name beside it; use ordinary spaces";

/// A mistake in a JAAS file. It never holds a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct JaasError {
    /// The line of the mistake, counted from 1.
    pub line: usize,
    /// What is wrong, and what was expected.
    pub problem: String,
}

/// One login module of a section.
#[derive(Debug)]
pub(super) struct Module {
    pub(super) class: String,
    pub(super) line: usize,
    /// Each option's value, before `${property}` is expanded, with its line.
    pub(super) options: BTreeMap<String, (SecretString, usize)>,
}

enum Token {
    /// A word or a quoted string.
    Text(String),
    Symbol(char),
    End,
}

struct Parser<'a> {
    characters: Peekable<Chars<'a>>,
    /// The line of the last token.
    line: usize,
    /// The first word that does not mean what it looks like.
    warning: Option<JaasError>,
}

/// The modules of each section.
pub(super) type Sections = BTreeMap<String, Vec<Module>>;

/// Returns the sections, and the first mistake that Java's syntax allows.
pub(super) fn parse(text: &str) -> Result<(Sections, Option<JaasError>), JaasError> {
    let characters = text.strip_prefix('\u{feff}').unwrap_or(text).chars().peekable();
    let mut parser = Parser { characters, line: 1, warning: None };
    match parser.sections() {
        Ok(sections) => Ok((sections, parser.warning)),
        Err(error) if text.contains('\0') => {
            let problem = "the file is encoded in UTF-16 or has other zero bytes; save it as UTF-8";
            Err(JaasError { problem: problem.to_owned(), ..error })
        }
        // An invisible character is the likely cause, and the hardest to find.
        Err(error) => Err(parser.warning.unwrap_or(error)),
    }
}

impl Parser<'_> {
    fn sections(&mut self) -> Result<Sections, JaasError> {
        let mut sections = BTreeMap::new();
        loop {
            let name = match self.token() {
                Token::End => return Ok(sections),
                Token::Text(name) => name,
                Token::Symbol(_) => return Err(self.expected("a section name, such as Server")),
            };
            self.symbol('{', "`{` after the section name")?;
            if sections.contains_key(&name) {
                let problem = format!("the section {name:?} appears twice; merge the two");
                return Err(JaasError { line: self.line, problem });
            }
            sections.insert(name, self.modules()?);
            self.symbol(';', "`;` after the `}` of a section")?;
        }
    }

    /// Reads the modules of a section, and the closing brace.
    fn modules(&mut self) -> Result<Vec<Module>, JaasError> {
        let mut modules = Vec::new();
        loop {
            let class = match self.token() {
                Token::Symbol('}') => return Ok(modules),
                Token::Text(class) => class,
                _ => return Err(self.expected("the class name of a login module, or `}`")),
            };
            let line = self.line;
            let flags = ["required", "requisite", "sufficient", "optional"];
            match self.token() {
                Token::Text(flag) if flags.iter().any(|it| it.eq_ignore_ascii_case(&flag)) => {}
                _ => {
                    return Err(self.expected(
                        "required, requisite, sufficient or optional after a module's class name; \
                         only the last option of a module ends with `;`",
                    ));
                }
            }
            modules.push(Module { class, line, options: self.options()? });
        }
    }

    /// Reads the options of a module, and the closing semicolon.
    fn options(&mut self) -> Result<BTreeMap<String, (SecretString, usize)>, JaasError> {
        let mut options = BTreeMap::new();
        loop {
            let name = match self.token() {
                Token::Symbol(';') => return Ok(options),
                Token::Text(name) => name,
                _ => return Err(self.expected("name=\"value\", or `;` after the last option")),
            };
            self.symbol('=', "`=` after an option name; quote text that has special characters")?;
            let Token::Text(value) = self.token() else {
                return Err(self.expected("a value in double quotes after `=`"));
            };
            options.insert(name, (value.into(), self.line));
        }
    }

    fn symbol(&mut self, symbol: char, description: &str) -> Result<(), JaasError> {
        match self.token() {
            Token::Symbol(found) if found == symbol => Ok(()),
            _ => Err(self.expected(description)),
        }
    }

    fn expected(&self, description: &str) -> JaasError {
        JaasError { line: self.line, problem: format!("expected {description}") }
    }

    fn token(&mut self) -> Token {
        while let Some(character) = self.next() {
            match character {
                '\0'..=' ' => {}
                '/' if self.characters.next_if_eq(&'*').is_some() => self.skip_block_comment(),
                // Java starts a comment at a single slash too.
                '/' => while self.next_in_line().is_some() {},
                '"' => return Token::Text(self.string()),
                _ if is_word_character(character) => {
                    let mut word = String::from(character);
                    while let Some(next) = self.characters.next_if(|it| is_word_character(*it)) {
                        word.push(next);
                    }
                    if word.contains(is_invisible) {
                        let problem = INVISIBLE.to_owned();
                        self.warning.get_or_insert(JaasError { line: self.line, problem });
                    }
                    return Token::Text(word);
                }
                _ => return Token::Symbol(character),
            }
        }
        Token::End
    }

    fn skip_block_comment(&mut self) {
        while let Some(character) = self.next() {
            if character == '*' && self.characters.next_if_eq(&'/').is_some() {
                return;
            }
        }
    }

    /// Reads the rest of a quoted string. As in Java, the end of the line also ends it.
    fn string(&mut self) -> String {
        let mut string = String::new();
        while let Some(character) = self.next_in_line() {
            match character {
                '"' => break,
                '\\' => string.extend(self.escape()),
                _ => string.push(character),
            }
        }
        string
    }

    /// Reads what follows a backslash.
    fn escape(&mut self) -> Option<char> {
        Some(match self.next()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                // An octal escape has as many digits as fit in one byte.
                let mut code = first.to_digit(8)?;
                for _ in 0..if first <= '3' { 2 } else { 1 } {
                    let Some(digit) = self.characters.next_if(|it| it.is_digit(8)) else { break };
                    code = code * 8 + digit.to_digit(8)?;
                }
                char::from_u32(code)?
            }
            other => other,
        })
    }

    fn next(&mut self) -> Option<char> {
        let character = self.characters.next()?;
        if character == '\n' || (character == '\r' && self.characters.peek() != Some(&'\n')) {
            self.line += 1;
        }
        Some(character)
    }

    fn next_in_line(&mut self) -> Option<char> {
        self.characters.next_if(|it| !matches!(it, '\n' | '\r'))
    }
}

fn is_word_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "$_-*.".contains(character) || character >= '\u{a0}'
}

/// Such characters come with text that is copied from a web page. U+FFFD replaces invalid UTF-8.
fn is_invisible(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}' | '\u{feff}' | '\u{fffd}')
}
