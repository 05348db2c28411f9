//! The driver's settings, with their defaults, `AERON_*` variable names and allowed ranges
//! (spec 04 §4.2).

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, ConfigError, Nanos, Setting},
    mem::{broadcast, ring},
    settings,
};

use super::{
    conductor::ports::PortRange,
    flow::GroupFlowControl,
    name_settings::{NameResolver, Threshold},
    receiver::congestion::CongestionSupplier,
};
use crate::{
    client::Millis,
    cnc::Lengths,
    uri::{Inferable, PublicationDefaults, SubscriptionDefaults, UntetheredTimeouts},
};

/// Largest term, largest window, largest page: 1 GiB.
const GIB: u64 = 1 << 30;

settings! {
    /// What a process may choose about its media driver. Names and defaults are Aeron's; a value out of range is refused,
    /// where Aeron clamps it in silence.
    pub struct DriverSettings {
        /// Directory of the driver: its CnC file and log buffers. Empty: `/dev/shm/aeron-<user>`.
        pub dir: Option<PathBuf> = "", env "AERON_DIR", allowed "a path";
        /// Start over in a directory whose driver is dead without keeping its errors, whatever its CnC file is. A driver that
        /// lives is never started over.
        pub dir_delete_on_start: bool = "false", env "AERON_DIR_DELETE_ON_START", allowed "true or false";
        /// Remove the driver's files, and the directory if nothing else is in it, when the driver stops.
        pub dir_delete_on_shutdown: bool = "false", env "AERON_DIR_DELETE_ON_SHUTDOWN", allowed "true or false";
        /// Bytes of the ring that carries clients' commands, with or without its trailer of 768.
        pub conductor_buffer_length: Bytes = "1m", env "AERON_CONDUCTOR_BUFFER_LENGTH",
            allowed "a power of two from 1m to 1g" if |v: &Bytes| is_power(&capacity(*v, ring::TRAILER_LEN), 1 << 20, GIB);
        /// Bytes of the broadcast buffer that carries events to clients, with or without its trailer of 128.
        pub clients_buffer_length: Bytes = "1m", env "AERON_CLIENTS_BUFFER_LENGTH",
            allowed "a power of two from 1m to 1g" if |v: &Bytes| is_power(&capacity(*v, broadcast::TRAILER_LEN), 1 << 20, GIB);
        /// Bytes of the counters' values; their metadata has four times as many.
        pub counters_buffer_length: Bytes = "8m", env "AERON_COUNTERS_BUFFER_LENGTH",
            allowed "1m to 500m" if |v: &Bytes| (1 << 20..=500 << 20).contains(&v.0);
        /// Bytes of the error log.
        pub error_buffer_length: Bytes = "4m", env "AERON_ERROR_BUFFER_LENGTH",
            allowed "4m to 1g" if |v: &Bytes| (4 << 20..=GIB).contains(&v.0);
        /// After how long without a heartbeat a client is given up.
        pub client_liveness_timeout: Nanos = "10s", env "AERON_CLIENT_LIVENESS_TIMEOUT",
            allowed "a duration";
        /// Term length of network publications.
        pub term_buffer_length: Bytes = "16m", env "AERON_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| is_power(v, 65_536, GIB);
        /// Term length of IPC publications.
        pub ipc_term_buffer_length: Bytes = "64m", env "AERON_IPC_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| is_power(v, 65_536, GIB);
        /// Whether the pages of log buffers are allocated at their first touch.
        pub term_buffer_sparse_file: bool = "true", env "AERON_TERM_BUFFER_SPARSE_FILE", allowed "true or false";
        /// Whether a log buffer is refused when its file system has not as much room as it may come to take.
        pub perform_storage_checks: bool = "true", env "AERON_PERFORM_STORAGE_CHECKS", allowed "true or false";
        /// From how few free bytes on storage counts as low: a warning is left in the error log, and log buffers are no longer
        /// sparse.
        pub low_file_store_warning_threshold: Bytes = "160m", env "AERON_LOW_FILE_STORE_WARNING_THRESHOLD",
            allowed "a number of bytes";
        /// Page size that lengths of files are rounded up to.
        pub file_page_size: Bytes = "4k", env "AERON_FILE_PAGE_SIZE",
            allowed "a power of two from 4k to 1g" if |v: &Bytes| is_power(v, 4_096, GIB);
        /// Whether spies alone make a network publication connected.
        pub spies_simulate_connection: bool = "false", env "AERON_SPIES_SIMULATE_CONNECTION", allowed "true or false";
        /// Largest datagram of network publications, header included.
        pub mtu_length: Bytes = "1408", env "AERON_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if is_mtu;
        /// Largest frame of IPC publications, header included.
        pub ipc_mtu_length: Bytes = "1408", env "AERON_IPC_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if is_mtu;
        /// Bytes a network publisher may be ahead of its slowest consumer; 0 means half a term.
        pub publication_term_window_length: Bytes = "0", env "AERON_PUBLICATION_TERM_WINDOW_LENGTH",
            allowed "0 to 1g" if |v: &Bytes| v.0 <= GIB;
        /// Bytes an IPC publisher may be ahead of its slowest consumer; 0 means half a term, and short terms whole.
        pub ipc_publication_term_window_length: Bytes = "0", env "AERON_IPC_PUBLICATION_TERM_WINDOW_LENGTH",
            allowed "0 to 1g" if |v: &Bytes| v.0 <= GIB;
        /// How long a closed network publication stays, for the sake of late NAKs.
        pub publication_linger_timeout: Nanos = "5s", env "AERON_PUBLICATION_LINGER_TIMEOUT",
            allowed "a duration";
        /// After how long a claim that its publisher left open is turned into padding.
        pub publication_unblock_timeout: Nanos = "15s", env "AERON_PUBLICATION_UNBLOCK_TIMEOUT",
            allowed "a duration";
        /// After how long without a status message a receiver counts as gone.
        pub publication_connection_timeout: Nanos = "5s", env "AERON_PUBLICATION_CONNECTION_TIMEOUT",
            allowed "a duration";
        /// Receive buffer of sockets; 0 leaves the system's default.
        pub socket_so_rcvbuf: Bytes = "128k", env "AERON_SOCKET_SO_RCVBUF",
            allowed "0 to 1g" if |v: &Bytes| v.0 <= GIB;
        /// Send buffer of sockets; 0 leaves the system's default.
        pub socket_so_sndbuf: Bytes = "0", env "AERON_SOCKET_SO_SNDBUF",
            allowed "0 to 1g" if |v: &Bytes| v.0 <= GIB;
        /// Whether the kernel cuts and joins datagrams (GSO, GRO). Without, each is sent and received by itself, as in Aeron.
        pub socket_offload: bool = "true", env "TARANIS_SOCKET_OFFLOAD", allowed "true or false";
        /// Whether terms are zeroed just ahead of what is written, by who writes it: the receiver, and our clients with an exclusive publication.
        /// Without, the conductor zeroes all of them behind their readers, as Aeron's does.
        pub clean_ahead: bool = "true", env "TARANIS_CLEAN_AHEAD", allowed "true or false";
        /// How often a receiver tells of room while a window is used up; Aeron's do it 4 times.
        pub status_messages_per_window: i32 = "8", env "TARANIS_STATUS_MESSAGES_PER_WINDOW",
            allowed "4 to 64" if |count: &i32| (4..=64).contains(count);
        /// Hops that multicast may take, where a channel has no `ttl`; 0 leaves the system's default.
        pub socket_multicast_ttl: u8 = "0", env "AERON_SOCKET_MULTICAST_TTL", allowed "0 to 255";
        /// Longest time between two status messages of an image.
        pub rcv_status_message_timeout: Nanos = "200ms", env "AERON_RCV_STATUS_MESSAGE_TIMEOUT",
            allowed "a duration";
        /// Receive window of a new image.
        pub rcv_initial_window_length: Bytes = "128k", env "AERON_RCV_INITIAL_WINDOW_LENGTH",
            allowed "256 to 1g" if |v: &Bytes| (256..=GIB).contains(&v.0);
        /// After how long without a packet an image ends.
        pub image_liveness_timeout: Nanos = "10s", env "AERON_IMAGE_LIVENESS_TIMEOUT",
            allowed "a duration";
        /// How often time-outs are looked at.
        pub timer_interval: Nanos = "1s", env "AERON_TIMER_INTERVAL",
            allowed "a duration";
        /// After how long the id of a freed counter may be given out again.
        pub counters_free_to_reuse_timeout: Nanos = "1s", env "AERON_COUNTERS_FREE_TO_REUSE_TIMEOUT",
            allowed "a duration";
        /// Whether losses are asked for again, where a channel does not say.
        pub reliable_stream: bool = "true", env "AERON_RELIABLE_STREAM", allowed "true or false";
        /// Whether subscribers hold a stream back, where a channel does not say.
        pub tether_subscriptions: bool = "true", env "AERON_TETHER_SUBSCRIPTIONS", allowed "true or false";
        /// Whether an image that timed out comes back, where a channel does not say.
        pub rejoin_stream: bool = "true", env "AERON_REJOIN_STREAM", allowed "true or false";
        /// How long an untethered subscriber may be out of its window.
        pub untethered_window_limit_timeout: Nanos = "5s", env "AERON_UNTETHERED_WINDOW_LIMIT_TIMEOUT",
            allowed "a duration";
        /// How long it then lingers; empty: as the window limit timeout.
        pub untethered_linger_timeout: Option<Nanos> = "", env "AERON_UNTETHERED_LINGER_TIMEOUT", allowed "a duration";
        /// How long it then rests.
        pub untethered_resting_timeout: Nanos = "10s", env "AERON_UNTETHERED_RESTING_TIMEOUT", allowed "a duration";
        /// Images that one stream may have on one endpoint; further sessions are refused.
        pub stream_session_limit: u32 = "2147483647", env "AERON_DRIVER_STREAM_SESSION_LIMIT",
            allowed "1 to 2147483647" if |v: &u32| (1..=i32::MAX as u32).contains(v);
        /// Retransmissions of a group's publication that may be under way.
        pub max_resend: u32 = "16", env "AERON_MAX_RESEND", allowed "1 to 256" if |v: &u32| (1..=256).contains(v);
        /// How long a retransmission waits.
        pub retransmit_unicast_delay: Nanos = "0ns", env "AERON_RETRANSMIT_UNICAST_DELAY", allowed "a duration";
        /// For how long after a retransmission further NAKs for it are ignored.
        pub retransmit_unicast_linger: Nanos = "10ms", env "AERON_RETRANSMIT_UNICAST_LINGER",
            allowed "a duration";
        /// How long a unicast receiver waits before it sends a NAK.
        pub nak_unicast_delay: Nanos = "1us", env "AERON_NAK_UNICAST_DELAY",
            allowed "a duration";
        /// By how much longer it waits before it sends the NAK again.
        pub nak_unicast_retry_delay_ratio: i64 = "100", env "AERON_NAK_UNICAST_RETRY_DELAY_RATIO",
            allowed "1 to 1000000" if |v: &i64| (1..=1_000_000).contains(v);
        /// Receivers that a multicast group is assumed to have, for spreading their NAKs.
        pub nak_multicast_group_size: u32 = "10", env "AERON_NAK_MULTICAST_GROUP_SIZE",
            allowed "a number from 1" if |v: &u32| *v >= 1;
        /// Longest delay of a multicast NAK.
        pub nak_multicast_max_backoff: Nanos = "10ms", env "AERON_NAK_MULTICAST_MAX_BACKOFF",
            allowed "a duration";
        /// After how long without a status message a receiver no longer counts for flow control.
        pub flow_control_receiver_timeout: Nanos = "5s", env "AERON_FLOW_CONTROL_RECEIVER_TIMEOUT", allowed "a duration";
        /// Receivers without which a group's publication is not connected.
        pub flow_control_group_min_size: i32 = "0", env "AERON_FLOW_CONTROL_GROUP_MIN_SIZE",
            allowed "a number from 0" if |v: &i32| *v >= 0;
        /// The receivers that a group's publication waits for, where its flow control goes by tags and its channel names none.
        pub flow_control_group_tag: i64 = "-1", env "AERON_FLOW_CONTROL_GROUP_TAG", allowed "a 64-bit number";
        /// What subscriptions tell such publications to be, where their channel has no `gtag`. Empty: nothing.
        pub receiver_group_tag: Option<i64> = "", env "AERON_RECEIVER_GROUP_TAG", allowed "a 64-bit number";
        /// How fast a group's publication goes whose channel has no `fc`.
        pub multicast_flow_control: GroupFlowControl = "multicast_max", env "AERON_MULTICAST_FLOWCONTROL_SUPPLIER",
            allowed "multicast_max, multicast_min or multicast_tagged";
        /// How receivers' windows follow the network: as channels say (`cc`), or the same for all.
        pub congestion_control: CongestionSupplier = "default", env "AERON_CONGESTIONCONTROL_SUPPLIER",
            allowed "default, static or cubic";
        /// Whether round trips are measured for windows that follow the network.
        pub cubic_measure_rtt: bool = "false", env "AERON_CUBICCONGESTIONCONTROL_MEASURERTT", allowed "true or false";
        /// What a round trip is taken for until one is measured.
        pub cubic_initial_rtt: Nanos = "100us", env "AERON_CUBICCONGESTIONCONTROL_INITIALRTT", allowed "a duration";
        /// Whether such windows grow at least as fast as TCP's.
        pub cubic_tcp_mode: bool = "false", env "AERON_CUBICCONGESTIONCONTROL_TCPMODE", allowed "true or false";
        /// Lowest of the session ids that are never given out unasked.
        pub publication_reserved_session_id_low: i32 = "-1", env "AERON_PUBLICATION_RESERVED_SESSION_ID_LOW",
            allowed "a 32-bit number";
        /// Highest of them.
        pub publication_reserved_session_id_high: i32 = "1000", env "AERON_PUBLICATION_RESERVED_SESSION_ID_HIGH",
            allowed "a 32-bit number";
        /// How old the heartbeat in a directory must be for its driver to count as dead, in milliseconds.
        pub driver_timeout: Millis = "10000", env "AERON_DRIVER_TIMEOUT",
            allowed "a whole number of milliseconds, at least 1" if |v: &Millis| v.0 >= 1;
        /// How often names are looked for that lead to somebody who says nothing for 5 s, to be looked up again; 0 for never.
        pub reresolution_check_interval: Nanos = "1s", env "AERON_DRIVER_RERESOLUTION_CHECK_INTERVAL", allowed "a duration";
        /// Who knows where names lead: the system; other drivers, then the system; or, for tests, a table.
        pub name_resolver_supplier: NameResolver = "default", env "AERON_NAME_RESOLVER_SUPPLIER", allowed "default, driver or csv_table";
        /// The table: `name,host,other host`, with `|` between rows. Names lead to the first host until their counters say otherwise.
        pub name_resolver_init_args: Option<String> = "", env "AERON_NAME_RESOLVER_INIT_ARGS", allowed "a text";
        /// Look-ups of names that take longer than this are counted.
        pub name_resolver_threshold: Threshold = "5s", env "AERON_DRIVER_NAME_RESOLVER_THRESHOLD", allowed "a duration";
        /// The name by which other drivers know this one. Empty: none.
        pub resolver_name: Option<String> = "", env "AERON_DRIVER_RESOLVER_NAME", allowed "a name";
        /// Where it hears of other drivers' names; it does if this is set. Empty: nowhere.
        pub resolver_interface: Option<String> = "", env "AERON_DRIVER_RESOLVER_INTERFACE", allowed "an address and a port, as 0.0.0.0:8050";
        /// Drivers that are told of this one, and so tell it of others.
        pub resolver_bootstrap_neighbor: Option<String> = "", env "AERON_DRIVER_RESOLVER_BOOTSTRAP_NEIGHBOR",
            allowed "up to 20 hosts with ports, as a:8050,b:8050";
        /// After how long without a word of it another driver is forgotten.
        pub resolver_neighbor_timeout: Nanos = "10s", env "AERON_DRIVER_RESOLVER_NEIGHBOR_TIMEOUT",
            allowed "a duration from 1ms" if is_millis;
        /// How often this driver tells its own name.
        pub resolver_self_resolution_interval: Nanos = "1s", env "AERON_DRIVER_RESOLVER_SELF_RESOLUTION_INTERVAL",
            allowed "a duration from 1ms" if is_millis;
        /// How often it tells what it heard of others.
        pub resolver_neighbor_resolution_interval: Nanos = "2s", env "AERON_DRIVER_RESOLVER_NEIGHBOR_RESOLUTION_INTERVAL",
            allowed "a duration from 1ms" if is_millis;
        /// How often those that it was told to know are looked up, while they are not heard.
        pub resolver_bootstrap_neighbor_resolution_interval: Nanos = "10s",
            env "AERON_DRIVER_RESOLVER_BOOTSTRAP_NEIGHBOR_RESOLUTION_INTERVAL", allowed "a duration from 1ms" if is_millis;
        /// Whether receivers spread their NAKs as members of a group do, where their channel has no `group`.
        pub receiver_group_consideration: Inferable = "infer", env "AERON_RECEIVER_GROUP_CONSIDERATION", allowed "true, false or infer";
        /// Ports for publications whose `control` has port 0. With `0 0` the system chooses.
        pub sender_wildcard_port_range: PortRange = "0 0", env "AERON_SENDER_WILDCARD_PORT_RANGE",
            allowed "the lowest and the highest port, as 20700 20799, or 0 0";
        /// Ports for subscriptions and their destinations that name none. With `0 0` the system chooses.
        pub receiver_wildcard_port_range: PortRange = "0 0", env "AERON_RECEIVER_WILDCARD_PORT_RANGE",
            allowed "the lowest and the highest port, as 20700 20799, or 0 0";
        /// Duty cycles of the conductor that take longer than this are counted.
        pub conductor_cycle_threshold: Threshold = "100ms", env "AERON_DRIVER_CONDUCTOR_CYCLE_THRESHOLD", allowed "a duration";
        /// The same for the sender.
        pub sender_cycle_threshold: Threshold = "100ms", env "AERON_DRIVER_SENDER_CYCLE_THRESHOLD", allowed "a duration";
        /// The same for the receiver.
        pub receiver_cycle_threshold: Threshold = "100ms", env "AERON_DRIVER_RECEIVER_CYCLE_THRESHOLD", allowed "a duration";
        /// Bytes of the loss report. An image that has had a gap takes about 128.
        pub loss_report_buffer_length: Bytes = "1m", env "AERON_LOSS_REPORT_BUFFER_LENGTH",
            allowed "1k to 1g" if |v: &Bytes| (1_024..=GIB).contains(&v.0);
        /// For tests: who drops datagrams that come in. Empty: nobody.
        pub incoming_interceptors: Option<String> = "", env "AERON_UDP_CHANNEL_INCOMING_INTERCEPTORS",
            allowed "loss, fixed-loss or multi-gap-loss, joined by commas";
        /// What `loss` drops: by chance, frames of the types whose bits are in the mask.
        pub loss_args: Option<String> = "", env "AERON_UDP_CHANNEL_TRANSPORT_BINDINGS_LOSS_ARGS",
            allowed "a text as rate=0.2|seed=1|recv-msg-mask=0xF";
        /// What `fixed-loss` drops: the data of one term up to offset plus length, once.
        pub fixed_loss_args: Option<String> = "", env "AERON_UDP_CHANNEL_TRANSPORT_BINDINGS_FIXED_LOSS_ARGS",
            allowed "a text as term-id=0|term-offset=0|length=4096";
        /// What `multi-gap-loss` drops: the data of one term at each multiple of the radix, once.
        pub multi_gap_loss_args: Option<String> = "", env "AERON_UDP_CHANNEL_TRANSPORT_BINDINGS_MULTI_GAP_LOSS_ARGS",
            allowed "a text as term-id=0|gap-radix=4096|gap-length=128|total-gaps=10";
        /// Events that are logged. Empty: none.
        pub event_log: Option<String> = "", env "AERON_EVENT_LOG",
            allowed "all, admin, names as FRAME_IN, their numbers or a mask as 0x6, joined by commas";
        /// Those of them that are not.
        pub event_log_disable: Option<String> = "", env "AERON_EVENT_LOG_DISABLE", allowed "a list as for event_log";
        /// Whether clients may end the driver.
        pub termination_validator: TerminationRule = "deny", env "AERON_DRIVER_TERMINATION_VALIDATOR", allowed "allow or deny";
    }
}

