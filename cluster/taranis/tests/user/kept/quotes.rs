//! The service that has written the directories of `coding` and `faults`. Its types and logic must never change.

use std::hash::{BuildHasherDefault, Hasher};

use rust_decimal::Decimal;
use taranis::{
    cluster::{Query, QueryError, Rejection},
    typed::{Context, Data, Service},
};

use crate::tables::HashSet;

/// Keeps the prices that it has read, and publishes all that the two codings treat differently.
#[derive(Clone, Default, Data)]
pub struct Quotes(Vec<String>);

/// A fixed hasher, with which a small table holds its bytes in descending order.
#[derive(Default)]
pub struct Descending(u8);

impl Hasher for Descending {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = !bytes[0];
    }

    fn finish(&self) -> u64 {
        self.0.into()
    }
}

impl Service for Quotes {
    type Request = Decimal;
    type Response = String;
    type Query = ();
    type Answer = Vec<String>;
    type Event = (HashSet<u8, BuildHasherDefault<Descending>>, f32, Decimal);

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        price: Decimal,
    ) -> Result<String, Rejection> {
        context.publish(&((1..=3).collect(), f32::from_bits(0xFFC0_0000), price))?;
        self.0.push(price.to_string());
        Ok(price.to_string())
    }

    fn answer(&self, (): (), _: &Query<'_>) -> Result<Vec<String>, QueryError> {
        Ok(self.0.clone())
    }
}
