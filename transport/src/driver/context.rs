//! The driver's settings, with their defaults, `AERON_*` variable names and allowed ranges
//! (spec 04 §4.2).

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, ConfigError, Nanos, Setting},
    mem::{broadcast, ring},
    settings,
};

use super::{
    conductor::endpoints::ports::PortRange,
    flow::GroupFlowControl,
    name_settings::{NameResolver, Threshold},
    receiver::congestion::CongestionSupplier,
};
use crate::{
    client::Millis,
    cnc::Lengths,
    uri::{
        ChannelUri, Inferable, PublicationDefaults, SubscriptionDefaults, UntetheredTimeouts, keys,
    },
};

/// The maximum length of a term, a window or a page: 1 GiB.
const GIB: u64 = 1 << 30;

settings! {
    /// The settings of a media driver.
    ///
    /// The names and defaults are Aeron's. A value that is out of range is rejected, whereas Aeron
    /// silently clamps it.
    pub struct DriverSettings {
        /// The directory for the driver's CnC file and log buffers. If empty,
        /// `/dev/shm/aeron-<user>` is used.
        pub dir: Option<PathBuf> = "", env "AERON_DIR", allowed "a path";
        /// Whether to delete a dead driver's files at startup without saving its errors, even if
        /// its CnC file is unrecognised. The files of a driver that is known to be running are
        /// never deleted.
        pub dir_delete_on_start: bool = "false", env "AERON_DIR_DELETE_ON_START", allowed "true or false";
        /// Whether to remove the driver's files at shutdown, and also the directory if it is then
        /// empty.
        pub dir_delete_on_shutdown: bool = "false", env "AERON_DIR_DELETE_ON_SHUTDOWN", allowed "true or false";
        /// The length of the ring buffer for client commands, with or without its 768-byte trailer.
        pub conductor_buffer_length: Bytes = "1m", env "AERON_CONDUCTOR_BUFFER_LENGTH",
            allowed "a power of two from 1m to 1g" if |v: &Bytes| is_power(&capacity(*v, ring::TRAILER_LEN), 1 << 20, GIB);
        /// The length of the broadcast buffer for events to clients, with or without its 128-byte
        /// trailer.
        pub clients_buffer_length: Bytes = "1m", env "AERON_CLIENTS_BUFFER_LENGTH",
            allowed "a power of two from 1m to 1g" if |v: &Bytes| is_power(&capacity(*v, broadcast::TRAILER_LEN), 1 << 20, GIB);
        /// The length of the buffer for counter values. The metadata buffer is four times as long.
        pub counters_buffer_length: Bytes = "8m", env "AERON_COUNTERS_BUFFER_LENGTH",
            allowed "1m to 500m" if |v: &Bytes| (1 << 20..=500 << 20).contains(&v.0);
        /// The length of the error log buffer.
        pub error_buffer_length: Bytes = "4m", env "AERON_ERROR_BUFFER_LENGTH",
            allowed "4m to 1g" if |v: &Bytes| (4 << 20..=GIB).contains(&v.0);
        /// The time without a heartbeat after which a client times out.
        pub client_liveness_timeout: Nanos = "10s", env "AERON_CLIENT_LIVENESS_TIMEOUT",
            allowed "a duration";
        /// The default term length of network publications.
        pub term_buffer_length: Bytes = "16m", env "AERON_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| is_power(v, 65_536, GIB);
        /// The default term length of IPC publications.
        pub ipc_term_buffer_length: Bytes = "64m", env "AERON_IPC_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| is_power(v, 65_536, GIB);
        /// Whether log buffers are sparse files, whose pages are allocated when first touched.
        pub term_buffer_sparse_file: bool = "true", env "AERON_TERM_BUFFER_SPARSE_FILE", allowed "true or false";
        /// Whether to reject a new log buffer if the file system has less free space than its full
        /// length.
        pub perform_storage_checks: bool = "true", env "AERON_PERFORM_STORAGE_CHECKS", allowed "true or false";
        /// The free space at or below which storage counts as low. The driver then records a
        /// warning in the error log, and new log buffers are not sparse.
        pub low_file_store_warning_threshold: Bytes = "160m", env "AERON_LOW_FILE_STORE_WARNING_THRESHOLD",
            allowed "a number of bytes";
        /// The page size to which file lengths are rounded up.
        pub file_page_size: Bytes = "4k", env "AERON_FILE_PAGE_SIZE",
            allowed "a power of two from 4k to 1g" if |v: &Bytes| is_power(v, 4_096, GIB);
        /// Whether a network publication counts as connected when it has only spies.
        pub spies_simulate_connection: bool = "false", env "AERON_SPIES_SIMULATE_CONNECTION", allowed "true or false";
        /// The maximum datagram length of network publications, including the frame header. Empty:
        /// 1408, or 1376 with encryption.
        pub mtu_length: Option<Bytes> = "", env "AERON_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if |v: &Option<Bytes>| v.as_ref().is_none_or(is_mtu);
        /// The maximum frame length of IPC publications, including the frame header.
        pub ipc_mtu_length: Bytes = "1408", env "AERON_IPC_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if is_mtu;
        /// The number of bytes that a network publisher may be ahead of its slowest consumer. 0
        /// means half a term.
        pub publication_term_window_length: Bytes = "0", env "AERON_PUBLICATION_TERM_WINDOW_LENGTH",
            allowed "0 to 1g" if |v: &Bytes| v.0 <= GIB;
        /// The number of bytes that an IPC publisher may be ahead of its slowest subscriber. 0
        /// means half a term, or a whole term of up to 1m if only Taranis clients publish.
        pub ipc_publication_term_window_length: Bytes = "0", env "AERON_IPC_PUBLICATION_TERM_WINDOW_LENGTH",
            allowed "0 to 1g" if |v: &Bytes| v.0 <= GIB;
        /// How long a closed network publication lingers to serve late NAKs.
        pub publication_linger_timeout: Nanos = "5s", env "AERON_PUBLICATION_LINGER_TIMEOUT",
            allowed "a duration";
        /// The time after which a publisher's uncommitted claim is replaced with padding.
        pub publication_unblock_timeout: Nanos = "15s", env "AERON_PUBLICATION_UNBLOCK_TIMEOUT",
            allowed "a duration";
        /// The time without a status message after which a receiver counts as disconnected.
        pub publication_connection_timeout: Nanos = "5s", env "AERON_PUBLICATION_CONNECTION_TIMEOUT",
            allowed "a duration";
        /// The socket receive buffer size (`SO_RCVBUF`). 0 keeps the OS default. Empty: as much as
        /// the kernel grants, from 128k to 2m.
        pub socket_so_rcvbuf: Option<Bytes> = "", env "AERON_SOCKET_SO_RCVBUF",
            allowed "0 to 1g" if |v: &Option<Bytes>| v.is_none_or(|it| it.0 <= GIB);
        /// The socket send buffer size (`SO_SNDBUF`). 0 keeps the OS default. Empty: 0, or up to 2m
        /// with `tuning.low_latency`.
        pub socket_so_sndbuf: Option<Bytes> = "", env "AERON_SOCKET_SO_SNDBUF",
            allowed "0 to 1g" if |v: &Option<Bytes>| v.is_none_or(|it| it.0 <= GIB);
        /// Whether the kernel segments and coalesces datagrams (GSO and GRO). If false, each
        /// datagram is sent and received individually, as in Aeron.
        pub socket_offload: bool = "true", env "TARANIS_SOCKET_OFFLOAD", allowed "true or false";
        /// The multicast time to live, in hops, for channels without `ttl`. 0 keeps the OS default.
        pub socket_multicast_ttl: u8 = "0", env "AERON_SOCKET_MULTICAST_TTL", allowed "0 to 255";
        /// The maximum time between two status messages of an image.
        pub rcv_status_message_timeout: Nanos = "200ms", env "AERON_RCV_STATUS_MESSAGE_TIMEOUT",
            allowed "a duration";
        /// The initial receiver window of an image. Empty: the receive buffer size, from 128k to 2m.
        pub rcv_initial_window_length: Option<Bytes> = "", env "AERON_RCV_INITIAL_WINDOW_LENGTH",
            allowed "256 to 1g" if |v: &Option<Bytes>| v.is_none_or(|it| (256..=GIB).contains(&it.0));
        /// The time without a packet after which an image ends.
        pub image_liveness_timeout: Nanos = "10s", env "AERON_IMAGE_LIVENESS_TIMEOUT",
            allowed "a duration";
        /// The interval at which the conductor checks timeouts.
        pub timer_interval: Nanos = "1s", env "AERON_TIMER_INTERVAL",
            allowed "a duration";
        /// The time after which the id of a freed counter may be reused.
        pub counters_free_to_reuse_timeout: Nanos = "1s", env "AERON_COUNTERS_FREE_TO_REUSE_TIMEOUT",
            allowed "a duration";
        /// Whether receivers send NAKs for lost data, for channels without `reliable`.
        pub reliable_stream: bool = "true", env "AERON_RELIABLE_STREAM", allowed "true or false";
        /// Whether slow subscribers apply back pressure indefinitely, for channels without
        /// `tether`.
        pub tether_subscriptions: bool = "true", env "AERON_TETHER_SUBSCRIPTIONS", allowed "true or false";
        /// Whether a subscription rejoins a stream whose image timed out, for channels without
        /// `rejoin`.
        pub rejoin_stream: bool = "true", env "AERON_REJOIN_STREAM", allowed "true or false";
        /// How long an untethered subscriber may lag outside the window before it loses its image.
        pub untethered_window_limit_timeout: Nanos = "5s", env "AERON_UNTETHERED_WINDOW_LIMIT_TIMEOUT",
            allowed "a duration";
        /// How long an untethered subscriber lingers after it loses its image. If empty,
        /// `untethered_window_limit_timeout` is used.
        pub untethered_linger_timeout: Option<Nanos> = "", env "AERON_UNTETHERED_LINGER_TIMEOUT", allowed "a duration";
        /// How long an untethered subscriber rests after lingering, before it rejoins the stream.
        pub untethered_resting_timeout: Nanos = "10s", env "AERON_UNTETHERED_RESTING_TIMEOUT", allowed "a duration";
        /// The maximum number of images per stream and endpoint. Further sessions are rejected.
        pub stream_session_limit: u32 = "2147483647", env "AERON_DRIVER_STREAM_SESSION_LIMIT",
            allowed "1 to 2147483647" if |v: &u32| (1..=i32::MAX as u32).contains(v);
        /// The maximum number of concurrent retransmissions of a multicast or multi-destination
        /// publication.
        pub max_resend: u32 = "16", env "AERON_MAX_RESEND", allowed "1 to 256" if |v: &u32| (1..=256).contains(v);
        /// The delay between receiving a NAK and retransmitting the data.
        pub retransmit_unicast_delay: Nanos = "0ns", env "AERON_RETRANSMIT_UNICAST_DELAY", allowed "a duration";
        /// How long after a retransmission further NAKs for the same data are ignored.
        pub retransmit_unicast_linger: Nanos = "10ms", env "AERON_RETRANSMIT_UNICAST_LINGER",
            allowed "a duration";
        /// The delay between detecting a gap and sending a NAK, for unicast streams.
        pub nak_unicast_delay: Nanos = "1us", env "AERON_NAK_UNICAST_DELAY",
            allowed "a duration";
        /// The delay before a unicast NAK is repeated, as a multiple of `nak_unicast_delay`.
        pub nak_unicast_retry_delay_ratio: i64 = "100", env "AERON_NAK_UNICAST_RETRY_DELAY_RATIO",
            allowed "1 to 1000000" if |v: &i64| (1..=1_000_000).contains(v);
        /// The assumed number of receivers in a multicast group, used to randomise NAK delays.
        pub nak_multicast_group_size: u32 = "10", env "AERON_NAK_MULTICAST_GROUP_SIZE",
            allowed "a number of at least 1" if |v: &u32| *v >= 1;
        /// The maximum delay of a multicast NAK.
        pub nak_multicast_max_backoff: Nanos = "10ms", env "AERON_NAK_MULTICAST_MAX_BACKOFF",
            allowed "a duration";
        /// The time without a status message after which `min` and `tagged` flow control drop a
        /// receiver.
        pub flow_control_receiver_timeout: Nanos = "5s", env "AERON_FLOW_CONTROL_RECEIVER_TIMEOUT", allowed "a duration";
        /// The number of receivers that a publication with `min` or `tagged` flow control needs in
        /// order to be connected.
        pub flow_control_group_min_size: i32 = "0", env "AERON_FLOW_CONTROL_GROUP_MIN_SIZE",
            allowed "a number of at least 0" if |v: &i32| *v >= 0;
        /// The group tag of the receivers that `tagged` flow control waits for, if the channel
        /// specifies no tag.
        pub flow_control_group_tag: i64 = "-1", env "AERON_FLOW_CONTROL_GROUP_TAG", allowed "a 64-bit number";
        /// The group tag that receivers send in status messages, for channels without `gtag`. If
        /// empty, no tag is sent.
        pub receiver_group_tag: Option<i64> = "", env "AERON_RECEIVER_GROUP_TAG", allowed "a 64-bit number";
        /// The flow control strategy of multicast and multi-destination publications, for channels
        /// without `fc`.
        pub multicast_flow_control: GroupFlowControl = "multicast_max", env "AERON_MULTICAST_FLOWCONTROL_SUPPLIER",
            allowed "multicast_max, multicast_min or multicast_tagged";
        /// The congestion control of receivers. With `default`, each channel chooses with `cc`. The
        /// other values apply to all channels.
        pub congestion_control: CongestionSupplier = "default", env "AERON_CONGESTIONCONTROL_SUPPLIER",
            allowed "default, static or cubic";
        /// Whether CUBIC congestion control measures the round-trip time.
        pub cubic_measure_rtt: bool = "false", env "AERON_CUBICCONGESTIONCONTROL_MEASURERTT", allowed "true or false";
        /// The round-trip time that CUBIC assumes until one is measured.
        pub cubic_initial_rtt: Nanos = "100us", env "AERON_CUBICCONGESTIONCONTROL_INITIALRTT", allowed "a duration";
        /// Whether CUBIC windows grow at least as fast as standard TCP windows.
        pub cubic_tcp_mode: bool = "false", env "AERON_CUBICCONGESTIONCONTROL_TCPMODE", allowed "true or false";
        /// The lowest of the reserved session ids, which the driver never assigns automatically.
        pub publication_reserved_session_id_low: i32 = "-1", env "AERON_PUBLICATION_RESERVED_SESSION_ID_LOW",
            allowed "a 32-bit number";
        /// The highest of the reserved session ids, which the driver never assigns automatically.
        pub publication_reserved_session_id_high: i32 = "1000", env "AERON_PUBLICATION_RESERVED_SESSION_ID_HIGH",
            allowed "a 32-bit number";
        /// The age in milliseconds beyond which an existing driver's heartbeat means that the
        /// driver is dead.
        pub driver_timeout: Millis = "10000", env "AERON_DRIVER_TIMEOUT",
            allowed "a whole number of milliseconds, at least 1" if |v: &Millis| v.0 >= 1;
        /// The interval at which the hostnames of peers that have been silent for 5 s are
        /// re-resolved. 0 disables re-resolution, also of this machine's own addresses.
        pub reresolution_check_interval: Nanos = "1s", env "AERON_DRIVER_RERESOLUTION_CHECK_INTERVAL", allowed "a duration";
        /// The name resolver. `default` uses the OS, `driver` uses gossip between drivers and then
        /// the OS, and `csv_table` uses a fixed table, for tests.
        pub name_resolver_supplier: NameResolver = "default", env "AERON_NAME_RESOLVER_SUPPLIER", allowed "default, driver or csv_table";
        /// The table for the `csv_table` resolver, as rows of `name,host,other host` separated by
        /// `|`. Each name resolves to its first host until its counter is changed.
        pub name_resolver_init_args: Option<String> = "", env "AERON_NAME_RESOLVER_INIT_ARGS", allowed "a string";
        /// Name lookups that take longer than this are counted in a system counter.
        pub name_resolver_threshold: Threshold = "5s", env "AERON_DRIVER_NAME_RESOLVER_THRESHOLD", allowed "a duration";
        /// The name under which other drivers can resolve this driver. If empty, the driver has no
        /// name.
        pub resolver_name: Option<String> = "", env "AERON_DRIVER_RESOLVER_NAME", allowed "a name";
        /// The local address and port for name gossip with other drivers. If empty, gossip is
        /// disabled.
        pub resolver_interface: Option<String> = "", env "AERON_DRIVER_RESOLVER_INTERFACE", allowed "an address and a port, such as 0.0.0.0:8050";
        /// The drivers that this driver contacts first, to announce its name and learn those of
        /// others.
        pub resolver_bootstrap_neighbor: Option<String> = "", env "AERON_DRIVER_RESOLVER_BOOTSTRAP_NEIGHBOR",
            allowed "up to 20 hosts with ports, such as a:8050,b:8050";
        /// The time without a gossip update after which another driver and its name are forgotten.
        pub resolver_neighbor_timeout: Nanos = "10s", env "AERON_DRIVER_RESOLVER_NEIGHBOR_TIMEOUT",
            allowed "a duration of at least 1ms" if is_millis;
        /// The interval at which this driver announces its own name to its neighbours.
        pub resolver_self_resolution_interval: Nanos = "1s", env "AERON_DRIVER_RESOLVER_SELF_RESOLUTION_INTERVAL",
            allowed "a duration of at least 1ms" if is_millis;
        /// The interval at which this driver forwards the names of other drivers to its neighbours.
        pub resolver_neighbor_resolution_interval: Nanos = "2s", env "AERON_DRIVER_RESOLVER_NEIGHBOR_RESOLUTION_INTERVAL",
            allowed "a duration of at least 1ms" if is_millis;
        /// The interval at which the hostnames of unresponsive bootstrap neighbours are
        /// re-resolved.
        pub resolver_bootstrap_neighbor_resolution_interval: Nanos = "10s",
            env "AERON_DRIVER_RESOLVER_BOOTSTRAP_NEIGHBOR_RESOLUTION_INTERVAL", allowed "a duration of at least 1ms" if is_millis;
        /// Whether receivers randomise their NAK delays as multicast receivers do, for channels
        /// without `group`.
        pub receiver_group_consideration: Inferable = "infer", env "AERON_RECEIVER_GROUP_CONSIDERATION", allowed "true, false or infer";
        /// The port range for publications whose `control` address has port 0. With `0 0`, the OS
        /// chooses.
        pub sender_wildcard_port_range: PortRange = "0 0", env "AERON_SENDER_WILDCARD_PORT_RANGE",
            allowed "the lowest and the highest port, such as 20700 20799, or 0 0";
        /// The port range for subscriptions and receive destinations with port 0. With `0 0`, the
        /// OS chooses.
        pub receiver_wildcard_port_range: PortRange = "0 0", env "AERON_RECEIVER_WILDCARD_PORT_RANGE",
            allowed "the lowest and the highest port, such as 20700 20799, or 0 0";
        /// Conductor duty cycles that take longer than this are counted in a system counter.
        pub conductor_cycle_threshold: Threshold = "100ms", env "AERON_DRIVER_CONDUCTOR_CYCLE_THRESHOLD", allowed "a duration";
        /// Sender duty cycles that take longer than this are counted in a system counter.
        pub sender_cycle_threshold: Threshold = "100ms", env "AERON_DRIVER_SENDER_CYCLE_THRESHOLD", allowed "a duration";
        /// Receiver duty cycles that take longer than this are counted in a system counter.
        pub receiver_cycle_threshold: Threshold = "100ms", env "AERON_DRIVER_RECEIVER_CYCLE_THRESHOLD", allowed "a duration";
        /// The length of the loss report. Each image that has had a gap takes about 128 bytes.
        pub loss_report_buffer_length: Bytes = "1m", env "AERON_LOSS_REPORT_BUFFER_LENGTH",
            allowed "1k to 1g" if |v: &Bytes| (1_024..=GIB).contains(&v.0);
        /// The interceptors that drop incoming datagrams, for testing. If empty, nothing is
        /// dropped.
        pub incoming_interceptors: Option<String> = "", env "AERON_UDP_CHANNEL_INCOMING_INTERCEPTORS",
            allowed "loss, fixed-loss or multi-gap-loss, separated by commas";
        /// The arguments of the `loss` interceptor, which randomly drops frames whose type bit is
        /// set in the mask.
        pub loss_args: Option<String> = "", env "AERON_UDP_CHANNEL_TRANSPORT_BINDINGS_LOSS_ARGS",
            allowed "a string such as rate=0.2|seed=1|recv-msg-mask=0xF";
        /// The arguments of the `fixed-loss` interceptor, which drops the data of one term up to
        /// offset plus length, once.
        pub fixed_loss_args: Option<String> = "", env "AERON_UDP_CHANNEL_TRANSPORT_BINDINGS_FIXED_LOSS_ARGS",
            allowed "a string such as term-id=0|term-offset=0|length=4096";
        /// The arguments of the `multi-gap-loss` interceptor, which drops the data of one term at
        /// each multiple of the radix, once.
        pub multi_gap_loss_args: Option<String> = "", env "AERON_UDP_CHANNEL_TRANSPORT_BINDINGS_MULTI_GAP_LOSS_ARGS",
            allowed "a string such as term-id=0|gap-radix=4096|gap-length=128|total-gaps=10";
        /// The events to write to the event log. If empty, the event log is disabled.
        pub event_log: Option<String> = "", env "AERON_EVENT_LOG",
            allowed "all, admin, event names such as FRAME_IN, event numbers or a mask such as 0x6, separated by commas";
        /// The events to exclude from those that `event_log` enables.
        pub event_log_disable: Option<String> = "", env "AERON_EVENT_LOG_DISABLE", allowed "a list as for event_log";
        /// Whether clients may terminate the driver.
        pub termination_validator: TerminationRule = "deny", env "AERON_DRIVER_TERMINATION_VALIDATOR", allowed "allow or deny";
    }
}

