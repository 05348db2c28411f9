//! The result of a check.

use std::fmt;

use crate::node::NodeError;

/// How a check has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The check has passed.
    Ok,
    /// The host does not reveal what the check needs.
    Unknown,
    /// A node runs, but more slowly or less safely than it could.
    Warn,
    /// A node with these settings does not start, or fails under load.
    Fail,
}

impl Status {
    /// Returns the word that `taranis doctor` prints.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Unknown => "unknown",
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }

    /// Returns a finding with this status.
    pub(crate) fn because(self, found: impl Into<String>, advice: impl Into<String>) -> Finding {
        Finding {
            status: self,
            advice: Some(advice.into()),
            ..Finding::ok(found)
        }
    }
}

/// The result of one check.
#[derive(Debug)]
pub struct Finding {
    /// How the check has ended.
    pub(crate) status: Status,
    /// What it has found.
    pub(crate) found: String,
    /// What to change. Only a check that passes has none.
    pub(crate) advice: Option<String>,
    /// The error with which a node refuses to start, if it does.
    pub(crate) refusal: Option<NodeError>,
}

impl Finding {
    /// Returns the finding of a check that has passed.
    pub(crate) fn ok(found: impl Into<String>) -> Self {
        Self {
            status: Status::Ok,
            found: found.into(),
            advice: None,
            refusal: None,
        }
    }

    /// Returns the finding of a check that cannot read a file in `/proc` or `/sys`.
    pub fn unreadable(file: &str) -> Self {
        let advice = "Run this command where /sys and /proc are mounted.";
        Status::Unknown.because(format!("/{file} is unreadable"), advice)
    }

    pub(super) fn refusing(error: NodeError) -> Self {
        let found = error.to_string().replace('\n', ". ");
        Self {
            refusal: Some(error),
            ..Status::Fail.because(found, "A node does not start like this.")
        }
    }

    /// Returns a refusal for an error, and otherwise passes with `found`.
    pub(super) fn of(checked: Result<(), NodeError>, found: &str) -> Self {
        checked.map_or_else(Self::refusing, |()| Self::ok(found))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.", self.found)?;
        self.advice.iter().try_for_each(|it| write!(f, " {it}"))
    }
}
