//! The options in `#[data(...)]`, and the check of serde's attributes beside them.

use proc_macro2::{TokenStream, TokenTree};
use syn::{Attribute, Error, Expr, LitStr, Meta, Result, Token, Type, meta::ParseNestedMeta};

/// What an attribute stands on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Type,
    Variant,
    Field,
}

#[derive(Default)]
pub(crate) struct Options {
    pub(crate) via: Option<Type>,
    /// The function that makes a skipped field.
    pub(crate) skip: Option<Expr>,
    pub(crate) rebuild: Option<Expr>,
    pub(crate) bound: Option<TokenStream>,
    pub(crate) is_transparent: bool,
    pub(crate) is_other: bool,
}

impl Options {
    /// Reads the attributes of the type, variant or field that an error calls `name`.
    pub(crate) fn of(attributes: &[Attribute], place: Place, name: &str) -> Result<Self> {
        let (mut options, mut has_any) = (Self::default(), false);
        for attribute in attributes.iter().filter(|it| it.path().is_ident("data")) {
            attribute.parse_nested_meta(|option| {
                has_any |= !option.path.is_ident("bound");
                options.add(&option, place, name)
            })?;
        }
        let mut of_serde = attributes.iter().filter(|it| it.path().is_ident("serde"));
        if !has_any {
            of_serde.try_for_each(|it| refuse_serde(it, place, name))?;
        }
        Ok(options)
    }

    fn add(&mut self, option: &ParseNestedMeta<'_>, place: Place, name: &str) -> Result<()> {
        let key = option.path.get_ident().map(ToString::to_string);
        match (key.as_deref().unwrap_or_default(), place) {
            ("via", Place::Type | Place::Field) => self.via = Some(option.value()?.parse()?),
            ("skip", Place::Field) if option.input.peek(Token![=]) => {
                self.skip = Some(option.value()?.parse()?);
            }
            ("skip", Place::Field) => {
                let span = syn::spanned::Spanned::span(&option.path);
                self.skip =
                    Some(syn::parse_quote_spanned!(span=> ::core::default::Default::default));
            }
            ("rebuild", Place::Type) => self.rebuild = Some(option.value()?.parse()?),
            ("bound", Place::Type) => {
                self.bound = Some(option.value()?.parse::<LitStr>()?.parse()?)
            }
            ("transparent", Place::Type) => self.is_transparent = true,
            ("other", Place::Variant) => self.is_other = true,
            ("plain", _) => {}
            (key, _) => {
                let expected = match place {
                    Place::Type => {
                        "`via = Type`, `rebuild = function`, `transparent`, `bound = \"...\"`"
                    }
                    Place::Variant => "`other`",
                    Place::Field => "`via = Type`, `skip`, `skip = function`",
                };
                let text = format!(
                    "`{name}` cannot have the option `{key}`; expected {expected} or `plain`"
                );
                return Err(option.error(text));
            }
        }
        if self.via.is_some() && (self.skip.is_some() || self.is_transparent) {
            return Err(option.error(format!(
                "`{name}` has `via`, which excludes `skip` and `transparent`"
            )));
        }
        Ok(())
    }
}

/// Fails if an attribute changes what serde stores. Data that was written with it in format 7 would be misread,
/// and its shape may not show that.
fn refuse_serde(attribute: &Attribute, place: Place, name: &str) -> Result<()> {
    let Meta::List(list) = &attribute.meta else {
        return Ok(());
    };
    let tokens = Vec::from_iter(list.tokens.clone());
    for (at, token) in tokens.iter().enumerate() {
        let TokenTree::Ident(key) = token else {
            continue;
        };
        let value = tokens
            .get(at + 2)
            .map(ToString::to_string)
            .unwrap_or_default();
        let remedy = match (&*key.to_string(), place) {
            ("from" | "try_from" | "into", _) => {
                "#[data(via = Type)] and conversions in both directions to store it as that type, \
                 #[data(rebuild = function)] to complete it after decoding,"
            }
            ("with", _) if value == "\"rust_decimal::serde::str\"" => {
                "no attribute, because `Data` stores a `Decimal` as that string,"
            }
            ("with" | "serialize_with" | "deserialize_with", _) => {
                "#[data(via = Type)] on the field to store it as that type, which must be a wrapper of your own \
                 unless the two types convert into each other,"
            }
            ("skip" | "skip_serializing" | "skip_deserializing", Place::Field) => {
                "#[data(skip)] to leave it out,"
            }
            ("skip" | "skip_serializing" | "skip_deserializing", _) => {
                "an enum without this variant,"
            }
            ("skip_serializing_if", _) => "an Option, which takes one byte while it is empty,",
            ("transparent", _) => "#[data(transparent)] for the same effect,",
            ("other", _) => "#[data(other)] for the same effect,",
            _ => continue,
        };
        let text = format!(
            "`{name}` has #[serde({key})], which `Data` does not follow; use {remedy} or #[data(plain)] to store it \
             as it is"
        );
        return Err(Error::new(key.span(), text));
    }
    Ok(())
}
