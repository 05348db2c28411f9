//! Filters out messages from other clusters, and collects what the other members claim about this
//! cluster's identity (09 §19.4 I).

use std::path::PathBuf;

use taranis_runtime::sbe::Message as _;

use super::renewal::Renewal;
use crate::{
    NOTICE,
    consensus::{
        codecs::identity::{Introduction, NewIdentity},
        identity::{Agreement, Claim, Footing, Identity, Origin, Succession, Trailer},
        members::Members,
        roster::Sender,
    },
    module::{context::ModuleContext, error::ModuleError, faults::Faults},
    storage::{file_writer::AsyncFile as _, stored_identity::StoredIdentity},
};

/// The interval, while nothing changes, between introductions: the messages in which a member
/// states its cluster identity and member list.
pub(crate) const INTERVAL_NS: i64 = 1_000_000_000;
/// How long the cluster identity that a member has claimed is remembered after that member falls
/// silent.
const CLAIM_TIMEOUT_NS: i64 = 5 * INTERVAL_NS;
/// The time after which a lasting conflict is reported again.
const REPORT_AGAIN_NS: i64 = 60_000_000_000;
/// The maximum number of conflicts reported within `REPORT_AGAIN_NS`.
const REPORTS_MAX: usize = 32;

/// This member's side of the protocol by which the members agree on the cluster identity.
#[derive(Debug)]
pub(crate) struct IdentityFilter {
    own_id: i32,
    member_ids: String,
    cluster_dir: PathBuf,
    agreement: Agreement,
    /// The cluster identity that this member has proposed or confirmed, if any, as stored on disk.
    claim: Claim,
    origin: Option<Origin>,
    /// Whether a member of the origin has been heard, so that this one is only joining it.
    has_met_origin: bool,
    renewal: Renewal,
    /// The identity in this member's roster. It holds even before `claim` has been stored.
    of_roster: Option<Identity>,
    /// The cluster identity in the last message that passed `admit` and carried one.
    admitted: Option<Identity>,
    /// Whether the other members need an introduction at once.
    is_awaited: bool,
    /// The time of the last call of `advance`, which runs with the member's periodic housekeeping.
    now_ns: i64,
    /// This member's part of the trailer, unless its membership is static.
    pub(super) sender: Option<Sender>,
    reported: Vec<(i32, Conflict)>,
    report_again_ns: i64,
}

/// The way in which a sender's identity or member list conflicts with this member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Conflict {
    Identity(Identity),
    MemberIds,
}

impl IdentityFilter {
    pub(crate) fn new(context: &ModuleContext, members: &Members) -> Self {
        Self {
            own_id: context.member_id,
            member_ids: members.id_text(),
            cluster_dir: context.dir.clone(),
            agreement: Agreement::new(context.member_id, &members.ids(), CLAIM_TIMEOUT_NS),
            claim: Claim::None,
            origin: None,
            has_met_origin: false,
            renewal: Renewal::default(),
            of_roster: None,
            admitted: None,
            is_awaited: true,
            now_ns: 0,
            sender: None,
            reported: Vec::new(),
            report_again_ns: i64::MIN,
        }
    }

    /// Loads the cluster identity that this member has proposed or confirmed, if any, and marks the
    /// directories as this member's. Call this before any message is sent or received.
    pub(crate) fn begin(&mut self, files: &mut StoredIdentity, now_ns: i64) {
        self.now_ns = now_ns;
        (self.claim, self.origin) = (files.claim(), files.origin());
        self.renewal.on_stored(files.succession());
        self.renewal.has_accepted_loss = files.has_accepted_loss();
        files.store(self.claim, self.own_id);
    }

    /// Returns the trailer, with cluster identity and member id, that this member's messages carry.
    pub(crate) fn trailer(&self) -> Trailer {
        Trailer {
            identity: self.claim.confirmed(),
            origin: self.of_backup(),
            has_accepted_loss: self.renewal.has_accepted_loss,
            names_keys: true,
            member_id: self.own_id,
            sender: self.sender,
        }
    }

