//! The keys of channel parameters (04 §1.3, 05 §5.3).

macro_rules! keys {
    ($($(#[$doc:meta])* $name:ident = $text:literal;)*) => {
        $($(#[$doc])* pub const $name: &str = $text;)*

        /// All known keys, in the order in which `ChannelUriBuilder` writes them.
        pub const ALL: &[&str] = &[$($name),*];
    };
}

keys! {
    /// The channel tag and the optional entity tag, separated by a comma.
    TAGS = "tags";
    /// The address that a publication sends to or a subscription binds.
    ENDPOINT = "endpoint";
    /// The local interface.
    INTERFACE = "interface";
    /// The control address of a multi-destination channel.
    CONTROL = "control";
    /// How destinations are managed: `manual`, `dynamic` or `response`.
    CONTROL_MODE = "control-mode";
    /// The maximum datagram length.
    MTU = "mtu";
    /// The term length in bytes.
    TERM_LENGTH = "term-length";
    /// The id of the stream's first term.
    INIT_TERM_ID = "init-term-id";
    /// The term id at which the publication starts.
    TERM_ID = "term-id";
    /// The term offset at which the publication starts.
    TERM_OFFSET = "term-offset";
    /// The session id of a publication, or the only session that a subscription receives.
    SESSION_ID = "session-id";
    /// The multicast time to live, in hops.
    TTL = "ttl";
    /// Whether lost data is recovered by retransmission.
    RELIABLE = "reliable";
    /// How long the driver keeps a closed publication.
    LINGER = "linger";
    /// A human-readable name for the channel.
    ALIAS = "alias";
    /// The congestion control strategy.
    CC = "cc";
    /// The flow control strategy.
    FC = "fc";
    /// The group tag of the receiver.
    GTAG = "gtag";
    /// Whether log buffer files are sparse.
    SPARSE = "sparse";
    /// Whether the publication signals the end of the stream.
    EOS = "eos";
    /// Whether the subscription is tethered, so that it can back-pressure the stream.
    TETHER = "tether";
    /// Whether the receiver uses group (multicast) semantics.
    GROUP = "group";
    /// Whether the subscription rejoins a stream after its image became unavailable.
    REJOIN = "rejoin";
    /// Whether spies simulate a connection, by counting as receivers.
    SSC = "ssc";
    /// The send buffer of the socket.
    SO_SNDBUF = "so-sndbuf";
    /// The receive buffer of the socket.
    SO_RCVBUF = "so-rcvbuf";
    /// The traffic class of the socket (since Aeron 1.54.0).
    SO_TOS = "so-tos";
    /// The initial window of the receiver.
    RCV_WND = "rcv-wnd";
    /// The offset in a frame at which the kernel's receive timestamp is written.
    MEDIA_RCV_TS_OFFSET = "media-rcv-ts-offset";
    /// The offset in a frame at which the driver writes the time at which it received the frame.
    CHANNEL_RCV_TS_OFFSET = "channel-rcv-ts-offset";
    /// The offset in a frame at which the driver writes the time at which it sent the frame.
    CHANNEL_SND_TS_OFFSET = "channel-snd-ts-offset";
    /// The endpoint for responses. Only clients interpret it.
    RESPONSE_ENDPOINT = "response-endpoint";
    /// The id of the image or subscription that a publication is paired with for responses.
    RESPONSE_CORRELATION_ID = "response-correlation-id";
    /// The delay before a NAK is sent.
    NAK_DELAY = "nak-delay";
    /// How long an untethered subscription may lag before its image becomes unavailable.
    UNTETHERED_WINDOW_LIMIT_TIMEOUT = "untethered-window-limit-timeout";
    /// How long an untethered subscription lingers before it rests.
    UNTETHERED_LINGER_TIMEOUT = "untethered-linger-timeout";
    /// How long an untethered subscription rests before it rejoins.
    UNTETHERED_RESTING_TIMEOUT = "untethered-resting-timeout";
    /// The maximum number of concurrent retransmissions.
    MAX_RESEND = "max-resend";
    /// A stream id that applications can carry in the URI. The driver ignores it.
    STREAM_ID = "stream-id";
    /// The length of the publication window.
    PUB_WND = "pub-wnd";
    /// Whether Aeron Transport Security (ATS) is enabled.
    ATS = "ats";
    /// The names and groups of the drivers that may use an encrypted channel. Only Taranis has it.
    PEERS = "peers";
    /// Whether a sender leaves even its first receiver if the hostname of `endpoint` turns out to
    /// have another address. Only Taranis has it.
    FOLLOW_NAME = "follow-name";
    /// The version of a typed cluster client. The driver ignores it. Only Taranis has it.
    SERVICE_VERSION = "service-version";
}
