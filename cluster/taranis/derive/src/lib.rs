//! The macro `#[derive(Data)]`. This crate is not for users, and changes freely. Use the macro through the crate
//! `taranis`, which documents it.
//!
//! `attributes` reads the options, `fields` makes the code for a list of fields, `order` finds hash tables, and
//! this file puts a type together.
#![forbid(unsafe_code)]

mod attributes;
mod fields;
mod order;

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::{ToTokens as _, quote};
use syn::{Data, DataEnum, DeriveInput, Error, Result, Type, ext::IdentExt as _};

use self::{
    attributes::{Options, Place},
    fields::{Fields, Style, read, shape, write},
};

/// The bodies of the trait's functions, and the types that they read.
struct Code {
    write: TokenStream,
    read: TokenStream,
    shape: TokenStream,
    parts: Vec<Type>,
}

/// Implements `taranis::typed::Data`.
#[proc_macro_derive(Data, attributes(data))]
pub fn derive(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let code = syn::parse(input).and_then(|input| implement(&input));
    code.unwrap_or_else(Error::into_compile_error).into()
}

fn implement(input: &DeriveInput) -> Result<TokenStream> {
    let name = &input.ident;
    let options = Options::of(&input.attrs, Place::Type, &name.to_string())?;
    let Code {
        write,
        read,
        shape,
        parts,
    } = match (&options.via, &input.data) {
        (Some(via), _) => converted(via),
        (None, Data::Struct(it)) => {
            let fields = Fields::of(&it.fields, &name.to_string())?;
            structure(name, &fields, options.is_transparent)?
        }
        (None, Data::Enum(it)) if !options.is_transparent => enumeration(name, it)?,
        (None, Data::Enum(_)) => return Err(not_transparent(name)),
        (None, Data::Union(_)) => {
            let text = format!("`{name}` is a union; use an enum, or #[data(via = Type)]");
            return Err(Error::new(name.span(), text));
        }
    };
    let checks = order::checks(&input.data, options.via.is_some());
    let rebuild = options.rebuild.map(|function| {
        quote! {
            let mut value = value;
            derive::Rebuilt::into_result((#function)(&mut value))?;
        }
    });
    let bounds = options.bound.unwrap_or_else(|| bounds(input, &parts));
    let (parameters, arguments, clause) = input.generics.split_for_impl();
    let own_bounds = clause.into_iter().flat_map(|it| &it.predicates);
    Ok(quote! {
        const _: () = {
            use ::taranis::typed::derived::{self as derive, AnyOrder as _};

            #[automatically_derived]
            #[allow(clippy::redundant_closure_call, reason = "a function may be a closure")]
            impl #parameters ::taranis::typed::Data for #name #arguments
            where
                Self: 'static,
                #(#own_bounds,)*
                #bounds
            {
                #[inline]
                fn write<__W: derive::Writer>(&self, __to: &mut __W) {
                    __to.nested::<Self>(|__to| { #write });
                }

                #[inline]
                fn read(
                    __from: &mut derive::Reader<'_>,
                    __depth: derive::Depth,
                ) -> ::core::result::Result<Self, derive::Invalid> {
                    __from.check_stack()?;
                    let value: Self = { #read };
                    #rebuild
                    ::core::result::Result::Ok(value)
                }

                fn shape(__shapes: &mut derive::ShapeBuilder) -> usize {
                    #checks
                    #shape
                }
            }
        };
    })
}

fn converted(via: &Type) -> Code {
    let (own, via) = (syn::parse_quote!(Self), Some(via));
    let shape = shape(&own, via);
    Code {
        write: write(&own, via, &quote!(self)),
        read: read(&own, via),
        shape: quote!(#shape(__shapes)),
        parts: via.into_iter().cloned().collect(),
    }
}

fn structure(name: &Ident, fields: &Fields, is_transparent: bool) -> Result<Code> {
    let (pattern, writes) = (fields.pattern(), fields.writes());
    let shape = match (fields.only_shape(), fields.shapes()) {
        (Some(only), _) if is_transparent => quote!(#only(__shapes)),
        (None, _) if is_transparent => return Err(not_transparent(name)),
        _ if fields.style == Style::Unit => quote!(__shapes.fields(&[])),
        (_, all) => quote!(__shapes.structure::<Self>(&[#all])),
    };
    let is_level = !is_transparent && fields.style != Style::Unit;
    Ok(Code {
        write: quote!(let Self #pattern = self; #writes),
        read: fields.read(&quote!(Self), is_level),
        shape,
        parts: fields.parts().collect(),
    })
}

fn not_transparent(name: &Ident) -> Error {
    let text = format!("`{name}` cannot be transparent; expected a struct with one stored field");
    Error::new(name.span(), text)
}

fn enumeration(name: &Ident, data: &DataEnum) -> Result<Code> {
    let (mut writes, mut reads, mut shapes) = (Vec::new(), Vec::new(), Vec::new());
    let (mut parts, mut other) = (Vec::new(), None);
    for (index, variant) in (0_u32..).zip(&data.variants) {
        let (ident, path) = (&variant.ident, format!("{name}::{}", variant.ident));
        let fields = Fields::of(&variant.fields, &path)?;
        if Options::of(&variant.attrs, Place::Variant, &path)?.is_other {
            if fields.style != Style::Unit || index as usize + 1 != data.variants.len() {
                let text = format!(
                    "`{path}` cannot be `other`; expected the last variant, with no fields"
                );
                return Err(Error::new(ident.span(), text));
            }
            other = Some(quote!(Self::#ident));
        }
        let (pattern, write, label) =
            (fields.pattern(), fields.writes(), ident.unraw().to_string());
        // The value of a variant with one unnamed field stands for the variant's fields.
        let read = fields.read(&quote!(Self::#ident), fields.style == Style::Several);
        let shape = match (fields.only_shape(), fields.shapes()) {
            (Some(only), _) if fields.style == Style::Newtype => only,
            (_, all) => quote!(|__shapes| __shapes.fields(&[#all])),
        };
        writes.push(quote!(Self::#ident #pattern => { __to.number(#index as u64); #write }));
        reads.push(quote!(#index => { #read }));
        shapes.push(quote!((#label, #shape)));
        parts.extend(fields.parts());
    }
    let has_other = other.is_some();
    let other =
        other.unwrap_or_else(|| quote!(::core::result::Result::Err(derive::Invalid::Value)?));
    // A reference to an enum without variants is not an empty type itself.
    let value = if writes.is_empty() {
        quote!(*self)
    } else {
        quote!(self)
    };
    Ok(Code {
        write: quote!(match #value { #(#writes)* }),
        read: quote! {
            let __depth = __depth.below()?;
            match __from.variant()? { #(#reads)* _ => #other }
        },
        shape: quote!(__shapes.enumeration::<Self>(&[#(#shapes),*], #has_other)),
        parts,
    })
}

/// Requires `Data` of each generic part. Where that would be circular, it requires it of the part's parameters.
fn bounds(input: &DeriveInput, parts: &[Type]) -> TokenStream {
    let bound = |part: &Type| {
        let names = names_in(part.to_token_stream());
        let parameters = input.generics.type_params().map(|it| &it.ident);
        let used: Vec<_> = parameters.filter(|it| names.contains(it)).collect();
        if names.iter().any(|it| *it == input.ident || it == "Self") || used.is_empty() {
            return quote!(#(#used: ::taranis::typed::Data,)*);
        }
        quote!(#part: ::taranis::typed::Data,)
    };
    parts.iter().map(bound).collect()
}

fn names_in(tokens: TokenStream) -> Vec<Ident> {
    let names = |token| match token {
        TokenTree::Ident(name) => vec![name],
        TokenTree::Group(group) => names_in(group.stream()),
        TokenTree::Punct(_) | TokenTree::Literal(_) => Vec::new(),
    };
    tokens.into_iter().flat_map(names).collect()
}
