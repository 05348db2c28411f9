//! The settings files of a new cluster's members, which `cluster init-config` and `dev` write.

use std::{
    fs,
    io::{self, Write as _},
    net::IpAddr,
    path::{Path, PathBuf},
};

use crate::node::{
    Member, Members, NodeError,
    settings::config_dir::{CONFIG_DIR, id_line},
};
use taranis_runtime::io::{
    OsSecrets, SecretSource as _,
    permissions::{create_directories, create_new, explain},
};
use taranis_transport::security::{Secret, users_line};

/// The number of consecutive ports that a member has.
pub(crate) const PORTS_PER_MEMBER: u16 = 4;
/// The first of those ports, unless the user chooses another.
#[cfg(feature = "cli")]
pub(crate) const FIRST_PORT: u16 = 9002;
/// The maximum number of members in a roster.
#[cfg(feature = "cli")]
pub(crate) const ROSTER_MAX: usize = 16;
/// The distance between the first ports of members that share a host.
const PORT_STEP: u16 = 100;

/// A hostname or an IP address of one machine, as it appears in an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host(String);

impl Host {
    /// Parses a hostname or an address. An IPv6 address may have brackets.
    #[cfg(feature = "cli")]
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        match bare.unwrap_or(text).parse::<IpAddr>() {
            Ok(address) if address.is_unspecified() || address.is_multicast() => {
                Err("expected the address of one machine".to_owned())
            }
            Ok(IpAddr::V4(address)) => Ok(Self(address.to_string())),
            Ok(IpAddr::V6(address)) => Ok(Self(format!("[{address}]"))),
            Err(_) if is_hostname(text) => Ok(Self(text.to_ascii_lowercase())),
            Err(_) => Err("expected a hostname or an IP address, without a port".to_owned()),
        }
    }

    /// Returns the IPv4 loopback address.
    pub(crate) fn loopback() -> Self {
        Self("127.0.0.1".to_owned())
    }

    /// Returns whether no other machine can reach this host.
    #[cfg(feature = "cli")]
    pub(crate) fn is_loopback(&self) -> bool {
        let address = self.canonical().parse::<IpAddr>();
        address.is_ok_and(|address| address.is_loopback())
    }

    /// Returns whether two hosts are known to be one machine. It resolves no name.
    #[cfg(feature = "cli")]
    pub(crate) fn is_same_machine(&self, other: &Self) -> bool {
        self.is_loopback() && other.is_loopback() || self.canonical() == other.canonical()
    }

    /// Returns one spelling for all those that may have the same address, and so cannot share a port.
    fn canonical(&self) -> String {
        let bare = self.0.trim_matches(['[', ']']).trim_end_matches('.');
        if bare == "::1" || bare.rsplit('.').next() == Some("localhost") {
            return Self::loopback().0;
        }
        let address = bare.parse::<IpAddr>();
        address.map_or_else(|_| bare.to_owned(), |it| it.to_canonical().to_string())
    }

    /// Returns the host as it is written in an endpoint.
    #[cfg(feature = "cli")]
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(feature = "cli")]
fn is_hostname(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        (1..=63).contains(&label.len()) && label.chars().all(is_allowed)
    };
    // Digits and dots alone are a mistyped address.
    let is_number = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    let name = text.strip_suffix('.').unwrap_or(text);
    name.len() <= 253 && !is_number && name.split('.').all(is_label)
}

/// Returns the ports of a member on each host. A member that shares its host with earlier ones gets
/// higher ports.
pub(crate) fn ports_from(first: u16, hosts: &[Host]) -> Result<Vec<u16>, NodeError> {
    let mut ports = Vec::new();
    for (at, host) in hosts.iter().enumerate() {
        let is_same = |other: &&Host| other.canonical() == host.canonical();
        let earlier = hosts[..at].iter().filter(is_same).count();
        let own = usize::from(first) + earlier * usize::from(PORT_STEP);
        for port in own..own + usize::from(PORTS_PER_MEMBER) {
            ports.push(u16::try_from(port).map_err(|_| {
                NodeError::contradiction(format!(
                    "--port {first}: member {at} would need port {port}; expected a lower port"
                ))
            })?);
        }
    }
    Ok(ports)
}