/// What the driver says to a client that asks for its end (spec 02 §1.8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TerminationRule {
    /// No.
    #[default]
    Deny,
    /// Yes, whatever the token is.
    Allow,
}

impl Setting for TerminationRule {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "deny" => Some(Self::Deny),
            "allow" => Some(Self::Allow),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Deny => "deny",
            Self::Allow => "allow",
        }
        .to_owned()
    }
}

impl Setting for Inferable {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        match bool::parse(text.trim_start_matches("force_")) {
            Some(true) => Some(Self::ForceTrue),
            Some(false) => Some(Self::ForceFalse),
            None => (text == "infer").then_some(Self::Infer),
        }
    }

    fn show(&self) -> String {
        match self {
            Self::ForceTrue => "true",
            Self::ForceFalse => "false",
            Self::Infer => "infer",
        }
        .to_owned()
    }
}

impl DriverSettings {
    /// These, with a microsecond where Aeron has it for less (spec 04 §4.1): scripts set such a time-out to 0 to be rid of it.
    pub(super) fn raised(mut self) -> Self {
        for timeout in [
            &mut self.client_liveness_timeout,
            &mut self.publication_linger_timeout,
            &mut self.publication_unblock_timeout,
            &mut self.publication_connection_timeout,
            &mut self.rcv_status_message_timeout,
            &mut self.image_liveness_timeout,
            &mut self.timer_interval,
            &mut self.retransmit_unicast_linger,
            &mut self.nak_unicast_delay,
            &mut self.nak_multicast_max_backoff,
        ] {
            timeout.0 = timeout.0.max(1_000);
        }
        self
    }

