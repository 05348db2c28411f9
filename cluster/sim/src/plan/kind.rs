//! The kinds of fault, and what each means for the node that it hits.

use super::{Feature, Plan, listed};

listed! {
    /// What a fault does to its target while it lasts.
    pub(crate) enum Kind {
        /// The process is killed, and stays down.
        Kill,
        /// The backup stays down for half of the time. Then it is killed again and again, mostly while it copies.
        CrashLoop,
        /// The process gets SIGTERM, and stays down.
        Stop,
        /// The process does not run, as after SIGSTOP.
        Pause,
        /// The machine is without power, and so sends no ICMP errors either.
        PowerCut,
        /// The file system fails, and is mounted again without a reboot.
        Remount,
        /// The wall clock is wrong by up to 37 hours.
        ClockStep,

        /// The machine is cut off from all others.
        Isolate,
        /// The machine is cut off from the other nodes, but not from the clients.
        CutOff,
        /// The link to one other voter is cut.
        CutLink,
        /// What the node sends to one other voter is lost.
        CutOneWay,
        /// What the node sends to all other nodes is lost.
        Mute,
        /// What all other nodes send to it is lost.
        Deafen,
        /// Two neighbouring voters are cut off from the other nodes, but not from each other.
        Split,
        /// The node's links to the other nodes drop long datagrams.
        CutLong,
        /// Those links lose, reorder and duplicate up to a third of their datagrams.
        BadLinks,
        /// Those links have a delay of 10 to 60 ms.
        SlowLinks,
        /// Two voters stay down, and come back with each other's addresses.
        SwapAddresses,

        /// Reads, writes and syncs wait for the end of the fault.
        SlowDisk,
        /// They never complete. The fault ends with a restart.
        HungDisk,
        FullDisk,
        /// Some fsync calls fail, and leave their unwritten pages marked clean.
        FailedSyncs,
        /// The writes to one file fail.
        FailedWrites,
        /// A place in the log has a flipped bit, a zeroed sector, a lost or misdirected write, or an
        /// unreadable page.
        DamageLog,
        /// The same for the output stream.
        DamageOutput,
        /// The same for a snapshot.
        DamageSnapshot,
        /// The node stays down, and any of its files is damaged.
        DamageFile,
        /// The node stays down, and a file is deleted.
        DeleteFile,
        /// The node stays down, and a file loses its end.
        TruncateFile,
        /// At the end of the fault, the node restarts with one file as it was at the beginning.
        StaleFile,
        /// The node stays down, and gets an empty disk.
        Wipe,
        /// The node runs on empty directories, and then gets its disk back.
        UnmountedDisk,
        /// The node runs on the disk of a cluster that has seen more terms, and then gets an empty one.
        ForeignDisk,
        /// One voter, a majority, all voters or the backup restart while a file or a directory is missing or
        /// empty. Those that cannot go on without it then get it back.
        MissingFiles,
        /// The same for a minority or the backup, whose files vanish while they run. They are restarted within about a second.
        VanishingFiles,
        /// The same for such nodes that restart halfway, with the files that they had at the beginning.
        OlderFiles,
        /// The node stays down, and clients find another cluster at its address. That is a new one, or a copy
        /// of the backup.
        OtherCluster,

        /// The service's thread runs only now and then.
        SlowService,
        /// The service's thread does not run, as in a long callback.
        HungService,
        /// The service runs one duty cycle in 3 s, as between slow queries. Another client of its driver takes
        /// the counters that become free.
        BlockingService,
        /// Only the service's process is killed. The fault ends with a restart of the node.
        KillService,
        /// The node runs the service's first build, also if the second version is active.
        OldBuild,

        /// The client reads no answers.
        DeafClient,
        Snapshot,
        /// The leader is asked to hand over to the target.
        Transfer,
        /// The node stays down, and gets the service's second build.
        NewBuild,
        /// The leader is asked to activate the second version.
        Activate,
        /// The node stays down, and gets the settings of the plan's late features.
        TurnOn,
        /// The voter is demoted, and promoted again.
        Demote,
        /// The voter is removed, and added again with or without its files.
        Remove,
        /// One operator replaces the voter with a node that never starts, and another undoes that.
        UndoReplace,
        /// A further client offers 2,000 messages per second, each of which takes every service 4 to 8 ms.
        Overload,
        /// At the end of the fault, all voters restart with the files that they had at its beginning.
        Restore,
    }
}

