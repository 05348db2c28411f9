//! The service and the request of the measurements with an order that has strings and decimals.

use std::marker::PhantomData;

use compact_str::CompactString;
use rust_decimal::Decimal;
use taranis::typed::{Context, Data, Service, Typed, encode};
use taranis_cluster::service::{
    ClientSession, Cluster, ClusteredService as _, Rejection, ServiceError,
};

/// The bytes that a measurement has in each message and expects back. The last one says what the service does.
type Head = [u8; 17];

/// Responds with the beginning of the request's bytes.
pub(super) const BYTES: u8 = 0xE0;
pub(super) const TYPED: u8 = 0xE1;
/// Like `TYPED`, and sends a second response or a notification of the same length.
pub(super) const RESPONDED: u8 = 0xE2;
pub(super) const NOTIFIED: u8 = 0xE3;
/// Like `TYPED`, with strings that need no allocation.
pub(super) const INLINE: u8 = 0xE4;
const ACK_LENGTH: usize = 21;

#[derive(Data)]
struct Order<Text> {
    head: Head,
    id: u64,
    account: Text,
    symbol: Text,
    is_buy: bool,
    price: Decimal,
    quantity: Decimal,
    sent_ns: u64,
}

#[derive(Data)]
struct Ack {
    head: Head,
    id: u64,
}

#[derive(Clone, Default, Data)]
struct Desk<Text>(#[data(skip)] PhantomData<Text>);

impl<Text: Data + Clone + Default + Send + Sync> Service for Desk<Text> {
    type Request = Order<Text>;
    type Response = Ack;
    type Query = ();
    type Answer = ();
    type Event = Ack;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        order: Order<Text>,
    ) -> Result<Ack, Rejection> {
        // The compiler must not leave out the decoding of unused fields.
        let &Order { head, id, .. } = std::hint::black_box(&order);
        let ack = Ack { head, id };
        if let (Some(session), [.., NOTIFIED]) = (context.session(), head) {
            context.notify(session, &ack);
        }
        Ok(ack)
    }
}

/// Returns an order of 81 bytes, whose head is to be filled in.
pub(super) fn order() -> Vec<u8> {
    let order = Order {
        head: Head::default(),
        id: 73_205_118,
        account: "desk-emea-0042-hedge".to_owned(),
        symbol: "BTC-USD".to_owned(),
        is_buy: true,
        price: Decimal::new(64_250_125, 3),
        quantity: Decimal::new(150_000, 8),
        sent_ns: 1_800_000_000_123_456_789,
    };
    encode(&order).expect("the order is neither deep nor long")
}

/// Takes the messages of these measurements.
#[derive(Default)]
pub(super) struct Orders(Typed<Desk<String>>, Typed<Desk<CompactString>>);

impl Orders {
    #[inline]
    pub(super) fn on_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        kind: u8,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        match kind {
            BYTES => {
                return Ok(session.send(cluster, message.get(..ACK_LENGTH).unwrap_or(message))?);
            }
            INLINE => {
                let time = cluster.time();
                return (self.1).on_session_message(cluster, Some(session), time, message);
            }
            RESPONDED => session.send(cluster, &[0; ACK_LENGTH])?,
            _ => {}
        }
        let time = cluster.time();
        self.0
            .on_session_message(cluster, Some(session), time, message)
    }
}
