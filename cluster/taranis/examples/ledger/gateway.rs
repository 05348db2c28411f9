//! An agent that serves TCP clients beside a member. It answers each line `FROM TO AMOUNT` with a line.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::{collections::VecDeque, sync::Arc};

use taranis::client::Aeron;
use taranis::cluster::{ClusterClient, ServiceError};
use taranis::node::{AgentThread, NodeBuilder, NodeSettings};
use taranis::runtime::agent::{Agent, Fault, WorkStatus};
use taranis::runtime::{cycle::Cycle, io::Ticket};
use taranis::typed::{decode, encode};

use super::Transfer;

/// A socket, the ticket of its watch, and the input that has not been handled.
type Connection = (Arc<TcpStream>, Ticket, Vec<u8>);

/// It has one request in flight. The exchange's gateway shows how to have many.
struct Gateway {
    aeron: Aeron,
    client: ClusterClient,
    listener: Arc<TcpListener>,
    /// The connections, in the order of their next turns.
    waiting: VecDeque<Connection>,
    served: Option<Connection>,
    may_have_input: bool,
}

/// Listens on the TCP port with the number of the member's ingress port.
pub fn add(builder: &mut NodeBuilder, settings: &NodeSettings) -> Result<(), ServiceError> {
    let context = &settings.cluster.context;
    let members = context
        .members
        .as_ref()
        .ok_or("cluster.members is not set")?;
    let own = members
        .get(context.member_id)
        .ok_or("the member is not listed")?;
    let listener = Arc::new(TcpListener::bind(&own.ingress)?);
    listener.set_nonblocking(true)?;
    let client = builder.member_client(settings)?.exactly_once();
    let make = |aeron| Gateway {
        aeron,
        client,
        listener,
        waiting: VecDeque::new(),
        served: None,
        may_have_input: true,
    };
    Ok(builder.add_agent(settings, "gateway", AgentThread::Beside("service"), make)?)
}

/// Takes one line if it is complete, and fails if the connection is to be closed.
fn read_transfer((stream, _, input): &mut Connection) -> Result<Option<Transfer>, ServiceError> {
    let end = loop {
        if let Some(end) = input.iter().position(|byte| *byte == b'\n') {
            break end;
        }
        let mut bytes = [0; 64];
        match (&**stream).read(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Ok(length @ 1..) if input.len() < bytes.len() => input.extend(&bytes[..length]),
            _ => return Err("no line".into()),
        }
    };
    let line = String::from_utf8(input.drain(..=end).collect())?;
    let numbers = line.split_whitespace().map(str::parse);
    match numbers.collect::<Result<Vec<_>, _>>()?[..] {
        [from, to, amount] => Ok(Some(Transfer { from, to, amount })),
        _ => Err("expected FROM TO AMOUNT".into()),
    }
}

impl Agent for Gateway {
    fn name(&self) -> &str {
        "gateway"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        cycle.net.watch(self.listener.clone());
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut work = cycle.mail.take_completions().count();
        self.may_have_input |= work > 0;
        while work > 0
            && let Ok((stream, _)) = self.listener.accept()
        {
            stream
                .set_nonblocking(true)
                .and(stream.set_nodelay(true))
                .map_err(Fault::count)?;
            let stream = Arc::new(stream);
            self.waiting
                .push_back((stream.clone(), cycle.net.watch(stream), Vec::new()));
        }
        for _ in 0..self.waiting.len() {
            let is_free = self.may_have_input && self.served.is_none();
            let Some(mut connection) = is_free.then(|| self.waiting.pop_front()).flatten() else {
                break;
            };
            match read_transfer(&mut connection) {
                Ok(Some(transfer)) => {
                    self.client
                        .begin(&encode(&transfer).map_err(Fault::stop)?, cycle.now);
                    (self.served, work) = (Some(connection), work + 1);
                }
                Ok(None) => self.waiting.push_back(connection),
                Err(_) => cycle.net.unwatch(connection.1),
            }
        }
        self.may_have_input &= self.served.is_some();
        let reply = match self.client.poll(&self.aeron, cycle.now, |_| {}).transpose() {
            Some(Ok(bytes)) => decode::<i128>(bytes)
                .map(|balance| Some(format!("{balance}\n")))
                .map_err(Fault::stop)?,
            failed => failed
                .and_then(Result::err)
                .map(|error| format!("{error}\n")),
        };
        if let Some((reply, connection)) = reply.and_then(|it| Some((it, self.served.take()?))) {
            match (&*connection.0).write_all(reply.as_bytes()) {
                Ok(()) => self.waiting.push_back(connection),
                Err(_) => cycle.net.unwatch(connection.1),
            }
            work += 1;
        }
        cycle.wake.tick(cycle.now);
        Ok(WorkStatus::Worked(work))
    }
}
