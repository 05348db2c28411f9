//! The default egress channel of a client that is given only the members' endpoints.

use std::{net::SocketAddr, sync::mpsc, thread};

use crate::{
    client::EGRESS_TERM_LENGTH,
    node::checks::listeners::{look_up, source_towards},
};

/// Returns a channel on the local address from which a member would be reached.
pub(crate) fn egress_towards(endpoints: &str) -> Option<String> {
    let local = addresses(endpoints, look_up).find_map(source_towards)?;
    Some(format!(
        "aeron:udp?endpoint={local}|term-length={EGRESS_TERM_LENGTH}"
    ))
}

/// Returns the members' addresses as they become known. Each hostname is resolved on a thread of its
/// own, so that the slow name of an absent member does not delay the others.
fn addresses(
    endpoints: &str,
    resolve: fn(&str) -> Option<SocketAddr>,
) -> impl Iterator<Item = SocketAddr> {
    let (sender, resolved) = mpsc::channel();
    let mut literals = Vec::new();
    for (_, endpoint) in endpoints.split(',').filter_map(|it| it.split_once('=')) {
        let (endpoint, sender) = (endpoint.trim().to_owned(), sender.clone());
        if let Ok(literal) = endpoint.parse() {
            literals.push(literal);
            continue;
        }
        let resolver = thread::Builder::new().name("egress-lookup".to_owned());
        if let Err(error) = resolver.spawn(move || sender.send(resolve(&endpoint))) {
            tracing::warn!("cannot start a thread to resolve a member's name: {error}");
        }
    }
    literals.into_iter().chain(resolved.into_iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_that_never_ends_does_not_delay_the_others() {
        let resolve = |endpoint: &str| match endpoint {
            "slow:1" => loop {
                thread::park();
            },
            "known:1" => "127.0.0.2:1".parse().ok(),
            _ => None,
        };
        let found = addresses("0=slow:1,1=unknown:1,2=known:1,3=127.0.0.3:1", resolve);
        let found: Vec<_> = found.take(2).map(|it| it.to_string()).collect();
        assert_eq!(found, ["127.0.0.3:1", "127.0.0.2:1"]);
        assert_eq!(addresses("0=unknown:1", resolve).next(), None);
    }
}
