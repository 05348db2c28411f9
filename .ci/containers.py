"""Runs the rendered Compose file and Helm chart without a container engine.

`.ci/deployment` starts this in new network, mount and process namespaces. Each container gets a
network namespace on one bridge, and a root directory that has the binary and its libraries.
Only a container that runs a script has a shell. An /etc/hosts file stands in for DNS.
"""

import base64
import http.client
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

import yaml

BINARY, WORK = Path(sys.argv[1]), Path(sys.argv[2])
# The bridge and the containers have addresses of the ranges that are reserved for documentation.
SUBNET, SUBNET6 = "192.0.2", "2001:db8:"
TIMEOUT = 90
# A client has as little shared memory as a container has by default.
CLIENT_SHM = "64m"
NUMBERS = itertools.count(2)
ROOTS = itertools.count()
# With bid 1, customer 7 offers 100. The answer ends with the bid's number in the auction.
BID = "010000000000000007000000000000006400000000000000"


@dataclass
class Spec:
    """What an engine would be told about one container."""

    name: str
    hostname: str
    command: list
    env: dict
    user: int
    shm: str
    volume: str
    grace: int
    # The port and the path of each HTTP probe, by the probe's name.
    probes: dict = field(default_factory=dict)
    # The source and the mode of each file of a Secret, by its path in the container.
    secrets: dict = field(default_factory=dict)
    # The name of each volume that other containers have too, by its path in this container.
    shared: dict[str, str] = field(default_factory=dict)
    # The containers that must complete first.
    helpers: list["Spec"] = field(default_factory=list)
    # A container from which a client can use this member.
    client: "Spec | None" = None


def run(command):
    subprocess.run(command.split(), check=True)


def expect(holds, what):
    if not holds:
        raise AssertionError(f"Expected that {what}.")


def until(what, condition, timeout=TIMEOUT):
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        expect(time.monotonic() < deadline, f"{what} within {timeout} s")
        time.sleep(0.2)
    return result


def read_image():
    """Returns the instructions of the container file's last stage."""
    stage = Path("cluster/deploy/Containerfile").read_text().split("\nFROM ")[-1]
    lines = [line.split(" ", 1) for line in stage.splitlines()[1:] if line[:1].isupper()]
    image = dict(lines)
    image["ENV"] = dict(rest.split("=", 1) for word, rest in lines if word == "ENV")
    copies = [rest.split()[-2:] for word, rest in lines if word == "COPY"]
    image["COPY"] = [it for it in copies if not it[1].startswith("/usr/share/doc/")]
    image["HEALTHCHECK"] = image["HEALTHCHECK"].split(" CMD ")[1]
    for word in "ENTRYPOINT", "CMD", "HEALTHCHECK":
        image[word] = json.loads(image[word])
    image["USER"] = int(image["USER"].split(":")[0])
    return image


IMAGE = read_image()


def compose_spec(name: str, service: dict) -> Spec:
    build = Path(service["build"]["context"], service["build"]["dockerfile"])
    expect(build.samefile("cluster/deploy/Containerfile"), f"{name} builds the container file")
    units = {"h": 3600, "m": 60, "s": 1}
    grace = re.findall(r"(\d+)([hms])", service.get("stop_grace_period", ""))
    return Spec(
        name=name,
        hostname=name,
        command=(service.get("entrypoint") or IMAGE["ENTRYPOINT"]) + (service.get("command") or IMAGE["CMD"]),
        env=service.get("environment", {}),
        user=IMAGE["USER"],
        shm=service.get("shm_size", CLIENT_SHM),
        volume=IMAGE["VOLUME"],
        grace=sum(int(count) * units[unit] for count, unit in grace),
        shared={it["target"]: f"compose-{it['source']}" for it in service["volumes"]},
    )


def compose_specs():
    services = json.loads((WORK / "compose.json").read_text())["services"]
    for name in filter(lambda it: it.startswith("node-"), services):
        service, spec = services[name], compose_spec(name, services[name])
        expect(spec.shared[spec.volume] == f"compose-{name}", f"{name} has a volume of its own")
        expect(service["restart"] in ("always", "unless-stopped"), f"{name} starts after a reboot")
        for helper, wait in service["depends_on"].items():
            expect(wait["condition"] == "service_completed_successfully", f"{name} waits for {helper}")
            spec.helpers.append(compose_spec(helper, services[helper]))
        spec.client = compose_spec("client", services["client"])
        expect(not {*spec.client.shared.values()} & {*spec.shared.values()}, "a client sees no member's key")
        yield spec


def expand(text, env):
    return re.sub(r"\$\((\w+)\)", lambda name: env[name[1]], text)


