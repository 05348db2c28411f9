//! Finds the shape of a type from its `Deserialize`, without values from the user.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fmt,
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde::{Serialize, de::DeserializeOwned};

use super::{
    super::{
        CodecError,
        codec::{UNSUPPORTED, ensure_round_trip},
    },
    Node, Part, Primitive, Shapes,
    samples::Samples,
    walk::{Ended, Identity, Key, Request, Run, Step, Walk},
};

/// The most elements of a tuple or an array that are traced, because each needs samples of all before it.
const ELEMENTS_MAX: usize = 256;
/// The most steps to a place. Only a recursive type without a name of its own has more.
const STEPS_MAX: usize = 64;

/// Something that is wrong with a type, at one place.
#[derive(Debug)]
pub(in crate::typed) struct Problem {
    path: String,
    kind: ProblemKind,
}

#[derive(Debug)]
enum ProblemKind {
    Unreadable,
    Untraced,
    Misread(CodecError),
}

/// What tracing one type has found beside its shape.
pub(in crate::typed) struct Traced {
    pub(in crate::typed) problems: Vec<Problem>,
    /// Whether every part has had a sample, which has decoded to itself.
    pub(in crate::typed) is_sound: bool,
}

/// Collects the shapes of several types.
#[derive(Default)]
pub(in crate::typed) struct Tracer {
    shapes: Shapes,
    samples: Samples,
}

