//! The control protocol's command type ids, event type ids and error codes (spec 02 §6.1, §8.4).

use std::fmt;

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $value:literal, $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i32)]
        pub enum $name {
            $(#[doc = concat!("`", $text, "`")] $(#[$variant_doc])* $variant = $value,)*
        }

        impl $name {
            /// All codes, in ascending order of type id.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the code with the given type id, or `None` if the id is unknown.
            pub const fn from_wire(value: i32) -> Option<Self> {
                match value {
                    $($value => Some(Self::$variant),)*
                    _ => None,
                }
            }

            /// Returns the type id that is written to the record header.
            pub const fn to_wire(self) -> i32 {
                self as i32
            }

            /// Returns Aeron's name for this code.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

codes! {
    /// The type of a command that a client sends to the driver.
    CommandCode {
        AddPublication = 0x01, "ADD_PUBLICATION";
        RemovePublication = 0x02, "REMOVE_PUBLICATION";
        AddExclusivePublication = 0x03, "ADD_EXCLUSIVE_PUBLICATION";
        AddSubscription = 0x04, "ADD_SUBSCRIPTION";
        RemoveSubscription = 0x05, "REMOVE_SUBSCRIPTION";
        ClientKeepalive = 0x06, "CLIENT_KEEPALIVE";
        AddDestination = 0x07, "ADD_DESTINATION";
        RemoveDestination = 0x08, "REMOVE_DESTINATION";
        AddCounter = 0x09, "ADD_COUNTER";
        RemoveCounter = 0x0A, "REMOVE_COUNTER";
        ClientClose = 0x0B, "CLIENT_CLOSE";
        AddRcvDestination = 0x0C, "ADD_RCV_DESTINATION";
        RemoveRcvDestination = 0x0D, "REMOVE_RCV_DESTINATION";
        TerminateDriver = 0x0E, "TERMINATE_DRIVER";
        AddStaticCounter = 0x0F, "ADD_STATIC_COUNTER";
        RejectImage = 0x10, "REJECT_IMAGE";
        RemoveDestinationById = 0x11, "REMOVE_DESTINATION_BY_ID";
        GetNextAvailableSessionId = 0x12, "GET_NEXT_AVAILABLE_SESSION_ID";
    }
}

codes! {
    /// The type of an event that the driver sends to its clients.
    EventCode {
        Error = 0x0F01, "ON_ERROR";
        AvailableImage = 0x0F02, "ON_AVAILABLE_IMAGE";
        PublicationReady = 0x0F03, "ON_PUBLICATION_READY";
        OperationSuccess = 0x0F04, "ON_OPERATION_SUCCESS";
        UnavailableImage = 0x0F05, "ON_UNAVAILABLE_IMAGE";
        ExclusivePublicationReady = 0x0F06, "ON_EXCLUSIVE_PUBLICATION_READY";
        SubscriptionReady = 0x0F07, "ON_SUBSCRIPTION_READY";
        CounterReady = 0x0F08, "ON_COUNTER_READY";
        UnavailableCounter = 0x0F09, "ON_UNAVAILABLE_COUNTER";
        ClientTimeout = 0x0F0A, "ON_CLIENT_TIMEOUT";
        StaticCounter = 0x0F0B, "ON_STATIC_COUNTER";
        PublicationError = 0x0F0C, "ON_PUBLICATION_ERROR";
        NextAvailableSessionId = 0x0F0D, "ON_NEXT_AVAILABLE_SESSION_ID";
    }
}

macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $value:literal, $name:literal, $description:literal;)*) => {
        /// The reason why the driver rejected a command or a publication failed (spec 02 §8.4).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $($(#[$doc])* $variant,)*
            /// A code that this version does not know. Aeron's name for it is `UNKNOWN_CODE_VALUE`.
            Unknown(i32),
        }

        impl ErrorCode {
            /// Converts a wire value to a code. Unrecognised values become `Unknown`.
            pub const fn from_wire(value: i32) -> Self {
                match value {
                    $($value => Self::$variant,)*
                    other => Self::Unknown(other),
                }
            }

            /// Returns the wire value of this code.
            pub const fn to_wire(self) -> i32 {
                match self {
                    $(Self::$variant => $value,)*
                    Self::Unknown(value) => value,
                }
            }

            /// Returns Aeron's name for this code.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                    Self::Unknown(_) => "UNKNOWN_CODE_VALUE",
                }
            }

            /// Returns the description that the driver includes in error messages (spec 02 §8.3).
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$variant => $description,)*
                    Self::Unknown(_) => "unknown error code",
                }
            }
        }
    };
}

error_codes! {
    /// This code is never sent.
    Unused = 0, "UNUSED", "generic error, see message";
    /// The URI is invalid, the session id clashes, or the destination is not allowed.
    InvalidChannel = 1, "INVALID_CHANNEL", "invalid channel";
    /// No subscription has the given registration id.
    UnknownSubscription = 2, "UNKNOWN_SUBSCRIPTION", "unknown subscription";
    /// No publication has the given registration id.
    UnknownPublication = 3, "UNKNOWN_PUBLICATION", "unknown publication";
    /// A channel's socket failed. The offending id is the id of the channel status counter. Only
    /// old drivers send this code.
    ChannelEndpointError = 4, "CHANNEL_ENDPOINT_ERROR", "channel endpoint error";
    /// No counter has the given registration id.
    UnknownCounter = 5, "UNKNOWN_COUNTER", "unknown counter";
    /// The driver does not know the command's type id.
    UnknownCommandTypeId = 6, "UNKNOWN_COMMAND_TYPE_ID", "unknown command type id";
    /// The command is shorter than its fields require.
    MalformedCommand = 7, "MALFORMED_COMMAND", "malformed command";
    /// The operation is not supported. This code is reserved.
    NotSupported = 8, "NOT_SUPPORTED", "not supported";
    /// A hostname could not be resolved.
    UnknownHost = 9, "UNKNOWN_HOST", "unknown host";
    /// The endpoint is being closed. The command can be retried.
    ResourceTemporarilyUnavailable = 10, "RESOURCE_TEMPORARILY_UNAVAILABLE", "resource temporarily unavailable";
    /// Any other error. The error message has the details.
    GenericError = 11, "GENERIC_ERROR", "generic error, see message";
    /// There is not enough storage space for a log buffer.
    StorageSpace = 12, "STORAGE_SPACE", "insufficient storage space";
    /// A subscriber rejected the image of this publication.
    ImageRejected = 13, "IMAGE_REJECTED", "image rejected";
    /// The publication was revoked. This code is reserved.
    PublicationRevoked = 14, "PUBLICATION_REVOKED", "publication revoked";
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name(), self.to_wire())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_round_trips_through_its_wire_value() {
        for code in CommandCode::ALL {
            assert_eq!(CommandCode::from_wire(code.to_wire()), Some(*code));
        }
        for code in EventCode::ALL {
            assert_eq!(EventCode::from_wire(code.to_wire()), Some(*code));
        }
        assert_eq!(CommandCode::from_wire(0x13), None);
        assert_eq!(EventCode::from_wire(0x0F0E), None);
        for value in -2..20 {
            assert_eq!(ErrorCode::from_wire(value).to_wire(), value);
        }
        assert_eq!(ErrorCode::from_wire(15), ErrorCode::Unknown(15));
        assert_eq!(ErrorCode::UnknownHost.to_string(), "UNKNOWN_HOST (9)");
    }
}