def secret_files(container, volumes, env):
    """Yields the path, the source and the mode of each file of a Secret that a container sees."""
    secrets = {it["name"]: it["secret"] for it in volumes if "secret" in it}
    for mount in filter(lambda it: it["name"] in secrets, container["volumeMounts"]):
        secret, path = secrets[mount["name"]], mount["mountPath"]
        if "subPathExpr" in mount:
            files = {path: expand(mount["subPathExpr"], env)}
        elif "items" in secret:
            files = {f"{path}/{it['path']}": it["key"] for it in secret["items"]}
        else:
            files = {f"{path}/{it.name}": it.name for it in (WORK / secret["secretName"]).iterdir()}
        for path, key in files.items():
            yield path, (f"{secret['secretName']}/{key}", secret["defaultMode"])


def empty_dirs(container: dict, volumes: list[dict], pod: str) -> dict[str, str]:
    names = [it["name"] for it in volumes if "emptyDir" in it]
    mounts = filter(lambda it: it["name"] in names, container["volumeMounts"])
    return {it["mountPath"]: f"{pod}-{it['name']}" for it in mounts}


def store_secret(secret: dict) -> None:
    """Keeps the first version of a Secret, as the chart does if it can look that up."""
    directory = WORK / secret["metadata"]["name"]
    if not directory.exists():
        directory.mkdir()
        for name, content in secret["data"].items():
            (directory / name).write_bytes(base64.b64decode(content))


def client_in_pod(member: Spec) -> Spec:
    """Returns a client with the variables and the files that the chart's notes name."""
    spec = Spec(f"{member.name}-client", "client", [], {}, member.user, CLIENT_SHM, member.volume, 0)
    if member.secrets:
        trusted = member.env["TARANIS_ENCRYPTION_TRUSTED"]
        secret = Path(member.secrets[member.env["TARANIS_ENCRYPTION_KEY"]][0]).parent
        spec.secrets = {path: it for path, it in member.secrets.items() if path == trusted}
        spec.secrets["/client.key"] = (f"{secret}/client.key", 0o440)
        spec.shared = member.shared
        spec.env = {
            "TARANIS_ENCRYPTION": member.env["TARANIS_ENCRYPTION"],
            "TARANIS_ENCRYPTION_PEERS": "members",
            "TARANIS_ENCRYPTION_KEY": "/client.key",
            "TARANIS_ENCRYPTION_TRUSTED": trusted,
        }
    return spec


