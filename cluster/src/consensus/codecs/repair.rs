//! The codecs with which Taranis members repair damaged data. Aeron's members ignore these messages
//! (08 §1.1, 09 §19.4 V).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A request for up to 64 KiB of the log. A member that is limited to pages supplies nothing for a longer one.
    LogQuery = 1050, block 20 {
        position: i64,
        length: i32,
        /// A hash of what two recordings must have in common to exchange bytes.
        format: i32,
        member_id: i32,
    }

    /// A page from the first part of a requested range that the sender has verified. It may be empty.
    LogBytes<'a> = 1051, block 32 {
        position: i64,
        /// The leadership term of the last byte, and the position at which that term begins, or -1.
        leadership_term_id: i64,
        term_base_log_position: i64,
        /// The leader that the sender is or follows, or -1 during an election.
        leader_member_id: i32,
        /// Whether the sender knows that the bytes are committed: 1 or 0.
        is_committed: i32,
        ;
        bytes: &'a [u8],
    }

    /// A request for a range of the log, from a member whose own copy is unverified. The range lies within
    /// one term and one aligned block of 64 KiB.
    TailQuery = 1057, block 44 {
        position: i64,
        /// The leadership term of the range, and the position at which that term begins.
        leadership_term_id: i64,
        term_base_log_position: i64,
        length: i32,
        /// As in [`LogQuery`].
        format: i32,
        /// With these, the frame headers are recognised.
        initial_term_id: i32,
        term_length: i32,
        member_id: i32,
    }

    /// The answer to a [`TailQuery`].
    TailAnswer<'a> = 1058, block 52 {
        /// The position from the query.
        position: i64,
        /// The end of what the sender has from that position on. If `bytes` is empty, the end of what it
        /// lacks.
        end: i64,
        /// The last term and the end of the sender's log.
        log_leadership_term_id: i64,
        log_position: i64,
        /// The CRC-32 of the log up to `end`, with zeros for the frames' session ids and stream ids. If the
        /// copy is missing, this is 1 if it is purged or has no checksums, and otherwise 0.
        crc: i32,
        /// The sender's copy is 0 missing or damaged, 1 unverified, 2 verified, or 3 superseded by a later term.
        status: i32,
        member_id: i32,
        /// The leader that the sender is or follows, or -1 during an election.
        leader_member_id: i32,
        /// Whether the sender is impaired: 1 or 0.
        is_impaired: i32,
        ;
        /// The first bytes, up to the end of their page.
        bytes: &'a [u8],
    }

    /// Tells the leader that no member offers a snapshot at or after a position.
    SnapshotWanted = 1052, block 8 {
        log_position: i64,
    }

    /// Asks for the position of a member's newest snapshot.
    NewestSnapshotQuery = 1055, block 4 {
        member_id: i32,
    }

    /// The answer to a [`NewestSnapshotQuery`]. A module passes it on to its services, which then take
    /// no earlier snapshot, and drop one that is in progress.
    NewestSnapshot = 1056, block 8 {
        log_position: i64,
    }

    /// Tells the services to go on with the snapshot at this position when they join another log.
    KeepSnapshot = 1076, block 8 {
        log_position: i64,
    }

    /// A request for a range of a service's output stream, which lies within one page. Only a member with the same
    /// messages answers.
    OutputQuery = 1059, block 36 {
        position: i64,
        /// The start of a message after the range, and the hash of all messages before that one.
        cursor_position: i64,
        cursor_hash: i64,
        length: i32,
        /// As in [`LogQuery`]. It also identifies the service.
        format: i32,
        member_id: i32,
    }

    /// The first part of a requested range of an output stream that the sender has verified.
    OutputBytes<'a> = 1054, block 12 {
        position: i64,
        format: i32,
        ;
        bytes: &'a [u8],
    }
}