    /// Contradictions between settings (spec 04 §3.2.5, §6.6).
    pub fn contradictions(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut longer = |name: &str, value: Nanos, than: &str, limit: Nanos| {
            if value <= limit {
                let text = format!(
                    "{name} must be longer than {than}: {value} is not longer than {limit}"
                );
                errors.push(ConfigError::Contradiction(text));
            }
        };
        let (unblock, liveness) = (
            self.publication_unblock_timeout,
            self.client_liveness_timeout,
        );
        longer(
            "publication_unblock_timeout",
            unblock,
            "client_liveness_timeout",
            liveness,
        );
        longer(
            "client_liveness_timeout",
            liveness,
            "timer_interval",
            self.timer_interval,
        );
        let window_limit = self.untethered_window_limit_timeout;
        longer(
            "untethered_window_limit_timeout",
            window_limit,
            "timer_interval",
            self.timer_interval,
        );
        longer(
            "untethered_resting_timeout",
            self.untethered_resting_timeout,
            "timer_interval",
            self.timer_interval,
        );
        if let Some(linger) = self.untethered_linger_timeout {
            longer(
                "untethered_linger_timeout",
                linger,
                "timer_interval",
                self.timer_interval,
            );
        }
        errors.extend(self.name_rows().err());
        errors.extend(self.gossip().err());
        errors.extend(self.interceptors().err());
        errors.extend(self.buffers_too_small());
        errors
    }

