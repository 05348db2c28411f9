"""An archive outside a cluster on the emulated machine, and the Java client outside that feeds it."""

import subprocess
import threading
import time

from bidders import Loss
from guest import ADDRESS, OUTSIDE, TIMEOUT, expect, until

DIRECTORY = "/var/lib/taranis/archive"
CONTROL = f"aeron:udp?endpoint={ADDRESS}:8010"
# The short segments fill within a boot.
SETTINGS = f"""--set archive.dir={DIRECTORY} --set archive.control_channel={CONTROL} --set encryption.mode=off
    --set archive.segment_file_length=8m --set process.threading_mode=AUTO
    --set driver.client_liveness_timeout={TIMEOUT}s --set driver.publication_unblock_timeout={2 * TIMEOUT}s"""
# In each boot, so many answers must show progress that the archive has begun to write zeros ahead.
ANSWERS = {"trickle": 250, "flood": 10}


class Feed(threading.Thread):
    """One run of Feed.java. It verifies the recording, extends it, and reports the recorded position."""

    def __init__(self, load, seed):
        super().__init__(daemon=True)
        opens = "--add-opens java.base/jdk.internal.misc=ALL-UNNAMED --add-opens java.base/java.util.zip=ALL-UNNAMED"
        command = ["java", *opens.split(), "-XX:TieredStopAtLevel=1", "Feed", ADDRESS, OUTSIDE, load, str(seed)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.verified, self.recorded, self.others = None, [], []
        self.start()

    def run(self):
        for line in self.process.stdout:
            match line.split():
                case ["verified", position]:
                    self.verified = int(position)
                case ["recorded", position]:
                    self.recorded.append(int(position))
                case _:
                    self.others.append(line)

    def checked(self):
        expect(self.is_alive(), f"the client runs: {''.join(self.others)}")
        return self

    def close(self):
        self.process.kill()
        self.process.wait()
        self.join()


class LoneArchive:
    def __init__(self, guest, file_system, rng, flags=""):
        self.guest, self.rng, self.flags = guest, rng, flags
        guest.cut_power()
        guest.replace_data_disk(file_system)
        guest.boot()

    def start(self):
        self.guest.run(f"systemd-run --unit taranis-archive taranis archive {' '.join(SETTINGS.split())} {self.flags}")

        def is_healthy():
            self.guest.run("systemctl is-active taranis-archive")
            return self.guest.attempt("taranis health --aeron-dir /dev/shm/aeron-root --expect archive")[0] == 0

        until("the archive is healthy", is_healthy)

    def cut_power_repeatedly(self, kills):
        """Alternates short writes and a flood. Returns the last position that the archive has reported."""
        recorded = 0
        for kill in range(kills + 1):
            load = ["trickle", "flood"][kill % 2]
            self.start()
            feed = Feed(load, self.rng.randrange(1 << 32))
            try:
                until("the recording is replayed", lambda: feed.checked().verified is not None)
                if feed.verified < recorded:
                    raise Loss(f"Position {recorded} was recorded, but the recording ends at {feed.verified}.")
                if kill == kills:
                    break
                until("the recording grows", lambda: len(feed.checked().recorded) >= ANSWERS[load])
                time.sleep(self.rng.uniform(0, 1))
                self.guest.cut_power()
            finally:
                feed.close()
            recorded = feed.recorded[-1]
            self.guest.boot()
        self.guest.run(f"systemctl stop taranis-archive; taranis archive verify --all-segments --checksum CRC-32C {DIRECTORY}")
        return recorded
