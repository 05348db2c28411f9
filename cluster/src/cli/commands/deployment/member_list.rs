//! The line of a generated file that lists the members.

use std::ops::Range;

use crate::client::ENDPOINTS_VARIABLE;

/// What a file lists about each member.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemberList {
    /// `cluster.members`, in a member's settings.
    Entries,
    /// `backup.consensus_endpoints`, in a backup's.
    Consensus,
    /// The variable in a script.
    Ingress,
}

impl MemberList {
    /// Returns where the value stands between its quotation marks, unless the file has it in another form.
    fn place(self, text: &str) -> Option<Range<usize>> {
        let (start, quotes) = match self {
            Self::Entries => ("\nmembers = ".to_owned(), &["\"\"\"", "\""][..]),
            Self::Consensus => ("\nconsensus_endpoints = ".to_owned(), &["\""][..]),
            Self::Ingress => (format!("\nexport {ENDPOINTS_VARIABLE}="), &["'"][..]),
        };
        let at = text.find(&start)? + start.len();
        let quote = quotes.iter().find(|it| text[at..].starts_with(**it))?;
        let begin = at + quote.len();
        Some(begin..begin + text[begin..].find(quote)?)
    }

    pub(crate) fn value(self, text: &str) -> Option<&str> {
        Some(&text[self.place(text)?])
    }

    /// Returns the text with another value.
    pub(crate) fn replace(self, text: &str, value: &str) -> Option<String> {
        let place = self.place(text)?;
        let value = match text[..place.start].ends_with("\"\"\"") {
            true => format!("|{value}").replace('|', "|\\\n    ").split_off(1),
            false => value.to_owned(),
        };
        Some([&text[..place.start], &value, &text[place.end..]].concat())
    }
}
