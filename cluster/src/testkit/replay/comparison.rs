//! Replays one log with two builds of a service, and finds the first event at which they differ.

use std::fmt;

use super::{Event, Output, RecordedLog, Replay, ReplayError};
use crate::{service::ClusteredService, testkit::testing::comparison::describe};

/// The first event that two builds treat differently. The arrays have the old build's value first.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The event. If the builds differ from the start, it is the snapshot that they have loaded.
    pub event: Event,
    /// What each build has sent for the event.
    pub outputs: [Vec<Output>; 2],
    /// Each build's [digest](ClusteredService::digest) after the event.
    pub digests: [Option<u64>; 2],
}

/// Replays a log with two builds side by side, and returns the first event after which their output or
/// their state differs. Run it before a release: `None` means that the new build can replay this log.
///
/// States are compared if both builds have a digest of the same version.
///
/// # Errors
/// Fails like [`Replay::new`] and [`Replay::step`], for either build.
pub fn compare(
    log: &RecordedLog,
    old: impl ClusteredService,
    new: impl ClusteredService,
) -> Result<Option<Difference>, ReplayError> {
    let has_same_digest = old.digest_version() == new.digest_version();
    let (mut old, mut new) = (Replay::new(log, old)?, Replay::new(log, new)?);
    let mut event = old.start.clone();
    loop {
        let digests = [old.service.digest(), new.service.digest()];
        let states_differ = matches!(digests, [Some(a), Some(b)] if a != b && has_same_digest);
        let outputs = [old.container.outputs(), new.container.outputs()];
        if states_differ || outputs[0] != outputs[1] {
            return Ok(Some(Difference {
                event,
                outputs: outputs.map(<[_]>::to_vec),
                digests,
            }));
        }
        match (old.step()?, new.step()?) {
            (Some(step), Some(_)) => event.clone_from(step.event),
            _ => return Ok(None),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let event = &self.event;
        match event.position {
            0 => f.write_str("the builds differ at log position 0, before any event")?,
            position => write!(f, "the builds differ at log position {position}: {event}")?,
        }
        for ((build, outputs), digest) in ["old", "new"].iter().zip(&self.outputs).zip(self.digests)
        {
            let sent: Vec<_> = outputs.iter().map(|it| describe(it, 0, false)).collect();
            let sent = if sent.is_empty() {
                "nothing"
            } else {
                &sent.join(", ")
            };
            write!(f, "\n  the {build} build sends {sent}")?;
            digest.map_or(Ok(()), |it| write!(f, ", and has the digest {it:#018x}"))?;
        }
        Ok(())
    }
}

impl std::error::Error for Difference {}
