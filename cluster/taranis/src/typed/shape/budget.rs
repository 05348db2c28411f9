//! Bounds the memory and the stack that a message takes when it is decoded (09 §19.4 Y 15).
//!
//! One byte can select the largest variant of an enum, so a short message can have a huge value. Each type has a
//! *weight*, which is about its size, and follows from its shape alone. Members must agree on what they reject, so
//! nothing here may ever change.

use postcard_core::de::Flavor as _;

use super::{Node, Primitive, Shapes};
use crate::typed::data::{Invalid, Reader};

/// The most weight of all elements and recursive parts of a value.
pub(in crate::typed) const MEMORY_MAX: usize = 128 << 20;
/// The most weight of those that contain each other. The large stack has room for 64 times as much.
const STACK_MAX: usize = 2 << 20;
/// The weight of a string or a collection, and of the pointer through which a type contains itself.
const COLLECTION: usize = 24;
const POINTER: usize = 8;
/// The most levels of a message, and more nodes than those have.
const LEVELS_MAX: usize = 128;
const NODES_MAX: usize = 1_024;

/// The weights of one root's types.
#[derive(Clone, Debug)]
pub(in crate::typed) struct Budget {
    nodes: Vec<Node>,
    root: usize,
    weights: Vec<Weight>,
    /// The greatest weight.
    pub(in crate::typed) heaviest: usize,
    /// The length up to which no message is measured.
    free_length: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Weight {
    /// It is `None` until the node is reached, and that of a pointer while its parts are weighed.
    value: Option<usize>,
    is_open: bool,
    /// Whether a value of this node is taken to have memory of its own.
    is_recursive: bool,
}

struct Walk<'a> {
    budget: &'a Budget,
    reader: Reader<'a>,
    memory: usize,
    stack: usize,
}

impl Shapes {
    pub(in crate::typed) fn budget(&self, root: usize) -> Budget {
        let mut budget = Budget {
            nodes: self.nodes.clone(),
            root: self.roots.get(root).copied().unwrap_or(usize::MAX),
            weights: vec![Weight::default(); self.nodes.len()],
            heaviest: 1,
            free_length: 0,
        };
        let mut waiting = vec![budget.root];
        while let Some(id) = waiting.pop() {
            budget.heaviest = budget.weigh(id, &mut waiting).max(budget.heaviest);
        }
        let (of_memory, of_stack) = (MEMORY_MAX / budget.heaviest, STACK_MAX / budget.heaviest);
        budget.free_length = if of_stack >= LEVELS_MAX {
            of_memory
        } else {
            of_stack
        };
        budget
    }
}

impl Budget {
    /// Fails if decoding these bytes would exceed the budget. Any other fault of theirs is left to the decoder.
    #[inline]
    pub(in crate::typed) fn check(&self, bytes: &[u8]) -> Result<(), Invalid> {
        match bytes.len() <= self.free_length {
            true => Ok(()),
            false => self.measure(bytes),
        }
    }

    #[inline(never)]
    fn measure(&self, bytes: &[u8]) -> Result<(), Invalid> {
        let mut walk = Walk {
            budget: self,
            reader: Reader::of_message(bytes),
            memory: 0,
            stack: 0,
        };
        match walk.value(self.root, false, 0) {
            Err(error @ (Invalid::Memory | Invalid::Stack | Invalid::Levels)) => Err(error),
            // A later build may know a further variant, and go on.
            Err(Invalid::Value) => {
                let rest = walk.reader.rest().len();
                walk.add(
                    rest.saturating_mul(self.heaviest),
                    rest.min(LEVELS_MAX).saturating_mul(self.heaviest),
                )
            }
            _ => Ok(()),
        }
    }

