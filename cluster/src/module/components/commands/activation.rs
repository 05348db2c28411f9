//! The admin command that activates a service version (09 §19.4 Y 5).
//!
//! The leader asks every member each time, because one may have been restarted with another build. It
//! appends the activation only if all of them support the version, and have the same conversions for it.

use taranis_runtime::clock::Now;
use taranis_transport::client::{Adding, Counter};

use super::{marks::Mark, versions_round::Round};
use crate::{
    NOTICE,
    consensus::{
        codecs::ConsensusMessage,
        protocol::{ExecutorInput, To},
        versions::{LogFormat, Supported, VersionsAnswer, VersionsQuery},
    },
    module::{
        commands::toggles::Toggle,
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        sessions::TermBeginning,
    },
};

/// The type id of the counter whose label says why the last activation was refused. Its key is the
/// cluster id.
pub const ACTIVATION_REFUSAL: i32 = 2_121;

/// Returns the value of the control toggle that requests a version. Aeron's values are not negative.
pub fn toggle_of(version: u16) -> i64 {
    -i64::from(version)
}

needs! {
    struct ActivationNeeds;
    mut: leader_log, log, outbox, requests;
    ref: aeron, context, own, members, services, now, counters, control, election, sessions;
}

/// The component that activates versions, and publishes the one that is in force.
#[derive(Debug)]
pub(crate) struct Activation {
    shown: u16,
    /// Whether this build is known to support the version that the member has stored.
    is_build_checked: bool,
    /// The requested version, and how far the request has come.
    request: Option<(u16, Step)>,
    refusal: Option<Adding<Counter>>,
}

#[derive(Debug)]
enum Step {
    Ask(Round),
    /// The mark comes first, because only an activation after it has conversions.
    Mark,
    /// The record of types announces those, and some member's snapshot may lack the last one.
    Record,
    Append,
    Commit,
    /// The counter with the reason is being added.
    Refuse,
}

impl Create for Activation {
    fn new(needs: &mut ActivationNeeds<'_>) -> Self {
        let shown = needs.log.version();
        needs.counters.set_versions(shown, needs.supported());
        Self {
            shown,
            is_build_checked: false,
            request: None,
            refusal: None,
        }
    }
}

