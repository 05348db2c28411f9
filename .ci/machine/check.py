"""Installs the package on an emulated machine, and cuts its power. `.ci/machine/run` starts this."""

import argparse
import random
import re
import subprocess
import sys
import time
from pathlib import Path

from archive import LoneArchive
from bidders import Bidder, Ledger, Loss, new_bid
from guest import HOSTNAME, TIMEOUT, Guest, expect, run, set_up_network, until
from member import DRIVER, Member

PARTS = ["package", "mistakes", "units", "ext4", "xfs", "segments", "unsynced", "archive"]
BIDDERS = 3
# Each client has at least this many answers from every boot.
ANSWERS_PER_BOOT = 30
SHORT_SEGMENTS = "AERON_CLUSTER_LOG_CHANNEL=aeron:udp?term-length=128k\nAERON_ARCHIVE_SEGMENT_FILE_LENGTH=128k\n"
STARTED = time.monotonic()


def say(text):
    print(f"{time.monotonic() - STARTED:5.0f} s  {text}")


class Check:
    def __init__(self, arguments):
        self.taranis, self.work, self.kills = arguments.binary, arguments.work, arguments.kills
        self.rng = random.Random(arguments.seed)
        self.guest = Guest(arguments.image, self.work)
        self.member = Member(self.guest)
        self.prod = self.work / "prod"
        self.client = [self.prod / "client/run", self.taranis]
        self.admin = [self.prod / "admin/run", self.taranis]
        self.is_disk_empty = True

    def install(self):
        run(self.taranis, "cluster", "init-config", "--production", "--example", "--hosts", HOSTNAME, "--into", self.prod)
        self.guest.replace_data_disk("ext4")
        self.guest.boot()
        for path in [self.work / "taranis.deb", self.prod / "node-0", self.prod / "backup"]:
            self.guest.put(path)
        self.guest.run(
            """apt install -y /root/taranis.deb
            useradd --groups taranis trader
            useradd stranger
            cat > /etc/hosts""",
            Path("/etc/hosts").read_bytes(),
        )
        kernel, systemd, *_ = self.guest.run("uname -sr; systemctl --version").splitlines()
        say(f"The package is installed on {kernel} with {systemd}.")

    def start_afresh(self, file_system, variables=""):
        """Starts the production directory on an empty disk, as the manual says."""
        if not self.is_disk_empty or self.guest.file_system != file_system:
            self.guest.run("systemctl disable taranis taranis-backup")
            self.member.tune(False)
            self.guest.cut_power()
            self.guest.replace_data_disk(file_system)
            self.guest.boot()
        self.is_disk_empty = False
        self.guest.run(
            """cp -rT /root/node-0 /root/next
            rm -f /var/lib/taranis-identity/*
            cat >> /root/next/service.env
            taranis cluster install /root/next --replace
            sync --file-system /etc""",
            variables.encode(),
        )
        return self.await_status()

    def await_status(self):
        """Returns the status of the healthy member. It asks from outside, where commands are not emulated."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            try:
                return run(*self.admin, "cluster", "status", "--wait", "--timeout", "20")
            except AssertionError:
                self.member.expect_running("taranis")
                if time.monotonic() > deadline:
                    raise

    def package(self):
        """Runs the package's own node.toml, with a user's program that wants real-time priority."""
        self.guest.run(
            """cat | install /dev/stdin /usr/local/bin/mine
            echo PROGRAM=/usr/local/bin/mine > /etc/taranis/service.env
            mkdir -p /run/systemd/system/taranis.service.d
            printf '[Service]\\nAmbientCapabilities=CAP_SYS_NICE\\n' > /run/systemd/system/taranis.service.d/mine.conf
            systemctl daemon-reload
            systemctl start taranis""",
            b'#!/bin/sh\nchrt --fifo 1 true && exec taranis "$@" --echo\n',
        )
        self.member.await_health("taranis", "leader")
        expect(self.member.request("localhost", b"hello") == b"hello", "the user's program answers a local client")
        status, output = self.guest.attempt(f"runuser -u stranger -- taranis request --aeron-dir {DRIVER} hello")
        expect(status != 0 and "to the group taranis" in output, f"a user outside the group is told to join it: {output}")
        self.member.stop("taranis")
        self.guest.run(
            """rm -r /run/systemd/system/taranis.service.d /var/lib/taranis/{archive,cluster}
            rm /etc/taranis/service.env
            systemctl daemon-reload"""
        )
        say("The unit runs the package's settings with a user's program, for local clients of its group.")

    def mistakes(self):
        """Installs a member with a user's program, as an operator who makes mistakes."""

        def install(flags, expected_status, expected_text, user="root"):
            command = f"umask 077; cd /srv; runuser -u {user} -- taranis cluster install node-0 {flags}"
            status, output = self.guest.attempt(command)
            expect(status == expected_status and expected_text in output, f"`{command}` says `{expected_text}`: {output}")
            return int(self.guest.run("systemctl show --value --property MainPID taranis"))

        self.guest.run(
            """cd /srv; cp -r /root/node-0 .
            echo PROGRAM=/opt/mine/echo > node-0/service.env
            printf '#!/bin/sh\\necho It is broken.; sleep 1; exit 2\\n' > broken
            cat > first; { cat first; echo; } > second
            chown -R trader node-0""",
            b'#!/bin/sh\nexec taranis "$@" --echo\n',
        )
        install("", 2, "pass your program")
        install("--program first", 2, "with sudo", user="trader")
        expect(install("--program broken --no-start", 0, "Installed member 0") == 0, "--no-start starts nothing")
        install("", 1, "It is broken.")
        runs = "runs member 0 with /opt/mine/echo"
        pid = install("--program first --replace", 0, runs)
        expect(install("--program first", 0, runs) == pid, "a repetition leaves the member alone")
        expect(install("--program second", 2, "add --replace") == pid, "a refusal leaves the member alone")
        expect(install("--program second --replace", 0, runs) != pid, "--replace restarts the member")
        self.await_status()
        expect(self.member.request(HOSTNAME, b"hello") == b"hello", "the user's program answers")
        self.member.stop("taranis")
        # This fails unless the member could record its cluster outside the data disk.
        self.guest.run("rm -r /var/lib/taranis/node-0 /var/lib/taranis-identity/*.identity")
        say("`cluster install` refuses mistakes, reports an exit, and restarts a member only on request.")

    def units(self):
        """Runs both units on their production directories, and compares their scores with the manual."""
        self.start_afresh("ext4")
        self.bid_locally(Ledger())
        self.take_snapshot()
        self.guest.run("taranis cluster install /root/backup")
        self.member.await_health("taranis-backup", "backup")
        copied = "taranis cluster recording-log --config /etc/taranis/backup.toml"
        until("the backup has the snapshot", lambda: "SNAPSHOT" in self.guest.attempt(copied)[1])
        for port in [9404, 9403]:
            metrics = self.guest.run(f"curl --silent --show-error --fail 127.0.0.1:{port}/metrics")
            expect("\n# TYPE " in metrics, f"port {port} has metrics")
        doctor = self.guest.run("taranis doctor --config /etc/taranis")
        expect(re.search(r"(?m)^ok +io-uring ", doctor), f"`doctor` finds io_uring: {doctor}")
        manual = Path("docs/deployment.md").read_text()
        for unit in ["taranis", "taranis-backup"]:
            self.member.stop(unit)
            report = self.guest.run(f"systemd-analyze security --no-pager {unit}")
            score = re.search(r"Overall exposure level .*: (\d+\.\d)", report)[1]
            row = rf"(?m)^\| `{unit}` \|.*\| {re.escape(score)} \|$"
            expect(re.search(row, manual), f"the manual gives `{unit}` the exposure {score}:\n{report}")
            say(f"`{unit}` was healthy, has stopped cleanly, and has the exposure {score}.")

    def ext4(self):
        self.survive("ext4")

    def xfs(self):
        self.survive("xfs")

    def survive(self, file_system):
        status = self.start_afresh(file_system)
        expect("\ncommits are synced to disk\n" in status, f"commits are synced: {status}")
        count = self.cut_power_repeatedly(self.kills)
        say(f"All {count} answered bids have survived {self.kills} kills on {file_system}.")

    def segments(self):
        """The production directory's segments are so long that the other parts may never fill one."""
        self.start_afresh("xfs", SHORT_SEGMENTS)
        kills = min(self.kills, 6)
        count = self.cut_power_repeatedly(kills)
        files = self.guest.run("ls /var/lib/taranis/node-0/archive")
        expect(re.search(r"(?m)^0-[1-9]\d*\.rec$", files), f"the log has left its first segment: {files}")
        say(f"All {count} answered bids have survived {kills} kills with short segments.")

    def unsynced(self):
        """Shows that the check can fail."""
        self.start_afresh("ext4", "AERON_ARCHIVE_FILE_SYNC_LEVEL=0\n")
        # Only the bids are to be at risk, and not the files from which the member starts.
        self.guest.run("sync")
        try:
            # The kernel may happen to write everything back just before a kill, so there are two.
            self.cut_power_repeatedly(2)
        except Loss as loss:
            say(f"At sync level 0, the check reports a loss, as it must: {loss}")
        else:
            expect(False, "answered bids are lost at sync level 0")

    def archive(self):
        """Runs an archive outside a cluster with its defaults, and then at sync level 0 as a control."""
        self.guest.run("systemctl disable taranis taranis-backup; sync --file-system /etc")
        for file_system in ["ext4", "xfs"]:
            position = LoneArchive(self.guest, file_system, self.rng).cut_power_repeatedly(self.kills)
            say(f"A lone archive has kept all {position} recorded bytes through {self.kills} kills on {file_system}.")
        try:
            LoneArchive(self.guest, "ext4", self.rng, "--set archive.file_sync_level=0").cut_power_repeatedly(2)
        except Loss as loss:
            say(f"At sync level 0, the check of the archive reports a loss, as it must: {loss}")
        else:
            expect(False, "recorded messages are lost at sync level 0")

    def bid_locally(self, ledger):
        bid = new_bid(0, self.rng)
        ledger.add(bid, self.member.request(HOSTNAME, bid))

    def cut_power_repeatedly(self, kills):
        """Every fourth boot runs the member with the settings for low latency. Returns the number of bids."""
        ledger = Ledger()
        bidders = [Bidder(self.client, ledger, self.rng.random()) for _ in range(BIDDERS)]
        try:
            for kill in range(1, kills + 1):
                is_tuned = kill % 4 == 1
                self.member.tune(is_tuned)
                self.start_bidding(bidders)
                if kill % 6 == 3:
                    self.take_snapshot()
                self.cut_power(during_snapshot=kill % 6 == 0)
                for bidder in bidders:
                    bidder.may_bid.clear()
                self.guest.boot()
                self.await_status()
                self.verify(ledger, bidders)
                self.member.verify_process(is_tuned)
                if kill <= 2:
                    self.bid_locally(ledger)
                settings = "pinned and locked" if is_tuned else "as generated"
                say(f"Kill {kill}: the member is back {settings}, with all {ledger.highest()} bids.")
        finally:
            for bidder in bidders:
                bidder.close()
        return ledger.highest()

    def start_bidding(self, bidders):
        goals = {bidder: bidder.answers + ANSWERS_PER_BOOT for bidder in bidders}
        for bidder in bidders:
            bidder.may_bid.set()
        until("all clients get answers", lambda: all(it.checked().answers >= goals[it] for it in bidders))

    def take_snapshot(self):
        run(*self.admin, "cluster", "snapshot", "--timeout", str(TIMEOUT))

    def cut_power(self, during_snapshot):
        """The delay only varies the moment, which may also fall just before or after the snapshot."""
        if not during_snapshot:
            time.sleep(self.rng.uniform(0, 3))
            self.guest.cut_power()
            return
        command = [*self.admin, "cluster", "snapshot"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as snapshot:
            time.sleep(self.rng.uniform(0, 1))
            self.guest.cut_power()
            snapshot.kill()

    def verify(self, ledger, bidders):
        answered = ledger.highest()
        count = int(run(*self.client, "request", "--query", "--timeout", str(TIMEOUT), "bids"))
        if count < answered:
            raise Loss(f"{answered} bids were answered, but the auction has only {count}.")
        # Each client sends the bid again that the kill has left without an answer.
        until("all bids are answered", lambda: all(it.checked().is_idle.is_set() for it in bidders))
        ledger.verify(*self.member.auction())


def main():
    parser = argparse.ArgumentParser(".ci/machine/run", usage="%(prog)s BINARY [--kills N] [--seed N] [PART...]")
    for name in ["binary", "image", "work"]:
        parser.add_argument(name, type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--kills", type=int, default=20, metavar="N", help="kills on each file system (default: 20)")
    seed = random.randrange(1 << 32)
    parser.add_argument("--seed", type=int, default=seed, metavar="N", help="the seed of the bids and the delays")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)} (default: all)")
    arguments = parser.parse_intermixed_args()
    for part in set(arguments.parts) - set(PARTS):
        parser.error(f"`{part}` is not a part; expected {', '.join(PARTS)}")
    if arguments.kills < 1:
        parser.error(f"--kills is {arguments.kills}; expected at least 1")

    say(f"The seed is {arguments.seed}.")
    set_up_network(arguments.work)
    check = Check(arguments)
    try:
        check.install()
        for part in PARTS:
            if part in (arguments.parts or PARTS):
                getattr(check, part)()
    except (AssertionError, OSError) as error:
        sys.exit(f"{check.guest.logs()}\n{type(error).__name__}: {error}")


if __name__ == "__main__":
    main()