/// The driver's policy for termination requests from clients (spec 02 §1.8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TerminationRule {
    /// Ignores all termination requests.
    #[default]
    Deny,
    /// Accepts all termination requests, whatever their token.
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
    /// Returns the settings with their timeouts raised to at least one microsecond, as Aeron does
    /// (spec 04 §4.1). Scripts set such timeouts to 0 to eliminate the wait.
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

    /// Returns an error for each setting that conflicts with another (spec 04 §3.2.5, §6.6).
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
        let mut outlasts_timer =
            |name: &str, value: Nanos| longer(name, value, "timer_interval", self.timer_interval);
        outlasts_timer("client_liveness_timeout", liveness);
        let window_limit = self.untethered_window_limit_timeout;
        outlasts_timer("untethered_window_limit_timeout", window_limit);
        outlasts_timer(
            "untethered_resting_timeout",
            self.untethered_resting_timeout,
        );
        if let Some(linger) = self.untethered_linger_timeout {
            outlasts_timer("untethered_linger_timeout", linger);
        }
        errors.extend(self.name_rows().err());
        errors.extend(self.gossip().err());
        errors.extend(self.interceptors().err());
        errors.extend(self.buffers_too_small());
        errors
    }

    /// Returns `mtu_length`, or else Aeron's default.
    pub fn mtu(&self) -> Bytes {
        self.mtu_length.unwrap_or(Bytes(1_408))
    }

    /// Returns `socket_so_rcvbuf`, or else Aeron's default.
    pub fn receive_buffer(&self) -> Bytes {
        self.socket_so_rcvbuf.unwrap_or(Bytes(128 << 10))
    }

    /// Returns `socket_so_sndbuf`, or else Aeron's default.
    pub fn send_buffer(&self) -> Bytes {
        self.socket_so_sndbuf.unwrap_or(Bytes(0))
    }

    /// Returns `rcv_initial_window_length`, or else Aeron's default.
    pub fn initial_window(&self) -> Bytes {
        self.rcv_initial_window_length.unwrap_or(Bytes(128 << 10))
    }

    /// Returns errors for socket buffers that are too small for the default window or MTU. With
    /// such buffers, every channel that uses the defaults would be rejected.
    fn buffers_too_small(&self) -> impl Iterator<Item = ConfigError> {
        let fits = |name: &str, length: Bytes, buffer: &str, room: Bytes| {
            let text = format!("{name} must fit into {buffer}: {length} is more than {room}");
            (room.0 > 0 && length > room).then_some(ConfigError::Contradiction(text))
        };
        let (window, mtu) = (self.initial_window(), self.mtu());
        let window = fits(
            "rcv_initial_window_length",
            window,
            "socket_so_rcvbuf",
            self.receive_buffer(),
        );
        let mtu = fits("mtu_length", mtu, "socket_so_sndbuf", self.send_buffer());
        window.into_iter().chain(mtu)
    }

    /// Returns the lengths of the CnC file's sections.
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
            mtu_length: length(self.mtu()),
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
            initial_window_length: length(self.initial_window()),
            untethered: self.untethered(),
        }
    }

    /// Returns the defaults for one channel. A window that is larger than Aeron's default shrinks to
    /// the channel's own receive buffer, so that a channel stays valid when the default grows.
    pub(crate) fn subscription_defaults_for(&self, uri: &ChannelUri) -> SubscriptionDefaults {
        let mut defaults = self.subscription_defaults();
        if let Ok(Some(buffer)) = uri.length(keys::SO_RCVBUF) {
            let least = SubscriptionDefaults::default().initial_window_length;
            defaults.initial_window_length = defaults.initial_window_length.min(buffer.max(least));
        }
        defaults
    }

    fn untethered(&self) -> UntetheredTimeouts {
        UntetheredTimeouts {
            window_limit_ns: self.untethered_window_limit_timeout.0,
            linger_ns: self.untethered_linger_timeout.map(|linger| linger.0),
            resting_ns: self.untethered_resting_timeout.0,
        }
    }
}

