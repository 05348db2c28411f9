//! Replays one log with two builds of a service, and finds the first event at which they differ.

use std::fmt;

use super::{Event, EventKind, Output, RecordedLog, Replay, ReplayError};
use crate::{
    replay::text::describe,
    service::{
        ClusteredService,
        typed::{SMALL_STATE, types_of},
    },
};

/// The first event after which two builds are found to differ. The arrays have the old build's value first.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The event. If the builds differ from the start, it is the snapshot that they have loaded.
    pub event: Event,
    /// What each build has sent for the event.
    pub outputs: [Vec<Output>; 2],
    /// Each build's [digest](ClusteredService::digest) after the event, or the hash of its typed state.
    pub digests: [Option<u64>; 2],
    /// The position of the last event after which the states were the same, if they have not been compared
    /// after each event since then. The cause lies between that event and this one.
    pub agreed_position: Option<i64>,
}

/// The result of replaying a log with two builds side by side, and how much it proves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub struct Comparison {
    /// The first event after which the builds' output or state differs.
    pub difference: Option<Difference>,
    /// The number of client and service messages that both builds have applied.
    pub messages: u64,
    /// Whether the states were compared after the last message. That needs a digest of the same version in
    /// both builds.
    pub has_compared_state: bool,
    /// The version that the new build was in at the end, if the log had not activated it.
    pub activated: Option<u16>,
}

impl Comparison {
    /// Replays `log` with both builds. A typed state of n times 32 KiB is compared after every nth event, at
    /// each snapshot and at the end. If they agree, this also activates each later version that the
    /// new build supports, so a fault in `on_version_change` shows here and not in the cluster.
    ///
    /// # Errors
    /// Fails like [`Replay::new`] and [`Replay::step`], for either build.
    ///
    /// # Panics
    /// Panics if a service does.
    pub fn of(
        log: &RecordedLog,
        old: impl ClusteredService,
        new: impl ClusteredService,
    ) -> Result<Self, ReplayError> {
        let (mut old, mut new) = (Replay::new(log, old)?, Replay::new(log, new)?);
        let mut event = old.start.clone();
        let mut this = Self {
            difference: None,
            messages: 0,
            has_compared_state: false,
            activated: None,
        };
        let (mut states, mut has_ended) = (States::default(), false);
        loop {
            let is_due = has_ended || states.is_due() || event.kind == EventKind::Snapshot;
            let outputs_differ = old.container.outputs() != new.container.outputs();
            if is_due || outputs_differ {
                let agreed_position = states.agreed.filter(|_| states.skipped > 0);
                let (digests, are_equal) = states.compare(&old, &new, event.position);
                this.has_compared_state |= are_equal.is_some() && this.messages > 0;
                if are_equal == Some(false) || outputs_differ {
                    let outputs = [old.container.outputs(), new.container.outputs()];
                    this.difference = Some(Difference {
                        event,
                        outputs: outputs.map(<[_]>::to_vec),
                        digests,
                        agreed_position: agreed_position.filter(|_| !outputs_differ),
                    });
                    return Ok(this);
                }
            } else {
                states.skipped += 1;
            }
            match (old.step()?, new.step()?) {
                (Some(step), Some(_)) => event.clone_from(step.event),
                _ if states.skipped == 0 => break,
                _ => {
                    has_ended = true;
                    continue;
                }
            }
            if event.kind == EventKind::Message {
                (this.messages, this.has_compared_state) = (this.messages + 1, false);
            }
        }
        for version in (new.container.version()..=*new.service.versions().end()).skip(1) {
            let (service, sandbox) = (&mut new.service, &mut new.sandbox);
            new.container.activate(version, service, sandbox)?;
            this.activated = Some(version);
        }
        Ok(this)
    }
}

/// Compares the builds' states at a cost per event that does not depend on their length.
#[derive(Default)]
struct States {
    /// The position at which they last were the same.
    agreed: Option<i64>,
    /// The number of events since then, and the length of a typed state at that time.
    skipped: usize,
    length: usize,
}

impl States {
    const fn is_due(&self) -> bool {
        (self.skipped + 1) * SMALL_STATE >= self.length
    }

    /// Returns both digests, and whether they are equal if they are comparable.
    fn compare(
        &mut self,
        old: &Replay<impl ClusteredService>,
        new: &Replay<impl ClusteredService>,
        position: i64,
    ) -> ([Option<u64>; 2], Option<bool>) {
        let (version, old, new) = (old.container.version(), &old.service, &new.service);
        let digests = match types_of(old, version).zip(types_of(new, version)) {
            Some((old, new)) => {
                let hashes = [old, new].map(|it| it.hash(usize::MAX)?.ok());
                self.length = hashes[0].map_or(self.length, |it| it.length);
                hashes.map(|hash| hash.map(|it| it.value))
            }
            None => [old.digest(), new.digest()],
        };
        let both = digests[0].zip(digests[1]);
        let both = both.filter(|_| old.digest_version() == new.digest_version());
        (self.agreed, self.skipped) = (both.map(|_| position), 0);
        (digests, both.map(|(one, other)| one == other))
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.difference, self.messages, self.has_compared_state) {
            (Some(difference), ..) => return difference.fmt(f),
            (None, 0, _) => f.write_str(
                "no state was compared after a message, because the log has none after its start; \
                 begin at an earlier snapshot",
            ),
            (None, count, false) => write!(
                f,
                "the builds send the same for {count} messages, but no state was compared after the last, \
                 because they have no digest of the same version"
            ),
            (None, count, true) => {
                write!(
                    f,
                    "the builds have the same output and state for {count} messages"
                )
            }
        }?;
        let activated = |version| write!(f, "; the new build can activate version {version}");
        self.activated.map_or(Ok(()), activated)
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let event = &self.event;
        match event.position {
            0 => f.write_str("the builds differ at log position 0, before any event")?,
            position => write!(f, "the builds differ at log position {position}: {event}")?,
        }
        if let Some(position) = self.agreed_position {
            write!(
                f,
                "\n  their states were last compared, and the same, at log position {position}"
            )?;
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
