//! The fuzz target of `decode` and of a member's decoding, with the collections of the standard library and of other crates.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque};

use taranis::{
    cluster::{ClusteredService as _, Query, Rejection},
    typed::{Context, Data, Lookup, Service, Typed, decode, encode},
};

#[derive(Clone, Data)]
pub enum Message {
    PersistentMap(Lookup<imbl::HashMap<String, Self>>),
    PersistentOrdMap(imbl::OrdMap<u64, [u64; 32]>),
    PersistentSet(Lookup<imbl::HashSet<()>>),
    PersistentOrdSet(imbl::OrdSet<i128>),
    PersistentVector(imbl::Vector<Self>),
    PersistentUnits(Lookup<imbl::HashMap<(), ()>>),
    Map(Lookup<HashMap<u8, Self>>),
    OrdMap(BTreeMap<(), Empty>),
    Set(Lookup<HashSet<String>>),
    OrdSet(BTreeSet<char>),
    List(Vec<Vec<Empty>>),
    Deque(VecDeque<Option<Box<Self>>>),
    Linked(LinkedList<()>),
    Heap(BinaryHeap<u16>),
    Bytes(serde_bytes::ByteBuf, Box<[u8]>),
    Validated(uuid::Uuid, chrono::NaiveDate, std::time::Duration),
    Price(rust_decimal::Decimal),
    Instants(chrono::DateTime<chrono::FixedOffset>, time::OffsetDateTime),
    Spans(chrono::TimeDelta, time::Duration),
}

/// It takes memory, but no bytes.
#[derive(Clone, Data)]
pub struct Empty {
    #[data(skip)]
    _cache: [u64; 4],
}

/// Each of its bytes may stand for 32 KiB.
#[derive(Data)]
#[expect(
    clippy::large_enum_variant,
    reason = "one byte must select a large value"
)]
enum Wide {
    Tick,
    Not(Box<Self>),
    Batch(Vec<Self>),
    Table(BTreeMap<u16, Option<Self>>),
    Mask([u64; 4_096]),
    Other(Message),
}

#[derive(Clone, Default, Data)]
struct Desk;

impl Service for Desk {
    type Request = ();
    type Response = ();
    type Query = Box<Wide>;
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, (): ()) -> Result<(), Rejection> {
        Ok(())
    }
}

thread_local! {
    static DESK: Typed<Desk> = Typed::default();
}

/// Returns whether the bytes decode. They must not end the process, and what decodes must do so again.
pub fn check(bytes: &[u8]) -> bool {
    let refusal = DESK.with(|it| {
        it.on_query(&Query::new(bytes), &mut Vec::new())
            .unwrap_err()
    });
    assert!(!refusal.to_string().contains("panicked"), "{refusal}");
    let again = decode::<Message>(bytes).map(|it| encode(&it).unwrap());
    if let Err(error) = &again {
        assert!(!error.to_string().contains("panicked"), "{error}");
    }
    again.is_ok_and(|again| {
        assert!(decode::<Message>(&again).is_ok());
        true
    })
}
