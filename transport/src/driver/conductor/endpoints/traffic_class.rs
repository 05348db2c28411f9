//! The channel parameter `so-tos`: the traffic class of an endpoint's sockets.

use taranis_runtime::io::SocketToken;

use crate::{
    driver::conductor::commands::reply::Refusal,
    uri::{ChannelUri, keys},
};

/// Sets the traffic class of a new socket, if its endpoint's channel requests one.
pub(crate) fn apply(socket: &mut SocketToken, endpoint: &ChannelUri) -> Result<(), Refusal> {
    let Some(class) = endpoint.traffic_class()? else {
        return Ok(());
    };
    socket.set_traffic_class(class).map_err(|failure| {
        let text = format!("{}={class}: {failure}: channel={endpoint}", keys::SO_TOS);
        Refusal::system(failure.errno, text)
    })
}

/// Rejects a channel whose traffic class differs from that of the endpoint that it would share.
pub(crate) fn confirm(existing: &ChannelUri, requested: &ChannelUri) -> Result<(), Refusal> {
    let old = existing.traffic_class()?;
    let Some(new) = requested.traffic_class()?.filter(|new| Some(*new) != old) else {
        return Ok(());
    };
    let old = old.map_or_else(|| "OS default".to_owned(), |class| class.to_string());
    Err(Refusal::invalid(format!(
        "{}={new} does not match existing value of {old}: \
         existingChannel={existing} channel={requested}",
        keys::SO_TOS
    )))
}
