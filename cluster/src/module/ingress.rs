//! Opens and closes the ingress subscriptions, on which a member receives messages from clients
//! (09 §6.1).

use taranis_transport::client::ImageHandlers;

use super::{
    channels,
    error::ModuleError,
    member::{IngressStream, Member},
};

const IPC: &str = "aeron:ipc";

impl Member {
    /// Subscribes to the ingress channel. With multicast ingress only the leader subscribes,
    /// because followers would redirect every client that the leader accepts.
    pub(super) fn open_ingress(&mut self) {
        let context = &self.node.context;
        let is_kept = matches!(self.ingress, IngressStream::There(_));
        if is_kept || !self.leads() && channels::is_multicast(&context.ingress_channel) {
            return;
        }
        let asked = channels::ingress_subscription(&context.ingress_channel, &self.node.own)
            .map_err(ModuleError::from)
            .and_then(|channel| {
                let handlers = ImageHandlers::default();
                let stream_id = context.ingress_stream_id;
                Ok(self
                    .node
                    .aeron
                    .async_add_subscription(&channel, stream_id, handlers)?)
            });
        match asked {
            Ok(pending) => self.ingress = IngressStream::Adding(pending),
            Err(error) => self.refuse_ingress(error),
        }
    }

    /// Closes the ingress for an election, unless this member is the successor in a leadership
    /// transfer and has already invited the clients to connect to it.
    pub(super) fn close_ingress(&mut self) {
        if self.control.expects_until_ns.is_none() {
            self.ingress = IngressStream::None;
            self.sessions.stand_down();
        }
    }

    pub(super) fn refuse_ingress(&mut self, error: ModuleError) {
        self.node.report(error);
        self.notices
            .on_retry(self.node.now.mono_ns, "listening for clients");
        self.ingress = IngressStream::Refused;
        self.ingress_backoff.failed(self.node.now.mono_ns);
    }

    /// Adds the IPC ingress subscription of an elected leader, if it is enabled. If the driver
    /// refuses it, the error is reported once, and there is no retry in this term.
    pub(super) fn open_ipc_ingress(&mut self) {
        let context = &self.node.context;
        let IngressStream::There(ingress) = &mut self.ingress else {
            return;
        };
        if !context.ingress_ipc_allowed {
            return;
        }
        let (aeron, stream_id) = (&self.node.aeron, context.ingress_stream_id);
        let heard = ingress.add_second_subscription(|| {
            aeron.async_add_subscription(IPC, stream_id, ImageHandlers::default())
        });
        if let Err(error) = heard {
            self.node.report(error);
        }
    }
}
