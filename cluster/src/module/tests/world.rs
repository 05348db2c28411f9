//! A test fixture with the resources of a member's tasks, a media driver and a mock archive, all
//! on the test's thread.

use taranis_runtime::{clock::Now, sbe::Message, testing::FreshDir};
use taranis_transport::client::{Aeron, ExclusivePublication, ImageHandlers, Subscription};

use super::scripted_archive::{ARCHIVE_ID, ScriptedArchive};
use crate::{
    archive_ops::{link::ArchiveLink, login::ArchiveLogin, recording::LogRecording, store::Store},
    consensus::{
        codecs::service::ServiceAck,
        members::{Member, Members},
        quorum::Committed,
        versions::Validator,
    },
    module::{
        components::tasks::{Progress, Task, TaskNeeds},
        context::ModuleContext,
        control::Control,
        events::Outbox,
        faults::Faults,
        log::{Log, leader::LeaderLog},
        member_list::MemberList,
        monitoring::counters::{self, ModuleCounters},
        service_requests::ServiceRequests,
        services::{self, Services, replays::Replays},
    },
    service::joined_log,
    test_driver::{CYCLES_MAX, TestDriver},
};

const MEMBERS: &str = "0,a:1,a:2,a:3,a:4,a:5|1,b:1,b:2,b:3,b:4,b:5|2,c:1,c:2,c:3,c:4,c:5";
/// Enough duty cycles for all work that does not depend on the archive.
const MANY: usize = 200;

pub(super) struct World {
    pub(super) context: ModuleContext,
    own: Member,
    pub(super) members: MemberList,
    pub(super) login: ArchiveLogin,
    pub(super) link: ArchiveLink,
    pub(super) services: Services,
    pub(super) requests: ServiceRequests,
    pub(super) recording: LogRecording,
    pub(super) leader_log: LeaderLog,
    pub(super) log: Log,
    replays: Replays,
    store: Store,
    pub(super) faults: Faults,
    pub(super) now: Now,
    counters: ModuleCounters,
    control: Control,
    bound: Committed,
    outbox: Outbox,
    pub(super) archive: ScriptedArchive,
    pub(super) aeron: Aeron,
    pub(super) turns: TestDriver,
    /// The offset added to the node's monotonic clock.
    pub(super) ahead_ns: i64,
    /// The service's publication to the consensus module. `acks` counts its acknowledgements.
    service: ExclusivePublication,
    acks: i64,
    /// The service's subscription to messages from the consensus module.
    orders: Subscription,
    _fresh: FreshDir,
}

