//! The default MTU of an encrypting driver, and the check that a member's datagrams fit its routes.

use std::{fmt, net::SocketAddr};

use taranis_archive::catalog::{self, Catalog};
use taranis_runtime::{
    config::Bytes,
    io::{Disk as _, OsDisk, interface_mtu, route_mtu},
};
use taranis_transport::{
    driver::{DriverSettings, encryption::EncryptionMode},
    uri::{ChannelUri, keys},
};

use super::listeners::address_of;
use crate::{
    node::settings::NodeSettings,
    storage::{recording_log::layout, whole_file::read_existing},
};

/// The default MTU with encryption. Its datagrams fit the 1,450 bytes of a VXLAN overlay network,
/// with IPv4 and with IPv6.
const ENCRYPTED_MTU: Bytes = Bytes(1_376);
/// The bytes that encryption adds to a datagram (03 §11.1).
const SEAL: u64 = 24;
/// The length of the IP and UDP headers.
const IPV4_HEADERS: u64 = 28;
const IPV6_HEADERS: u64 = 48;
/// An MTU is a multiple of this.
const ALIGNMENT: u64 = 32;

fn is_encrypted(settings: &NodeSettings) -> bool {
    settings.encryption.mode() != EncryptionMode::Off
}

/// Returns the settings with which the driver runs.
pub(crate) fn driver_settings(settings: &NodeSettings) -> DriverSettings {
    let mut driver = settings.driver.clone();
    if is_encrypted(settings) {
        driver.mtu_length.get_or_insert(ENCRYPTED_MTU);
    }
    driver
}

/// A member's longest datagram, compared with the narrowest of its interface and its routes to the
/// other members. A narrower link further along the path is not visible.
#[derive(Debug)]
#[non_exhaustive]
pub(crate) struct MtuCheck {
    route: Route,
    /// The MTU of new streams, and the setting that it comes from.
    configured: (u64, &'static str),
    /// The MTU of the log in the member's archive, if there is one.
    existing: Option<u64>,
}

#[derive(Debug)]
struct Route {
    name: String,
    mtu: u64,
    /// The bytes that IP, UDP and encryption add to a datagram.
    overhead: u64,
}

impl Route {
    /// Returns the largest Aeron MTU that fits.
    const fn room(&self) -> u64 {
        self.mtu.saturating_sub(self.overhead) / ALIGNMENT * ALIGNMENT
    }
}

impl MtuCheck {
    /// Checks a member's routes, and blocks while it resolves their names. It sends nothing to the
    /// members. Returns `None` if the settings are not a member's, or if no route is found.
    pub(crate) fn of(settings: &NodeSettings) -> Option<Self> {
        Self::with(settings, |it| address_of(it, &settings.driver).ok()?)
    }

    pub(super) fn with(
        settings: &NodeSettings,
        resolve: impl Fn(&str) -> Option<SocketAddr>,
    ) -> Option<Self> {
        let context = &settings.cluster.context;
        let members = context.members.as_ref()?;
        let route = |name, address: SocketAddr, mtu: u32| {
            let headers = if address.is_ipv4() {
                IPV4_HEADERS
            } else {
                IPV6_HEADERS
            };
            Route {
                name,
                mtu: mtu.into(),
                overhead: headers + SEAL * u64::from(is_encrypted(settings)),
            }
        };
        let own = members.get(context.member_id).and_then(|own| {
            let address = address_of(&own.log, &settings.driver).ok()??;
            let (name, mtu) = interface_mtu(address.ip()).ok()?;
            Some(route(format!("the interface {name}"), address, mtu))
        });
        let others = members.others(context.member_id).filter_map(|other| {
            let address = resolve(&other.log)?;
            let name = format!("the route to {}", address.ip());
            Some(route(name, address, route_mtu(address).ok()?))
        });
        let of_driver = (driver_settings(settings).mtu().0, "driver.mtu_length");
        let of_log = ChannelUri::parse(&context.log_channel).ok();
        let of_log = of_log.and_then(|channel| channel.size(keys::MTU).ok()?);
        Some(Self {
            route: own.into_iter().chain(others).min_by_key(Route::room)?,
            configured: match of_log {
                Some(mtu) if mtu > of_driver.0 => (mtu, "the mtu of cluster.log_channel"),
                _ => of_driver,
            },
            existing: mtu_of_log(settings),
        })
    }

