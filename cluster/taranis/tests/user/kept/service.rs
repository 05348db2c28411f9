//! The service that has written the typed directories in `tests/kept`. Its types and logic must never change.

use std::collections::BTreeMap;

use taranis::{
    cluster::{Query, QueryError, Rejection},
    typed::{Context, Data, Service, Typed},
};

use crate::tables::PersistentMap;

/// Version 1. It has a collection of each kind that the digest treats differently.
#[derive(Clone, Debug, Default, PartialEq, Data)]
pub struct Accounts {
    balances: PersistentMap<String, i64>,
    journal: imbl::Vector<Payment>,
    /// The payments that wait for a timer, by the timer's id.
    delayed: imbl::OrdMap<i64, Payment>,
    closed: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Data)]
pub struct Payment {
    pub account: String,
    pub amount: i64,
}

#[derive(Data)]
pub enum Request {
    Pay(Payment),
    PayLater { id: i64, payment: Payment },
    Close(String),
}

impl Accounts {
    /// Returns the response to a request, which is a balance if it has changed one.
    fn change<S: Service<Event = Payment>>(
        &mut self,
        context: &mut Context<'_, '_, S>,
        request: Request,
    ) -> Result<Option<i64>, Rejection> {
        match request {
            Request::Pay(payment) => return self.pay(context, payment).map(Some),
            Request::PayLater { id, payment } => {
                let deadline = context.time() + 100;
                context.schedule_timer(id, deadline)?;
                self.delayed.insert(id, payment);
            }
            Request::Close(account) => {
                self.balances.remove(&account).ok_or("no such account")?;
                self.closed.push(account);
            }
        }
        Ok(None)
    }

    fn pay<S: Service<Event = Payment>>(
        &mut self,
        context: &mut Context<'_, '_, S>,
        payment: Payment,
    ) -> Result<i64, Rejection> {
        let balance = self.balances.get(&payment.account).unwrap_or(&0) + payment.amount;
        if balance < 0 {
            return Err(format!("{} lacks {}", payment.account, -balance).into());
        }
        context.publish(&payment)?;
        self.balances.insert(payment.account.clone(), balance);
        self.journal.push_back(payment);
        Ok(balance)
    }

    fn pay_delayed<S: Service<Event = Payment>>(
        &mut self,
        context: &mut Context<'_, '_, S>,
        id: i64,
    ) -> Result<(), Rejection> {
        let payment = self.delayed.remove(&id).ok_or("no such timer")?;
        self.pay(context, payment).map(drop)
    }
}

impl Service for Accounts {
    type Request = Request;
    type Response = Option<i64>;
    type Query = ();
    type Answer = ();
    type Event = Payment;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: Request,
    ) -> Result<Option<i64>, Rejection> {
        self.change(context, request)
    }

    fn on_timer(&mut self, context: &mut Context<'_, '_, Self>, id: i64) -> Result<(), Rejection> {
        self.pay_delayed(context, id)
    }
}

/// Version 2. Its documents make the state larger than 32 KiB.
#[derive(Clone, Debug, Default, PartialEq, Data)]
pub struct Bank {
    accounts: Accounts,
    documents: BTreeMap<char, String>,
}

/// The requests of version 1, and one more.
#[derive(Data)]
pub enum BankRequest {
    Pay(Payment),
    PayLater { id: i64, payment: Payment },
    Close(String),
    Store { letter: char, length: u32 },
}

impl Service for Bank {
    type Request = BankRequest;
    type Response = Option<i64>;
    type Query = ();
    type Answer = String;
    type Event = Payment;
    const VERSION: u16 = 2;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: BankRequest,
    ) -> Result<Option<i64>, Rejection> {
        let request = match request {
            BankRequest::Pay(payment) => Request::Pay(payment),
            BankRequest::PayLater { id, payment } => Request::PayLater { id, payment },
            BankRequest::Close(account) => Request::Close(account),
            BankRequest::Store { letter, length } => {
                let text = letter.to_string().repeat(length as usize);
                self.documents.insert(letter, text);
                return Ok(None);
            }
        };
        self.accounts.change(context, request)
    }

    fn on_timer(&mut self, context: &mut Context<'_, '_, Self>, id: i64) -> Result<(), Rejection> {
        self.accounts.pay_delayed(context, id)
    }

    fn answer(&self, (): (), _: &Query<'_>) -> Result<String, QueryError> {
        Ok(self.summary())
    }
}

impl Bank {
    /// Describes the whole state in one line.
    pub fn summary(&self) -> String {
        let Accounts {
            balances,
            journal,
            delayed,
            closed,
        } = &self.accounts;
        let balances: BTreeMap<_, _> = balances.sorted().collect();
        let journal: Vec<_> = journal.iter().map(|it| it.amount).collect();
        let documents: Vec<_> = (self.documents.iter())
            .map(|(letter, text)| (letter, text.matches(*letter).count()))
            .collect();
        let delayed = delayed.len();
        format!("{balances:?}, paid {journal:?}, {delayed} delayed, {closed:?}, {documents:?}")
    }
}

pub fn both_versions() -> Typed<Bank> {
    Typed::<Accounts>::default().then(|accounts| Bank {
        accounts,
        documents: BTreeMap::new(),
    })
}
