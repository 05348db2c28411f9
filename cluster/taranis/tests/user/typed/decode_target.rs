//! The fuzz target of `decode`, with the collections of the standard library and of other crates.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque};

use taranis::typed::{Data, decode, encode};

#[derive(Clone, Data)]
pub enum Message {
    PersistentMap(imbl::HashMap<String, Self>),
    PersistentOrdMap(imbl::OrdMap<u64, [u64; 32]>),
    PersistentSet(imbl::HashSet<()>),
    PersistentOrdSet(imbl::OrdSet<i128>),
    PersistentVector(imbl::Vector<Self>),
    PersistentUnits(imbl::HashMap<(), ()>),
    Map(HashMap<u8, Self>),
    OrdMap(BTreeMap<(), Empty>),
    Set(HashSet<String>),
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

/// Returns whether the bytes decode. They must not end the process, and what decodes must do so again.
pub fn check(bytes: &[u8]) -> bool {
    let again = decode::<Message>(bytes).map(|it| encode(&it).unwrap());
    if let Err(error) = &again {
        assert!(!error.to_string().contains("panicked"), "{error}");
    }
    again.is_ok_and(|again| {
        assert!(decode::<Message>(&again).is_ok());
        true
    })
}
