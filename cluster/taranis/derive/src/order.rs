//! Refuses a hash table in the fields that need not be `Data`, because they are converted or skipped.

use proc_macro2::TokenStream;
use quote::quote_spanned;
use syn::{Data, Field, GenericArgument, PathArguments, Type, spanned::Spanned as _};

use crate::attributes::{Options, Place};

/// Returns statements that do not compile if such a field has one. `is_converted` is whether the whole type is.
pub(crate) fn checks(data: &Data, is_converted: bool) -> TokenStream {
    let fields: Vec<&Field> = match data {
        Data::Struct(it) => it.fields.iter().collect(),
        Data::Enum(it) => it.variants.iter().flat_map(|it| &it.fields).collect(),
        Data::Union(_) => Vec::new(),
    };
    let is_unchecked = |field: &&Field| {
        let options = Options::of(&field.attrs, Place::Field, "").unwrap_or_default();
        is_converted || options.via.is_some() || options.skip.is_some()
    };
    let all = fields
        .into_iter()
        .filter(is_unchecked)
        .flat_map(|it| types_in(&it.ty));
    all.map(|it| quote_spanned!(it.span()=> <::taranis::typed::derived::Order<#it>>::check();))
        .collect()
}

/// Returns a type, and those that are written inside it but outside a `Lookup`.
fn types_in(outer: &Type) -> Vec<&Type> {
    let parts = match outer {
        Type::Array(it) => vec![&*it.elem],
        Type::Slice(it) => vec![&*it.elem],
        Type::Group(it) => vec![&*it.elem],
        Type::Tuple(it) => it.elems.iter().collect(),
        Type::Path(it) => {
            let last = it.path.segments.last().filter(|it| it.ident != "Lookup");
            last.into_iter()
                .flat_map(|it| arguments(&it.arguments))
                .collect()
        }
        _ => Vec::new(),
    };
    std::iter::once(outer)
        .chain(parts.into_iter().flat_map(types_in))
        .collect()
}

fn arguments(all: &PathArguments) -> Vec<&Type> {
    let PathArguments::AngleBracketed(all) = all else {
        return Vec::new();
    };
    let types = all.args.iter().filter_map(|it| match it {
        // A single name may be a constant.
        GenericArgument::Type(Type::Path(it)) if it.path.get_ident().is_some() => None,
        GenericArgument::Type(it) => Some(it),
        _ => None,
    });
    types.collect()
}
