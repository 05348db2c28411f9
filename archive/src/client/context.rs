//! Settings of the archive client: control channels, timeout and credentials (06 §6).

use taranis_runtime::{
    config::{Bytes, Nanos},
    settings,
};
use taranis_transport::security::Secret;

use super::error::ArchiveError;

const IPC: &str = "aeron:ipc";

settings! {
    /// The settings of an archive client. Names and defaults are the same as in Aeron.
    pub struct ArchiveContext {
        /// The channel on which the archive receives control requests. If both channels are empty,
        /// the client uses IPC to an archive on its own media driver.
        pub control_channel: String = "", env "AERON_ARCHIVE_CONTROL_CHANNEL", allowed "a channel";
        /// The stream id on which the archive receives control requests.
        pub control_stream_id: i32 = "10", env "AERON_ARCHIVE_CONTROL_STREAM_ID", allowed "a 32-bit number";
        /// The channel on which the client receives responses. It may be empty if the control
        /// channel is IPC.
        pub control_response_channel: String = "", env "AERON_ARCHIVE_CONTROL_RESPONSE_CHANNEL",
            allowed "a channel";
        /// The stream id on which the client receives responses.
        pub control_response_stream_id: i32 = "20", env "AERON_ARCHIVE_CONTROL_RESPONSE_STREAM_ID",
            allowed "a 32-bit number";
        /// The timeout for one request, and for connecting as a whole.
        pub message_timeout: Nanos = "10s", env "AERON_ARCHIVE_MESSAGE_TIMEOUT",
            allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// The term length of the control request and response streams.
        pub control_term_buffer_length: Bytes = "64k", env "AERON_ARCHIVE_CONTROL_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| v.0.is_power_of_two() && (65_536..=1 << 30).contains(&v.0);
        /// Whether the log buffers of both control streams are sparse files, whose pages are
        /// allocated on first access.
        pub control_term_buffer_sparse: bool = "true", env "AERON_ARCHIVE_CONTROL_TERM_BUFFER_SPARSE",
            allowed "true or false";
        /// The MTU of the control request and response streams.
        pub control_mtu_length: Bytes = "1408", env "AERON_ARCHIVE_CONTROL_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if |v: &Bytes| (64..=65_504).contains(&v.0) && v.0.is_multiple_of(32);
        /// The credentials that this client presents to the archive.
        pub credentials: Secret = "", env "TARANIS_ARCHIVE_CREDENTIALS", allowed "NAME:PASSWORD, or empty";
        /// The client name, which appears in the label of the archive's control session counter.
        pub client_name: String = "", env "AERON_ARCHIVE_CLIENT_NAME",
            allowed "up to 100 characters" if |v: &String| v.len() <= 100;
    }
}

impl ArchiveContext {
    /// Fills in empty channels that default to IPC, and fails if a required channel is missing.
    pub(super) fn concluded(mut self) -> Result<Self, ArchiveError> {
        let not_set = |key, allowed| Err(ArchiveError::NotSet { key, allowed });
        match (&*self.control_channel, &*self.control_response_channel) {
            ("", "") => {
                self.control_channel = IPC.to_owned();
                self.control_response_channel = IPC.to_owned();
            }
            ("", _) => {
                return not_set(
                    "control_channel",
                    "the archive's channel, such as aeron:udp?endpoint=HOST:8010",
                );
            }
            (control, "") if control.starts_with(IPC) => {
                self.control_response_channel = IPC.to_owned()
            }
            (_, "") => {
                return not_set(
                    "control_response_channel",
                    "a channel to this host, such as aeron:udp?endpoint=HOST:0",
                );
            }
            _ => {}
        }
        Ok(self)
    }
}
