"""The units on the emulated machine, and what the kernel and systemd say about them."""

import json
import re

from guest import TIMEOUT, expect, until

DRIVER = "/dev/shm/aeron-taranis"
DROP_IN = "/etc/systemd/system/taranis.service.d/override.conf"
CORE = "1"
LOW_LATENCY = f"""[Service]
Environment=TARANIS_DATA_PATH_CORE={CORE} TARANIS_LOW_LATENCY=true
LimitMEMLOCK=infinity
# Under emulation, it can take longer than the default timeouts to fault in the locked memory.
Environment=AERON_DRIVER_TIMEOUT={TIMEOUT * 1000} AERON_CLIENT_LIVENESS_TIMEOUT={TIMEOUT}s
Environment=AERON_PUBLICATION_UNBLOCK_TIMEOUT={2 * TIMEOUT}s
# A call that the unit forbids ends the process, so that no fallback can hide it.
SystemCallErrorNumber=
"""
COUNT_TYPE, DIGEST_TYPE = 1201, 1202


class Member:
    def __init__(self, guest):
        self.guest = guest

    def tune(self, is_on):
        """Chooses the settings of the next boot. This syncs the root disk, but not the data disk."""
        text = LOW_LATENCY if is_on else ""
        self.guest.run(f"cat | install -D -m 644 /dev/stdin {DROP_IN}; sync --file-system /etc", text.encode())

    def state(self, unit):
        lines = self.guest.run(f"systemctl show --property ActiveState,NRestarts,Result {unit}").split()
        return dict(line.split("=") for line in lines)

    def expect_running(self, unit):
        state = self.state(unit)
        is_up = state["ActiveState"] in ["activating", "active"] and state["Result"] == "success"
        expect(is_up and state["NRestarts"] == "0", f"`{unit}` runs, and has not been restarted: {state}")

    def await_health(self, unit, part):
        def is_healthy():
            self.expect_running(unit)
            return self.guest.attempt(f"taranis health --aeron-dir /dev/shm/aeron-{unit} --expect {part}")[0] == 0

        until(f"the {part} is healthy", is_healthy)

    def stop(self, unit):
        self.expect_running(unit)
        self.guest.run(f"systemctl stop {unit}")
        expect(self.state(unit)["Result"] == "success", f"`{unit}` stops cleanly")

    def request(self, host, message):
        """Sends a request as another user of the group. With `--aeron-dir`, the command starts no driver of its own."""
        flags = f"--aeron-dir {DRIVER} --endpoints {host}:9002 --timeout {TIMEOUT} --log-level error --hex"
        return bytes.fromhex(self.guest.run(f"runuser -u trader -- taranis request {flags} {message.hex()}"))

    def auction(self):
        """Returns the auction's number of bids and its digest."""
        stat = json.loads(self.guest.run(f"taranis stat --aeron-dir {DRIVER} --json --type {COUNT_TYPE},{DIGEST_TYPE}"))
        values = {counter["type_id"]: counter["value"] for counter in stat}
        return values[COUNT_TYPE], values[DIGEST_TYPE]

    def verify_process(self, is_tuned):
        """Checks in /proc that the unit's sandbox and the member's settings have taken effect."""
        text = self.guest.run(
            """systemctl show --property NRestarts taranis
            cd /proc/$(systemctl show --value --property MainPID taranis)
            grep -h -e ^Name: -e ^Cpus_allowed_list: -e ^Seccomp: task/*/status
            grep -e ^VmLck: status
            grep -e ' /var/lib/taranis ' mounts
            grep -sh -e ^CqTail: fdinfo/* || true"""
        )
        expect("NRestarts=0\n" in text, "the member has not been restarted")
        kind = self.guest.file_system
        expect(f" /var/lib/taranis {kind} " in text, f"the data is on {kind}: {text}")
        threads = re.findall(r"Name:\t(.*)\nSeccomp:\t(\d)\nCpus_allowed_list:\t(.*)", text)
        expect(threads and all(mode == "2" for _, mode, _ in threads), f"system calls are filtered: {text}")
        completions = sum(map(int, re.findall(r"CqTail:\s*(\d+)", text)))
        expect(completions > 0, f"operations have completed in an io_uring: {text}")
        locked_kib = int(re.search(r"VmLck:\s*(\d+)", text)[1])
        expect((locked_kib > 100_000) == is_tuned, f"memory is locked only if the settings say so: {text}")
        if is_tuned:
            on_core = [(name, cores) for name, _, cores in threads if CORE in cores]
            expect(on_core == [("data-path", CORE)], f"the data path is pinned, and has its core to itself: {text}")