use Kind::*;

impl Kind {
    /// Returns what this kind lacks in a plan, if anything.
    pub(super) fn obstacle_in(self, plan: &Plan) -> Option<&'static str> {
        let voters = plan.shape.voters;
        let has_checksums = !plan.has(Feature::LateChecksums);
        let late = [
            Feature::LateRoster,
            Feature::LateChecksums,
            Feature::LatePurges,
        ];
        let (is_possible, needs) = match self {
            CutOff | CutLink | CutOneWay | Mute | Deafen | CutLong | BadLinks | SlowLinks
            | Transfer => (voters > 1, "two voters"),
            Split | Wipe | ForeignDisk | FailedSyncs => (voters > 2, "three voters"),
            SwapAddresses => (
                voters > 1 && plan.has(Feature::Hostnames),
                "two voters and the feature hostnames",
            ),
            DamageLog | DamageSnapshot => (voters > 1 && has_checksums, "two voters and checksums"),
            DamageOutput => (
                voters > 1 && has_checksums && plan.has(Feature::Gateway),
                "two voters, checksums and the feature gateway",
            ),
            DamageFile | DeleteFile | TruncateFile | StaleFile => {
                (voters > 2 && has_checksums, "three voters and checksums")
            }
            UnmountedDisk | Demote | Remove | UndoReplace => (
                voters > 2 && plan.has(Feature::Roster),
                "three voters and the feature roster",
            ),
            KillService => (
                plan.has(Feature::ServiceProcesses),
                "the feature service-processes",
            ),
            MissingFiles | VanishingFiles | OlderFiles => (has_checksums, "checksums"),
            // A process that has just started belongs to no cluster yet.
            OtherCluster => (
                voters > 2 && !plan.has_fault(&[Overload, Restore]),
                "three voters, and a plan without overload and restore",
            ),
            CrashLoop => (plan.has(Feature::Backup), "the feature backup"),
            TurnOn => (late.iter().any(|it| plan.has(*it)), "a late feature"),
            _ => return None,
        };
        (!is_possible).then_some(needs)
    }

    /// Returns whether the learner and the backup can be the target.
    pub(crate) fn may_hit_replicas(self) -> bool {
        let of_disks = matches!(self, SlowDisk | HungDisk | FullDisk | Wipe);
        let of_links = matches!(self, Isolate | Mute | Deafen | BadLinks | SlowLinks);
        let of_builds = matches!(self, NewBuild | TurnOn);
        of_disks
            || self.is_mistake()
            || of_links
            || of_builds
            || matches!(self, Kill | CrashLoop | Stop | Pause | PowerCut)
    }

    /// Returns whether the kind is a mistake with files, which the operator corrects at its end.
    pub(crate) const fn is_mistake(self) -> bool {
        matches!(self, MissingFiles | VanishingFiles | OlderFiles)
    }

    /// Returns whether the kind is an event, whose duration means nothing.
    pub(crate) const fn is_instant(self) -> bool {
        matches!(
            self,
            DamageLog | DamageOutput | DamageSnapshot | Snapshot | Transfer | Activate
        )
    }

    /// Returns whether the fault can go on for as long as the run likes.
    pub(super) const fn may_be_extended(self) -> bool {
        !self.is_instant()
            && !self.is_mistake()
            && !matches!(self, SlowDisk | DeafClient | UndoReplace | Restore)
    }

    pub(crate) const fn keeps_down(self) -> bool {
        let of_files = matches!(self, DamageFile | DeleteFile | TruncateFile | Wipe);
        let of_operators = matches!(self, Stop | SwapAddresses | NewBuild | TurnOn);
        of_files || of_operators || matches!(self, Kill | PowerCut | Remount)
    }

    pub(crate) const fn loses_page_cache(self) -> bool {
        matches!(self, PowerCut | Remount)
    }

    /// Returns whether the node can no longer be relied on to have what it has acknowledged, or to vote.
    pub(crate) const fn loses_copy(self) -> bool {
        let of_files = matches!(self, DamageFile | DeleteFile | TruncateFile | StaleFile);
        let of_disks = matches!(self, Wipe | UnmountedDisk | ForeignDisk | FailedSyncs);
        of_files || of_disks || matches!(self, Demote | Remove | OtherCluster)
    }

    /// Returns whether the node goes on running, but cannot do its work in time.
    pub(crate) const fn sickens(self) -> bool {
        matches!(
            self,
            SlowDisk | HungDisk | SlowService | HungService | BlockingService | CutLong
        )
    }

    /// Returns whether the node may exit, or refuse to start, at any time.
    pub(crate) const fn may_end_process(self) -> bool {
        self.is_mistake()
            || matches!(
                self,
                FullDisk
                    | FailedSyncs
                    | FailedWrites
                    | KillService
                    | OldBuild
                    | Remove
                    | OtherCluster
            )
    }

    /// Returns whether the node cannot be counted on. Faults of single links do not count here.
    pub(crate) const fn disables(self) -> bool {
        let stops_work = self.keeps_down() || self.sickens() || self.may_end_process();
        stops_work || self.loses_copy() || matches!(self, Pause | Isolate)
    }

    /// Returns whether the fault changes nothing on the disks, so that a restore undoes all its effects.
    pub(crate) const fn may_meet_restore(self) -> bool {
        let of_links = matches!(
            self,
            Isolate | CutOff | CutLink | CutOneWay | Mute | Deafen | Split
        );
        let of_speed = matches!(
            self,
            BadLinks | SlowLinks | SlowService | HungService | BlockingService | Overload
        );
        of_links
            || of_speed
            || matches!(self, Kill | CrashLoop | Stop | Pause | Snapshot | Transfer)
    }

    /// Returns whether members keep their promises if the fault comes while some of them lack files.
    pub(crate) const fn may_meet_missing_files(self) -> bool {
        self.may_meet_restore()
            || self.may_meet_older_files()
            || matches!(self, PowerCut | Remount | SlowDisk | NewBuild)
    }

    /// Returns whether the fault leaves a quorum without the members that have older files. They cannot tell all
    /// of those from the current ones (`docs/durability.md`).
    pub(crate) const fn may_meet_older_files(self) -> bool {
        matches!(
            self,
            ClockStep | DeafClient | Snapshot | Activate | CrashLoop
        )
    }

    /// Returns whether the fault can hit members that have yet to found their cluster.
    pub(super) const fn may_hit_founding(self) -> bool {
        matches!(
            self,
            Kill | Stop | Pause | PowerCut | Isolate | CutOneWay | SlowDisk
        )
    }

    /// Returns whether the fault acts on the leader or changes its quorum, whatever its target is.
    pub(crate) const fn hits_leader(self) -> bool {
        matches!(self, Transfer | Demote | Remove | UndoReplace | Restore)
    }

    /// Returns whether the fault may cause an election soon after its end, if it hits the leader's quorum.
    pub(crate) const fn is_harsh(self) -> bool {
        let is_harmless = matches!(
            self,
            Kill | Stop | PowerCut | Remount | Wipe | ForeignDisk | NewBuild
        );
        !is_harmless && !matches!(self, ClockStep | Snapshot | Activate | CrashLoop)
    }
}
