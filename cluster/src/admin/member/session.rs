//! One remote tool's session with a member: its login, its requests and its reply stream.

use taranis_runtime::{clock::Now, sbe::Message as _};
use taranis_transport::client::{
    Aeron, ClientError, ExclusivePublication, ImageInfo, RetriedRequest, origin_of,
};

use super::{
    access::{Access, Login},
    change_relay::ChangeRelay,
    commands::Commands,
    local::Local,
    membership::Demand,
};
use crate::admin::{
    MS, channel_to,
    messages::{ChangeCommand, Command, Query, Refusal, TimingQuery},
    slow,
};

/// How long a session lasts without a request, and how long its reply stream may take to connect.
const TIMEOUT_NS: i64 = 5_000 * MS;
/// The minimum interval between the answers in a session.
const ANSWER_INTERVAL_NS: i64 = 20 * MS;
/// The number of characters of a user name that are logged.
const NAME_MAX: usize = 64;

pub(super) struct Session {
    /// The correlation id of the image of requests.
    pub(super) id: i64,
    pub(super) token: i64,
    challenge: i64,
    login: Login,
    reply_channel: String,
    request: RetriedRequest<ExclusivePublication>,
    replies: Option<ExclusivePublication>,
    /// The time of the last request that arrived while the reply stream was connected.
    heard_ns: i64,
    next_answer_ns: i64,
    /// The time of the oldest unanswered query.
    requested_ns: Option<i64>,
    timing_query: Option<TimingQuery>,
    owes_outcome: bool,
    is_refusal_logged: bool,
    commands: Commands,
    changes: ChangeRelay,
}

impl Session {
    pub(super) fn open(
        image: &ImageInfo,
        query: &Query<'_>,
        login: Login,
        challenge: i64,
        now_ns: i64,
    ) -> Self {
        // The driver, not the request, says where the query came from.
        let source = image.source_identity();
        let host = source.rsplit_once(':').map_or(source, |(host, _)| host);
        let reply_channel = channel_to(&format!("{host}:{}", query.reply_port));
        Self {
            id: image.correlation_id(),
            token: query.token,
            challenge,
            login,
            reply_channel: origin_of(image).pin(reply_channel),
            request: RetriedRequest::unsent(),
            replies: None,
            heard_ns: now_ns,
            next_answer_ns: now_ns,
            requested_ns: Some(now_ns),
            timing_query: None,
            owes_outcome: false,
            is_refusal_logged: false,
            commands: Commands::new(format!("{} at {source}", user_of(query.credentials))),
            changes: ChangeRelay::default(),
        }
    }

    pub(super) fn on_query(&mut self, now_ns: i64) {
        self.requested_ns.get_or_insert(now_ns);
        if self.is_connected() {
            self.heard_ns = now_ns;
        }
    }

    pub(super) fn on_timing_query(&mut self, query: TimingQuery) {
        let may_read = matches!(self.login, Login::Admin | Login::Reader);
        self.timing_query = Some(query).filter(|it| may_read && it.token == self.token);
    }

    pub(super) fn on_command(&mut self, command: &Command, access: &Access, now_ns: i64) {
        if command.token == self.token && command.challenge == self.challenge {
            let refusal = access.refusal(self.login);
            self.commands.take(command, refusal, now_ns);
            (self.owes_outcome, self.heard_ns) = (true, now_ns);
        }
    }

    pub(super) fn on_change(&mut self, command: &ChangeCommand<'_>, access: &Access, now_ns: i64) {
        if command.token == self.token && command.challenge == self.challenge {
            let refusal = access.refusal(self.login);
            self.changes.take(command, self.commands.sender(), refusal);
            self.heard_ns = now_ns;
        }
    }

    pub(super) const fn commands(&self) -> &Commands {
        &self.commands
    }

    /// Returns a key by which the least important session sorts first.
    pub(super) fn importance(&self) -> (bool, bool, i64) {
        let is_admin = self.login == Login::Admin;
        (is_admin, self.is_connected(), self.heard_ns)
    }

    pub(super) fn has_expired(&self, now_ns: i64) -> bool {
        now_ns - self.heard_ns > TIMEOUT_NS && !self.commands.is_running()
    }

