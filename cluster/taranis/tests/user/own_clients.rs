//! Tests that nothing but the end of its node makes a member's own gateway or consumer fail.

use std::{fs, thread, time::Duration};

use taranis::{
    CycleStatus, Now,
    cluster::{ClusterError, Cursor, Rejection},
    node::{Invoked, NodeBuilder},
    typed::{ClientState, Consumer, Context, Data, Gateway, Service, Typed},
};
use taranis_cluster::admin::local::{AdminCommand, Member};
use taranis_runtime::testing::{TIMEOUT, until};

use crate::{invoked::settings, programs::Fixture};

/// The request at which [`Sum`] panics.
const FATAL: u64 = 0xDEAD;

#[derive(Clone, Default, Data)]
struct Sum(u64);

impl Service for Sum {
    type Request = u64;
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = u64;

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, it: u64) -> Result<u64, Rejection> {
        assert_ne!(it, FATAL, "expected");
        self.0 = self.0.wrapping_add(it);
        context.publish(&self.0)?;
        Ok(self.0)
    }
}

/// The version of [`Sum`] whose requests and events also have a weight.
#[derive(Clone, Default, Data)]
struct WeightedSum(u64);

impl Service for WeightedSum {
    const VERSION: u16 = 2;
    type Request = (u64, u8);
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = (u64, u8);

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        (amount, weight): (u64, u8),
    ) -> Result<u64, Rejection> {
        self.0 += amount * u64::from(weight);
        context.publish(&(self.0, weight))?;
        Ok(self.0)
    }
}

fn add_in_either_version(
    old: &mut Gateway<Sum>,
    new: &mut Gateway<WeightedSum>,
    now: Now,
) -> Result<(), ClusterError> {
    old.poll(now, |amount, sum| println!("added {amount}: {sum:?}"))?;
    new.poll(now, |(amount, _), sum| println!("added {amount}: {sum:?}"))?;
    if new.next_number().is_some() {
        new.send((1, 2), now)?;
    } else if new.state() == ClientState::AwaitingActivation && old.next_number().is_some() {
        old.send(1, now)?;
    }
    Ok(())
}

/// A cluster of one member, which supports both versions.
struct OwnNode {
    node: Invoked,
    place: Fixture,
}

impl OwnNode {
    fn start(name: &str, flags: &[(&str, &str)]) -> Self {
        let places = [Fixture::new(name)];
        let mut settings = settings(&places, 0);
        for (key, value) in flags {
            settings.set(key, value).unwrap();
        }
        let service = Typed::<Sum>::default().then(|sum| WeightedSum(sum.0));
        let builder = NodeBuilder::without_signals().with_member(&settings, service);
        let node = builder.unwrap().invoke_data_path(&settings.process);
        let [place] = places;
        let mut own = Self {
            node: node.unwrap(),
            place,
        };
        own.until("the member serves", |node, _| {
            node.status().unwrap().is_serving
        });
        own
    }

    /// Starts a member that forgets a client soon after its last poll.
    fn forgetful(name: &str) -> Self {
        let timeouts = [
            ("cluster.session_timeout", "1500ms"),
            ("cluster.caller_timeout", "1s"),
        ];
        Self::start(name, &timeouts)
    }

    fn until(&mut self, what: &str, mut is_done: impl FnMut(&Invoked, Now) -> bool) {
        let deadline_ns = Now::read().mono_ns + TIMEOUT.as_nanos() as i64;
        loop {
            assert_ne!(self.node.cycle().unwrap(), CycleStatus::Ended);
            let now = Now::read();
            assert!(now.mono_ns < deadline_ns, "{what}");
            if is_done(&self.node, now) {
                return;
            }
            self.node.park(1_000_000).unwrap();
        }
    }

    /// Runs the member without polling its clients, so that their timeouts pass.
    fn neglect_clients(&mut self, duration: Duration) {
        let end_ns = Now::read().mono_ns + duration.as_nanos() as i64;
        self.until("the time passes", |_, now| now.mono_ns > end_ns);
    }

