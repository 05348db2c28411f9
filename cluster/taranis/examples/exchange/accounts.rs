//! Version 2 of the service. Each order names an account, whose owner is notified of its fills.

use taranis::cluster::{ClientSession, Rejection};
use taranis::typed::{Context, Conversions, Data, Lookup, Service, Upgrade};

use super::book::{Book, Event, Order};

/// The account of the orders of version 1.
const NOBODY: u32 = 0;

#[derive(Data)]
pub struct Placement {
    pub account: u32,
    pub order: Order,
}

#[derive(Clone, Default, Data)]
pub struct Exchange {
    book: Book,
    /// The account and the open quantity of each order that has an owner.
    open: Lookup<imbl::HashMap<i64, (u32, i32)>>,
    /// The session on which each account has last placed an order.
    sessions: Lookup<imbl::HashMap<u32, ClientSession>>,
}

impl Exchange {
    /// Takes a quantity off an order, and returns the session of its owner.
    fn fill(&mut self, id: i64, quantity: i32) -> Option<ClientSession> {
        let (account, left) = self.open.remove(&id)?;
        if left > quantity {
            self.open.insert(id, (account, left - quantity));
        }
        self.sessions.get(&account).copied()
    }
}

impl Service for Exchange {
    const VERSION: u16 = 2;
    type Request = Placement;
    type Response = i64;
    type Query = ();
    type Answer = ();
    type Event = Event;

    fn upgrade() -> Upgrade<Self> {
        let state = |book: Book| Self {
            book,
            ..Self::default()
        };
        let request = |order| Placement {
            account: NOBODY,
            order,
        };
        Conversions::new(state)
            .with_requests(request, |id| id)
            .into()
    }

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        Placement { account, order }: Placement,
    ) -> Result<i64, Rejection> {
        if order.price < 1 || order.quantity == i32::MIN || self.open.contains_key(&order.id) {
            return Err("the price or the quantity is out of range, or the id is in use".into());
        }
        if let Some(session) = context
            .session()
            .filter(|_| account != NOBODY && order.quantity != 0)
        {
            self.sessions.insert(account, session);
            self.open.insert(order.id, (account, order.quantity.abs()));
        }
        for event in self.book.submit(order) {
            context.publish(&event)?;
            if let Event::Filled {
                id,
                against,
                quantity,
                ..
            } = event
            {
                for owner in [id, against]
                    .into_iter()
                    .filter_map(|it| self.fill(it, quantity))
                {
                    context.notify(owner, &event);
                }
            }
        }
        Ok(order.id)
    }
}
