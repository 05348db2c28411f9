//! A client of version 2 that places one order, and waits until that is filled.

use std::{error::Error, time::Duration};

use taranis::{
    cluster::endpoints_from_env,
    typed::{Client, Notification},
};

use super::{
    ENDPOINTS,
    accounts::{Exchange, Placement},
    book::{Event, Order},
};

pub fn run(account: u32, price: i32, quantity: i32) -> Result<(), Box<dyn Error>> {
    let mut client = Client::<Exchange>::connect(&endpoints_from_env(ENDPOINTS))?;
    // The gateway's ids are positive.
    let id = -i64::from(account);
    let order = Order {
        id,
        price,
        quantity,
    };
    client.request(&Placement { account, order })?;
    let mut left = quantity.abs();
    while left > 0 {
        match client.next_notification(Duration::MAX)? {
            Some(Notification::Event {
                event: Event::Filled {
                    price, quantity, ..
                },
                ..
            }) => {
                println!("filled {quantity} at {price}");
                left -= quantity;
            }
            Some(Notification::Missed) => {
                return Err("fills may be missing; see the drop copy".into());
            }
            _ => {}
        }
    }
    Ok(())
}
