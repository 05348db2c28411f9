//! The messages of membership changes (09 §19.4 K). Aeron has none of them.

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// The announcement of a node that knows no leader. Its incarnation and its stamp are in the
    /// trailer. A node with a newer roster answers with that.
    Hello<'a> = 1010 version 17, block 16 {
        /// The term and the end of the last data in the sender's log that it knows to be committed.
        committed_term: Option<i64> = since 17 or None,
        committed_position: Option<i64> = since 17 or None,
        ;
        /// The sender's id and endpoints, as in `cluster.members`.
        member: &'a str,
    }

    /// The sender's roster.
    RosterMessage<'a> = 1011 version 17, block 4 {
        /// Whether the sender leads, and a majority of the voters has stored this roster.
        is_settled: bool,
        ;
        roster: &'a str,
        /// The members of which a majority must vote before any client is admitted, as in `0,1,2`.
        awaited: &'a str = since 17,
    }

    /// An operator's request to change the members. A tool sends it on the control stream until
    /// the answer is final, and a follower passes it on to its leader.
    ChangeRequest<'a> = 1012 version 17, block 24 {
        correlation_id: i64,
        /// The follower that has passed the request on.
        via_member_id: Option<i32>,
        /// Whether an earlier answer to this request was `Accepted`.
        is_accepted: bool,
        /// The roster's version when the request began, or 0 to ask the leader for it.
        first_version: i64,
        ;
        /// One change on each line.
        changes: &'a str,
    }

    /// The answer to a [`ChangeRequest`], which takes the same way back.
    ChangeAnswer<'a> = 1014, block 12 {
        correlation_id: i64,
        verdict: ChangeVerdict,
        ;
        text: &'a [u8],
    }
}

sbe::enums! {
    /// The state of a request to change the members.
    pub enum ChangeVerdict {
        /// The changes have taken effect.
        Done = 0,
        /// The changes are accepted, and have not taken effect yet.
        Accepted = 1,
        /// The request cannot be judged now.
        Later = 2,
        /// The request has changed nothing.
        Refused = 3,
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::Decode as _;

    use super::*;

    #[test]
    fn the_roster_of_an_older_release_awaits_nobody() {
        let header = [4, 1011, CLUSTER.id, 16].map(u16::to_le_bytes);
        let one = 1_u32.to_le_bytes();
        let bytes = [header.as_flattened(), &one, &one, b"r", &[7; 40]].concat();
        let message = RosterMessage::decode(&bytes).unwrap();
        assert_eq!((message.roster, message.awaited), ("r", ""));
    }

    #[test]
    fn the_hello_of_an_older_release_is_read_without_a_committed_position() {
        let header = [0, 1010, CLUSTER.id, 16].map(u16::to_le_bytes);
        let bytes = [header.as_flattened(), &1_u32.to_le_bytes(), b"m"].concat();
        let expected = Hello {
            committed_term: None,
            committed_position: None,
            member: "m",
        };
        assert_eq!(Hello::decode(&bytes), Ok(expected));
    }
}