/// Returns the list of members, with `PORTS_PER_MEMBER` of `ports` for each host.
pub(crate) fn members(hosts: &[Host], ports: &[u16]) -> Result<Members, NodeError> {
    let places = hosts.iter().zip(ports.chunks(PORTS_PER_MEMBER.into()));
    let members = (0..)
        .zip(places)
        .map(|(id, (host, ports))| member(id, host, ports));
    Members::new(members.collect())
        .ok_or_else(|| NodeError::contradiction("expected at least one host".to_owned()))
}

/// Parses one entry of `cluster.members`, or its short form `ID,HOST[:PORT]`.
#[cfg(feature = "cli")]
pub(crate) fn parse_member(text: &str) -> Result<Member, String> {
    let Some((id, place)) = text.split_once(',').filter(|(_, rest)| !rest.contains(',')) else {
        let members = text.parse::<Members>().map_err(|fault| {
            format!("{fault}; expected ID,HOST[:PORT] or ID,INGRESS,CONSENSUS,LOG,CATCHUP,ARCHIVE")
        })?;
        let only = members.iter().next().filter(|_| members.len() == 1);
        return only
            .cloned()
            .ok_or_else(|| "expected one member in each argument".to_owned());
    };
    let parsed = id.trim().parse().ok().filter(|id| *id >= 0);
    let id = parsed.ok_or_else(|| format!("id `{id}` is invalid; expected a number from 0"))?;
    let (host, first) = match (Host::parse(place), place.rsplit_once(':')) {
        (Err(_), Some((host, port))) => {
            let parsed = super::number::<u16>(1..=65_532)(port);
            let first = parsed.map_err(|allowed| format!("port `{port}`: {allowed}"))?;
            (Host::parse(host)?, first)
        }
        (host, _) => (host?, FIRST_PORT),
    };
    let ports: Vec<_> = (0..PORTS_PER_MEMBER).map(|at| first + at).collect();
    Ok(member(id, &host, &ports))
}

fn member(id: i32, Host(host): &Host, ports: &[u16]) -> Member {
    Member {
        id,
        ingress: format!("{host}:{}", ports[0]),
        consensus: format!("{host}:{}", ports[1]),
        log: format!("{host}:{}", ports[2]),
        catchup: format!("{host}:0"),
        archive: format!("{host}:{}", ports[3]),
        archive_response: None,
        egress_response: None,
    }
}

/// Returns the name of a member's settings file.
pub(crate) fn name(id: i32) -> String {
    format!("node-{id}.toml")
}

/// Returns the comment at the top of a member's settings file.
pub(crate) fn heading(id: i32) -> String {
    format!(
        "# Member {id} of a Taranis cluster. `taranis node --print-config` explains every setting.\n\
         # {CONFIG_DIR} is the directory of this file.\n"
    ) + &id_line()
}

/// Returns the content of a member's settings file.
pub(crate) fn text(members: &Members, id: i32) -> String {
    let (heading, entries) = (heading(id), members.to_string().replace('|', "|\\\n    "));
    format!(
        r#"{heading}
[process]
threading_mode = "AUTO"
# metrics_endpoint = "127.0.0.1:9404"

[driver]
dir = "/dev/shm/aeron-{id}"

[archive]
dir = "{CONFIG_DIR}/node-{id}/archive"

[output]
# A service's output stream keeps at most this much of the archive's volume.
retention_percent = 20

[cluster]
dir = "{CONFIG_DIR}/node-{id}/cluster"
member_id = {id}
# Followers elect another leader after this much silence. Raise it on a slow or lossy network.
leader_heartbeat_timeout = "1s"
# The responses to a session take three terms of shared memory. One may be an eighth of a term long.
# With this, a client gets them over IPC only if ingress_ipc_allowed is true.
egress_channel = "aeron:udp?term-length=1m"
# Each entry is id,ingress,consensus,log,catchup,archive. The list is the same on every member.
members = """\
    {entries}"""
"#
    )
}

/// Draws a password for a user. Returns it, and the user's line for a file of users.
pub(crate) fn draw_password(user: &str) -> Result<(String, String), NodeError> {
    let (mut random, source) = ([0; 16], Path::new("getrandom"));
    (OsSecrets::new().fill_random(&mut random)).map_err(system(source))?;
    let password = format!("{:032x}", u128::from_le_bytes(random));
    let line = users_line(user, &password);
    let line = line.ok_or_else(|| system(source)(io::Error::other("it gave no salt")))?;
    Ok((password, line))
}