    /// Returns the identity in the backup from which this member was restored, until it has a claim.
    fn of_backup(&self) -> Option<Identity> {
        self.origin?.0.filter(|_| self.claim == Claim::None)
    }

    /// Returns whether the log may have sessions of the cluster from which it was restored.
    pub(crate) const fn has_former_sessions(&self) -> bool {
        self.origin.is_some() && !self.has_met_origin || self.is_renewing()
    }

    /// Ends a restore, once the former sessions are closed.
    pub(crate) fn forget_origin(&mut self, files: &mut StoredIdentity) {
        if files.is_idle() && files.claim().confirmed().is_some() {
            files.forget_origin();
            files.store(files.claim(), self.own_id);
            self.origin = None;
        }
    }

    /// Returns the identity that this member has confirmed on disk.
    pub(crate) const fn confirmed(&self) -> Option<Identity> {
        self.claim.confirmed()
    }

    /// Returns the identity of this member's cluster, even if it is not stored yet. It has none while a new
    /// one replaces it.
    pub(crate) fn identity(&self) -> Option<Identity> {
        let known = self.claim.confirmed().or(self.of_roster).or(self.admitted);
        known.filter(|_| !self.is_renewing())
    }

    /// Returns the confirmed identity if it has replaced another.
    pub(crate) fn successor(&self) -> Option<Identity> {
        self.confirmed()
            .filter(|_| self.renewal.succession.is_some())
    }

    /// Returns whether the identity is being replaced, so that no message may be sent or taken.
    #[inline]
    pub(crate) const fn is_renewing(&self) -> bool {
        self.renewal.step.is_some()
    }

    /// Notes that this member has won the election of `term`.
    pub(super) fn on_won(&mut self, term: i64) {
        self.renewal.on_won(term, self.identity(), self.now_ns);
    }

    /// Takes another member's announcement of a new identity.
    pub(super) fn on_new_identity(&mut self, trailer: Option<Trailer>, message: &NewIdentity<'_>) {
        let own = self.claim.confirmed().or_else(|| self.claim.proposed());
        let former = Identity::new(message.former.cast_unsigned());
        // Static members that `accept-members` has dropped stay another cluster.
        let is_blank = self.sender.is_some_and(|it| it.is_blank);
        let is_member =
            self.of_roster.is_some() || is_blank || message.member_ids == self.member_ids;
        if let (Some(own), Some(theirs), Some(former), true) = (
            own.or(self.of_roster),
            trailer.and_then(|it| it.identity),
            former,
            is_member,
        ) {
            let term = message.leadership_term_id;
            (self.renewal).on_announced(own, theirs, Succession { former, term });
        }
    }

    /// Advances a renewal, and ends this member's acceptance of a loss once it `is_settled`. `last_term` is the
    /// last one of its log.
    pub(crate) fn renew(
        &mut self,
        files: &mut StoredIdentity,
        is_settled: bool,
        last_term: i64,
        random: impl FnOnce() -> u64,
    ) {
        if !self.take_stored(files, self.now_ns) {
            return;
        }
        if let Some((identity, succession)) = self.renewal.take_successor(last_term, random) {
            let (id, former) = (self.own_id, succession.former);
            tracing::warn!(
                "member {id}: cluster {identity} replaces cluster {former}, because a loss has been accepted"
            );
            files.succeed(identity, succession, id);
        } else if is_settled && files.has_accepted_loss() {
            files.set_accepted_loss(false);
            files.store(self.claim, self.own_id);
        }
        self.renewal.has_accepted_loss = files.has_accepted_loss();
    }

    /// Returns the announcement of this member's new identity, if one is due.
    pub(crate) fn announce(&mut self) -> Option<Vec<u8>> {
        let is_due = !self.is_renewing() && std::mem::take(&mut self.renewal.must_announce);
        let succession = self.renewal.succession.filter(|_| is_due)?;
        let message = NewIdentity {
            former: succession.former.get().cast_signed(),
            leadership_term_id: succession.term,
            member_ids: &self.member_ids,
        };
        Some(message.to_vec())
    }

    /// Notes the identity of a roster that has come into force.
    pub(crate) const fn on_roster(&mut self, identity: Identity) {
        self.of_roster = Some(identity);
    }