    /// Returns whether the session waits for something that wakes no agent.
    pub(super) fn is_busy(&self) -> bool {
        self.requested_ns.is_some()
            || self.timing_query.is_some()
            || self.owes_outcome
            || self.commands.is_running()
            || self.changes.is_busy()
    }

    /// Returns what the session needs from the consensus module.
    pub(super) fn demand(&self) -> Option<Demand> {
        let may_read = matches!(self.login, Login::Admin | Login::Reader) && self.is_connected();
        let requested_ns = self.requested_ns.filter(|_| may_read);
        let of_report = requested_ns.map(Local::demand_of_report);
        self.commands
            .demand()
            .or(of_report)
            .or_else(|| self.changes.demand())
    }

    /// Advances the running command and the request to change the members.
    pub(super) fn run_command(&mut self, local: &mut Local, now_ns: i64) {
        self.changes.poll(local);
        if self.commands.poll(local, now_ns) {
            (self.owes_outcome, self.heard_ns) = (true, now_ns);
        }
    }

    /// Adds the reply stream.
    pub(super) fn connect(&mut self, aeron: &Aeron, stream_id: i32) -> Result<(), ClientError> {
        if self.replies.is_none() {
            let send = || aeron.async_add_exclusive_publication(&self.reply_channel, stream_id);
            self.replies = self.request.poll(send)?;
        }
        Ok(())
    }

    /// Checks the password and sends the answers that are due. Returns their number.
    ///
    /// Nothing happens before the reply stream is connected, which shows that a tool listens there.
    pub(super) fn answer(&mut self, access: &mut Access, local: &Local, now: Now) -> usize {
        if !self.is_connected() || now.mono_ns < self.next_answer_ns {
            return 0;
        }
        self.login = access.poll(self.id, self.login, now.epoch_ms());
        let mut sent = 0;
        if self.owes_outcome {
            let outcome = self.commands.outcome(self.token);
            sent += outcome.map_or(0, |outcome| self.send(&outcome));
            self.owes_outcome = false;
        }
        if let Some(query) = self.timing_query.take() {
            sent += self.send(&slow::report(&local.timings, &query));
        }
        if let Some(outcome) = self.changes.take_outcome(self.token) {
            sent += self.send(&outcome);
        }
        if let Some(answer) = self
            .requested_ns
            .and_then(|at| self.answer_to_query(at, local, now))
        {
            sent += self.send(&answer);
            self.requested_ns = None;
        }
        if sent > 0 {
            self.next_answer_ns = now.mono_ns + ANSWER_INTERVAL_NS;
        }
        sent
    }

    fn answer_to_query(&mut self, requested_ns: i64, local: &Local, now: Now) -> Option<Vec<u8>> {
        let token = self.token;
        match self.login {
            Login::CheckingAdmins | Login::CheckingReaders => None,
            Login::Admin | Login::Reader => local.report(token, self.challenge, requested_ns, now),
            Login::Refused(why) => {
                if !std::mem::replace(&mut self.is_refusal_logged, true) {
                    tracing::warn!(
                        "admin login from {}: refused: {why}",
                        self.commands.sender()
                    );
                }
                let text = why.as_bytes();
                Some(Refusal { token, text }.to_vec())
            }
        }
    }

    fn is_connected(&self) -> bool {
        self.replies.as_ref().is_some_and(|it| it.is_connected())
    }

    /// Offers a message once. The tool repeats its request if the offer fails.
    fn send(&mut self, message: &[u8]) -> usize {
        let replies = self.replies.as_mut();
        usize::from(replies.is_some_and(|replies| replies.offer(message).is_ok()))
    }
}

/// Returns the user that credentials claim, quoted for the log. It never includes the password.
fn user_of(credentials: &[u8]) -> String {
    match String::from_utf8_lossy(credentials).split_once(':') {
        Some((name, _)) => format!("user {:?}", name.chars().take(NAME_MAX).collect::<String>()),
        None => "an anonymous user".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_gets_no_password_and_no_control_character() {
        assert_eq!(user_of(b"ann:se:cret"), "user \"ann\"");
        assert_eq!(user_of(b"secret"), "an anonymous user");
        assert_eq!(user_of(b"a\n\x1b:x"), r#"user "a\n\u{1b}""#);
    }
}
