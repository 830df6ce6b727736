//! The tokenizer for JAAS files. It tracks line numbers for error messages.

use std::iter::Peekable;
use std::str::Chars;

use super::JaasError;

/// A token of a JAAS file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JaasToken {
    /// A bare word, or the contents of a double-quoted string.
    Word(String),
    /// Any other single character, such as `{` or `;`.
    Punct(char),
}

pub(super) struct JaasTokenizer<'a> {
    chars: Peekable<Chars<'a>>,
    line: usize,
    /// The line on which the most recent token started.
    last_line: usize,
}

impl<'a> JaasTokenizer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        JaasTokenizer { chars: text.chars().peekable(), line: 1, last_line: 1 }
    }

    /// Returns the line on which the most recent token started.
    pub(super) fn last_line(&self) -> usize {
        self.last_line
    }

    /// Returns a syntax error at the most recent token.
    pub(super) fn expected(&self, expected: &'static str) -> JaasError {
        JaasError::Syntax { line: self.last_line, expected }
    }

    /// Consumes the character `punct`, or fails with a syntax error.
    pub(super) fn expect_punct(&mut self, punct: char, expected: &'static str) -> Result<(), JaasError> {
        if self.next()? == Some(JaasToken::Punct(punct)) { Ok(()) } else { Err(self.expected(expected)) }
    }

    /// Returns the next token, or `None` at the end of the file.
    pub(super) fn next(&mut self) -> Result<Option<JaasToken>, JaasError> {
        loop {
            self.last_line = self.line;
            let Some(c) = self.bump() else { return Ok(None) };
            match c {
                '"' => return self.quoted().map(Some),
                '/' if self.chars.peek() == Some(&'*') => self.skip_block()?,
                '/' => while self.chars.next_if(|&c| c != '\n').is_some() {},
                c if c <= ' ' => {}
                c if is_word_char(c) => {
                    let mut word = String::from(c);
                    while let Some(c) = self.chars.next_if(|&c| is_word_char(c)) {
                        word.push(c);
                    }
                    return Ok(Some(JaasToken::Word(word)));
                }
                c => return Ok(Some(JaasToken::Punct(c))),
            }
        }
    }

    fn bump(&mut self) -> Option<char> {
        self.chars.next().inspect(|&c| self.line += usize::from(c == '\n'))
    }

    fn skip_block(&mut self) -> Result<(), JaasError> {
        let mut previous = ' ';
        self.bump();
        while let Some(c) = self.bump() {
            if (previous, c) == ('*', '/') {
                return Ok(());
            }
            previous = c;
        }
        Err(self.expected("`*/` at the end of this comment"))
    }

    fn quoted(&mut self) -> Result<JaasToken, JaasError> {
        let mut text = String::new();
        while let Some(c) = self.chars.next_if(|&c| c != '\n') {
            match c {
                '"' => return Ok(JaasToken::Word(text)),
                '\\' => text.extend(self.escaped()),
                c => text.push(c),
            }
        }
        Err(self.expected("a closing double quote before the end of the line"))
    }

    /// Decodes the escape sequence after a backslash as Java's `StreamTokenizer` does, including octal escapes.
    fn escaped(&mut self) -> Option<char> {
        let c = self.chars.next_if(|&c| c != '\n')?;
        Some(match c {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '0'..='7' => {
                let mut code = c.to_digit(8)?;
                let more = if c <= '3' { 2 } else { 1 };
                for _ in 0..more {
                    let Some(digit) = self.chars.next_if(|c| c.is_digit(8)).and_then(|c| c.to_digit(8)) else { break };
                    code = code * 8 + digit;
                }
                char::from_u32(code)?
            }
            c => c,
        })
    }
}

fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '$' | '_' | '-' | '*' | '.') || c >= '\u{a0}'
}