    fn command(&self, command: impl FnOnce(Member) + Send + 'static) -> thread::JoinHandle<()> {
        let member = Member::find(&self.place.shm.join("driver"), None).unwrap();
        thread::Builder::new()
            .spawn(move || command(member))
            .unwrap()
    }

    fn activate(&self) -> thread::JoinHandle<()> {
        self.command(|member| _ = member.activate(2, TIMEOUT).unwrap())
    }

    fn await_command(&mut self, command: thread::JoinHandle<()>) {
        self.until("the command ends", |_, _| command.is_finished());
        command.join().unwrap();
    }

    fn gateway(&self) -> Gateway<Sum> {
        Gateway::on_node(&self.node, 64).unwrap()
    }

    /// Polls a gateway until it has a state, and returns the outcomes meanwhile.
    fn await_state(&mut self, gateway: &mut Gateway<Sum>, state: ClientState) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        self.until(&format!("the gateway is {state:?}"), |_, now| {
            gateway.poll(now, |_, it| outcomes.push(it)).unwrap();
            gateway.state() == state && gateway.in_flight() == 0
        });
        outcomes
    }

    /// Sends a request once the gateway is ready, and returns its number and its outcome.
    fn request(&mut self, gateway: &mut Gateway<Sum>) -> (u64, Outcome) {
        assert!(self.await_state(gateway, ClientState::Ready).is_empty());
        let (number, mut outcome) = (gateway.next_number().unwrap(), None);
        gateway.send(1, Now::read()).unwrap();
        self.until("the request ends", |_, now| {
            gateway.poll(now, |_, it| outcome = Some(it)).unwrap();
            outcome.is_some()
        });
        (number, outcome.unwrap())
    }
}

type Outcome = Result<u64, ClusterError>;

#[test]
fn a_loop_without_conversions_passes_an_activation_with_a_client_for_each_version() {
    let mut own = OwnNode::start("own-activation", &[]);
    let mut old = own.gateway();
    let mut new = Gateway::<WeightedSum>::on_node(&own.node, 64).unwrap();
    let mut consumer = Consumer::<Sum>::on_node(&own.node, Cursor::START).unwrap();
    let mut early = Consumer::<WeightedSum>::on_node(&own.node, Cursor::START).unwrap();
    let (mut sums, mut cursor) = (Vec::new(), Cursor::START);
    let mut poll_consumers = |now| {
        let on_event = |sum, after| {
            sums.push(sum);
            cursor = after;
        };
        consumer.poll(now, on_event).unwrap();
        assert_eq!(early.poll(now, |_, _| {}).unwrap(), 0);
        [consumer.state(), early.state()]
    };
    own.until("the new clients wait", |_, now| {
        add_in_either_version(&mut old, &mut new, now).unwrap();
        poll_consumers(now) == [ClientState::Ready, ClientState::AwaitingActivation]
            && new.state() == ClientState::AwaitingActivation
            && old.committed() > Some(10)
    });
    assert_eq!(new.next_number(), None);
    assert_eq!(own.node.status().unwrap().active_version, Some(1));

    let activation = own.activate();
    own.until("the new gateway takes over", |_, now| {
        add_in_either_version(&mut old, &mut new, now).unwrap();
        // The early consumer's cursor is among events of the old type.
        poll_consumers(now) == [ClientState::Outdated, ClientState::Retrying]
            && new.committed() > Some(10)
            && old.in_flight() == 0
    });
    own.await_command(activation);
    assert_eq!(own.node.status().unwrap().active_version, Some(2));
    assert!(early.error().unwrap().to_string().contains("before"));
    assert!(sums.iter().copied().eq(1..=sums.len() as u64));

    let mut consumer = Consumer::<WeightedSum>::on_node(&own.node, cursor).unwrap();
    let mut first = None;
    own.until("a new consumer goes on", |_, now| {
        consumer
            .poll(now, |event, _| _ = first.get_or_insert(event))
            .unwrap();
        first.is_some()
    });
    assert_eq!(first, Some((sums.len() as u64 + 2, 2)));
}