/// A file to write for a new cluster.
pub(crate) struct NewFile {
    /// Its path, relative to the directory that is written.
    pub(crate) name: String,
    /// Its content, which may hold a key.
    pub(crate) text: Secret,
    /// Whether only its owner may read it.
    pub(crate) is_private: bool,
}

impl NewFile {
    /// Returns a file that only its owner may read.
    pub(crate) fn private(name: impl Into<String>, text: String) -> Self {
        Self {
            name: name.into(),
            text: Secret(text),
            is_private: true,
        }
    }
}

/// Returns the settings file of each member. `more` returns the text for the end of one.
pub(crate) fn settings_files(members: &Members, more: impl Fn(i32) -> String) -> Vec<NewFile> {
    let file = |id| NewFile {
        name: name(id),
        text: Secret(text(members, id) + &more(id)),
        is_private: false,
    };
    members.ids().into_iter().map(file).collect()
}

/// Writes files into `dir`, and returns their paths. If any of them exists or cannot be written, it
/// leaves the directory's files as they were.
pub(crate) fn write_all(files: &[NewFile], dir: &Path) -> Result<Vec<PathBuf>, NodeError> {
    create_directories(dir).map_err(system(dir))?;
    let mut written = Vec::new();
    for new in files {
        let (path, bytes) = (dir.join(&new.name), new.text.as_bytes());
        let done = if new.is_private {
            let created = OsSecrets::new().create_private(&path, bytes);
            created.map(|()| written.push(path.clone()))
        } else {
            let file = create_new(fs::OpenOptions::new().write(true), &path);
            file.and_then(|mut file| {
                written.push(path.clone());
                file.write_all(bytes)
            })
        };
        if let Err(cause) = done {
            for path in &written {
                // The first error is the one to report.
                let _ = fs::remove_file(path);
            }
            return Err(match cause.kind() {
                io::ErrorKind::AlreadyExists => NodeError::contradiction(format!(
                    "{} exists, so nothing was written; choose another directory, or remove it if no node uses it",
                    path.display()
                )),
                _ => system(&path)(cause),
            });
        }
    }
    Ok(written)
}

/// Returns a closure for `map_err` that names the path in an I/O error.
pub(crate) fn system(path: &Path) -> impl FnOnce(io::Error) -> NodeError {
    let path = path.to_owned();
    move |cause| NodeError::System {
        what: path.display().to_string(),
        cause: explain(&path, cause),
    }
}

/// Returns a path as one word of a shell command.
pub(crate) fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    if text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/._-+".contains(c))
    {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_at_one_address_get_different_ports_however_it_is_spelled() {
        for (hosts, expected) in [
            ("127.0.0.1,localhost,127.0.0.2", [0, 100, 0]),
            ("::1,LocalHost.,a.localhost", [0, 100, 200]),
            ("10.0.0.1,::ffff:10.0.0.1,10.0.0.2", [0, 100, 0]),
            ("a.b,b,A.b.", [0, 0, 100]),
        ] {
            let parsed: Vec<_> = hosts
                .split(',')
                .map(|it| Host::parse(it).unwrap())
                .collect();
            let ports = ports_from(0, &parsed).unwrap();
            assert_eq!([ports[0], ports[4], ports[8]], expected, "{hosts}");
        }
    }

    #[test]
    fn a_member_is_an_entry_or_a_host_with_an_optional_first_port() {
        for (short, entry) in [
            ("3,A", "3,a:9002,a:9003,a:9004,a:0,a:9005"),
            ("3,a:10", "3,a:10,a:11,a:12,a:0,a:13"),
            (
                "0,::1",
                "0,[::1]:9002,[::1]:9003,[::1]:9004,[::1]:0,[::1]:9005",
            ),
            ("0,[::1]:7", "0,[::1]:7,[::1]:8,[::1]:9,[::1]:0,[::1]:10"),
        ] {
            assert_eq!(parse_member(short).unwrap(), parse_member(entry).unwrap());
        }
        for (text, fault) in [
            ("3", "expected ID,HOST[:PORT] or"),
            ("-1,a", "id `-1` is invalid"),
            ("3,a:65533", "port `65533`"),
            ("3,0.0.0.0", "one machine"),
            ("3,a:1,a:2", "has 3 values"),
            ("3,a:1,a:2,a:3,a:0,a:5|4,b:1,b:2,b:3,b:0,b:5", "one member"),
        ] {
            let error = parse_member(text).unwrap_err();
            assert!(error.contains(fault), "{text}: {error}");
        }
    }
}
