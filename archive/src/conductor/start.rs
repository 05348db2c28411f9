//! The archive's non-blocking startup sequence, which connects to the media driver, opens the
//! catalog file and adds the control subscriptions.

use taranis_runtime::{
    agent::Agent,
    cycle::Cycle,
    heartbeat::Heartbeats,
    io::{
        BlockingOp, BlockingOps, FileAccess, FileOps, FileToken, Opening, Outcome, Ticket,
        completions,
    },
    mem::RegionMapper,
};
use taranis_transport::client::{
    Aeron, ClientConductor, ClientError, Connect, Handlers, ImageHandlers, RetriedRequest,
    Subscription,
};

use super::{core::ConductorState, recorders::events::Events, setup::ArchiveSetup};
use crate::{
    catalog::{CatalogFile, layout::FILE_NAME},
    io_failure::failure_of,
    publication::PendingPublication,
    recorder::RecPos,
};

/// The interval between checks for counters left by a previous archive.
const POLL_INTERVAL_NS: i64 = 10_000_000;

/// The reason why an archive could not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartFailed {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{what}: {problem}")]
    Step { what: &'static str, problem: String },
}

impl StartFailed {
    fn step(what: &'static str, problem: impl ToString) -> Self {
        let problem = problem.to_string();
        Self::Step { what, problem }
    }
}

/// An archive that is starting.
pub(crate) struct Starting {
    setup: Option<ArchiveSetup>,
    step: Step,
}

enum Step {
    Begin,
    Connect(Box<Connect>),
    /// Waiting until the driver has timed out a previous archive with the same id, and freed its
    /// recording position counters.
    Await(Connection),
    Open(Connection, Ticket),
    Subscribe(Box<Subscribe>),
    Failed,
}

/// The Aeron client and the conductor state of an archive that has started.
pub(crate) type StartupResult = (Box<ClientConductor>, Box<ConductorState>);

/// The archive's connection to the media driver.
struct Connection {
    client: Box<ClientConductor>,
    aeron: Aeron,
}

struct Subscribe {
    connection: Connection,
    file: CatalogFile,
    pending: Vec<PendingControlStream>,
    done: Vec<Subscription>,
    pending_events: Option<PendingPublication>,
    events: Option<Events>,
}

/// The channel and stream id of a control stream, and the request for its subscription.
type PendingControlStream = ((String, i32), RetriedRequest<Subscription>);

impl Starting {
    pub(super) fn new(setup: ArchiveSetup) -> Self {
        Self {
            setup: Some(setup),
            step: Step::Begin,
        }
    }

    /// Takes one startup step if possible. Returns the running state after the last step.
    pub(super) fn turn(
        &mut self,
        cycle: &mut Cycle<'_>,
    ) -> Result<Option<StartupResult>, StartFailed> {
        let step = std::mem::replace(&mut self.step, Step::Failed);
        self.step = match step {
            Step::Begin => {
                let context = self.setup().client.clone();
                Step::Connect(Box::new(Connect::new(
                    context,
                    Handlers::default(),
                    cycle.now,
                )?))
            }
            Step::Connect(mut connect) => match connect.poll(cycle.now, RegionMapper::of(cycle))? {
                Some((aeron, client)) => {
                    if let Some(id) = self.id_of_another(&aeron) {
                        tracing::warn!(
                            "waiting until no other archive has recordings under archiveId={id}"
                        );
                    }
                    let client = Box::new(client);
                    Step::Await(Connection { client, aeron })
                }
                None => {
                    cycle.wake.at(connect.next_poll_ns());
                    Step::Connect(connect)
                }
            },
            Step::Await(mut connection) => {
                connection.turn(cycle)?;
                if self.id_of_another(&connection.aeron).is_some() {
                    cycle.wake.at(cycle.now.mono_ns + POLL_INTERVAL_NS);
                    Step::Await(connection)
                } else {
                    Step::Open(connection, self.open_catalog(cycle)?)
                }
            }
            Step::Open(mut connection, ticket) => {
                connection.turn(cycle)?;
                let outcome = completions::drain(cycle.mail).find(|one| one.ticket == ticket);
                match outcome.map(|completion| completion.outcome) {
                    Some(Outcome::File(token)) => self.subscribe(connection, token, cycle)?,
                    Some(other) => return Err(StartFailed::step(FILE_NAME, failure_of(&other))),
                    None => Step::Open(connection, ticket),
                }
            }
            Step::Subscribe(mut subscribe) => {
                subscribe.connection.turn(cycle)?;
                if subscribe.poll()? {
                    return Ok(Some(self.run(*subscribe, cycle)));
                }
                Step::Subscribe(subscribe)
            }
            Step::Failed => return Err(StartFailed::step("archive", "startup has already failed")),
        };
        Ok(None)
    }