#[test]
fn a_panic_of_the_service_ends_the_loop_with_its_log_position() {
    let mut own = OwnNode::start("own-panic", &[]);
    let mut gateway = own.gateway();
    own.request(&mut gateway).1.unwrap();
    gateway.send(FATAL, Now::read()).unwrap();
    until("the node ends", || {
        (own.node.cycle().unwrap() == CycleStatus::Ended).then_some(())
    });
    let text = own.node.wait().unwrap_err().to_string();
    assert!(
        text.contains("expected") && text.contains("at log position"),
        "{text}"
    );
}

#[test]
fn an_outdated_gateway_ends_its_requests_on_the_old_session_and_on_a_new_one() {
    let mut own = OwnNode::start("own-outdated", &[("cluster.session_timeout", "1500ms")]);
    let [mut absent, mut present] = [own.gateway(), own.gateway()];
    own.request(&mut absent).1.unwrap();
    own.neglect_clients(Duration::from_millis(2_500));
    own.request(&mut present).1.unwrap();
    let activation = own.activate();
    own.await_command(activation);
    for gateway in [&mut present, &mut absent] {
        (0..3).for_each(|_| gateway.send(1, Now::read()).unwrap());
        let outcomes = own.await_state(gateway, ClientState::Outdated);
        let reasons = outcomes
            .iter()
            .filter(|it| matches!(it, Err(ClusterError::OtherVersion { detail }) if detail.contains("version 2")));
        assert_eq!(reasons.count(), 3);
        assert!(matches!(
            gateway.error(),
            Some(ClusterError::OtherVersion { .. })
        ));
        assert_eq!(gateway.next_number(), None);
    }
    assert_eq!(own.node.state::<WeightedSum>().unwrap().0, 2);
}

#[test]
fn a_forgotten_gateway_goes_on_unless_its_stored_count_would_be_wrong() {
    let mut own = OwnNode::forgetful("own-forgotten");
    let files = ["idle", "busy"].map(|it| own.place.disk.join(it));
    let [mut idle, mut busy] = files
        .each_ref()
        .map(|it| own.gateway().with_id_file(it).unwrap());
    let (mut plain, mut replaced) = (own.gateway(), own.gateway());
    own.request(&mut replaced).1.unwrap();
    let mut resumed = own.gateway().resume(replaced.caller_id().unwrap());
    for gateway in [&mut resumed, &mut idle, &mut busy, &mut plain] {
        own.request(gateway).1.unwrap();
    }
    assert!(
        own.await_state(&mut replaced, ClientState::Ended)
            .is_empty()
    );
    assert!(matches!(replaced.error(), Some(ClusterError::Superseded)));
    let former_id = plain.caller_id();
    own.neglect_clients(Duration::from_secs(4));

    for (gateway, state) in [
        (&mut plain, ClientState::Ready),
        (&mut busy, ClientState::Ended),
        (&mut resumed, ClientState::Ended),
    ] {
        gateway.send(1, Now::read()).unwrap();
        let outcomes = own.await_state(gateway, state);
        assert!(
            matches!(outcomes[..], [Err(ClusterError::Expired)]),
            "{outcomes:?}"
        );
        assert_eq!(gateway.next_number().is_some(), state == ClientState::Ready);
    }
    assert!(matches!(own.request(&mut plain), (3, Ok(6))));
    assert_ne!(plain.caller_id(), former_id);
    own.await_state(&mut idle, ClientState::Retrying);
    assert!(matches!(own.request(&mut idle), (2, Ok(7))));
    drop((idle, busy));
    let [idle, busy] = files.map(|it| fs::read_to_string(it).unwrap());
    assert!(
        idle.ends_with("began after 1 requests\nended after 2 requests\n"),
        "{idle}"
    );
    assert!(!busy.contains("ended"), "{busy}");
}