impl Component for Activation {
    type Needs<'a> = ActivationNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ActivationNeeds<'_>) -> Due {
        let is_shown = self.is_build_checked && self.shown == needs.log.version();
        Due::busy_if(self.request.is_some() || !is_shown)
    }

    #[inline]
    fn has_input(&mut self, needs: &mut ActivationNeeds<'_>, _: Now) -> bool {
        self.request.is_none() && needs.requested().is_some()
    }

    fn poll(&mut self, needs: &mut ActivationNeeds<'_>) -> Result<usize, ModuleError> {
        if !std::mem::replace(&mut self.is_build_checked, true) {
            needs.check_build()?;
        }
        let active = needs.log.version();
        if std::mem::replace(&mut self.shown, active) != active {
            needs.counters.set_versions(active, needs.supported());
            needs.outbox.submit(ExecutorInput::ServiceVersion(active));
            let member = needs.own.id;
            tracing::info!(target: NOTICE, "member {member} has reached service version {active}");
        }
        let (version, step) = match (self.request.take(), needs.requested()) {
            (Some(request), _) => request,
            (None, Some(version)) if version > active => {
                (version, Step::Ask(Round::new(version, needs)))
            }
            (None, Some(version)) => (version, Step::Commit),
            (None, None) => return Ok(0),
        };
        let next = self.advance(version, step, needs)?;
        if next.is_none() {
            let toggle = toggle_of(version);
            needs.counters.swap_toggle(toggle, Toggle::Neutral);
        }
        self.request = next.map(|step| (version, step));
        Ok(self.request.is_none().into())
    }

    /// The tool learns of the election, and can give the command again.
    fn on_election(&mut self, _: i64, _: &mut ActivationNeeds<'_>) {
        self.request = None;
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ActivationNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match (event, &mut self.request) {
            (Event::Message(ConsensusMessage::VersionsQuery(query)), _) => {
                let answer = needs.answer(query);
                needs.outbox.send(To::Member(query.member_id), &answer);
            }
            (
                Event::Message(ConsensusMessage::VersionsAnswer(answer)),
                Some((_, Step::Ask(round))),
            ) => {
                round.on_answer(answer, needs.members);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Activation {
    /// Returns the next step, or `None` if the request has ended.
    fn advance(
        &mut self,
        version: u16,
        step: Step,
        needs: &mut ActivationNeeds<'_>,
    ) -> Result<Option<Step>, ModuleError> {
        Ok(match step {
            Step::Ask(mut round) => Some(match ask(&mut round, version, needs) {
                None => Step::Ask(round),
                Some(Ok(step)) => step,
                Some(Err(why)) => {
                    tracing::warn!("service version {version} is not activated: {why}");
                    let key = needs.context.cluster_id.to_le_bytes();
                    // A label has limited room, and its end is the least important part.
                    let label = why.get(..LABEL_MAX).unwrap_or(&why);
                    let adding = needs
                        .aeron
                        .async_add_counter(ACTIVATION_REFUSAL, &key, label);
                    self.refusal = adding.ok().map(Adding::Pending);
                    Step::Refuse
                }
            }),
            Step::Mark if !Mark::Budgets.is_wanted(needs) || Mark::Budgets.append(needs)? => {
                Some(Step::Record)
            }
            Step::Record if needs.requests.types().repeat() => Some(Step::Append),
            Step::Append
                if needs.requests.types().is_empty()
                    && needs.append(LogFormat::of_version(version))? =>
            {
                Some(Step::Commit)
            }
            Step::Mark | Step::Record | Step::Append => Some(step),
            Step::Commit => (self.shown < version).then_some(step),
            Step::Refuse => {
                let polled = self.refusal.as_mut().map(Adding::poll_mut);
                matches!(polled, Some(Ok(None))).then_some(step)
            }
        })
    }
}

/// The maximum length of a counter's label.
const LABEL_MAX: usize = 380;

/// Returns the next step if all members support the version, or else which do not, once that is known.
fn ask(
    round: &mut Round,
    version: u16,
    needs: &mut ActivationNeeds<'_>,
) -> Option<Result<Step, String>> {
    let answers = round.poll(needs.members, needs.outbox, needs.now.mono_ns)?;
    let next = match needs.records_types() && Mark::Budgets.is_supported(&answers) {
        true => Step::Mark,
        false => Step::Append,
    };
    let own = needs.services.reports().conversions(version);
    let is_comparable = needs.supported().contains(version);
    let obstacles = answers.into_iter().filter_map(|(id, answer)| match answer {
        Some(it) if !it.supported().contains(version) => {
            Some(format!("member {id} supports {}", it.supported()))
        }
        Some(it) if is_comparable && it.conversions != own => Some(format!(
            "the build of member {id} has other conversions than the leader's"
        )),
        Some(_) => None,
        None => Some(format!("member {id} is down, or runs Java")),
    });
    let why = obstacles.collect::<Vec<_>>().join("; ");
    Some(if why.is_empty() { Ok(next) } else { Err(why) })
}

impl ActivationNeeds<'_> {
    pub(super) fn supported(&self) -> Supported {
        self.services.reports().supported()
    }

    /// Returns this member's answer to a leader's query.
    pub(super) fn answer(&self, query: &VersionsQuery) -> VersionsAnswer {
        let supported = self.supported();
        VersionsAnswer {
            correlation_id: query.correlation_id,
            member_id: self.own.id,
            lowest: supported.lowest,
            highest: supported.highest,
            packs: supported.packs,
            budgets: supported.budgets,
            conversions: self.services.reports().conversions(query.version),
        }
    }

    /// Returns whether a leader appends a record of types.
    #[inline]
    pub(super) fn records_types(&self) -> bool {
        self.services.reports().has_typed_service()
    }

    /// Stops a member whose log has an activation that its build lacks. It would otherwise find that out only
    /// in its replay, after an election that it may have won.
    fn check_build(&self) -> Result<(), ModuleError> {
        let (version, supported) = (
            self.election.common().entry.service_version,
            self.supported(),
        );
        if version <= supported.highest {
            return Ok(());
        }
        let supported = supported.to_string();
        Err(ModuleError::OldBuild { version, supported })
    }

    #[inline]
    fn requested(&self) -> Option<u16> {
        let toggle = self.election.leads().then(|| self.counters.toggle())?;
        u16::try_from(toggle.checked_neg()?)
            .ok()
            .filter(|it| *it > 0)
    }

    /// Appends the activation, and returns whether the log has taken it.
    pub(super) fn append(&mut self, format: LogFormat) -> Result<bool, ModuleError> {
        let may_append = self.control.is_active() && !self.control.has(Activity::Transfer);
        let leading = self.election.leading().filter(|_| may_append);
        let (Some(leading), Some(publisher)) = (leading, self.leader_log.publisher_mut()) else {
            return Ok(false);
        };
        let term = TermBeginning {
            timestamp: self.log.timestamp(*self.now),
            term_base_log_position: leading.base,
            leader_member_id: self.own.id,
            time_unit: self.context.time_unit,
            app_version: format.mark(self.context.app_version),
        };
        match publisher.append_activation(&term) {
            Ok(end) => self.log.on_activation(end, term.app_version),
            Err(refused) if refused.is_temporary() => return Ok(false),
            Err(_) => return Err(ModuleError::LogEnded),
        }
        Ok(true)
    }
}