    /// Registers the archive with the heartbeat thread, which keeps the mark file's heartbeat going
    /// while the archive's own thread is stalled.
    pub(super) fn register_heartbeat(&self, heartbeats: &Heartbeats) {
        self.setup().mark.register_heartbeat(heartbeats);
    }

    /// Marks the archive as terminated when it is closed before startup has finished.
    pub(super) fn close(&self) {
        if let Some(setup) = &self.setup {
            setup.mark.signal_terminated();
        }
    }

    fn setup(&self) -> &ArchiveSetup {
        self.setup
            .as_ref()
            .expect("the setup is there until the archive runs")
    }

    /// Returns the configured archive id if recording position counters already exist for it. A
    /// killed archive leaves such counters, and clients would find them instead of the new ones. A
    /// generated archive id is always new, so it needs no check.
    fn id_of_another(&self, aeron: &Aeron) -> Option<i64> {
        let id = self.setup().settings.archive_id?;
        RecPos::is_any_of(aeron.counters(), id).then_some(id)
    }

    fn open_catalog(&self, cycle: &mut Cycle<'_>) -> Result<Ticket, StartFailed> {
        let path = self.setup().context.dir.join(FILE_NAME);
        let blocking_op = BlockingOp::OpenFile {
            path,
            access: FileAccess::Buffered,
            opening: Opening::Existing,
        };
        let ticket = BlockingOps::of(cycle).ask(blocking_op);
        ticket.map_err(|full| StartFailed::step(FILE_NAME, full))
    }

    fn subscribe(
        &self,
        connection: Connection,
        token: FileToken,
        cycle: &mut Cycle<'_>,
    ) -> Result<Step, StartFailed> {
        let setup = self.setup();
        let (context, settings, catalog) = (&setup.context, &setup.settings, &setup.catalog);
        let (durability, end) = (context.catalog_durability(), catalog.end());
        let file = CatalogFile::adopt(
            context.dir.clone(),
            token,
            end,
            durability,
            FileOps::of(cycle),
        )
        .map_err(|full| StartFailed::step(FILE_NAME, full))?;
        let remote = (settings.control_channel.clone(), settings.control_stream_id);
        let local = (
            settings.local_control_channel.clone(),
            settings.local_control_stream_id,
        );
        let wanted = settings
            .control_channel_enabled
            .then_some(remote)
            .into_iter()
            .chain([local])
            .filter(|(channel, _)| !channel.is_empty());
        let pending = wanted
            .map(|stream| (stream, RetriedRequest::unsent()))
            .collect();
        let pending_events = settings.recording_events_enabled.then(|| {
            let channel = settings.recording_events_channel.clone();
            let stream_id = settings.recording_events_stream_id;
            PendingPublication::ask(&connection.aeron, channel, stream_id)
        });
        Ok(Step::Subscribe(Box::new(Subscribe {
            connection,
            file,
            pending,
            done: Vec::new(),
            pending_events: pending_events.transpose()?,
            events: None,
        })))
    }

    fn run(&mut self, subscribe: Subscribe, cycle: &mut Cycle<'_>) -> StartupResult {
        let setup = self
            .setup
            .take()
            .expect("the setup is there until the archive runs");
        let core = ConductorState::new(
            setup,
            subscribe.connection.aeron,
            subscribe.file,
            subscribe.done,
            subscribe.events,
            cycle,
        );
        (subscribe.connection.client, Box::new(core))
    }
}

impl Subscribe {
    /// Returns whether all control subscriptions and the events publication have been added.
    fn poll(&mut self) -> Result<bool, StartFailed> {
        for ((channel, stream_id), request) in &mut self.pending {
            let aeron = &self.connection.aeron;
            let add =
                || aeron.async_add_subscription(channel, *stream_id, ImageHandlers::default());
            if let Some(subscription) = request.poll(add)? {
                self.done.push(subscription);
            }
        }
        let done = &self.done;
        self.pending
            .retain(|((channel, _), _)| !done.iter().any(|one| one.channel() == channel));
        if let Some(pending) = &mut self.pending_events
            && let Some(publication) = pending.poll()?
        {
            self.events = Some(Events::new(publication));
            self.pending_events = None;
        }
        Ok(self.pending.is_empty() && self.pending_events.is_none())
    }
}

impl Connection {
    fn turn(&mut self, cycle: &mut Cycle<'_>) -> Result<(), StartFailed> {
        let turned = self.client.do_work(cycle).map(drop);
        turned.map_err(|fault| StartFailed::step("Aeron client", fault))
    }
}
