//! The receiver's handling of commands from the conductor, which add and remove endpoints,
//! destinations, subscribed streams and images (spec 03 §4.2, §4.12).

use taranis_runtime::{
    cycle::Cycle,
    io::{Interest, Socket},
};

use super::{
    Closing, Receiver,
    dispatcher::State,
    endpoint::{Destination, Endpoint},
    image::Image,
};
use crate::driver::{
    delegates::{
        FromReceiver, ReceiveControl, ReceiveDestination, ReceiveEndpointId, ReceiveEndpointSeed,
        ReceiverSeed, ToReceiver,
    },
    encryption::{Addresses, Outlet},
    timestamps::{RUN_BYTES_MAX, ReceiveStamps},
};

/// The maximum number of conductor commands executed per duty cycle.
const COMMANDS_PER_CYCLE: usize = 4;

impl Receiver {
    pub(super) fn take_commands(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut taken = 0;
        while taken < COMMANDS_PER_CYCLE {
            let Some(command) = self.queues.receive() else {
                break;
            };
            self.execute(command, cycle);
            taken += 1;
        }
        taken
    }

    fn execute(&mut self, command: ToReceiver, cycle: &mut Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        match command {
            ToReceiver::AddEndpoint(seed) => self.add_endpoint(*seed, cycle),
            ToReceiver::RemoveEndpoint(id) => self.remove_endpoint(id, cycle),
            ToReceiver::AddDestination {
                endpoint,
                destination,
            } => {
                self.add_destination(endpoint, *destination, cycle);
            }
            ToReceiver::RemoveDestination {
                endpoint,
                destination,
            } => {
                self.remove_destination(endpoint, destination, cycle);
            }
            ToReceiver::Redirect {
                endpoint: id,
                destination,
                control,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(id.0) {
                    let net = &mut Outlet::new(cycle.net, self.links.as_deref_mut());
                    endpoint.redirect(net, destination, control, now_ns);
                    self.change_images(id, |image| image.redirect(destination, control));
                }
            }
            ToReceiver::AddInterest {
                endpoint,
                stream_id,
                session_id,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.dispatcher.add(stream_id, session_id);
                    self.endpoint_agenda.wake(endpoint.id.0);
                    if let Some(session_id) = session_id {
                        let net = &mut Outlet::new(cycle.net, self.links.as_deref_mut());
                        endpoint.ask_controls(net, stream_id, session_id);
                    }
                }
            }
            ToReceiver::RemoveInterest {
                endpoint,
                stream_id,
                session_id,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.dispatcher.remove(stream_id, session_id);
                }
            }
            ToReceiver::ElicitSetup {
                endpoint,
                stream_id,
                session_id,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    let net = &mut Outlet::new(cycle.net, self.links.as_deref_mut());
                    endpoint.ask_controls(net, stream_id, session_id);
                }
            }
            ToReceiver::OfferResponses {
                correlation_id,
                session_id,
            } => {
                if let Some(image) = self.images.get_mut(correlation_id) {
                    image.offer_responses(session_id, now_ns);
                    self.agenda.wake(correlation_id);
                }
            }
            ToReceiver::AddImage(seed) => self.add_image(*seed, now_ns),
            ToReceiver::RemoveImage { correlation_id } => self.remove_image(correlation_id),
            ToReceiver::Forget {
                endpoint,
                stream_id,
                session_id,
                what,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.dispatcher.forget(stream_id, session_id, what);
                }
            }
            ToReceiver::RejectImage {
                correlation_id,
                reason,
            } => {
                if let Some(image) = self.images.get_mut(correlation_id) {
                    image.reject(reason, now_ns);
                    self.agenda.wake(correlation_id);
                }
            }
        }
    }

    /// Applies a change to each image of an endpoint.
    fn change_images(&mut self, endpoint: ReceiveEndpointId, change: impl Fn(&mut Image)) {
        let all =
            (endpoint, i32::MIN, i32::MIN, i64::MIN)..=(endpoint, i32::MAX, i32::MAX, i64::MAX);
        for &(.., id) in self.by_session.range(all) {
            if let Some(image) = self.images.get_mut(id) {
                change(image);
            }
        }
    }

    fn add_endpoint(&mut self, seed: ReceiveEndpointSeed, cycle: &mut Cycle<'_>) {
        let mut endpoint = Endpoint::new(seed.id, seed.receiver_id, seed.group_tag);
        endpoint.stamps = seed.stamps;
        if seed.stamps.is_some() && self.stamped.is_none() {
            self.stamped = Some(Vec::with_capacity(RUN_BYTES_MAX));
        }
        self.endpoints.insert(seed.id.0, endpoint);
        self.endpoint_agenda.add(seed.id.0);
        if let Some(destination) = seed.destination {
            self.add_destination(seed.id, destination, cycle);
        }
    }

    fn add_destination(
        &mut self,
        id: ReceiveEndpointId,
        mut seed: ReceiveDestination,
        cycle: &mut Cycle<'_>,
    ) {
        let Some(endpoint) = self.endpoints.get_mut(id.0) else {
            return;
        };
        if endpoint.stamps.is_some_and(ReceiveStamps::needs_arrivals) {
            seed.socket.time_arrivals();
        }
        let group = match seed.control {
            Some(ReceiveControl::Group(group)) => Some(group),
            Some(ReceiveControl::Explicit(_)) | None => None,
        };
        let (addresses, local) = (
            Addresses::of(&seed.socket, group),
            seed.socket.local_address(),
        );
        match Socket::adopt(cycle.net, seed.socket, Interest::Receive) {
            Ok(socket) => {
                let mut destination =
                    Destination::new(seed.registration_id, socket, seed.control, seed.ttl);
                destination.is_watched = seed.is_watched;
                let (registration_id, control) =
                    (seed.registration_id, destination.fixed_control());
                let now_ns = cycle.now.mono_ns;
                if let Some(old) = endpoint.destinations.remove(registration_id) {
                    self.by_socket.remove(&old.socket);
                    self.users.remove_socket(old.socket);
                    if let Some(links) = &mut self.links {
                        links.remove_socket(old.socket);
                    }
                    old.socket.release(cycle.net);
                }
                if let Some((links, protection)) = self.links.as_mut().zip(seed.protection) {
                    links.add_socket(socket, protection, addresses);
                }
                let net = &mut Outlet::new(cycle.net, self.links.as_deref_mut());
                endpoint.add_destination(net, destination, now_ns);
                self.by_socket.insert(socket, id);
                self.users.add_socket(socket, local);
                self.endpoint_agenda.wake(id.0);
                self.change_images(id, |image| {
                    image.add_destination(registration_id, control, now_ns)
                });
            }
            Err(full) => self
                .queues
                .outbox
                .push(FromReceiver::Problem(full.to_string().into())),
        }
    }

    fn remove_destination(
        &mut self,
        id: ReceiveEndpointId,
        destination: i64,
        cycle: &mut Cycle<'_>,
    ) {
        let now_ns = cycle.now.mono_ns;
        let gone = self
            .endpoints
            .get_mut(id.0)
            .and_then(|endpoint| endpoint.destinations.remove(destination));
        let Some(gone) = gone else { return };
        self.change_images(id, |image| image.remove_destination(destination, now_ns));
        self.close(vec![gone], id, Some(destination), cycle);
    }

    fn remove_endpoint(&mut self, id: ReceiveEndpointId, cycle: &mut Cycle<'_>) {
        let Some(mut endpoint) = self.endpoints.remove(id.0) else {
            return;
        };
        self.endpoint_agenda.remove(id.0);
        let all = endpoint.destinations.take_all();
        self.close(all, id, None, cycle);
    }

    /// Closes the sockets of one destination, or of the whole endpoint.
    fn close(
        &mut self,
        gone: Vec<Destination>,
        endpoint: ReceiveEndpointId,
        destination: Option<i64>,
        cycle: &mut Cycle<'_>,
    ) {
        let release = |one: Destination| {
            self.by_socket.remove(&one.socket);
            self.users.remove_socket(one.socket);
            if let Some(links) = &mut self.links {
                links.remove_socket(one.socket);
            }
            one.socket.release(cycle.net)
        };
        self.closing.push(Closing {
            tickets: gone.into_iter().map(release).collect(),
            endpoint,
            destination,
        });
        // An endpoint without sockets has nothing to wait for, so report it to the conductor now.
        self.report_closed();
    }

    pub(super) fn add_image(&mut self, seed: ReceiverSeed, now_ns: i64) {
        let (endpoint, id) = (seed.endpoint, seed.correlation_id);
        let (stream_id, session_id) = (seed.stream_id, seed.session_id);
        match Image::new(seed, now_ns) {
            Ok(mut image) => {
                image.journal = self.arrivals.clone().map(|journal| (journal, id));
                let key = |id| (endpoint, stream_id, session_id, id);
                for &(.., older) in self.by_session.range(key(i64::MIN)..=key(i64::MAX)) {
                    if let Some(older) = self.images.get_mut(older) {
                        older.silence();
                    }
                }
                self.by_session.insert(key(id));
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.dispatcher.add_image(stream_id, session_id, id);
                }
                self.images.insert(id, image);
                self.agenda.add(id);
            }
            Err(error) => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint
                        .dispatcher
                        .forget(stream_id, session_id, State::InitInProgress);
                }
                self.queues
                    .outbox
                    .push(FromReceiver::Problem(error.to_string().into()));
            }
        }
    }

    fn remove_image(&mut self, id: i64) {
        self.agenda.remove(id);
        if let Some(image) = self.images.remove(id) {
            let (stream_id, session_id) = (image.stream_id, image.session_id);
            self.by_session
                .remove(&(image.endpoint, stream_id, session_id, id));
            if let Some(endpoint) = self.endpoints.get_mut(image.endpoint.0) {
                endpoint.dispatcher.remove_image(
                    stream_id,
                    session_id,
                    id,
                    image.is_end_of_stream(),
                );
            }
        }
        self.queues
            .outbox
            .push(FromReceiver::ImageReleased { correlation_id: id });
    }
}
