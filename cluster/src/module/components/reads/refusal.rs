//! The reasons for which a member refuses queries without passing them to a service.

use taranis_runtime::config::Setting as _;

use super::ReadsNeeds;
use crate::{
    consensus::{
        codecs::query::{AnswerCode, Entries, QUERY_HEAD, QUERY_OVERHEAD},
        output::SERVICE_ID_OFFSET,
        rules::Rules,
    },
    module::{
        monitoring::problem::{Cause, Problem},
        sessions::Batch,
    },
    service::typed::TYPES_QUERY,
};

/// Returns whether a batch asks only for a service's types, in a cluster that has no read index. The member's own
/// answer is recent enough, because it follows the opening of the session.
pub(super) fn skips_read_index(batch: &Batch, needs: &ReadsNeeds<'_>) -> bool {
    let has_read_index = needs.context.rules == Rules::Strict && !needs.election.common().java_seen;
    !has_read_index
        && batch.head.service_id < SERVICE_ID_OFFSET
        && Entries(&batch.entries).eq([TYPES_QUERY])
}

/// Returns the code and the text with which this member refuses a batch, if it does.
pub(super) fn reason(batch: &Batch, needs: &ReadsNeeds<'_>) -> Option<(AnswerCode, String)> {
    let (member, service_id, acks) = (needs.own.id, batch.head.service_id, needs.services.acks());
    let of_output = service_id.checked_sub(SERVICE_ID_OFFSET);
    let service_id = of_output.filter(|id| *id >= 0).unwrap_or(service_id);
    let needs_read_index = !skips_read_index(batch, needs);
    if needs_read_index && needs.context.rules != Rules::Strict {
        let rules = needs.context.rules.show();
        let detail = format!(
            "member {member} has cluster.rules = \"{rules}\"; queries need \"strict\", which \
             allows no Java members"
        );
        return Some((AnswerCode::Unsupported, detail));
    }
    if needs_read_index && needs.election.common().java_seen {
        let detail = "the cluster has a Java member; queries need Taranis on all members";
        return Some((AnswerCode::Unsupported, detail.to_owned()));
    }
    if needs.comparison.is_unfit() {
        let why = match needs.comparison.problem().and_then(Problem::cause) {
            Some(Cause::MembersDiffer) => "its service differs from other members'",
            _ => "its build treats the old log differently",
        };
        let detail = format!("member {member} answers no queries, because {why}");
        return Some((AnswerCode::Undeliverable, detail));
    }
    let client = usize::try_from(service_id).ok();
    let Some(client) = client.and_then(|id| acks.clients().nth(id)) else {
        let last = acks.count().saturating_sub(1);
        let detail = format!("member {member} has no service {service_id}; expected 0 to {last}");
        return Some((AnswerCode::Undeliverable, detail));
    };
    if acks.clients_of_aerons().any(|it| Some(it) == client) {
        let detail = format!(
            "service {service_id} of member {member} runs in Aeron's Java container, which \
             answers no queries"
        );
        return Some((AnswerCode::Unsupported, detail));
    }
    let max = needs.services.publication().max_message_length();
    (QUERY_HEAD + batch.entries.len() > max).then(|| {
        let length = Entries(&batch.entries).map(<[u8]>::len).sum::<usize>();
        let max = max.saturating_sub(QUERY_OVERHEAD);
        let detail = format!(
            "the query has {length} bytes; member {member} takes at most {max}, which depends on \
             the term length of cluster.control_channel"
        );
        (AnswerCode::Undeliverable, detail)
    })
}