    /// Checks the cluster identity of a member's message, and returns whether it may be processed.
    /// `introduction` is the decoded message if it is one.
    pub(crate) fn admit(
        &mut self,
        trailer: Option<Trailer>,
        introduction: Option<&Introduction<'_>>,
        faults: &mut Faults,
    ) -> bool {
        let Some(Trailer {
            identity,
            origin,
            has_accepted_loss,
            member_id,
            ..
        }) = trailer
        else {
            return true;
        };
        if self.is_renewing() {
            return false;
        }
        if identity.is_some() && identity == self.renewal.succession.map(|it| it.former) {
            self.renewal.must_announce = true;
            return false;
        }
        let is_admitted = self.check(member_id, identity, origin, introduction, faults);
        if is_admitted {
            (self.renewal).hear(member_id, has_accepted_loss, self.now_ns);
        } else {
            // The sender may have the identity of an earlier winner, which was killed.
            self.renewal.must_announce = self.renewal.succession.is_some();
        }
        is_admitted
    }

    /// Compares the identity or the origin in a member's trailer with this member's.
    fn check(
        &mut self,
        member_id: i32,
        identity: Option<Identity>,
        origin: Option<Identity>,
        introduction: Option<&Introduction<'_>>,
        faults: &mut Faults,
    ) -> bool {
        let own = self.of_roster.map_or(self.claim, Claim::Confirmed);
        if own.confirmed().is_none() && self.sender.is_some_and(|it| it.is_blank) {
            // A blank node acts only on a roster that names its incarnation (K 9). It must not
            // remember the clusters that it has heard, or it would ignore all of them (I 6).
            return true;
        }
        // A restored member belongs to its origin until all members have taken a new proposal.
        let of_backup = self.of_backup();
        if of_backup.or(origin).is_some()
            && let Some((ours, theirs)) = own.confirmed().or(of_backup).zip(identity.or(origin))
        {
            if ours != theirs {
                self.report_conflict(member_id, Claim::Confirmed(ours), ours, theirs, faults);
                return false;
            }
            self.has_met_origin |= of_backup.is_some() && identity.is_some();
        }
        if let Some(theirs) = identity {
            self.agreement
                .hear(member_id, Claim::Confirmed(theirs), self.now_ns);
        }
        if let Some(introduction) = introduction {
            self.on_introduction(member_id, identity, introduction, faults);
        }
        let Some(theirs) = identity else {
            return true;
        };
        let Some(other) = self.agreement.conflict(own, theirs) else {
            self.admitted = Some(theirs);
            return true;
        };
        self.report_conflict(member_id, own, other, theirs, faults);
        false
    }

    /// Reports a member's identity that differs from `other`, which is this member's if it has a claim.
    fn report_conflict(
        &mut self,
        member_id: i32,
        own: Claim,
        other: Identity,
        theirs: Identity,
        faults: &mut Faults,
    ) {
        if self.is_new(member_id, Conflict::Identity(theirs)) {
            let (theirs, other) = (theirs.get(), other.get());
            faults.report(match own {
                Claim::Confirmed(_) | Claim::Proposed(_) => ModuleError::OtherCluster {
                    member_id,
                    theirs,
                    ours: other,
                    cluster_dir: self.cluster_dir.clone(),
                },
                Claim::None => ModuleError::TwoClusters {
                    member_id,
                    theirs,
                    other,
                },
            });
        }
    }

    fn on_introduction(
        &mut self,
        member_id: i32,
        identity: Option<Identity>,
        introduction: &Introduction<'_>,
        faults: &mut Faults,
    ) {
        let claim = match (
            identity,
            Identity::new(introduction.proposal.cast_unsigned()),
        ) {
            (Some(identity), _) => Claim::Confirmed(identity),
            (None, Some(proposal)) => Claim::Proposed(proposal),
            (None, None) => Claim::None,
        };
        let is_listed = self.agreement.hear(member_id, claim, self.now_ns);
        if is_listed && claim == Claim::None && member_id == self.agreement.founder() {
            // The sender is the member that proposes the identity, and it waits for a fresh
            // introduction from every member. Send one at once.
            self.is_awaited = true;
        }
        let is_alike = is_listed && introduction.member_ids == self.member_ids;
        if !is_alike && self.is_new(member_id, Conflict::MemberIds) {
            let theirs = introduction.member_ids.chars().take(200);
            faults.report(ModuleError::MembersDiffer {
                member_id,
                theirs: theirs.flat_map(char::escape_default).collect(),
                own_id: self.own_id,
                ours: self.member_ids.clone(),
            });
        }
    }

