//! The report of a failed test: what went wrong, what led to it, and how to repeat it.

use std::{
    any::Any,
    {error::Error, fmt, thread},
};

/// The environment variable that replaces a test's seeds with one seed.
pub(super) const SEED_VARIABLE: &str = "TARANIS_TEST_SEED";
/// The number of most recent steps that a report shows.
const STEPS_SHOWN: usize = 20;

/// The kind of a [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureKind {
    /// Two instances of the service with the same history behaved differently.
    NonDeterminism,
    /// A snapshot could not be taken, or an instance restored from one behaved differently.
    Snapshot,
    /// A member stopped or could not start, for example because a callback returned an error.
    MemberStopped,
    /// A client failed, or its request was rejected or not answered.
    Client,
    /// The cluster did not reach the expected state in time.
    Timeout,
    /// The service or the script panicked, as a failed assertion does.
    Panic,
    /// The test used the kit wrongly, for example with an invalid setting or member id.
    Usage,
    /// Two builds of the service treated an event differently, or an activation was refused.
    Upgrade,
    /// The service changed its state, and then rejected the event.
    Rejection,
}

/// The reason why a test failed. `Debug` prints the same report as `Display`, so a test can return
/// it or unwrap it.
#[derive(Clone)]
#[non_exhaustive]
pub struct Failure {
    kind: FailureKind,
    what: String,
    seed: u64,
    steps: Vec<String>,
    /// The name of the test, which the test harness gives to its thread.
    test: Option<String>,
    rejection: Option<Box<str>>,
}

impl Failure {
    pub(super) fn new(kind: FailureKind, what: String, seed: u64, steps: &[String]) -> Self {
        let thread = thread::current();
        Self {
            kind,
            what,
            seed,
            steps: steps.to_vec(),
            test: thread.name().filter(|it| *it != "main").map(str::to_owned),
            rejection: None,
        }
    }

    pub(super) fn with_rejection(mut self, reason: Option<&str>) -> Self {
        self.rejection = reason.map(Box::from);
        self
    }

    /// Returns the reason as the service has given it, if the service has rejected a request or a query.
    pub fn rejection(&self) -> Option<&str> {
        self.rejection.as_deref()
    }

    /// Returns the kind of failure.
    pub fn kind(&self) -> FailureKind {
        self.kind
    }

    /// Returns the seed of the run that failed.
    pub fn seed(&self) -> u64 {
        self.seed
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.what)?;
        let omitted = self.steps.len().saturating_sub(STEPS_SHOWN);
        if !self.steps.is_empty() {
            writeln!(f, "Steps, in virtual time:")?;
        }
        if omitted > 0 {
            writeln!(f, "  ({omitted} earlier steps)")?;
        }
        for step in &self.steps[omitted..] {
            writeln!(f, "  {step}")?;
        }
        let seed = self.seed;
        write!(f, "Repeat it with: {SEED_VARIABLE}={seed} cargo test")?;
        self.test.iter().try_for_each(|test| write!(f, " {test}"))
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for Failure {}

/// Returns a panic's message.
pub fn text_of_panic(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no panic message").to_owned()
}
