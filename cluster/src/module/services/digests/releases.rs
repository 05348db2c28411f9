//! Learns from the members' digests whether a service still runs on a release before 0.2.0 (09 §19.4 Y 14).
//!
//! A digest has passed both the container and the consensus module of its member. Its field `has_digest` is
//! therefore set only if both are of 0.2.0 or later.

use std::collections::BTreeMap;

use crate::consensus::{
    checkpoint::HASH_FACTOR,
    codecs::digest::{MemberReleases, ServiceDigest},
};

/// What the latest digests have shown.
#[derive(Debug, Default)]
pub(super) struct Releases {
    /// Whether a service is current on a member, by their ids.
    is_current: BTreeMap<(i32, i32), bool>,
    /// The last notice to each service.
    notices: BTreeMap<i32, bool>,
}

impl Releases {
    /// Takes a member's digest, and returns a notice if that changes what is known of all `members`.
    pub(super) fn on_digest(
        &mut self,
        digest: &ServiceDigest,
        members: impl Iterator<Item = i32>,
    ) -> Option<MemberReleases> {
        let service_id = digest.service_id % HASH_FACTOR;
        (self.is_current).insert((service_id, digest.member_id), digest.has_digest.is_some());
        let mut are_current = Some(true);
        for member_id in members {
            match self.is_current.get(&(service_id, member_id)) {
                Some(true) => {}
                Some(false) => are_current = Some(false),
                None => are_current = are_current.filter(|it| !it),
            }
        }
        let are_current = are_current?;
        let is_news = self.notices.insert(service_id, are_current) != Some(are_current);
        is_news.then_some(MemberReleases {
            service_id,
            are_current,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_earlier_release_is_reported_at_once_and_the_current_one_only_if_all_have_it() {
        let mut releases = Releases::default();
        for (member_id, is_current, expected) in [
            (0, true, None),
            (1, true, None),
            (1, false, Some(false)),
            (1, true, None),
            (2, true, Some(true)),
            (0, true, None),
            (2, false, Some(false)),
        ] {
            let digest = ServiceDigest {
                from_position: 0,
                to_position: 64,
                sent: 0,
                answers: 0,
                state: None,
                member_id,
                service_id: 1 + HASH_FACTOR * member_id,
                has_responses: None,
                has_digest: is_current.then_some(false),
                is_left_out: false,
            };
            let notice = releases.on_digest(&digest, 0..3);
            let notice = notice.map(|it| (it.service_id, it.are_current));
            assert_eq!(notice, expected.map(|it| (1, it)), "member {member_id}");
        }
    }
}