    /// With these, every channel that does not say otherwise would be refused.
    fn buffers_too_small(&self) -> impl Iterator<Item = ConfigError> {
        let fits = |name: &str, length: Bytes, buffer: &str, room: Bytes| {
            let text = format!("{name} must fit into {buffer}: {length} is more than {room}");
            (room.0 > 0 && length > room).then_some(ConfigError::Contradiction(text))
        };
        let (window, mtu) = (self.rcv_initial_window_length, self.mtu_length);
        let window = fits(
            "rcv_initial_window_length",
            window,
            "socket_so_rcvbuf",
            self.socket_so_rcvbuf,
        );
        let mtu = fits("mtu_length", mtu, "socket_so_sndbuf", self.socket_so_sndbuf);
        window.into_iter().chain(mtu)
    }

    /// Lengths of the CnC file's sections.
    pub(crate) fn cnc_lengths(&self) -> Lengths {
        Lengths {
            to_driver: capacity(self.conductor_buffer_length, ring::TRAILER_LEN).0 as usize
                + ring::TRAILER_LEN,
            to_clients: capacity(self.clients_buffer_length, broadcast::TRAILER_LEN).0 as usize
                + broadcast::TRAILER_LEN,
            counters_values: self.counters_buffer_length.0 as usize,
            error_log: self.error_buffer_length.0 as usize,
            page_size: self.file_page_size.0 as usize,
        }
    }

