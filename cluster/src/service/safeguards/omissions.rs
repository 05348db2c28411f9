//! Shows what a container has not checked, and why.
//!
//! Each omission is logged once, and is a counter for as long as it lasts. The counter's label is the text, which
//! `taranis cluster status` prints. No consensus module takes part, so this also works beside Aeron's.

use std::collections::BTreeMap;

use taranis_transport::client::{Counter, Pending};

use crate::service::{state::ServiceState, typed::Verdict};

/// The type id of the counter of an omission.
pub(crate) const NOT_CHECKED: i32 = 2_173;
/// The longest label of a counter.
const LABEL_MAX: usize = 380;

/// The checks of one service whose last result was [`Verdict::NotChecked`], by their subjects.
#[derive(Debug, Default)]
pub(super) struct Omissions(BTreeMap<&'static str, Omission>);

#[derive(Debug)]
struct Omission {
    reason: String,
    /// The counter exists until this is dropped.
    _counter: Option<Pending<Counter>>,
}

impl Omissions {
    /// Takes the latest result of a check, which replaces the one before. `subject` names what is checked, such
    /// as "the types". A difference is for the caller to report. A reason that changes is logged again, so it
    /// should hold no position or duration.
    pub(super) fn show(&mut self, state: &ServiceState, subject: &'static str, verdict: &Verdict) {
        let Verdict::NotChecked { reason } = verdict else {
            self.0.remove(subject);
            return;
        };
        if self.0.get(subject).is_some_and(|it| it.reason == *reason) {
            return;
        }
        let (cluster_id, service_id) = (state.context().cluster_id, state.context().service_id);
        let text = format!("{subject} of service {service_id}: {verdict}");
        tracing::warn!("{text}");
        let is_plain = |it: char| it.is_ascii() && !it.is_ascii_control();
        let plain = text.chars().map(|it| if is_plain(it) { it } else { '?' });
        let label: String = plain.take(LABEL_MAX).collect();
        let key = [cluster_id, service_id].map(i32::to_le_bytes);
        let counter = (state.aeron()).async_add_counter(NOT_CHECKED, key.as_flattened(), &label);
        let omission = Omission {
            reason: reason.clone(),
            _counter: counter.ok(),
        };
        self.0.insert(subject, omission);
    }
}
