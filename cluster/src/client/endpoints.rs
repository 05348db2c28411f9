//! The list of ingress endpoints, indexed by member id (08 §3.5).

use std::{cell::RefCell, collections::BTreeMap, fmt, net::SocketAddr, str::FromStr};

use taranis_transport::uri::{ChannelUri, HostPort, keys};

use super::error::ClusterError;
use crate::consensus::members::is_endpoint;

/// The ingress endpoints of a cluster's members, by member id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoints {
    members: BTreeMap<i32, String>,
}

impl Endpoints {
    /// Parses a list such as `0=host:port,1=host:port`. An empty string gives an empty list.
    ///
    /// An entry without a port only causes a warning, because the other members can be reached.
    ///
    /// # Errors
    /// Returns [`ClusterError::Endpoints`] if an entry is malformed, or if no entry has a port.
    pub fn parse(text: &str) -> Result<Self, ClusterError> {
        let refuse = |rule| ClusterError::Endpoints {
            endpoints: text.to_owned(),
            rule,
        };
        let mut members = BTreeMap::<i32, String>::new();
        for entry in text
            .split(',')
            .map(str::trim)
            .filter(|entry| !entry.is_empty())
        {
            let (id, endpoint) = entry
                .split_once('=')
                .ok_or_else(|| refuse("`id=host:port` entries"))?;
            let id = id
                .trim()
                .parse()
                .map_err(|_| refuse("a 32-bit number as member id"))?;
            if endpoint.is_empty() {
                return Err(refuse("`host:port` after the `=`"));
            }
            members.insert(id, endpoint.trim().to_owned());
        }
        let portless: Vec<_> = members
            .iter()
            .filter(|(_, endpoint)| !is_endpoint(endpoint))
            .map(|(id, endpoint)| format!("{id}={}", endpoint.escape_debug()))
            .collect();
        if !portless.is_empty() {
            if portless.len() == members.len() {
                return Err(refuse("`host:port` after the `=`"));
            }
            warn_once(&portless.join(","));
        }
        Ok(Self { members })
    }

    /// Returns whether the list is empty, in which case the ingress channel itself must reach the
    /// whole cluster.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the member ids in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = i32> {
        self.members.keys().copied()
    }

    /// Returns whether a member has this port.
    pub(super) fn has_port(&self, port: &str) -> bool {
        (self.members.values()).any(|it| it.rsplit(':').next() == Some(port))
    }

    /// Returns this list with those members of `others` that it lacks.
    pub(super) fn extended(&self, others: &Self) -> Self {
        let all = others.members.iter().chain(&self.members);
        let members = all.map(|(id, endpoint)| (*id, endpoint.clone())).collect();
        Self { members }
    }

    /// Returns the members of this list that have a different endpoint in `others`.
    pub(super) fn contradicted_by(&self, others: &Self) -> Self {
        let mut members = self.members.clone();
        members.retain(|id, own| others.members.get(id).is_some_and(|other| other != own));
        Self { members }
    }

    /// Returns the first member's host, if all members have loopback addresses.
    pub(super) fn loopback_host(&self) -> Option<&str> {
        let is_here = |endpoint: &String| {
            let address = endpoint.parse::<SocketAddr>();
            endpoint.starts_with("localhost:") || address.is_ok_and(|it| it.ip().is_loopback())
        };
        let (host, _) = self.members.values().next()?.rsplit_once(':')?;
        self.members.values().all(is_here).then_some(host)
    }

    /// Returns `template` with the member's endpoint inserted, or unchanged if the member has no
    /// endpoint.
    pub(super) fn channel_of(
        &self,
        template: &str,
        member_id: i32,
    ) -> Result<String, ClusterError> {
        let Some(endpoint) = self.members.get(&member_id) else {
            return Ok(template.to_owned());
        };
        let mut uri = ChannelUri::parse(template)?;
        uri.put(keys::ENDPOINT, endpoint)?;
        Ok(uri.to_string())
    }
}

/// Warns of entries without a port, unless this thread's last warning named the same ones. A client
/// parses its list again at each attempt to connect, redirect and leader change.
fn warn_once(entries: &str) {
    thread_local! {
        static LAST: RefCell<String> = const { RefCell::new(String::new()) };
    }
    if LAST.replace(entries.to_owned()) != entries {
        tracing::warn!("the ingress endpoints `{entries}` cannot be reached; expected host:port");
    }
}

impl FromStr for Endpoints {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        Self::parse(text)
    }
}

impl fmt::Display for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.members.iter().map(|(id, at)| format!("{id}={at}"));
        f.write_str(&entries.collect::<Vec<_>>().join(","))
    }
}

/// Makes a channel to a member's hostname follow that name even if a receiver answers. All members
/// use the same ports and streams, so the wrong one can answer at a stale address.
pub(crate) fn following_name(channel: String) -> String {
    let follow = || {
        let mut uri = ChannelUri::parse(&channel).ok()?;
        let endpoint = HostPort::parse(keys::ENDPOINT, uri.get(keys::ENDPOINT)?).ok()?;
        if endpoint.literal().is_some() || uri.contains(keys::FOLLOW_NAME) {
            return None;
        }
        uri.put(keys::FOLLOW_NAME, "true").ok()?;
        Some(uri.to_string())
    };
    follow().unwrap_or(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_have_channels_of_their_own() {
        let endpoints: Endpoints = "0=a:1, 2 = b:2 ".parse().unwrap();
        assert_eq!(endpoints.to_string(), "0=a:1,2=b:2");
        assert_eq!(endpoints.ids().collect::<Vec<_>>(), [0, 2]);
        let channel = endpoints
            .channel_of("aeron:udp?term-length=64k", 2)
            .unwrap();
        assert!(
            channel.contains("endpoint=b:2") && channel.contains("term-length=64k"),
            "{channel}"
        );
        assert!(Endpoints::parse("").unwrap().is_empty());
    }

    #[test]
    fn a_parse_error_names_the_text_and_the_rule() {
        for (text, rule) in [
            ("0", "id=host:port"),
            ("x=a:1", "32-bit number"),
            ("0=", "host:port"),
            ("0=a", "host:port"),
            ("0=a,1=b:", "host:port"),
            ("0=[::1]", "host:port"),
            ("0=a:65536", "host:port"),
        ] {
            let error = Endpoints::parse(text).unwrap_err().to_string();
            assert!(error.contains(rule) && error.contains(text), "{error}");
        }
    }

    #[test]
    fn one_entry_with_a_port_is_enough() {
        for text in ["0=a:9002,1=b", "0=a:,1=b:1"] {
            assert_eq!(Endpoints::parse(text).unwrap().to_string(), text);
        }
    }
}
