//! The code for the fields of a struct or a variant. It has the span of each field's type, so that an error about
//! that type points to the field.

use proc_macro2::{Ident, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{Member, Result, Type, ext::IdentExt as _, spanned::Spanned as _};

use crate::attributes::{Options, Place};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Unit,
    /// One field without a name.
    Newtype,
    Several,
}

pub(crate) struct Fields {
    pub(crate) style: Style,
    all: Vec<Field>,
}

struct Field {
    member: Member,
    binding: Ident,
    own: Type,
    options: Options,
}

impl Fields {
    /// Reads the fields of the struct or variant that an error calls `owner`.
    pub(crate) fn of(fields: &syn::Fields, owner: &str) -> Result<Self> {
        let field = |(index, (field, member)): (usize, (&syn::Field, Member))| {
            let name = format!("{owner}.{}", quote!(#member));
            Ok(Field {
                options: Options::of(&field.attrs, Place::Field, &name)?,
                binding: format_ident!("__field{index}"),
                own: field.ty.clone(),
                member,
            })
        };
        let all = fields.iter().zip(fields.members()).enumerate().map(field);
        let style = match fields {
            syn::Fields::Unit => Style::Unit,
            syn::Fields::Unnamed(it) if it.unnamed.len() == 1 => Style::Newtype,
            _ => Style::Several,
        };
        let all = all.collect::<Result<_>>()?;
        Ok(Self { style, all })
    }

    fn stored(&self) -> impl Iterator<Item = &Field> {
        self.all.iter().filter(|it| it.options.skip.is_none())
    }

    /// Returns the types that are stored.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Type> {
        (self.stored()).map(|it| it.options.via.as_ref().unwrap_or(&it.own).clone())
    }

    /// Returns the pattern that binds the stored fields.
    pub(crate) fn pattern(&self) -> TokenStream {
        let (members, bindings): (Vec<_>, Vec<_>) =
            self.stored().map(|it| (&it.member, &it.binding)).unzip();
        quote!({ #(#members: #bindings,)* .. })
    }

    pub(crate) fn writes(&self) -> TokenStream {
        let of = |Field {
                      binding,
                      own,
                      options,
                      ..
                  }: &Field| write(own, options.via.as_ref(), &quote!(#binding));
        self.stored().map(of).collect()
    }

    /// Returns the statements that read a value. `is_level` is whether it counts for the limit of nesting.
    pub(crate) fn read(&self, constructor: &TokenStream, is_level: bool) -> TokenStream {
        let members = self.all.iter().map(|it| &it.member);
        let values = self.all.iter().map(|it| match &it.options.skip {
            Some(function) => quote_spanned!(function.span()=> (#function)()),
            None => read(&it.own, it.options.via.as_ref()),
        });
        let level = is_level.then(|| quote!(let __depth = __depth.below()?;));
        quote!(#level #constructor { #(#members: #values,)* })
    }

    /// Returns a name and a function for each stored field.
    pub(crate) fn shapes(&self) -> TokenStream {
        let part = |field: &Field| {
            let name = match &field.member {
                Member::Named(name) => name.unraw().to_string(),
                Member::Unnamed(_) => String::new(),
            };
            let shape = shape(&field.own, field.options.via.as_ref());
            quote!((#name, #shape),)
        };
        self.stored().map(part).collect()
    }

    /// Returns the function of the stored field, if there is exactly one.
    pub(crate) fn only_shape(&self) -> Option<TokenStream> {
        let mut stored = self.stored();
        let only = stored.next().filter(|_| stored.next().is_none())?;
        Some(shape(&only.own, only.options.via.as_ref()))
    }
}

fn function(stored: &Type, name: &str) -> TokenStream {
    let name = Ident::new(name, stored.span());
    quote_spanned!(stored.span()=> <#stored as ::taranis::typed::Data>::#name)
}

/// Returns the statement that writes the value behind a reference.
pub(crate) fn write(own: &Type, via: Option<&Type>, reference: &TokenStream) -> TokenStream {
    let write = match via {
        Some(via) => {
            quote_spanned!(via.span()=> ::taranis::typed::derived::write_stored::<#own, #via>)
        }
        None => function(own, "write"),
    };
    quote!(#write(#reference, __to);)
}

/// Returns the expression that reads a value.
pub(crate) fn read(own: &Type, via: Option<&Type>) -> TokenStream {
    let read = function(via.unwrap_or(own), "read");
    let Some(via) = via else {
        return quote!(#read(__from, __depth)?);
    };
    let convert = quote_spanned!(via.span()=> ::taranis::typed::derived::from_stored::<#own, #via>);
    quote!(#convert(#read(__from, __depth)?)?)
}

/// Returns the function that adds a value's shape.
pub(crate) fn shape(own: &Type, via: Option<&Type>) -> TokenStream {
    function(via.unwrap_or(own), "shape")
}