impl World {
    /// Creates the fixture. The log recording has id 0 and ends at `stop_position`.
    pub(super) fn new(test: &str, stop_position: i64) -> Self {
        let fresh = FreshDir::in_shm(test);
        let (mut turns, aeron) = TestDriver::start(&fresh);
        let (mut archive, session) = ScriptedArchive::start(&mut turns, &aeron);
        archive.stop_position = stop_position;
        let members = MEMBERS.parse::<Members>().unwrap();
        let context = ModuleContext {
            members: Some(members.clone()),
            log_channel: "aeron:ipc?term-length=64k".to_owned(),
            ..ModuleContext::default()
        };
        let mut connecting = services::Connecting::new(&aeron, &context).unwrap();
        let services = loop {
            turns.turn();
            match connecting.poll(&aeron, &context).unwrap() {
                Ok(services) => break services,
                Err(still) => connecting = still,
            }
        };
        let mut connecting = counters::Connecting::new(&aeron, &context).unwrap();
        let counters = loop {
            turns.turn();
            match connecting.poll(&context).unwrap() {
                Ok(counters) => break counters,
                Err(still) => connecting = still,
            }
        };
        let says = aeron.async_add_exclusive_publication(
            &context.control_channel,
            context.consensus_module_stream_id,
        );
        let service = turns.wait(says.unwrap());
        let (channel, stream_id) = (&context.control_channel, context.service_stream_id);
        let hears = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default());
        let orders = turns.wait(hears.unwrap());
        let mut recording = LogRecording::stopped(ARCHIVE_ID, Some(0), stop_position);
        Self {
            own: members.get(0).unwrap().clone(),
            members: MemberList::new(0, members, None),
            login: ArchiveLogin::default(),
            link: ArchiveLink::new(session),
            services,
            requests: ServiceRequests::of(context.service_count),
            bound: Committed::from_leader(0, recording.recorded()),
            recording,
            leader_log: LeaderLog::default(),
            log: Log::new(&context, context.convention(Validator::default()), None),
            context,
            replays: Replays::default(),
            store: Store::default(),
            faults: Faults::default(),
            now: Now::read(),
            counters,
            control: Control::new(),
            outbox: Outbox::default(),
            archive,
            aeron,
            turns,
            ahead_ns: 0,
            service,
            acks: 0,
            orders,
            _fresh: fresh,
        }
    }

    pub(super) const fn needs(&mut self) -> TaskNeeds<'_> {
        TaskNeeds {
            archive: &mut self.link,
            services: &mut self.services,
            recording: &mut self.recording,
            leader_log: &mut self.leader_log,
            log: &mut self.log,
            replays: &mut self.replays,
            store: &mut self.store,
            control: &mut self.control,
            bound: &mut self.bound,
            faults: &mut self.faults,
            outbox: &mut self.outbox,
            aeron: &self.aeron,
            context: &self.context,
            own: &self.own,
            members: &self.members,
            login: &self.login,
            now: &self.now,
            counters: &self.counters,
        }
    }

    /// Runs one duty cycle of the driver, the archive and the member, and polls `tasks`.
    pub(super) fn turn(&mut self, tasks: &mut [&mut Task]) -> Vec<Progress> {
        self.turns.turn();
        self.archive.turn();
        self.now = Now::read();
        self.now.mono_ns += self.ahead_ns;
        self.link.forget_signals();
        self.link.poll(|error| self.faults.report(error)).unwrap();
        self.services.poll(&mut self.requests, &mut self.faults);
        tasks
            .iter_mut()
            .map(|task| task.poll(&mut self.needs()))
            .collect()
    }

    /// Acknowledges, as the service, that it has joined the log on `channel`.
    pub(super) fn ack(&mut self, log_position: i64, channel: &str) {
        let ack = ServiceAck {
            log_position,
            timestamp: 0,
            ack_id: self.acks,
            relevant_id: joined_log(channel),
            service_id: 0,
        };
        self.acks += 1;
        self.service.offer(&ack.to_vec()).unwrap();
    }

    /// Polls the service's subscription, and returns whether a message arrived.
    pub(super) fn poll_service_message(&mut self) -> bool {
        self.orders.poll(1, |_| {}) > 0
    }

    /// Runs many duty cycles, and asserts that the task stays pending.
    pub(super) fn many_turns(&mut self, task: &mut Task) {
        for _ in 0..MANY {
            let progress = self.turn(&mut [task]);
            assert!(matches!(progress[..], [Progress::Pending]), "{progress:?}");
        }
    }

    /// Runs duty cycles until the task is done.
    pub(super) fn finish(&mut self, task: &mut Task) -> crate::consensus::protocol::Outcome {
        for _ in 0..CYCLES_MAX {
            if let Some(Progress::Done(outcome)) = self.turn(&mut [task]).pop() {
                return outcome;
            }
        }
        panic!("the task does not end: {task:?}");
    }

    /// Runs duty cycles until the condition holds.
    pub(super) fn until(&mut self, task: &mut Task, mut holds: impl FnMut(&mut Self) -> bool) {
        for _ in 0..CYCLES_MAX {
            self.turn(&mut [task]);
            if holds(self) {
                return;
            }
        }
        panic!("the condition never held: {task:?}");
    }
}