/// Deserializes the type, and checks the value.
type Deserialize = fn(Walk<'_>) -> Result<Result<(), CodecError>, Ended>;

/// The tracing of one type.
struct Search<'a> {
    nodes: &'a mut Vec<Node>,
    samples: &'a Samples,
    deserialize: Deserialize,
    /// The nodes of the structs and enums that have been entered.
    known: BTreeMap<Identity, usize>,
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
    ) -> Traced {
        self.search(label.to_string(), |walk| {
            let value = walk.fill(PhantomData::<T>, 0)?;
            Ok(ensure_round_trip(&value))
        })
    }

    fn search(&mut self, path: String, deserialize: Deserialize) -> Traced {
        let mut search = Search {
            nodes: &mut self.shapes.nodes,
            samples: &self.samples,
            deserialize,
            known: BTreeMap::new(),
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
        self.shapes.roots.push(root);
        search.traced
    }

    pub(in crate::typed) fn finish(self) -> Shapes {
        self.shapes
    }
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
    fn walk(&self, steps: &[Step], builds: bool) -> (Run<'_>, Option<Result<(), CodecError>>) {
        loop {
            let run = Run {
                samples: self.samples,
                builds,
                request: Cell::new(None),
                selected: Cell::new(None),
            };
            let (path, deserialize) = (Some(steps), self.deserialize);
            let built = catch_unwind(AssertUnwindSafe(|| deserialize(Walk { run: &run, path })));
            let built = built.ok().and_then(Result::ok);
            if built.is_some() || run.request.get().is_some() || !self.samples.try_next() {
                self.samples.keep();
                return (run, built);
            }
        }
    }

    /// Returns what the type asks for after one more step, and the field or variant that this step selects.
    fn inspect(&self, place: &Place, step: Step) -> Option<u64> {
        let (run, _) = self.walk(&place.then(step, "").steps, false);
        let is_known = !matches!(run.request.get(), None | Some(Request::Ignored));
        run.selected.get().filter(|_| is_known)
    }

    fn takes_any(&self, place: &Place) -> bool {
        let (run, _) = self.walk(&place.steps, false);
        matches!(run.request.get(), Some(Request::Any))
    }

    fn report(&mut self, place: &Place, kind: ProblemKind) {
        let path = place.path.clone();
        self.traced.problems.push(Problem { path, kind });
        self.traced.is_sound = false;
    }

    /// Traces a place that not every value has, and checks a value that has it.
    fn choice(&mut self, mut place: Place) -> usize {
        if !place.is_reported {
            match self.walk(&place.steps, true).1 {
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
        let is_near = place.steps.len() <= STEPS_MAX;
        let request = is_near.then(|| self.walk(&place.steps, false).0.request.get());
        let identity = match request.flatten() {
            Some(Request::Newtype(it) | Request::Enum(_, it)) => Some(it),
            Some(Request::Tuple(_, it) | Request::Struct(_, it)) => it,
            _ => None,
        };
        let Some(identity) = identity else {
            let node = self.parts(place, request.flatten());
            return self.add(node);
        };
        if let Some(known) = self.known.get(&identity) {
            return *known;
        }
        // A recursive type refers to this node before it is complete, so `add` must not share it.
        let id = self.nodes.len();
        self.nodes.push(Node::Option(id));
        self.known.insert(identity, id);
        self.nodes[id] = self.parts(place, request.flatten());
        id
    }

    fn add(&mut self, node: Node) -> usize {
        let is_leaf =
            matches!(node, Node::Unknown | Node::Primitive(_)) || node == Node::Fields(Vec::new());
        let known = is_leaf.then(|| self.nodes.iter().position(|it| *it == node));
        known.flatten().unwrap_or_else(|| {
            self.nodes.push(node);
            self.nodes.len() - 1
        })
    }

    fn parts(&mut self, place: &Place, request: Option<Request>) -> Node {
        let unnamed = |node| Part {
            names: Vec::new(),
            node,
        };
        match request {
            Some(Request::Primitive(it)) => Node::Primitive(it),
            Some(Request::Bytes) => Node::Sequence(self.add(Node::Primitive(Primitive::U8))),
            Some(Request::Unit) => Node::Fields(Vec::new()),
            Some(Request::Option) => Node::Option(self.choice(place.then(Step::Inner, ""))),
            Some(Request::Sequence) => Node::Sequence(self.choice(place.then(Step::Inner, "[]"))),
            // A struct with a flattened field is read as a map, whose keys are names.
            Some(Request::Map) if self.takes_any(&place.then(Step::Inner, "")) => {
                self.report(place, ProblemKind::Unreadable);
                Node::Unknown
            }
            Some(Request::Map) => {
                // The entry that is checked for the key has a value too.
                let key = self.choice(place.then(Step::Inner, "[].0"));
                let mut value = place.then(Step::MapValue, "[].1");
                value.is_reported |= self.is_misread(&format!("{}[].0", place.path));
                let entry = vec![unnamed(key), unnamed(self.node(&value))];
                Node::Sequence(self.add(Node::Fields(entry)))
            }
            Some(Request::Newtype(_)) => {
                Node::Fields(vec![unnamed(self.node(&place.then(Step::Inner, ".0")))])
            }
            Some(Request::Tuple(length, _)) => self.tuple(place, &vec![None; length]),
            Some(Request::Struct(names, _)) => self.structure(place, names),
            Some(Request::Enum(names, _)) => self.variants(place, names),
            Some(Request::Any | Request::Ignored) => {
                self.report(place, ProblemKind::Unreadable);
                Node::Unknown
            }
            None => {
                self.report(place, ProblemKind::Untraced);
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

    fn variants(&mut self, place: &Place, names: &'static [&'static str]) -> Node {
        let by_index = |index: usize| Step::Variant(Key::Index(index as u32));
        let by_name = |index: usize| Step::Variant(Key::Name(names[index]));
        let all = self.names(place, names, by_index, by_name).into_iter();
        let variants = all.enumerate().map(|(index, names)| Part {
            node: self.choice(place.then(by_index(index), format!("::{}", names.join("|")))),
            names,
        });
        Node::Variants(variants.collect())
    }

    /// Returns the names of each field or variant that can be selected by its index. Serde lists aliases among
    /// the names.
    fn names(
        &self,
        place: &Place,
        names: &[&str],
        by_index: impl Fn(usize) -> Step,
        by_name: impl Fn(usize) -> Step,
    ) -> Vec<Vec<String>> {
        let parts = (0..names.len()).map_while(|index| self.inspect(place, by_index(index)));
        let parts: Vec<_> = parts.collect();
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

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ", self.path)?;
        match &self.kind {
            ProblemKind::Unreadable => write!(
                f,
                "cannot be read, because its type needs a format that describes itself. A message with such \
                 a value is rejected, and a snapshot with one fails. Turn on the feature `serde-str` of \
                 rust_decimal, keep JSON as a String, or use a plain struct or enum: {UNSUPPORTED}"
            ),
            ProblemKind::Untraced => f.write_str(
                "and the fields after it cannot be traced, so a change of their types is not detected. Use a \
                 struct with named fields, or put a type that validates its input last",
            ),
            ProblemKind::Misread(error) => write!(
                f,
                "does not decode to what was encoded: {error}. Move a variant with #[serde(skip)] to the end \
                 of its enum, and skip a field either in both directions or in none"
            ),
        }
    }
}