    pub(crate) fn publication_defaults(&self) -> PublicationDefaults {
        PublicationDefaults {
            term_length: length(self.term_buffer_length),
            ipc_term_length: length(self.ipc_term_buffer_length),
            mtu_length: length(self.mtu_length),
            ipc_mtu_length: length(self.ipc_mtu_length),
            window_length: length(self.publication_term_window_length),
            ipc_window_length: length(self.ipc_publication_term_window_length),
            linger_timeout_ns: self.publication_linger_timeout.0,
            is_sparse: self.term_buffer_sparse_file,
            spies_simulate_connection: self.spies_simulate_connection,
            untethered: self.untethered(),
        }
    }

    pub(crate) fn subscription_defaults(&self) -> SubscriptionDefaults {
        SubscriptionDefaults {
            is_reliable: self.reliable_stream,
            is_sparse: self.term_buffer_sparse_file,
            is_tether: self.tether_subscriptions,
            is_rejoin: self.rejoin_stream,
            group: self.receiver_group_consideration,
            initial_window_length: length(self.rcv_initial_window_length),
            untethered: self.untethered(),
        }
    }

    fn untethered(&self) -> UntetheredTimeouts {
        UntetheredTimeouts {
            window_limit_ns: self.untethered_window_limit_timeout.0,
            linger_ns: self.untethered_linger_timeout.map(|linger| linger.0),
            resting_ns: self.untethered_resting_timeout.0,
        }
    }
}

