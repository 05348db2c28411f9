//! Prints an encoded value with the names in its shape, much as Rust would, on one line and without control characters.

use std::fmt::Write as _;

use super::{Node, Part, Primitive, Shapes, Style};
use crate::typed::data::{Invalid, Reader};

struct Printer<'a> {
    shapes: &'a Shapes,
    reader: Reader<'a>,
    text: String,
}

impl Shapes {
    /// Returns the text of a root's value. Its bytes must be known to decode, which bounds their depth.
    pub(in crate::typed) fn describe(&self, root: usize, bytes: &[u8]) -> Option<String> {
        let mut printer = Printer {
            shapes: self,
            reader: Reader::of_message(bytes),
            text: String::new(),
        };
        printer.value(self.roots[root]).ok()?;
        Some(printer.text)
    }
}

impl Printer<'_> {
    fn value(&mut self, id: usize) -> Result<(), Invalid> {
        let shapes = self.shapes;
        match (&shapes.nodes[id], shapes.style(id)) {
            (Node::Unknown, _) => return Err(Invalid::Value),
            (Node::Primitive(it), _) => it.print(&mut self.reader, &mut self.text)?,
            (Node::Option(inner), _) if self.reader.value()? => {
                self.list(["Some(", ")"], [*inner], Self::value)?;
            }
            (Node::Option(_), _) => self.text += "None",
            #[cfg(feature = "uuid")]
            (_, Some(Style::Uuid)) => {
                _ = write!(self.text, "{}", self.reader.value::<uuid::Uuid>()?)
            }
            (Node::Sequence(element), style) => {
                let elements = std::iter::repeat_n(*element, self.reader.length()?);
                match style {
                    Some(Style::Collection { is_map: true, .. }) => {
                        self.list(["{", "}"], elements, Self::entry)?;
                    }
                    _ => self.list(["[", "]"], elements, Self::value)?,
                }
            }
            (Node::Fields(fields), _) => self.list(["(", ")"], fields, Self::field)?,
            (Node::Variants(variants), _) => {
                let variant = Part::at(variants, self.reader.variant()?)?;
                self.text += &variant.names[0];
                match &shapes.nodes[variant.node] {
                    Node::Fields(fields) if fields.is_empty() => {}
                    Node::Fields(_) => self.value(variant.node)?,
                    _ => self.list(["(", ")"], [variant.node], Self::value)?,
                }
            }
        }
        Ok(())
    }

    fn field(&mut self, field: &Part) -> Result<(), Invalid> {
        self.text
            .extend(field.names.iter().flat_map(|it| [it, ": "]));
        self.value(field.node)
    }

    fn entry(&mut self, id: usize) -> Result<(), Invalid> {
        let shapes = self.shapes;
        let Node::Fields(pair) = &shapes.nodes[id] else {
            return Err(Invalid::Value);
        };
        self.value(pair[0].node)?;
        self.text += ": ";
        self.value(pair[1].node)
    }

    fn list<T>(
        &mut self,
        [open, close]: [&str; 2],
        items: impl IntoIterator<Item = T>,
        print: impl Fn(&mut Self, T) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        self.text += open;
        for (index, item) in items.into_iter().enumerate() {
            self.text += if index == 0 { "" } else { ", " };
            print(self, item)?;
        }
        self.text += close;
        Ok(())
    }
}

impl Primitive {
    /// Reads a value, and appends its text.
    fn print(self, reader: &mut Reader<'_>, text: &mut String) -> Result<(), Invalid> {
        macro_rules! print_as {
            ($($primitive:ident $type:ty),*) => {
                match self {
                    $(Self::$primitive => _ = write!(text, "{:?}", reader.value::<$type>()?),)*
                }
            };
        }
        print_as!(
            Bool bool, Char char, String String, F32 f32, F64 f64, I8 i8, I16 i16, I32 i32, I64 i64, I128 i128,
            U8 u8, U16 u16, U32 u32, U64 u64, U128 u128
        );
        Ok(())
    }
}