    /// Returns what to change, or `None` if every datagram fits.
    pub(crate) fn advice(&self) -> Option<String> {
        let ((configured, setting), room) = (self.configured, self.route.room());
        let lower = format!("Set {setting} to {room} or less on all members.");
        let seed = |mtu| {
            format!(
                "The existing log keeps its MTU of {mtu}, so allow fragments or raise the \
                 route's MTU. Otherwise seed a new log (`taranis cluster seed`), which drops all \
                 entries after the latest snapshot."
            )
        };
        let steps = [
            Some(lower).filter(|_| configured > room),
            self.existing.filter(|mtu| *mtu > room).map(seed),
        ];
        let steps: Vec<_> = steps.into_iter().flatten().collect();
        let risk = "If the network drops IP fragments, one long message stops all commits.";
        (!steps.is_empty()).then(|| format!("{risk} {}", steps.join(" ")))
    }
}

impl fmt::Display for MtuCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Route {
            name,
            mtu,
            overhead,
        } = &self.route;
        let longest = self.configured.0.max(self.existing.unwrap_or(0)) + overhead;
        let verb = if longest > *mtu { "exceed" } else { "fit" };
        write!(
            f,
            "IP packets of up to {longest} bytes {verb} {name}, whose MTU is {mtu}"
        )
    }
}

/// Reads the MTU of the member's log from its recording log and its archive's catalog.
fn mtu_of_log(settings: &NodeSettings) -> Option<u64> {
    let entries = read_existing(
        &OsDisk,
        &settings.cluster.context.dir.join(layout::FILE_NAME),
    )
    .ok()?;
    let entries = layout::entries(&entries).ok()?;
    let term = entries.iter().rfind(|entry| entry.is_valid_term())?;
    let path = settings
        .archive
        .storage
        .dir
        .join(catalog::layout::FILE_NAME);
    let catalog = Catalog::decode(&OsDisk.read(&path).ok()?, None).ok()?;
    u64::try_from(catalog.get(term.recording_id)?.mtu_length).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_mtu_is_lowered_for_encryption_and_then_fits_an_overlay_network() {
        let mtu = |mode, configured| {
            let mut settings = NodeSettings::default();
            (settings.encryption.mode, settings.driver.mtu_length) =
                (Some(mode), Option::map(configured, Bytes));
            driver_settings(&settings).mtu().0
        };
        assert!(mtu(EncryptionMode::Require, None) + SEAL + IPV6_HEADERS <= 1_450);
        assert_eq!(mtu(EncryptionMode::Require, Some(8_192)), 8_192);
        assert_eq!(mtu(EncryptionMode::Off, None), 1_408);
        let lookup = |name: &str| (name == "AERON_MTU_LENGTH").then(|| "1408".to_owned());
        let mut given = NodeSettings::load(&[], lookup, &[]).unwrap();
        given.encryption.mode = Some(EncryptionMode::Require);
        assert_eq!(driver_settings(&given).mtu().0, 1_408);
    }

    #[test]
    fn the_advice_names_the_setting_or_the_existing_log() {
        let check = |configured, existing| MtuCheck {
            route: Route {
                name: "the route".to_owned(),
                mtu: 1_450,
                overhead: IPV4_HEADERS + SEAL,
            },
            configured: (configured, "the setting"),
            existing,
        };
        assert_eq!(check(1_376, Some(1_376)).advice(), None);
        let advice = check(1_408, None).advice().unwrap();
        assert!(advice.ends_with("Set the setting to 1376 or less on all members."));
        let upgraded = check(1_376, Some(1_408));
        let advice = upgraded.advice().unwrap();
        assert!(advice.contains("keeps its MTU of 1408") && !advice.contains("Set"));
        assert_eq!(
            upgraded.to_string(),
            "IP packets of up to 1460 bytes exceed the route, whose MTU is 1450"
        );
    }
}
