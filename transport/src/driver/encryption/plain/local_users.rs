//! Keeps the other users of a machine from a driver that is confined to loopback (spec 03 §11.10).

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use taranis_runtime::{
    agent::Fault,
    io::{Socket, SocketOwners},
    user::writers_of,
};

use super::{PlainTraffic, PlainTrafficChoice};

/// How long the kernel's answer holds for an admitted peer, and for any other address.
const ADMITTED_NS: i64 = 100_000_000;
const OTHER_NS: i64 = 1_000_000;
/// How long an admitted peer stays so after its socket has closed. Its last datagrams may still be queued.
const CLOSED_NS: i64 = 1_000_000_000;
/// The interval at which old answers are dropped, and at which a refusal is reported.
const SWEEP_NS: i64 = 10_000_000_000;
/// The number of answers from which only those of admitted peers are added.
const ANSWERS_MAX: usize = 4_096;

/// One agent's check of who owns the sockets with which it exchanges datagrams.
#[derive(Debug, Default)]
pub(crate) struct LocalUsers {
    /// The driver's directory and its choice, until the agent starts.
    pending: Option<(PathBuf, PlainTrafficChoice)>,
    check: Option<Box<Check>>,
}

#[derive(Debug)]
struct Check {
    owners: SocketOwners,
    directory: PathBuf,
    users: Vec<u32>,
    /// The addresses of the agent's sockets.
    locals: BTreeMap<Socket, SocketAddr>,
    answers: BTreeMap<(Socket, SocketAddr), Answer>,
    sweep_ns: i64,
    /// The user whose refusal is to be reported, and the earliest time of the next such report.
    refused: Option<u32>,
    report_ns: i64,
}

#[derive(Clone, Copy, Debug)]
struct Answer {
    ask_again_ns: i64,
    admitted_until_ns: i64,
}

impl LocalUsers {
    /// Prepares a check that admits only the users who may write `directory`.
    pub(crate) const fn of(directory: PathBuf, choice: PlainTrafficChoice) -> Self {
        Self {
            pending: Some((directory, choice)),
            check: None,
        }
    }

    /// Begins the check, if the driver is confined to loopback.
    pub(crate) fn start(&mut self) -> Result<(), Fault> {
        let is_confined =
            |(_, it): &(_, PlainTrafficChoice)| it.get() == Some(PlainTraffic::Loopback);
        let Some((directory, _)) = self.pending.take().filter(is_confined) else {
            return Ok(());
        };
        let opened = SocketOwners::open().and_then(|it| Ok((it, writers_of(&directory)?)));
        let (owners, users) = opened.map_err(|error| {
            Fault::stop(format!(
                "a node without keys must know which user sends to it, but cannot: {error}; set \
                 encryption.key and encryption.trusted, or set encryption.mode = \"off\" \
                 (TARANIS_ENCRYPTION=off) on a machine whose users you trust"
            ))
        })?;
        self.check = Some(Box::new(Check {
            owners,
            directory,
            users,
            locals: BTreeMap::new(),
            answers: BTreeMap::new(),
            sweep_ns: i64::MIN,
            refused: None,
            report_ns: i64::MIN,
        }));
        Ok(())
    }

    pub(crate) fn add_socket(&mut self, socket: Socket, local: SocketAddr) {
        if let Some(check) = &mut self.check {
            check.locals.insert(socket, local);
        }
    }

    pub(crate) fn remove_socket(&mut self, socket: Socket) {
        if let Some(check) = &mut self.check {
            check.locals.remove(&socket);
        }
    }

    /// Returns whether a datagram from `peer` is accepted. A refusal is not remembered, because the port may
    /// have a new owner at any time.
    #[inline]
    pub(crate) fn admits(&mut self, socket: Socket, peer: SocketAddr, now_ns: i64) -> bool {
        let admits = |it: &mut Check| {
            it.recall(socket, peer, now_ns) == Some(true) || it.ask(socket, peer, now_ns)
        };
        self.check.as_deref_mut().is_none_or(admits)
    }

    /// Returns whether messages may be sent to `peer`. Another user may have bound the port of one that has gone.
    #[inline]
    pub(crate) fn may_reach(&mut self, socket: Socket, peer: SocketAddr, now_ns: i64) -> bool {
        self.check.as_deref_mut().is_none_or(|check| {
            let recalled = check.recall(socket, peer, now_ns);
            recalled.unwrap_or_else(|| check.ask(socket, peer, now_ns))
        })
    }

    /// Returns the report of a refusal, if one is due.
    #[inline]
    pub(crate) fn take_report(&mut self) -> Option<Box<str>> {
        let check = self.check.as_mut()?;
        let (user, directory) = (check.refused.take()?, check.directory.display());
        let text = format!(
            "the datagrams of user {user} are refused: a node without keys admits only users who may write \
             {directory}; give both keys, or add the user to that directory's group, and restart the node \
             with umask 007"
        );
        Some(text.into())
    }
}

impl Check {
    fn recall(&self, socket: Socket, peer: SocketAddr, now_ns: i64) -> Option<bool> {
        let answer = self.answers.get(&(socket, peer))?;
        (now_ns < answer.ask_again_ns).then_some(now_ns < answer.admitted_until_ns)
    }

    #[cold]
    fn ask(&mut self, socket: Socket, peer: SocketAddr, now_ns: i64) -> bool {
        if now_ns >= self.sweep_ns {
            self.sweep_ns = now_ns + SWEEP_NS;
            self.answers.retain(|_, it| now_ns < it.admitted_until_ns);
        }
        let local = self.locals.get(&socket);
        let former = self.answers.get(&(socket, peer));
        let (valid_ns, admitted_until_ns) = match local.and_then(|it| self.owners.of(peer, *it)) {
            Some(user) if self.users.contains(&user) => (ADMITTED_NS, now_ns + CLOSED_NS),
            Some(user) => {
                if now_ns >= self.report_ns {
                    (self.refused, self.report_ns) = (Some(user), now_ns + SWEEP_NS);
                }
                (OTHER_NS, i64::MIN)
            }
            None => (OTHER_NS, former.map_or(i64::MIN, |it| it.admitted_until_ns)),
        };
        let is_admitted = now_ns < admitted_until_ns;
        // Strangers can send from any number of addresses.
        if is_admitted || former.is_some() || self.answers.len() < ANSWERS_MAX {
            let ask_again_ns = now_ns + valid_ns;
            let answer = Answer {
                ask_again_ns,
                admitted_until_ns,
            };
            self.answers.insert((socket, peer), answer);
        }
        is_admitted
    }
}
