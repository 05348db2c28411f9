//! Finds the shape of a type from its `Deserialize`, without values from the user.
//!
//! That runs the application's code on made-up values, which may break rules that no real value does. The tracer
//! therefore builds as little as it can:
//!
//! | Type | What is built |
//! |---|---|
//! | A message | A whole value for each variant, option and collection, to check that it decodes to itself |
//! | The state | Only the earlier elements of a tuple, to reach a later one. Where a panic would end the process, these must have no code of the application. |
//!
//! The log names each of the application's types before its code runs. What lies beyond the budget of places and
//! values is reported, and has an unknown shape.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde::{Serialize, de::DeserializeOwned};

use super::{
    super::{CodecError, codec::ensure_round_trip},
    Node, Part, Primitive, Shapes,
    names::Names,
    problem::{Problem, ProblemKind},
    samples::Samples,
    walk::{Ended, Found, Goal, Identity, Key, Request, Run, Step, VALUES_MAX, Walk},
};

/// The most elements of a tuple that are traced, because each needs samples of all before it.
const ELEMENTS_MAX: usize = 256;
/// The most steps to a place.
const STEPS_MAX: usize = 64;
/// The budget of one type: its places, and the values that all its walks make up.
const PLACES_MAX: usize = 20_000;
const ALL_VALUES_MAX: usize = 16 * VALUES_MAX;

/// What a service does with the values of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::typed) enum Role {
    State,
    /// All members can send it, and they compare its bytes.
    ComparedMessage,
    Message,
}

/// What tracing one type has found beside its shape.
#[derive(Default)]
pub(in crate::typed) struct Traced {
    pub(in crate::typed) problems: Vec<Problem>,
    /// Whether every part of a message has had a sample, which has decoded to itself.
    pub(in crate::typed) is_sound: bool,
}

/// Collects the shapes of several types.
#[derive(Default)]
pub(in crate::typed) struct Tracer {
    shapes: Shapes,
    corrections: Vec<[usize; 2]>,
    samples: Samples,
}

/// Deserializes the type, and checks the value.
type Deserialize = fn(Walk<'_>) -> Result<Result<(), CodecError>, Ended>;

/// The tracing of one type.
struct Search<'a> {
    shapes: &'a mut Shapes,
    corrections: &'a mut Vec<[usize; 2]>,
    samples: &'a Samples,
    deserialize: Deserialize,
    role: Role,
    /// The nodes of the structs and enums that have been entered.
    known: BTreeMap<Identity, usize>,
    /// The options and collections around the current place, with their nodes once they have recurred.
    enclosing: Vec<(Identity, Option<usize>)>,
    places: usize,
    values: usize,
    traced: Traced,
}

/// A place in the type.
#[derive(Clone)]
struct Place {
    steps: Vec<Step>,
    path: String,
    /// Whether a value that contains this place is known to be misread.
    is_reported: bool,
}

impl Tracer {
    /// Adds the next root. `label` begins the paths of its problems.
    pub(in crate::typed) fn trace<T: Serialize + DeserializeOwned>(
        &mut self,
        label: impl fmt::Display,
        role: Role,
    ) -> Traced {
        self.search(label.to_string(), role, |walk| {
            let value = walk.fill(PhantomData::<T>, 0)?;
            Ok(ensure_round_trip(&value))
        })
    }

    /// Adds a root whose shape is unknown.
    pub(in crate::typed) fn skip(&mut self) -> Traced {
        let root = add(&mut self.shapes.nodes, Node::Unknown);
        self.shapes.roots.push(root);
        Traced::default()
    }

    fn search(&mut self, path: String, role: Role, deserialize: Deserialize) -> Traced {
        let mut search = Search {
            shapes: &mut self.shapes,
            corrections: &mut self.corrections,
            samples: &self.samples,
            deserialize,
            role,
            known: BTreeMap::new(),
            enclosing: Vec::new(),
            places: 0,
            values: 0,
            traced: Traced {
                problems: Vec::new(),
                is_sound: true,
            },
        };
        let root = search.choice(Place {
            steps: Vec::new(),
            path,
            is_reported: false,
        });
        search.shapes.roots.push(root);
        search.traced
    }

    pub(in crate::typed) fn finish(self) -> Shapes {
        Shapes {
            corrections: Some(self.corrections),
            ..self.shapes
        }
    }
}

