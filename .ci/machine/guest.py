"""The emulated machine: its disks, its network, its power, and a shell on it."""

import socket
import subprocess
import time
from pathlib import Path

HOSTNAME, ADDRESS, OUTSIDE = "member", "192.0.2.2", "192.0.2.1"
SHELL_PORT = 2222
# Emulation on a busy host is slow, and no check is about speed.
TIMEOUT = 300
# The disks are sparse. This size is the one that the manual recommends.
DATA_BYTES = 96 << 30
MKFS = {
    "ext4": "mkfs.ext4 -q -T largefile -E assume_storage_prezeroed=1",
    "xfs": "mkfs.xfs -q",
}


def expect(holds, what):
    if not holds:
        raise AssertionError(f"Expected that {what}.")


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        expect(time.monotonic() < deadline, f"{what} within {TIMEOUT} s")
        time.sleep(0.1)


def run(*command):
    """Runs a command outside the machine, and returns its output."""
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    expect(done.returncode == 0, f"`{' '.join(map(str, command))}` succeeds: {done.stdout}{done.stderr}")
    return done.stdout


def set_up_network(work):
    """Prepares this process's own network and mount namespaces."""
    tap = ["tuntap add tap0 mode tap", f"address add {OUTSIDE}/24 dev tap0", "link set tap0 up"]
    for command in ["link set lo up", *tap]:
        run("ip", *command.split())
    (work / "hosts").write_text(f"127.0.0.1 localhost\n{ADDRESS} {HOSTNAME}\n")
    run("mount", "--bind", work / "hosts", "/etc/hosts")
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")


class Guest:
    def __init__(self, image, work):
        self.kernel, self.console = image / "kernel", work / "console"
        self.root, self.data = work / "root", work / "data"
        self.qemu = self.file_system = None
        run("cp", "--sparse=always", image / "root", self.root)

    def replace_data_disk(self, file_system):
        self.data.unlink(missing_ok=True)
        with self.data.open("wb") as disk:
            disk.truncate(DATA_BYTES)
        run(*MKFS[file_system].split(), self.data)
        self.file_system = file_system

    def boot(self):
        # Every write that the guest has sent to a disk is in the host's page cache, and survives a
        # kill of QEMU. So QEMU may ignore the flushes, and only the guest's page cache is lost.
        disks = []
        for number, disk in enumerate([self.root, self.data], 1):
            file = str(disk).replace(",", ",,")
            disks += ["-drive", f"id=disk{number},file={file},format=raw,if=none,cache=unsafe"]
            disks += ["-device", f"nvme-ns,drive=disk{number},nsid={number}"]
        options = """-nodefaults -display none -no-reboot -machine q35,sata=off,smbus=off -accel tcg,thread=multi
            -cpu Westmere,+rdrand -smp 2 -m 4G -serial stdio -device nvme,serial=disks
            -netdev tap,id=net,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=net,romfile="""
        # The kernel hands the last two to systemd as variables.
        parameters = f"""root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 mitigations=off tsc=reliable
            no_timer_check cryptomgr.notests ADDRESS={ADDRESS}/24 FILE_SYSTEM={self.file_system}"""
        kernel = ["-kernel", self.kernel, "-append", " ".join(parameters.split())]
        command = ["qemu-system-x86_64", *options.split(), *disks, *kernel]
        with self.console.open("w") as console:
            self.qemu = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        until("the machine boots", self.is_up)

    def is_up(self):
        expect(self.qemu.poll() is None, "QEMU runs")
        try:
            connection = socket.create_connection((ADDRESS, SHELL_PORT), timeout=1)
        except OSError:
            return False
        return converse(connection, "true", b"")[0] == 0

    def cut_power(self):
        expect(self.qemu.poll() is None, "QEMU runs")
        self.qemu.kill()
        self.qemu.wait()

    def attempt(self, script, given=b""):
        """Runs a Bash script as root, with `given` as its input. Returns its exit status and its output."""
        return converse(socket.create_connection((ADDRESS, SHELL_PORT), timeout=30), script, given)

    def run(self, script, given=b""):
        status, output = self.attempt(script, given)
        expect(status == 0, f"this succeeds on the machine:\n{script}\nIt printed:\n{output}")
        return output

    def put(self, path):
        """Copies a file or a directory into /root."""
        path = Path(path)
        archive = subprocess.run(["tar", "-c", "-C", path.parent, path.name], capture_output=True, check=True)
        self.run("tar -x -m -C /root; cat > /dev/null", archive.stdout)

    def logs(self):
        """Returns what may explain a failure."""
        text = self.console.read_text(errors="replace") if self.console.exists() else ""
        try:
            return text + self.attempt("dmesg --level err,warn; journalctl --no-pager --lines 30 --unit 'taranis*'")[1]
        except (AssertionError, OSError) as error:
            return f"{text}The journal cannot be read: {error}."


def converse(connection, script, given):
    with connection:
        connection.settimeout(TIMEOUT)
        script = script.encode("ascii")
        connection.sendall(b"%d\n%s%s" % (len(script), script, given))
        connection.shutdown(socket.SHUT_WR)
        output, _, status = connection.makefile(errors="replace").read().rpartition("\n")
    expect(status.isdigit(), f"the machine's shell ends with a status: {output}\n{status}")
    return int(status), output
