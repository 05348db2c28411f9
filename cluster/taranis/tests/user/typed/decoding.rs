//! Tests that no message stops a member, and that what a service sends is the same on all of them.

use taranis::{
    cluster::Rejection,
    testing::{Failure, Rng},
    typed::{Context, Data, Service, TestClient, Typed, decode, encode, service_test},
};

use crate::tables::{HashMap, PersistentMap};

use super::{decode_target::check, restart_all};

const VARIANTS: u8 = 19;

#[test]
fn no_collection_believes_a_length_that_the_message_cannot_have() {
    for variant in 0..VARIANTS {
        for length in [1_u64 << 17, 1 << 32, 1 << 40, u64::MAX] {
            let claim = encode(&length).unwrap();
            assert!(!check(&[&[variant], &claim[..]].concat()), "{variant}");
            // Here the claim is the first element, or that element's length.
            check(&[&[variant, 1], &claim[..]].concat());
        }
    }
}

#[test]
fn random_messages_decode_or_are_refused() {
    let mut rng = Rng::with_seed(1);
    let mut decoded = 0;
    for _ in 0..5_000 {
        let mut byte = || [rng.u8(..3), rng.u8(..VARIANTS), rng.u8(..)][rng.usize(..3)];
        let bytes: Vec<_> = (0..=byte() % 12).map(|_| byte()).collect();
        decoded += usize::from(check(&bytes));
    }
    assert!(decoded > 100, "{decoded}");
}

#[test]
fn elements_without_bytes_are_bounded_in_all_collections_together() {
    let of = |lengths: &[usize]| decode::<Vec<Vec<()>>>(&encode(&lengths.to_vec()).unwrap());
    assert_eq!(of(&[65_536]).unwrap()[0].len(), 65_536);
    let error = of(&[40_000, 40_000]).unwrap_err().to_string();
    assert!(
        error.ends_with("over 65536 elements that have no bytes"),
        "{error}"
    );
}

#[derive(Clone, PartialEq, Data)]
#[data(via = u8)]
struct Even(u8);

impl From<Even> for u8 {
    fn from(it: Even) -> Self {
        it.0
    }
}

impl From<u8> for Even {
    fn from(number: u8) -> Self {
        assert!(number != 7, "expected");
        Self(number)
    }
}

type Tags = PersistentMap<u32, HashMap<u8, u8>>;

/// Sends each map back in every way.
#[derive(Clone, Default, Data)]
struct Mirror;

impl Service for Mirror {
    type Request = (Even, Tags);
    type Response = Tags;
    type Query = ();
    type Answer = ();
    type Event = Tags;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: Self::Request,
    ) -> Result<Tags, Rejection> {
        context.publish(&request.1)?;
        if context.session().is_some() {
            context.offer(&request)?;
        }
        Ok(request.1)
    }
}

#[test]
fn a_huge_length_and_a_panic_in_decoding_are_rejections_also_in_a_replay() -> Result<(), Failure> {
    service_test(Typed::<Mirror>::default).run(|cluster| {
        let client = cluster.connect()?;
        for (bytes, reason) in [
            (
                &[0, 0x80, 0x80, 0x80, 0x80, 0x80, 0x20][..],
                "7 bytes are not a request of this service: they end too early, or hold over 65536 \
                 elements that have no bytes",
            ),
            (
                &[7, 0],
                "2 bytes are not a request of this service: their decoding has panicked",
            ),
        ] {
            let failure = cluster.request(client, bytes).unwrap_err();
            assert_eq!(failure.rejection(), Some(reason));
        }
        restart_all(cluster)
    })
}

#[test]
fn members_send_the_same_bytes_for_a_hash_map() -> Result<(), Failure> {
    let tags: Tags = (0..16).map(|it| (it, (0..8).zip(0..).collect())).collect();
    service_test(Typed::<Mirror>::default).run(|cluster| {
        let client = TestClient::<Mirror>::connect(cluster)?;
        assert_eq!(client.request(cluster, &(Even(0), tags.clone()))?, tags);
        restart_all(cluster)
    })
}