    /// Returns a node's weight, and adds the elements of its collections to `waiting`.
    fn weigh(&mut self, id: usize, waiting: &mut Vec<usize>) -> usize {
        let Some(weight) = self.weights.get_mut(id) else {
            return 0;
        };
        if let Some(value) = weight.value {
            weight.is_recursive |= weight.is_open;
            return value;
        }
        (weight.value, weight.is_open) = (Some(POINTER), true);
        let value = match self.nodes[id].clone() {
            Node::Unknown => POINTER,
            Node::Primitive(it) => it.weight(),
            Node::Option(inner) => self.weigh(inner, waiting).saturating_add(1),
            Node::Sequence(element) => {
                waiting.push(element);
                COLLECTION
            }
            Node::Fields(parts) => {
                (parts.iter().map(|it| self.weigh(it.node, waiting))).fold(0, usize::saturating_add)
            }
            Node::Variants(parts) => (parts.iter().map(|it| self.weigh(it.node, waiting)))
                .fold(0, usize::max)
                .saturating_add(1),
        };
        (self.weights[id].value, self.weights[id].is_open) = (Some(value), false);
        value
    }
}

impl Walk<'_> {
    fn add(&mut self, memory: usize, stack: usize) -> Result<(), Invalid> {
        (self.memory, self.stack) = (
            self.memory.saturating_add(memory),
            self.stack.saturating_add(stack),
        );
        match (self.memory > MEMORY_MAX, self.stack > STACK_MAX) {
            (true, _) => Err(Invalid::Memory),
            (_, true) => Err(Invalid::Stack),
            _ => Ok(()),
        }
    }

    fn value(&mut self, id: usize, is_element: bool, depth: usize) -> Result<(), Invalid> {
        let budget = self.budget;
        let (node, weight) =
            (budget.nodes.get(id).zip(budget.weights.get(id))).ok_or(Invalid::Value)?;
        let own = weight
            .value
            .filter(|_| is_element || weight.is_recursive)
            .unwrap_or(0);
        let depth = Some(depth + 1)
            .filter(|it| *it <= NODES_MAX)
            .ok_or(Invalid::Levels)?;
        self.add(own, own)?;
        match node {
            Node::Unknown => return Err(Invalid::Value),
            Node::Primitive(it) => _ = it.skip(&mut self.reader)?,
            Node::Option(inner) if self.reader.value()? => self.value(*inner, false, depth)?,
            Node::Option(_) => {}
            Node::Sequence(element)
                if budget.nodes.get(*element) == Some(&Node::Primitive(Primitive::U8)) =>
            {
                let length = self.reader.slice()?.len();
                self.add(length, 0)?;
            }
            Node::Sequence(element) => {
                (0..self.reader.length()?).try_for_each(|_| self.value(*element, true, depth))?;
            }
            Node::Fields(parts) => parts
                .iter()
                .try_for_each(|it| self.value(it.node, false, depth))?,
            Node::Variants(parts) => {
                let variant = parts
                    .get(self.reader.variant()? as usize)
                    .ok_or(Invalid::Value)?;
                self.value(variant.node, false, depth)?;
            }
        }
        self.stack -= own;
        Ok(())
    }
}

impl Primitive {
    const fn weight(self) -> usize {
        match self {
            Self::Bool | Self::I8 | Self::U8 => 1,
            Self::I16 | Self::U16 => 2,
            Self::Char | Self::F32 | Self::I32 | Self::U32 => 4,
            Self::F64 | Self::I64 | Self::U64 => 8,
            Self::I128 | Self::U128 => 16,
            Self::String => COLLECTION,
        }
    }

    /// Passes over a value, and returns its bytes.
    pub(super) fn skip<'a>(self, reader: &mut Reader<'a>) -> Result<&'a [u8], Invalid> {
        let length = match self {
            Self::Char | Self::String => return reader.slice(),
            Self::Bool | Self::I8 | Self::U8 | Self::F32 | Self::F64 => self.weight(),
            _ => reader.rest().iter().take_while(|it| **it >= 0x80).count() + 1,
        };
        reader.try_take_n(length)
    }
}
