//! Gives a `rust_decimal::Decimal` its sign back where only a type parameter names it.
//!
//! That crate writes a negative zero, but no input makes its `Deserialize` return one. A deserializer can only
//! correct the result, whose type serde does not require to be `'static`, so `Any` cannot downcast it.

use std::{any::TypeId, ptr};

use rust_decimal::Decimal;

/// Makes a value negative if it is a zero of the type `Decimal` or `Option<Decimal>`.
pub fn make_zero_negative<T>(value: &mut T) {
    let (id, value) = (typeid::of::<T>(), ptr::from_mut(value));
    let decimal = if id == TypeId::of::<Decimal>() {
        // SAFETY: the ids show that the types differ at most in lifetimes, and `Decimal` has none. The pointer
        // comes from an exclusive reference that outlives this one.
        Some(unsafe { &mut *value.cast::<Decimal>() })
    } else if id == TypeId::of::<Option<Decimal>>() {
        // SAFETY: as above, because `Option<Decimal>` has no lifetime either.
        unsafe { &mut *value.cast::<Option<Decimal>>() }.as_mut()
    } else {
        None
    };
    if let Some(zero) = decimal.filter(|it| it.is_zero()) {
        zero.set_sign_negative(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after<T>(mut value: T) -> T {
        make_zero_negative(&mut value);
        value
    }

    #[test]
    fn only_a_decimal_zero_changes_and_it_keeps_its_scale() {
        let (zero, cent) = (Decimal::new(0, 2), Decimal::new(1, 2));
        assert_eq!(after(zero).serialize(), (-zero).serialize());
        assert!(after(Some(zero)).is_some_and(|it| it.is_sign_negative()));
        assert_eq!((after(cent), after(None::<Decimal>)), (cent, None));
        assert!(after(&zero).is_sign_positive() && after([zero])[0].is_sign_positive());
        assert_eq!(after([0_u32; 4]), [0; 4]);
    }
}