def chart_specs(file):
    objects = {it["kind"]: it for it in yaml.safe_load_all((WORK / file).read_text())}
    if "Secret" in objects:
        store_secret(objects["Secret"])
    name, namespace = (objects["StatefulSet"]["metadata"][key] for key in ("name", "namespace"))
    members, service = objects["StatefulSet"]["spec"], objects["Service"]["spec"]
    budget, pod = objects["PodDisruptionBudget"]["spec"], members["template"]["spec"]
    labels = members["template"]["metadata"]["labels"].items()
    selectors = [it["selector"]["matchLabels"] for it in (members, budget)] + [service["selector"]]
    expect(all(it.items() <= labels for it in selectors), "all selectors match the pods")
    expect(members["podManagementPolicy"] == "Parallel", "the pods start in parallel")
    expect(members["serviceName"] == objects["Service"]["metadata"]["name"], "pods have names")
    expect(service["clusterIP"] == "None", "the service is headless")
    expect(service["publishNotReadyAddresses"], "names resolve before the pods are ready")
    expect(budget["minAvailable"] == members["replicas"] // 2 + 1, "a majority stays")
    [container], [claim] = pod["containers"], members["volumeClaimTemplates"]
    shm, *keys = pod["volumes"]
    mounts = {it["name"]: it["mountPath"] for it in container["volumeMounts"]}
    expect(mounts[shm["name"]] == "/dev/shm", "the pod's volume is /dev/shm")
    expect(shm["emptyDir"]["medium"] == "Memory", "/dev/shm is in memory")
    ports = {it["name"]: it["containerPort"] for it in container["ports"]}
    gets = {it: container[f"{it}Probe"]["httpGet"] for it in ("startup", "liveness", "readiness")}
    # The released chart founds its cluster in an init container with variables, which this binary cannot run.
    helpers = [it for it in pod.get("initContainers", []) if "env" not in it]
    expect(pod["securityContext"]["fsGroup"] == IMAGE["USER"], "volumes have the user's group")
    for ordinal in range(members["replicas"]):
        fields = {"metadata.labels['apps.kubernetes.io/pod-index']": str(ordinal)}
        env = {}
        for it in container["env"]:
            value = it.get("value") or fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
            # A value may refer to the variables before it.
            env[it["name"]] = expand(value, env)
        spec = Spec(
            name=f"{name}-{ordinal}",
            hostname=f"{name}-{ordinal}.{members['serviceName']}.{namespace}.svc.cluster.local",
            command=container.get("command", IMAGE["ENTRYPOINT"]) + container["args"],
            env=env,
            user=pod["securityContext"]["runAsUser"],
            shm=shm["emptyDir"]["sizeLimit"].removesuffix("i"),
            volume=mounts[claim["metadata"]["name"]],
            grace=pod["terminationGracePeriodSeconds"],
            probes={probe: (ports[get["port"]], get["path"]) for probe, get in gets.items()},
            secrets=dict(secret_files(container, keys, env)),
            shared=empty_dirs(container, keys, f"{name}-{ordinal}"),
        )
        for it in helpers:
            helper = Spec(it["name"], "", it["command"] + it["args"], {}, spec.user, "", spec.volume, 0)
            helper.secrets = dict(secret_files(it, keys, {}))
            helper.shared = empty_dirs(it, keys, spec.name)
            spec.helpers.append(helper)
        spec.client = client_in_pod(spec)
        yield spec


class Container:
    def __init__(self, spec):
        # Helpers and clients are created more than once.
        self.spec, self.root = spec, WORK / f"{spec.name}.{next(ROOTS)}"
        self.log = WORK / f"{self.root.name}.log"
        self.process = self.address = self.address6 = self.network = None
        shell = [(f"/bin/{it}", f"/usr/local/bin/{it}") for it in ("sh", "cp")] if spec.command[:1] == ["sh"] else []
        needed = subprocess.run(["ldd", BINARY, "/bin/sh", "/bin/cp"], capture_output=True, text=True).stdout
        others = set(re.findall(r"\s(/\S+) \(", needed)) | {"/dev/urandom", "/dev/null"}
        for source, target in IMAGE["COPY"] + shell + [(it, it) for it in others]:
            self.path(target).parent.mkdir(parents=True, exist_ok=True)
            self.path(target).touch()
            source = BINARY if source.endswith("/bin/taranis") else source
            subprocess.run(["mount", "--bind", "-o", "ro", source, self.path(target)], check=True)
        for directory in "/proc", "/dev/shm", spec.volume:
            self.path(directory).mkdir(parents=True)
        self.path("/etc/nsswitch.conf").write_text("hosts: files\n")
        os.chown(self.path(spec.volume), spec.user, spec.user)
        run(f"mount -t proc proc {self.path('/proc')}")

    def path(self, inside):
        return self.root / inside.lstrip("/")

    def mount_volumes(self) -> None:
        user = self.spec.user
        for target, (source, mode) in self.spec.secrets.items():
            self.path(target).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(WORK / source, self.path(target))
            os.chown(self.path(target), 0, user)
            self.path(target).chmod(mode)
        for target, name in self.spec.shared.items():
            volume = WORK / "volumes" / name
            for directory in volume, self.path(target):
                directory.mkdir(parents=True, exist_ok=True)
            os.chown(volume, user, user)
            run(f"mount --bind {volume} {self.path(target)}")

    def create(self):
        """Gives the container a new address and new shared memory. Only its own name resolves."""
        self.mount_volumes()
        number = next(NUMBERS)
        self.address, self.network = f"{SUBNET}.{number}", f"host{number}"
        self.address6 = f"{SUBNET6}:{number}"
        run(f"ip netns add {self.network}")
        run(f"ip link add {self.network} type veth peer name eth0 netns {self.network}")
        run(f"ip link set {self.network} master bridge0 up")
        run(f"ip -netns {self.network} address add {self.address}/24 dev eth0")
        run(f"ip -netns {self.network} address add {self.address6}/64 dev eth0 nodad")
        for interface in "eth0", "lo":
            run(f"ip -netns {self.network} link set {interface} up")
        run(f"mount -t tmpfs -o size={self.spec.shm} tmpfs {self.path('/dev/shm')}")
        self.learn([self])

    def learn(self, containers):
        lines = [f"{it.address} {it.spec.hostname}\n" for it in containers]
        self.path("/etc/hosts.new").write_text("127.0.0.1 localhost\n" + "".join(lines))
        self.path("/etc/hosts.new").replace(self.path("/etc/hosts"))

    def inside(self, command):
        user = self.spec.user
        enter = [shutil.which("nsenter"), f"--net=/run/netns/{self.network}"]
        enter += [shutil.which("unshare"), f"--root={self.root}", f"--wd={IMAGE['WORKDIR']}"]
        env = {"PATH": "/usr/local/bin", **IMAGE["ENV"], **self.spec.env}
        return {"args": [*enter, f"--setuid={user}", f"--setgid={user}", *command], "env": env}

    def start(self):
        self.create()
        with self.log.open("a") as log:
            for helper in map(Container, self.spec.helpers):
                helper.mount_volumes()
                helper.network = self.network
                subprocess.run(**helper.inside(helper.spec.command), stdout=log, stderr=log, check=True)
            command = self.inside(self.spec.command)
            self.process = subprocess.Popen(**command, stdout=log, stderr=log)

    def execute(self, command):
        command = self.inside(command)
        return subprocess.run(**command, capture_output=True, text=True, timeout=TIMEOUT)

    def passes(self, command):
        expect(self.process.poll() is None, f"{self.spec.name} keeps running")
        return self.execute(command).returncode == 0

    def is_healthy(self):
        return self.passes(IMAGE["HEALTHCHECK"])

    def misses_names(self):
        return not self.is_healthy() and "Unresolved" in self.log.read_text()

    def leads(self):
        return self.passes(["taranis", "health", "--expect", "leader"])

    def stop(self):
        self.process.terminate()
        expect(self.process.wait(self.spec.grace) == 0, f"{self.spec.name} exits with status 0")
        run(f"ip netns delete {self.network}")

    def probe(self, name, address=None):
        """Returns the HTTP status, or None if nothing answers."""
        port, path = self.spec.probes[name]
        connection = http.client.HTTPConnection(address or self.address, port, timeout=5)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except OSError:
            return None
        finally:
            connection.close()


def wrong_probes(nodes, are_ready):
    """Returns a sentence for each probe that does not give the expected answer."""
    wrong = []
    for node in nodes:
        for name, (_, path) in node.spec.probes.items():
            wanted = 503 if name == "readiness" and not are_ready else 200
            # A probe may fail for a moment, but an unknown path stays unknown.
            what = f"{path} of {node.spec.name} answers {wanted}"
            until(what, lambda: node.probe(name) in (wanted, 404))
            if node.probe(name) == 404:
                wrong.append(f"The {name} probe's path {path} is unknown to {node.spec.name}.")
    return wrong


def serves(client, nodes, number):
    """Checks that the cluster answers a bid, and that the auction has all earlier ones."""
    members = [it.split(",") for it in nodes[0].spec.env["AERON_CLUSTER_MEMBERS"].split("|")]
    endpoints = ",".join(f"{member[0]}={member[1]}" for member in members)
    flags = [] if "AERON_CLUSTER_INGRESS_ENDPOINTS" in client.spec.env else ["--endpoints", endpoints]
    done = client.execute(["taranis", "request", *flags, "--hex", BID])
    expect(done.returncode == 0, f"a request is answered: {done.stderr}")
    found = int.from_bytes(bytes.fromhex(done.stdout)[32:40], "little")
    expect(found == number, f"the answer is that to bid {number}, not {found}")


def client_of(nodes):
    client = Container(nodes[0].spec.client)
    client.create()
    return client


def publish(running, client):
    for container in [*running, client]:
        container.learn(running)


def await_leader(running):
    until("all members are healthy", lambda: all(it.is_healthy() for it in running))
    return until("there is a leader", lambda: next((it for it in running if it.leads()), None))


def await_ready(nodes):
    until("all pods are ready", lambda: all(it.probe("readiness") == 200 for it in nodes))


def expect_encryption(nodes: list[Container], leader: Container) -> None:
    for number, node in enumerate(nodes):
        expect(node.spec.env["TARANIS_ENCRYPTION"] == "require", f"{node.spec.name} requires encryption")
        others = [it for it, _ in node.spec.secrets.values() if not it.endswith(f"/node-{number}.key")]
        expect(not any(it.endswith(".key") for it in others), f"a pod has only its own key: {others}")
    links = leader.execute(["taranis", "keys", "links"]).stdout
    expect(len(set(re.findall(r"node-\d+", links))) >= len(nodes) - 1, f"links are up: {links}")


def exercise(nodes):
    client = client_of(nodes)
    for node in nodes:
        node.start()
    for node in nodes:
        until("a member misses the others' names", node.misses_names)
    wrong = wrong_probes(nodes, are_ready=False)
    for node in filter(lambda it: it.spec.probes, nodes):
        expect(node.probe("liveness", node.address6) == 200, "probes are answered over IPv6")
    publish(nodes, client)
    leader = await_leader(nodes)
    wrong += wrong_probes(nodes, are_ready=True)
    serves(client, nodes, 1)
    print("  The members have found each other by late names, and serve a client.")
    expect_encryption(nodes, leader)

    others = [it for it in nodes if it is not leader]
    leader.stop()
    publish(others, client)
    await_leader(others)
    logs = "".join(it.log.read_text() for it in nodes)
    expect("leadership handed over" in logs, "the leader transfers the leadership")
    serves(client, nodes, 2)
    print("  The leader has transferred the leadership on SIGTERM, and the others serve.")

    leader.start()
    publish(nodes, client)
    await_leader(nodes)
    wrong += wrong_probes(nodes, are_ready=True)
    serves(leader, nodes, 3)
    print("  It has joined again with a new address, and serves a client in its container.")
    for node in nodes:
        node.stop()
    return wrong


def exercise_production(nodes):
    """Also checks that the chart's profile is that of `init-config --production`."""

    def settings(flags, env):
        command = [BINARY, "node", "--print-config", *flags]
        text = subprocess.run(command, env=env, capture_output=True, text=True, check=True).stdout
        return {line for line in text.splitlines() if not line.startswith("#")}

    differing = settings([], nodes[0].spec.env) ^ settings(["--config", WORK / "profile/node-0"], {})
    keys = {line.split(" = ")[0] for line in differing}
    # Pods have other paths and addresses and a smaller volume.
    expected = set("dir key trusted users members metrics_endpoint snapshot_log_length".split())
    expect(keys == expected, f"the two profiles agree, but {keys ^ expected} do not")
    return exercise(nodes)


def upgrade_and_scale(nodes):
    """Takes the released chart's pods to this chart and to encryption, then to five members, and back to three."""
    client = client_of(nodes)
    for node in nodes:
        # This binary stands for the released one, which runs the example unasked, and for its init container.
        node.spec.env |= {"TARANIS_CLUSTER_SERVICE": "auction", "TARANIS_MEMBERSHIP_FOUNDER": "0"}
        node.start()
    publish(nodes, client)
    await_ready(nodes)
    serves(client, nodes, 1)
    for number, mode in (2, "prefer"), (3, "require"):
        for node, spec in zip(nodes, chart_specs(f"{mode}.yaml")):
            node.stop()
            node.spec = spec
            node.start()
            publish(nodes, client)
            await_ready(nodes)
        client = client_of(nodes)
        publish(nodes, client)
        serves(client, nodes, number)
    expect_encryption(nodes, await_leader(nodes))
    print("  The pods were replaced one at a time, twice. They have kept their data, and encrypt.")

    added = [Container(spec) for spec in list(chart_specs("grown.yaml"))[3:]]
    nodes += added
    for node in added:
        node.start()
    publish(nodes, client)
    members = [f"{number},{nodes[number].spec.hostname}" for number in (3, 4)]
    change(nodes[0], "add", "--voter", *members)
    await_ready(nodes)
    serves(client, nodes, 4)
    change(nodes[0], "remove", "3", "4")
    for node in added:
        expect(node.process.wait(TIMEOUT) == 0, f"{node.spec.name} exits after its removal")
    await_ready(nodes[:3])
    serves(client, nodes[:3], 5)
    print("  The cluster has grown to five members and shrunk to three, with all bids.")
    for node in nodes[:3]:
        node.stop()
    return []


def change(node, *request):
    command = ["taranis", "cluster", *request, "--timeout", "60"]
    # The leader refuses a request until it has written the first roster.
    until(f"`{' '.join(command)}` succeeds", lambda: node.passes(command))


def main():
    os.umask(0o022)
    run("mount -t tmpfs tmpfs /run")
    run("ip link add bridge0 type bridge")
    run(f"ip address add {SUBNET}.1/24 dev bridge0")
    run(f"ip address add {SUBNET6}:1/64 dev bridge0 nodad")
    run("ip link set bridge0 up")
    wrong = []
    for title, specs, test in (
        ("Compose file", compose_specs(), exercise),
        ("Helm chart", chart_specs("chart.yaml"), exercise),
        ("Helm chart for production", chart_specs("production.yaml"), exercise_production),
        ("Released Helm chart", chart_specs("released.yaml"), upgrade_and_scale),
    ):
        print(f"{title}:", flush=True)
        nodes = [Container(spec) for spec in specs]
        try:
            wrong += test(nodes)
        except Exception:
            for node in filter(lambda it: it.log.exists(), nodes):
                print(f"--- {node.spec.name}\n{node.log.read_text()[-3000:]}")
            raise
    sys.exit("\n".join(sorted(set(wrong))) or 0)


main()