/// A checked length as the formats carry it: every range above ends at 1 GiB.
pub(crate) fn length(bytes: Bytes) -> i32 {
    i32::try_from(bytes.0).unwrap_or(i32::MAX)
}

/// A buffer's length without its trailer, which Aeron's variables count in.
fn capacity(length: Bytes, trailer: usize) -> Bytes {
    if length.0.is_power_of_two() {
        length
    } else {
        Bytes(length.0.saturating_sub(trailer as u64))
    }
}

fn is_power(bytes: &Bytes, min: u64, max: u64) -> bool {
    bytes.0.is_power_of_two() && (min..=max).contains(&bytes.0)
}

fn is_millis(duration: &Nanos) -> bool {
    duration.0 >= 1_000_000
}

fn is_mtu(bytes: &Bytes) -> bool {
    (64..=65_504).contains(&bytes.0) && bytes.0.is_multiple_of(32)
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::Settings as _;

    use super::*;

    /// 04 §4.2: Aeron's defaults hold together, and its file has 48,238,592 bytes (01 §8).
    #[test]
    fn defaults_are_aerons() {
        let settings = DriverSettings::default();
        assert_eq!(settings.contradictions(), []);
        assert_eq!(settings.cnc_lengths().file_len(), 48_238_592);
        let uri = settings.publication_defaults();
        assert_eq!(uri, PublicationDefaults::default());
        assert_eq!(
            settings.subscription_defaults(),
            SubscriptionDefaults::default()
        );
    }

    /// 04 §4.1
    #[test]
    fn a_time_out_of_nothing_is_taken_as_aeron_takes_it() {
        let mut settings = DriverSettings::default();
        for key in ["publication_linger_timeout", "nak_unicast_delay"] {
            settings.set(key, "0").unwrap();
        }
        let raised = settings.raised();
        assert_eq!(raised.publication_linger_timeout, Nanos(1_000));
        assert_eq!(raised.nak_unicast_delay, Nanos(1_000));
    }

    #[test]
    fn says_which_time_outs_contradict_each_other() {
        let settings = DriverSettings {
            client_liveness_timeout: Nanos(15_000_000_000),
            ..DriverSettings::default()
        };
        let errors: Vec<_> = settings
            .contradictions()
            .iter()
            .map(ToString::to_string)
            .collect();
        let text = "publication_unblock_timeout must be longer than client_liveness_timeout: 15s is not longer than 15s";
        assert_eq!(errors, [text]);
    }
}
