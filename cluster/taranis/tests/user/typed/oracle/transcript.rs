//! What a release makes of the types and of their values, as a text.

use taranis::{
    cluster::Rejection,
    typed::{Context, Data, Service, Typed, decode, encode},
};
use taranis_cluster::{consensus::output::hash, service::typed::types_of};

use super::{
    random::Random,
    types::{Drawn, Named, Newtype, Tree, Unit},
};

pub const SEEDS: u64 = 2_000;
/// The number of seeds in one line.
const BATCH: u64 = 20;

impl Default for Unit {
    fn default() -> Self {
        Self
    }
}

impl Service for Unit {
    type Request = Tree;
    type Response = Drawn;
    type Query = Named<Newtype<u8>>;
    type Answer = ();
    type Event = Vec<Tree>;

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: Tree) -> Result<Drawn, Rejection> {
        Err("only its types count".into())
    }
}

/// Returns a seed's value, and its bytes followed by damaged copies of them.
pub fn sample(seed: u64) -> (Tree, Vec<Vec<u8>>) {
    let mut random = Random::new(seed << 32);
    let value: Tree = random.value();
    // A value that is too deep to decode has no encoding of ours.
    let bytes = encode(&value).unwrap_or_else(|_| postcard::to_stdvec(&value).unwrap());
    let mut inputs = vec![bytes; 16];
    for input in &mut inputs[1..] {
        let at = random.below(input.len() as u64) as usize;
        let byte = [0, 1, 2, 0x7F, 0x80, 0xFF, random.below(256) as u8][random.below(7) as usize];
        match random.below(8) {
            0 => input.truncate(at),
            1 => input.insert(at, byte),
            2 => _ = input.splice(at..at, [0xFF; 9][random.below(9) as usize..].to_vec()),
            _ => input[at] = byte,
        }
    }
    (value, inputs)
}

#[derive(Data)]
enum Node {
    Unknown,
    Primitive(u8),
    Option(usize),
    Sequence(usize),
    Fields(Vec<(Vec<String>, usize)>),
    Variants(Vec<(Vec<String>, usize)>),
}

/// Removes the notes that follow the roots, in which format 7 finds no change.
fn without_open_enums(shapes: &[u8]) -> Vec<u8> {
    let (nodes, mut roots): (Vec<Node>, Vec<usize>) = decode(shapes).unwrap();
    let notes = roots.split_off(7);
    assert!(
        !notes.is_empty() && notes.chunks(2).all(|it| it[0] == it[1]),
        "{notes:?}"
    );
    encode(&(nodes, roots)).unwrap()
}

/// Returns the shapes, and then a line for each batch of seeds: its first seed, a hash of its inputs, how many
/// values and how many damaged copies decode, and a hash of what they decode to.
pub fn transcript() -> String {
    let service = Typed::<Unit>::default();
    let shapes = without_open_enums(types_of(&service, 1).unwrap().shapes());
    let line = |bytes: &[u8]| format!("{}\n", bytes.escape_ascii());
    let mut text: String = shapes.chunks(32).map(line).collect();
    for first in (0..SEEDS).step_by(BATCH as usize) {
        let (mut given, mut accepted, mut read) = (0, [0; 2], 0);
        for seed in first..first + BATCH {
            for (index, input) in sample(seed).1.into_iter().enumerate() {
                let again = decode::<Tree>(&input).map(|it| encode(&it).unwrap());
                accepted[index.min(1)] += usize::from(again.is_ok());
                (given, read) = (hash(given, &input), hash(read, &again.unwrap_or_default()));
            }
        }
        text += &format!("{first} {given:016x} {accepted:?} {read:016x}\n");
    }
    text
}