/// Converts a validated length to the `i32` of the wire and file formats. No allowed length exceeds
/// 1 GiB.
pub(crate) fn length(bytes: Bytes) -> i32 {
    i32::try_from(bytes.0).unwrap_or(i32::MAX)
}

/// Returns a buffer's length without its trailer, which Aeron's environment variables include.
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

    /// The defaults are consistent (04 §4.2), and give a CnC file of Aeron's length, 48,238,592
    /// bytes (01 §8).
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

    #[test]
    fn a_large_default_window_shrinks_to_the_buffer_of_a_channel() {
        let settings = DriverSettings {
            rcv_initial_window_length: Some(Bytes(2 << 20)),
            ..DriverSettings::default()
        };
        for (params, kib) in [
            ("", 2048),
            ("|so-rcvbuf=256k", 256),
            ("|so-rcvbuf=64k", 128),
        ] {
            let uri = ChannelUri::parse(&format!("aeron:udp?endpoint=a:1{params}")).unwrap();
            let defaults = settings.subscription_defaults_for(&uri);
            assert_eq!(defaults.initial_window_length, kib << 10, "{params}");
        }
    }

    /// A timeout of 0 is raised to one microsecond (04 §4.1).
    #[test]
    fn a_zero_timeout_is_raised_to_one_microsecond_as_in_aeron() {
        let mut settings = DriverSettings::default();
        for key in ["publication_linger_timeout", "nak_unicast_delay"] {
            settings.set(key, "0").unwrap();
        }
        let raised = settings.raised();
        assert_eq!(raised.publication_linger_timeout, Nanos(1_000));
        assert_eq!(raised.nak_unicast_delay, Nanos(1_000));
    }

    #[test]
    fn contradictory_timeouts_are_reported() {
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