/// Adds a node, or returns an equal one that has no parts.
fn add(nodes: &mut Vec<Node>, node: Node) -> usize {
    let is_leaf =
        matches!(node, Node::Unknown | Node::Primitive(_)) || node == Node::Fields(Vec::new());
    let known = is_leaf.then(|| nodes.iter().position(|it| *it == node));
    known.flatten().unwrap_or_else(|| {
        nodes.push(node);
        nodes.len() - 1
    })
}

impl Place {
    fn then(&self, step: Step, name: impl fmt::Display) -> Self {
        Self {
            steps: [&self.steps[..], &[step]].concat(),
            path: format!("{}{name}", self.path),
            is_reported: self.is_reported,
        }
    }
}

impl Search<'_> {
    /// Repeats a walk until its samples are accepted, and returns it with the check of its value, if it has one.
    fn walk(&mut self, place: &Place, goal: Goal) -> (Found, Option<Result<(), CodecError>>) {
        loop {
            let run = Run {
                samples: self.samples,
                goal,
                label: &place.path,
                runs_own_code: cfg!(panic = "unwind") || self.role != Role::State,
                found: Found::default(),
            };
            let walk = || (self.deserialize)(Walk::new(&run, &place.steps));
            let built = catch_unwind(AssertUnwindSafe(walk));
            let built = built.ok().and_then(Result::ok);
            self.values += run.found.values.get();
            let is_reached = built.is_some() || run.found.request.get().is_some();
            let may_repeat = goal != Goal::BuildBlank && run.found.values.get() <= VALUES_MAX;
            if is_reached || !may_repeat || !self.samples.try_next() {
                self.samples.keep();
                return (run.found, built);
            }
        }
    }

    fn look(&mut self, place: &Place) -> Option<(Request, Names)> {
        self.walk(place, Goal::Look).0.request.get()
    }

    /// Returns the field or variant that one more step selects.
    fn inspect(&mut self, place: &Place, step: Step) -> Option<u64> {
        let (found, _) = self.walk(&place.then(step, ""), Goal::Look);
        let is_known = !matches!(found.request.get(), None | Some((Request::Ignored, _)));
        found.selected.get().filter(|_| is_known)
    }

    fn takes_any(&mut self, place: &Place) -> bool {
        matches!(self.look(place), Some((Request::Any, _)))
    }

    fn report(&mut self, place: &Place, kind: ProblemKind) {
        self.warn(place, kind);
        self.traced.is_sound = false;
    }

    fn warn(&mut self, place: &Place, kind: ProblemKind) {
        let path = place.path.clone();
        self.traced.problems.push(Problem { path, kind });
    }

    const fn has_budget(&self) -> bool {
        self.places < PLACES_MAX && self.values < ALL_VALUES_MAX
    }

    /// Traces a place that not every value has, and checks a message that has it.
    fn choice(&mut self, mut place: Place) -> usize {
        if self.role != Role::State && !place.is_reported && self.has_budget() {
            let mut checked = self.walk(&place, Goal::Build).1;
            // The encoder is not told of a skipped field of a tuple, and most fields are skipped when they are blank.
            if cfg!(panic = "unwind") && matches!(checked, Some(Ok(()))) {
                checked = self.walk(&place, Goal::BuildBlank).1.or(checked);
            }
            match checked {
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    self.report(&place, ProblemKind::Misread(error));
                    place.is_reported = true;
                }
                None => self.traced.is_sound = false,
            }
        }
        self.node(&place)
    }

    /// Traces a place, and returns its node.
    fn node(&mut self, place: &Place) -> usize {
        if !self.has_budget() {
            let is_end = |it: &Problem| matches!(it.kind, ProblemKind::TooLarge);
            if !self.traced.problems.iter().any(is_end) {
                self.report(place, ProblemKind::TooLarge);
            }
            return self.add(Node::Unknown);
        }
        self.places += 1;
        tracing::debug!("tracing `{}`", place.path);
        let is_near = place.steps.len() <= STEPS_MAX;
        let found = is_near.then(|| self.look(place)).flatten();
        let Some((request, names)) = found else {
            self.report(place, ProblemKind::Untraced);
            return self.add(Node::Unknown);
        };
        match request {
            Request::Newtype(identity)
            | Request::Enum(_, identity)
            | Request::Tuple(_, Some(identity))
            | Request::Struct(_, Some(identity)) => self.named(place, request, identity),
            Request::Option | Request::Sequence | Request::Map => {
                self.container(place, request, names)
            }
            // All elements have the first one's type, and so need no samples.
            Request::Tuple(length @ 1.., None) if names.is_array() => {
                let first = unnamed(self.node(&place.then(Step::Field(0, None), ".0")));
                self.add(Node::Fields(vec![first; length]))
            }
            _ => {
                let node = self.parts(place, request);
                self.add(node)
            }
        }
    }

    /// Returns a node to which a recursive type can refer before it is complete, and which `add` does not share.
    fn reserve(&mut self) -> usize {
        self.add(Node::Option(self.shapes.nodes.len()))
    }

    /// Traces a struct or an enum, unless that has been done.
    fn named(&mut self, place: &Place, request: Request, identity: Identity) -> usize {
        if let Some(known) = self.known.get(&identity) {
            return *known;
        }
        let id = self.reserve();
        self.known.insert(identity, id);
        self.shapes.nodes[id] = match request {
            Request::Enum(names, _) => self.variants(place, names, id),
            _ => self.parts(place, request),
        };
        id
    }

    /// Traces an option or a collection. A type without a name of its own can recur only through one of these.
    fn container(&mut self, place: &Place, request: Request, names: Names) -> usize {
        let identity = names.identity();
        if let Some(at) = self.enclosing.iter().position(|it| it.0 == identity) {
            let id = self.enclosing[at].1.unwrap_or_else(|| self.reserve());
            return *self.enclosing[at].1.insert(id);
        }
        match self.role {
            Role::State if names.is_slab() => self.warn(place, ProblemKind::Slab),
            Role::ComparedMessage if names.has_fixed_hasher() => {
                self.warn(place, ProblemKind::FixedHasher);
            }
            Role::ComparedMessage if names.hides_random_order() => {
                self.warn(place, ProblemKind::HiddenOrder);
            }
            _ => {}
        }
        self.enclosing.push((identity, None));
        let node = self.parts(place, request);
        let Some((_, Some(id))) = self.enclosing.pop() else {
            return self.add(node);
        };
        self.shapes.nodes[id] = node;
        id
    }

    fn add(&mut self, node: Node) -> usize {
        add(&mut self.shapes.nodes, node)
    }

    fn parts(&mut self, place: &Place, request: Request) -> Node {
        match request {
            Request::Primitive(it) => Node::Primitive(it),
            Request::Bytes => Node::Sequence(self.add(Node::Primitive(Primitive::U8))),
            Request::Unit => Node::Fields(Vec::new()),
            Request::Option => Node::Option(self.choice(place.then(Step::Inner, ""))),
            Request::Sequence => Node::Sequence(self.choice(place.then(Step::Inner, "[]"))),
            // A struct with a flattened field is read as a map, whose keys are names.
            Request::Map if !self.takes_any(&place.then(Step::Inner, "")) => {
                // The entry that is checked for the key has a value too.
                let key = self.choice(place.then(Step::Inner, "[].0"));
                let mut value = place.then(Step::MapValue, "[].1");
                value.is_reported |= self.is_misread(&format!("{}[].0", place.path));
                let entry = vec![unnamed(key), unnamed(self.node(&value))];
                Node::Sequence(self.add(Node::Fields(entry)))
            }
            Request::Newtype(_) => {
                Node::Fields(vec![unnamed(self.node(&place.then(Step::Inner, ".0")))])
            }
            Request::Tuple(length, _) => self.tuple(place, &vec![None; length]),
            Request::Struct(names, _) => self.structure(place, names),
            // An enum has a name, and never comes here.
            Request::Map | Request::Any | Request::Ignored | Request::Enum(..) => {
                self.report(place, ProblemKind::Unreadable);
                Node::Unknown
            }
        }
    }

    /// Returns whether the value at this path has been reported, and if so moves the report to its entry.
    fn is_misread(&mut self, path: &str) -> bool {
        let is_it =
            |it: &&mut Problem| it.path == path && matches!(it.kind, ProblemKind::Misread(_));
        let problem = self.traced.problems.iter_mut().find(is_it);
        problem
            .map(|it| it.path.truncate(path.len() - ".0".len()))
            .is_some()
    }

    /// Traces fields that can be reached only in their order.
    fn tuple(&mut self, place: &Place, names: &[Option<&str>]) -> Node {
        let mut is_reached = true;
        let fields = names.iter().enumerate().map(|(index, name)| {
            let label = name.map_or_else(|| format!(".{index}"), |it| format!(".{it}"));
            let field = place.then(Step::Field(index, None), label);
            let node = if is_reached && index < ELEMENTS_MAX {
                let problems = self.traced.problems.len();
                let node = self.node(&field);
                // One report is enough for all the fields that it hides.
                let is_hidden = |it: &Problem| {
                    it.path == field.path && matches!(it.kind, ProblemKind::Untraced)
                };
                is_reached = !self.traced.problems[problems..].iter().any(is_hidden);
                node
            } else {
                if std::mem::take(&mut is_reached) {
                    self.report(&field, ProblemKind::Untraced);
                }
                self.add(Node::Unknown)
            };
            let names = name.iter().map(|it| (*it).to_owned()).collect();
            Part { names, node }
        });
        Node::Fields(fields.collect())
    }

    fn structure(&mut self, place: &Place, names: &'static [&'static str]) -> Node {
        let by_index = |index: usize| Step::Field(index, Some(Key::Index(index as u32)));
        let by_name = |index: usize| Step::Field(index, Some(Key::Name(names[index])));
        let mut fields: Vec<_> = (0..)
            .map(by_index)
            .zip(self.names(place, names, by_index, by_name))
            .collect();
        // A visitor that is not derived may know its fields only by their names, or only in their order.
        if fields.is_empty()
            && (0..names.len()).all(|it| self.inspect(place, by_name(it)).is_some())
        {
            let named = |index| (by_name(index), vec![names[index].to_owned()]);
            fields = (0..names.len()).map(named).collect();
        } else if fields.is_empty() {
            return self.tuple(place, &names.iter().copied().map(Some).collect::<Vec<_>>());
        }
        let fields = fields.into_iter().map(|(step, names)| Part {
            node: self.node(&place.then(step, format!(".{}", names.join("|")))),
            names,
        });
        Node::Fields(fields.collect())
    }

    /// Traces the enum that will have the node `id`.
    fn variants(&mut self, place: &Place, names: &'static [&'static str], id: usize) -> Node {
        let by_index = |index: usize| Step::Variant(Key::Index(index as u32));
        let by_name = |index: usize| Step::Variant(Key::Name(names[index]));
        let all = self.names(place, names, by_index, by_name).into_iter();
        let variants = all.enumerate().map(|(index, names)| Part {
            node: self.choice(place.then(by_index(index), format!("::{}", names.join("|")))),
            names,
        });
        let variants: Vec<_> = variants.collect();
        let has_aliases = (1..names.len()).contains(&variants.len());
        if !has_aliases || self.inspect(place, by_index(variants.len())).is_none() {
            return Node::Variants(variants);
        }
        // The last variant has `#[serde(other)]`, and takes every further index.
        let flattened = names.iter().enumerate().map(|(index, name)| Part {
            names: vec![(*name).to_owned()],
            node: variants[index.min(variants.len() - 1)].node,
        });
        let flattened = Node::Variants(flattened.collect());
        let corrected = self.add(Node::Variants(variants));
        self.corrections.push([id, corrected]);
        flattened
    }

    /// Returns the names of each field or variant that can be selected by its index. Serde lists aliases among
    /// the names.
    fn names(
        &mut self,
        place: &Place,
        names: &[&str],
        by_index: impl Fn(usize) -> Step,
        by_name: impl Fn(usize) -> Step,
    ) -> Vec<Vec<String>> {
        let parts = (0..names.len()).map_while(|index| self.inspect(place, by_index(index)));
        let mut parts: Vec<_> = parts.collect();
        // A key that is not derived may be no enum, and then all keys look the same.
        if BTreeSet::from_iter(&parts).len() > 1 {
            parts.dedup();
        }
        if parts.len() == names.len() {
            return names.iter().map(|it| vec![(*it).to_owned()]).collect();
        }
        let selected: Vec<_> = (0..names.len())
            .map(|it| self.inspect(place, by_name(it)))
            .collect();
        let names_of = |part: &u64| {
            let its = names
                .iter()
                .zip(&selected)
                .filter(|it| *it.1 == Some(*part));
            its.map(|it| (*it.0).to_owned()).collect()
        };
        parts.iter().map(names_of).collect()
    }
}

const fn unnamed(node: usize) -> Part {
    Part {
        names: Vec::new(),
        node,
    }
}