#[test]
fn a_gateway_that_cannot_begin_keeps_trying() {
    let mut own = OwnNode::start("own-retrying", &[("cluster.max_callers", "1")]);
    let folder = own.place.disk.join("later");
    let mut first = own.gateway().with_id_file(folder.join("id")).unwrap();
    own.await_state(&mut first, ClientState::Retrying);
    assert!(first.error().unwrap().to_string().contains("id file"));
    fs::create_dir(folder).unwrap();
    assert!(matches!(own.request(&mut first), (1, Ok(1))));
    assert!(first.error().is_none());

    // It takes no place from another.
    let mut second = own.gateway();
    own.await_state(&mut second, ClientState::Ready);

    let mut full = OwnNode::start("own-refused", &[("cluster.max_callers", "0")]);
    let mut refused = full.gateway();
    full.await_state(&mut refused, ClientState::Retrying);
    assert!(refused.error().unwrap().to_string().contains("max_callers"));
}

/// A client's build of [`Sum`] whose events are too narrow for large sums.
#[derive(Clone, Default, Data)]
struct NarrowSum(u64);

impl Service for NarrowSum {
    type Request = u64;
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = u16;

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: u64) -> Result<u64, Rejection> {
        Err("only its types are used".into())
    }
}

#[test]
fn a_consumer_ends_before_an_event_that_does_not_decode() {
    let mut own = OwnNode::start("own-undecoded", &[]);
    let mut gateway = own.gateway();
    own.await_state(&mut gateway, ClientState::Ready);
    for amount in [7, 1 << 20, 0_u64.wrapping_sub(1 << 20)] {
        gateway.send(amount, Now::read()).unwrap();
    }
    own.await_state(&mut gateway, ClientState::Ready);
    let mut consumer = Consumer::<NarrowSum>::on_node(&own.node, Cursor::START).unwrap();
    let mut events = Vec::new();
    own.until("the consumer ends", |_, now| {
        consumer.poll(now, |event, _| events.push(event)).unwrap();
        consumer.state() == ClientState::Ended
    });
    assert_eq!(consumer.poll(Now::read(), |_, _| {}).unwrap(), 0);
    assert_eq!(events, [7]);
    assert!(matches!(consumer.error(), Some(ClusterError::Codec(_))));
}

#[test]
fn the_loop_finishes_its_requests_after_a_request_to_stop_and_sends_no_more() {
    let mut own = OwnNode::start("own-stop", &[]);
    let (mut gateway, mut ended) = (own.gateway(), 0);
    own.await_state(&mut gateway, ClientState::Ready);
    (0..64).for_each(|_| gateway.send(1, Now::read()).unwrap());
    own.node.stop("enough");
    own.until("the node is stopping", |node, now| {
        if node.is_stopping() {
            return true;
        }
        ended += gateway.poll(now, |_, it| _ = it.unwrap()).unwrap();
        assert_eq!(
            (gateway.state(), gateway.next_number()),
            (ClientState::Closing, None)
        );
        false
    });
    assert_eq!(ended, 64);
    assert_eq!(own.node.wait().unwrap().why, "enough");
    assert!(gateway.poll(Now::read(), |_, _| {}).is_err());
}

#[test]
fn a_request_that_cannot_end_delays_the_shutdown_only_until_its_gateway_is_dropped() {
    let mut own = OwnNode::start("own-stuck", &[]);
    let mut gateway = own.gateway();
    own.await_state(&mut gateway, ClientState::Ready);
    let suspension = own.command(|it| _ = it.command(AdminCommand::Suspend, TIMEOUT).unwrap());
    own.await_command(suspension);
    gateway.send(1, Now::read()).unwrap();
    own.node.stop("enough");
    assert!(!own.node.is_stopping() && own.node.reason().is_some());
    drop(gateway);
    assert!(own.node.is_stopping());
    own.node.wait().unwrap();
}
