//! Aeron's event names and codes, and the parser for the lists that select which events to log.

use taranis_runtime::config::nearest;

use crate::command::{CommandCode, EventCode};

macro_rules! events {
    ($($variant:ident = $id:literal $name:literal $(in $command:ident)? $(out $answer:ident)?;)*) => {
        /// A kind of event in the driver's event log, numbered as in Aeron.
        #[derive(Clone, Copy, Debug)]
        pub(in crate::driver) enum Code {
            $($variant = $id,)*
        }

        impl Code {
            const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(super) const fn bit(self) -> u64 {
                1 << self as u32
            }

            pub(super) fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            pub(super) fn of_command(code: CommandCode) -> Option<Self> {
                match code {
                    $($(CommandCode::$command => Some(Self::$variant),)?)*
                    _ => None,
                }
            }

            pub(super) fn of_answer(code: EventCode) -> Option<Self> {
                match code {
                    $($(EventCode::$answer => Some(Self::$variant),)?)*
                    _ => None,
                }
            }
        }
    };
}

events! {
    FrameIn = 1 "FRAME_IN";
    FrameOut = 2 "FRAME_OUT";
    AddPublication = 3 "CMD_IN_ADD_PUBLICATION" in AddPublication;
    RemovePublication = 4 "CMD_IN_REMOVE_PUBLICATION" in RemovePublication;
    AddSubscription = 5 "CMD_IN_ADD_SUBSCRIPTION" in AddSubscription;
    RemoveSubscription = 6 "CMD_IN_REMOVE_SUBSCRIPTION" in RemoveSubscription;
    PublicationReady = 7 "CMD_OUT_PUBLICATION_READY" out PublicationReady;
    AvailableImage = 8 "CMD_OUT_AVAILABLE_IMAGE" out AvailableImage;
    OperationSuccess = 12 "CMD_OUT_ON_OPERATION_SUCCESS" out OperationSuccess;
    Keepalive = 13 "CMD_IN_KEEPALIVE_CLIENT" in ClientKeepalive;
    PublicationCleanup = 14 "REMOVE_PUBLICATION_CLEANUP";
    SubscriptionCleanup = 15 "REMOVE_SUBSCRIPTION_CLEANUP";
    ImageCleanup = 16 "REMOVE_IMAGE_CLEANUP";
    UnavailableImage = 17 "CMD_OUT_ON_UNAVAILABLE_IMAGE" out UnavailableImage;
    SendChannelCreation = 23 "SEND_CHANNEL_CREATION";
    ReceiveChannelCreation = 24 "RECEIVE_CHANNEL_CREATION";
    SendChannelClose = 25 "SEND_CHANNEL_CLOSE";
    ReceiveChannelClose = 26 "RECEIVE_CHANNEL_CLOSE";
    AddDestination = 30 "CMD_IN_ADD_DESTINATION" in AddDestination;
    RemoveDestination = 31 "CMD_IN_REMOVE_DESTINATION" in RemoveDestination;
    AddExclusive = 32 "CMD_IN_ADD_EXCLUSIVE_PUBLICATION" in AddExclusivePublication;
    ExclusiveReady = 33 "CMD_OUT_EXCLUSIVE_PUBLICATION_READY" out ExclusivePublicationReady;
    Error = 34 "CMD_OUT_ERROR" out Error;
    AddCounter = 35 "CMD_IN_ADD_COUNTER" in AddCounter;
    RemoveCounter = 36 "CMD_IN_REMOVE_COUNTER" in RemoveCounter;
    SubscriptionReady = 37 "CMD_OUT_SUBSCRIPTION_READY" out SubscriptionReady;
    CounterReady = 38 "CMD_OUT_COUNTER_READY" out CounterReady;
    UnavailableCounter = 39 "CMD_OUT_ON_UNAVAILABLE_COUNTER" out UnavailableCounter;
    ClientClose = 40 "CMD_IN_CLIENT_CLOSE" in ClientClose;
    AddRcvDestination = 41 "CMD_IN_ADD_RCV_DESTINATION" in AddRcvDestination;
    RemoveRcvDestination = 42 "CMD_IN_REMOVE_RCV_DESTINATION" in RemoveRcvDestination;
    ClientTimeout = 43 "CMD_OUT_ON_CLIENT_TIMEOUT" out ClientTimeout;
    TerminateDriver = 44 "CMD_IN_TERMINATE_DRIVER" in TerminateDriver;
    Untethered = 45 "UNTETHERED_SUBSCRIPTION_STATE_CHANGE";
    NeighborAdded = 46 "NAME_RESOLUTION_NEIGHBOR_ADDED";
    NeighborRemoved = 47 "NAME_RESOLUTION_NEIGHBOR_REMOVED";
    ReceiverAdded = 48 "FLOW_CONTROL_RECEIVER_ADDED";
    ReceiverRemoved = 49 "FLOW_CONTROL_RECEIVER_REMOVED";
    Resolve = 50 "NAME_RESOLUTION_RESOLVE";
    Lookup = 52 "NAME_RESOLUTION_LOOKUP";
    NakSent = 54 "NAK_SENT";
    Resend = 55 "RESEND";
    RemoveDestinationById = 56 "CMD_IN_REMOVE_DESTINATION_BY_ID" in RemoveDestinationById;
    RejectImage = 57 "CMD_IN_REJECT_IMAGE" in RejectImage;
    NakReceived = 58 "NAK_RECEIVED";
    PublicationRevoke = 59 "PUBLICATION_REVOKE";
    ImageRevoke = 60 "PUBLICATION_IMAGE_REVOKE";
}

/// Aeron events that never occur in this driver, which loads no libraries and never looks up the
/// machine's name. Event lists may still contain them.
const SILENT: [&str; 4] = [
    "NAME_TEXT_DATA",
    "NAME_RESOLUTION_HOST_NAME",
    "ADD_DYNAMIC_DISSECTOR",
    "DYNAMIC_DISSECTOR_EVENT",
];

pub(super) const FRAMES: u64 = Code::FrameIn.bit() | Code::FrameOut.bit();

/// Parses a list of events into a bit mask. As in Aeron, an unknown name causes a warning but does
/// not prevent startup.
pub(super) fn mask(setting: &str, list: Option<&str>) -> u64 {
    let mut mask = 0;
    for word in list.unwrap_or_default().split(',').map(str::trim) {
        mask |= bits(word).unwrap_or_else(|| {
            let name = nearest(word, Code::ALL.iter().map(|code| code.name())).unwrap_or("FRAME_IN");
            tracing::warn!("{setting}: unknown event code: '{word}'; expected all, admin, or an event name such as {name}");
            0
        });
    }
    mask
}

fn bits(word: &str) -> Option<u64> {
    if let Some(digits) = word.strip_prefix("0x") {
        return u64::from_str_radix(digits, 16).ok();
    }
    if let Ok(id) = word.parse() {
        return 1_u64.checked_shl(id);
    }
    match word {
        "all" => Some(u64::MAX),
        "admin" => Some(!FRAMES),
        "SEND_NAK_MESSAGE" => Some(Code::NakSent.bit()),
        _ if word.is_empty() || SILENT.contains(&word) => Some(0),
        _ => Code::ALL
            .iter()
            .find(|code| code.name() == word)
            .map(|code| code.bit()),
    }
}