    /// Returns whether this conflict has not been reported recently, and if so marks it as
    /// reported.
    fn is_new(&mut self, member_id: i32, conflict: Conflict) -> bool {
        if self.now_ns >= self.report_again_ns {
            self.report_again_ns = self.now_ns.saturating_add(REPORT_AGAIN_NS);
            self.reported.clear();
        }
        let key = (member_id, conflict);
        let is_new = self.reported.len() < REPORTS_MAX && !self.reported.contains(&key);
        if is_new {
            self.reported.push(key);
        }
        is_new
    }

    /// Returns whether the other members need an introduction at once.
    pub(crate) const fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    /// Returns whether a renewal has a step to take.
    pub(crate) const fn has_renewal_work(&self) -> bool {
        self.is_renewing() || self.renewal.must_announce
    }

    /// Returns whether this member has neither proposed nor confirmed an identity.
    pub(crate) fn is_blank(&self) -> bool {
        self.claim == Claim::None
    }

    /// Returns whether every member is known to have stored a proposal or an identity.
    pub(crate) fn protects_all(&self) -> bool {
        self.agreement.protects_all(self.claim)
    }

    /// Advances the agreement on the cluster identity. Returns whether this member's claim is on
    /// disk, so that it may be sent.
    pub(crate) fn advance(
        &mut self,
        files: &mut StoredIdentity,
        footing: Footing,
        now_ns: i64,
        random: impl FnOnce() -> u64,
    ) -> bool {
        if !self.take_stored(files, now_ns) {
            return false;
        }
        let next = match self.of_backup().filter(|_| self.has_met_origin) {
            Some(identity) => {
                files.forget_origin();
                Some(Claim::Confirmed(identity))
            }
            None => self.agreement.next(self.claim, footing, now_ns, random),
        };
        next.inspect(|claim| files.store(*claim, self.own_id))
            .is_none()
    }

    /// Confirms the identity of this member's roster, if it has one. It needs no agreement.
    pub(crate) fn follow_roster(
        &mut self,
        files: &mut StoredIdentity,
        identity: Option<Identity>,
        now_ns: i64,
    ) {
        if self.take_stored(files, now_ns)
            && self.renewal.succession.is_none()
            && identity.is_some()
            && self.confirmed() != identity
        {
            files.store(identity.map_or(Claim::None, Claim::Confirmed), self.own_id);
        }
        self.is_awaited = false;
    }

    /// Takes the claim that is on disk. Returns `false` while a write is pending.
    fn take_stored(&mut self, files: &StoredIdentity, now_ns: i64) -> bool {
        self.now_ns = now_ns;
        if !files.is_idle() {
            return false;
        }
        let has_renewed = files.succession() != self.renewal.succession;
        if files.claim() != self.claim || has_renewed {
            (self.claim, self.origin, self.is_awaited) = (files.claim(), files.origin(), true);
            self.renewal.on_stored(files.succession());
            if let Some(identity) = self.successor() {
                (self.of_roster, self.has_met_origin) = (self.of_roster.and(Some(identity)), false);
            }
            if let Claim::Confirmed(identity) = self.claim {
                let own_id = self.own_id;
                tracing::info!(target: NOTICE, "member {own_id} belongs to cluster {identity}");
            }
        }
        true
    }

    /// Returns this member's introduction, which the caller sends to all others.
    pub(crate) fn introduce(&mut self) -> Vec<u8> {
        self.is_awaited = false;
        let introduction = Introduction {
            proposal: self.claim.proposed().map_or(0, Identity::get).cast_signed(),
            member_ids: &self.member_ids,
        };
        introduction.to_vec()
    }
}
