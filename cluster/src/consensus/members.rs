//! The list of a cluster's members and their endpoints, in the format of Aeron's `clusterMembers`
//! (08 §3.4).

use std::{fmt, str::FromStr};

use taranis_runtime::config::Setting;

/// The names of the values in a member's entry, in order. The last two are optional.
const VALUES: [&str; 8] = [
    "id",
    "ingress",
    "consensus",
    "log",
    "catchup",
    "archive",
    "archive response",
    "egress response",
];
const NEEDED: usize = 6;

/// A cluster member's id and endpoints. Each endpoint has the form `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's id.
    pub id: i32,
    /// The endpoint that clients send to.
    pub ingress: String,
    /// The endpoint that the other members' consensus modules send to.
    pub consensus: String,
    /// The endpoint on which the member receives the log.
    pub log: String,
    /// The endpoint on which the member receives the log during catch-up. Port 0 selects any free
    /// port.
    pub catchup: String,
    /// The control endpoint of the member's archive.
    pub archive: String,
    /// The archive's control endpoint for clients that use response channels.
    pub archive_response: Option<String>,
    /// The egress response endpoint. It is preserved in the list, but neither Taranis nor Aeron
    /// uses it.
    pub egress_response: Option<String>,
}

/// All members of a cluster. The list is never empty, and its ids are unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members(Vec<Member>);

impl Members {
    /// A description of the format that [`FromStr`] accepts, for use in error messages.
    pub(crate) const ALLOWED: &str = "members `id,ingress,consensus,log,catchup,archive`, joined by `|`: ids from 0, none twice, endpoints host:port";

    /// Creates a list that keeps the given order. Returns `None` if `members` is empty, an id is
    /// negative or duplicated, or an endpoint is not `host:port`.
    pub fn new(members: Vec<Member>) -> Option<Self> {
        Self::checked(members).ok()
    }

    fn checked(members: Vec<Member>) -> Result<Self, BadMembers> {
        if members.is_empty() {
            return Err(BadMembers("the member list is empty".to_owned()));
        }
        for (at, member) in members.iter().enumerate() {
            let id = member.id;
            if id < 0 {
                return Err(BadMembers(format!("id `{id}` is below 0")));
            }
            if members.iter().take(at).any(|other| other.id == id) {
                return Err(BadMembers(format!("id `{id}` is duplicated")));
            }
            let mut named = VALUES.iter().skip(1).zip(member.endpoints());
            if let Some((name, endpoint)) = named.find(|(_, endpoint)| !is_endpoint(endpoint)) {
                let fault = format!("{name} `{endpoint}` of member {id} is not host:port");
                return Err(BadMembers(fault));
            }
        }
        Ok(Self(members))
    }

    /// Returns the members in their configured order.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.0.iter()
    }

    /// Returns the member with the given id.
    pub fn get(&self, id: i32) -> Option<&Member> {
        self.iter().find(|member| member.id == id)
    }

    /// Returns all members except the one with the given id.
    pub fn others(&self, id: i32) -> impl Iterator<Item = &Member> {
        self.iter().filter(move |member| member.id != id)
    }

    /// Returns the number of members.
    #[expect(clippy::len_without_is_empty, reason = "the list is never empty")]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the ids of all members.
    pub fn ids(&self) -> Vec<i32> {
        self.iter().map(|member| member.id).collect()
    }

    /// Returns the ids in ascending order, with commas between them.
    pub(crate) fn id_text(&self) -> String {
        let mut ids = self.ids();
        ids.sort_unstable();
        Vec::from_iter(ids.iter().map(i32::to_string)).join(",")
    }

    /// Returns the ingress endpoints in the format that clients use, `id=host:port,…` (08 §3.5).
    pub fn ingress_endpoints(&self) -> String {
        let entries: Vec<_> = self
            .iter()
            .map(|member| format!("{}={}", member.id, member.ingress))
            .collect();
        entries.join(",")
    }
}

/// The error for an invalid member list. Its message names the invalid value and what is wrong with
/// it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadMembers(String);

impl FromStr for Members {
    type Err = BadMembers;

    fn from_str(text: &str) -> Result<Self, BadMembers> {
        let entries = text.trim().trim_end_matches('|').split('|');
        let members: Result<_, _> = entries.map(Member::read).collect();
        Self::checked(members?)
    }
}

impl fmt::Display for Members {
    /// Formats the list in Aeron's `clusterMembers` format.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<_> = self.iter().map(Member::show).collect();
        f.write_str(&texts.join("|"))
    }
}

impl Setting for Members {
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    fn show(&self) -> String {
        self.to_string()
    }

    fn fault(text: &str) -> Option<String> {
        let fault = text.parse::<Self>().err()?;
        Some(fault.to_string())
    }
}

impl Member {
    fn read(text: &str) -> Result<Self, BadMembers> {
        let text = text.trim();
        let values: Vec<&str> = text
            .trim_end_matches(',')
            .split(',')
            .map(str::trim)
            .collect();
        if !(NEEDED..=VALUES.len()).contains(&values.len()) {
            let (count, most) = (values.len(), VALUES.len());
            let fault = format!("`{text}` has {count} values, not {NEEDED} to {most}");
            return Err(BadMembers(fault));
        }
        let value = |at: usize| values.get(at).map(|value| (*value).to_owned());
        let needed = |at: usize| value(at).unwrap_or_default();
        let id = needed(0);
        Ok(Self {
            id: id
                .parse()
                .map_err(|_| BadMembers(format!("id `{id}` is not a number")))?,
            ingress: needed(1),
            consensus: needed(2),
            log: needed(3),
            catchup: needed(4),
            archive: needed(5),
            archive_response: value(6),
            egress_response: value(7),
        })
    }

    /// Formats the member as one entry of `cluster.members`.
    pub(crate) fn show(&self) -> String {
        let endpoints: Vec<_> = self.endpoints().collect();
        format!("{},{}", self.id, endpoints.join(","))
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &str> {
        let needed = [
            &self.ingress,
            &self.consensus,
            &self.log,
            &self.catchup,
            &self.archive,
        ];
        let more = [&self.archive_response, &self.egress_response];
        needed
            .into_iter()
            .chain(more.into_iter().flatten())
            .map(String::as_str)
    }
}

pub(crate) fn is_endpoint(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok()
    })
}

/// Returns the IP address in an endpoint, or `None` if it has a hostname.
pub(crate) fn address_in(endpoint: &str) -> Option<std::net::IpAddr> {
    endpoint.parse().ok().as_ref().map(std::net::SocketAddr::ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str =
        "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,b:5,b:6|7,[::1]:1,c:2,c:3,c:0,c:5,c:6,c:7";

    /// A member list in Aeron's format is parsed and printed back unchanged, and gives the ingress
    /// endpoints that clients use (08 §3.4, §3.5).
    #[test]
    fn a_member_list_in_aerons_format_round_trips() {
        let members = Members::from_str(THREE).unwrap();
        assert_eq!(members.to_string(), THREE);
        assert_eq!(members.ingress_endpoints(), "0=a:1,1=b:1,7=[::1]:1");
        assert_eq!(members.get(7).unwrap().archive, "c:5");
        assert_eq!(
            members.get(7).unwrap().egress_response.as_deref(),
            Some("c:7")
        );
        assert!(members.get(2).is_none());
        let trailing = Members::from_str("0,a:1,a:2,a:3,a:0,a:5,,|").unwrap();
        assert_eq!(trailing.to_string(), "0,a:1,a:2,a:3,a:0,a:5");
    }

    #[test]
    fn whitespace_between_values_is_ignored() {
        let spread = Members::from_str(" 0, a:1, a:2, a:3, a:0, a:5 | 1, b:1, b:2, b:3, b:0, b:5 ");
        let dense = "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,b:5";
        assert_eq!(spread.unwrap().to_string(), dense);
    }

    #[test]
    fn an_invalid_member_list_is_refused_with_the_value_that_is_wrong() {
        for (bad, fault) in [
            ("", "`` has 1 values, not 6 to 8"),
            ("|", "`` has 1 values, not 6 to 8"),
            ("x,a:1,a:2,a:3,a:0,a:5", "id `x` is not a number"),
            ("-1,a:1,a:2,a:3,a:0,a:5", "id `-1` is below 0"),
            (
                "0,a:1,a:2,a:3,a:0",
                "`0,a:1,a:2,a:3,a:0` has 5 values, not 6 to 8",
            ),
            (
                "0,a:1,a:2,a:3,a:0,a:5,a:6,a:7,a:8",
                "`0,a:1,a:2,a:3,a:0,a:5,a:6,a:7,a:8` has 9 values, not 6 to 8",
            ),
            (
                "0,a:1,a:2,a:3,a:0,a",
                "archive `a` of member 0 is not host:port",
            ),
            (
                "0,a:1,a:2,a:3,a:0,:5",
                "archive `:5` of member 0 is not host:port",
            ),
            (
                "3,localhost,a:1,a:2,a:3,a:4",
                "ingress `localhost` of member 3 is not host:port",
            ),
            (
                "0,a:1,a b:2,a:3,a:0,a:5",
                "consensus `a b:2` of member 0 is not host:port",
            ),
            (
                "0,a:1,a:2,a:65536,a:0,a:5",
                "log `a:65536` of member 0 is not host:port",
            ),
            (
                "0,a:1,a:2,a:3,a:0,a:5|0,b:1,b:2,b:3,b:0,b:5",
                "id `0` is duplicated",
            ),
        ] {
            let refused = bad.parse::<Members>().unwrap_err();
            assert_eq!(refused.to_string(), fault);
            assert_eq!(<Members as Setting>::parse(bad), None);
        }
    }
}
