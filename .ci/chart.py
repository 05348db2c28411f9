"""Runs Helm and the restart script against a control plane. `.ci/chart` starts this.

This script stands in for the kubelet: it only reports whether each pod is ready.
"""

import json
import os
import secrets
import subprocess
import sys
import time
from pathlib import Path

CHART = "cluster/deploy/helm/taranis"
RELEASED, WORK = Path(sys.argv[1], CHART), Path(sys.argv[2])
TIMEOUT = 120
# The pods that are not ready.
down = set()


def run(command, check=True):
    done = subprocess.run(command.split(), capture_output=True, text=True)
    expect(not check or done.returncode == 0, f"`{command}` succeeds: {done.stderr}")
    return done


def expect(holds, what):
    if not holds:
        raise AssertionError(f"Expected that {what}.")


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        expect(time.monotonic() < deadline, f"{what} within {TIMEOUT} s")
        time.sleep(0.2)


def start(command):
    with (WORK / f"{Path(command.split()[0]).name}.log").open("w") as log:
        return subprocess.Popen(command.split(), stdout=log, stderr=log)


def start_control_plane():
    token = secrets.token_hex()
    os.environ["KUBECONFIG"] = config = str(WORK / "config")
    (WORK / "tokens").write_text(f"{token},admin,admin,system:masters\n")
    run("ip link set lo up")
    run(f"openssl genrsa -out {WORK}/key")
    start(f"etcd --data-dir {WORK}/etcd --unsafe-no-fsync")
    start(
        f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir={WORK}
        --bind-address=127.0.0.1 --advertise-address=192.0.2.1 --endpoint-reconciler-type=none
        --token-auth-file={WORK}/tokens --service-account-issuer=test
        --service-account-key-file={WORK}/key --service-account-signing-key-file={WORK}/key
        --disable-admission-plugins=ServiceAccount"""
    )
    until("there is a certificate", (WORK / "apiserver.crt").exists)
    server = f"--server=https://127.0.0.1:6443 --certificate-authority={WORK}/apiserver.crt"
    run(f"kubectl config set-cluster test {server}")
    run(f"kubectl config set-credentials admin --token={token}")
    run("kubectl config set-context test --cluster=test --user=admin")
    run("kubectl config use-context test")
    until("the API is ready", lambda: run("kubectl get --raw /readyz", False).returncode == 0)
    start(
        f"""kube-controller-manager --kubeconfig={config} --leader-elect=false --secure-port=0
        --controllers=statefulset,disruption"""
    )


def pods(release):
    """Reports the readiness of a release's pods, and returns them by name."""
    listed = run(f"kubectl get pods --selector app.kubernetes.io/instance={release} -o json")
    found = {it["metadata"]["name"]: it for it in json.loads(listed.stdout)["items"]}
    for name, pod in found.items():
        ready = {"type": "Ready", "status": str(name not in down)}
        if not any(ready.items() <= it.items() for it in pod["status"].get("conditions", [])):
            status = {"status": {"phase": "Running", "conditions": [ready]}}
            patch = json.dumps(status, separators=(",", ":"))
            run(f"kubectl patch pod {name} --subresource=status --type=merge -p {patch}", False)
    return found


def uids(release):
    return {name: pod["metadata"]["uid"] for name, pod in pods(release).items()}


def settle(release, count):
    until(f"{release} has {count} pods", lambda: len(pods(release)) == count)


def template(release):
    found = run(f"kubectl get statefulset {release} -o json").stdout
    return json.loads(found)["spec"]["template"]["spec"]


def variables(release):
    return {it["name"]: it.get("value") for it in template(release)["containers"][0]["env"]}


def is_refused(release, flags, reason):
    done = run(f"helm upgrade {release} {CHART} {flags}", False)
    expect(done.returncode != 0 and reason in done.stderr, f"{flags} is refused: {done.stderr}")


def restart(release, flags=""):
    script = start(f"cluster/deploy/helm/restart default {release} {flags}")
    return script, (WORK / "restart.log").read_text


def finish(release, script):
    until("the restart ends", lambda: pods(release) and script.poll() is not None)
    expect(script.returncode == 0, "the restart succeeds")


def keys(release: str) -> dict[str, str]:
    return json.loads(run(f"kubectl get secret {release}-generated-keys -o json").stdout)["data"]


def upgrade_released(release: str) -> None:
    run(f"helm install {release} {RELEASED} --set encryption.mode=off")
    settle(release, 3)
    for flags in "--reset-values", "--set production=true", "--set encryption.secretName=keys":
        is_refused(release, flags, "runs without encryption")
    before = uids(release)
    down.add(f"{release}-0")
    pods(release)
    notes = run(f"helm upgrade {release} {CHART} --reuse-values --set encryption.mode=prefer").stdout
    expect("encryption.mode=require" in notes, f"it names the next step: {notes}")
    first_keys = keys(release)

    script, log = restart(release)
    until("the script waits", lambda: pods(release) and f"Waiting for {release}-0" in log())
    until("the pod is back", lambda: len(pods(release)) == 3)
    kept = {name for name, uid in uids(release).items() if before[name] == uid}
    expect(kept == before.keys() - down, f"only the pod that is down is replaced: {kept}")
    is_refused(release, "--reuse-values --set encryption.mode=require", "runs without encryption")
    down.clear()
    finish(release, script)
    expect(not uids(release).items() & before.items(), "all pods are replaced")
    run(f"helm upgrade {release} {CHART} --reuse-values --set encryption.mode=require")
    expect(keys(release) == first_keys, "the keys stay")
    print(f"{release}: the released chart is upgraded, and no healthy pod goes while one is down.")


def upgrade_released_without_encryption(release: str) -> None:
    """The release has static members, and has kept its whole log."""
    run(f"helm install {release} {RELEASED} --set encryption.mode=off,env.TARANIS_MEMBERSHIP_MODE=static")
    run(f"kubectl set env statefulset/{release} TARANIS_CLUSTER_SNAPSHOTS_KEPT-")
    settle(release, 3)
    is_refused(release, "--set encryption.mode=off,members=5", "has static members")
    run(f"helm upgrade {release} {CHART} --set encryption.mode=off")
    found = variables(release)
    expect(found["TARANIS_ENCRYPTION"] == "off" and "TARANIS_ENCRYPTION_KEY" not in found, "it is off")
    expect("TARANIS_CLUSTER_SNAPSHOTS_KEPT" not in found, "the log stays")
    print(f"{release}: the released chart is upgraded, and stays unencrypted if it is told to.")


def upgrade_released_production(release: str) -> None:
    run(f"helm install {release} {RELEASED} --set production=true,encryption.secretName=keys")
    settle(release, 3)
    is_refused(release, "--reset-values", "has the keys of the Secret keys")
    is_refused(release, "--reuse-values --set env.TARANIS_ENCRYPTION=off", "requires encryption")
    before = variables(release)
    run(f"helm upgrade {release} {CHART} --reuse-values")
    # These take the place of the released binary's default service, and of the init container that founded the cluster.
    added = {"TARANIS_CLUSTER_SERVICE": "auction", "TARANIS_MEMBERSHIP_FOUNDER": "0"}
    expect(variables(release) == before | added, "its settings stay")
    print(f"{release}: the released chart for production is upgraded in one step.")


def scale(release):
    notes = run(f"helm upgrade {release} {CHART} --set members=5").stdout
    expect(f"3600 3,{release}-3." in notes and f" 4,{release}-4." in notes, f"it says how: {notes}")
    settle(release, 5)
    is_refused(release, "--set members=3", "is still a voter")
    down.update({f"{release}-3", f"{release}-4"})
    pods(release)
    is_refused(release, "--set members=3,env.TARANIS_MEMBERSHIP_MODE=static", "without a roster")
    run(f"helm upgrade {release} {CHART} --set members=3")
    settle(release, 3)
    print(f"{release}: it grows, and shrinks only by members that were removed.")


def install(release):
    run(f"helm install {release} {CHART}")
    settle(release, 3)
    first, before = template(release), uids(release)
    first_keys = keys(release)
    expect(variables(release)["TARANIS_ENCRYPTION"] == "require", "a new release encrypts")
    expect(variables(release)["TARANIS_MEMBERSHIP_FOUNDER"] == "0", "a new release founds a cluster")
    expect("TARANIS_CLUSTER_SNAPSHOTS_KEPT" in variables(release), "a new release purges")
    expect("AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT" in variables(release), "it fails over in a second")
    expect("AERON_CLUSTER_EGRESS_CHANNEL" in variables(release), "it bounds a session's memory")
    expect("TARANIS_OUTPUT_RETENTION_PERCENT" in variables(release), "its output fits its volume")
    run(f"helm upgrade {release} {CHART}")
    expect(template(release) == first, "an upgrade with the same values changes nothing")
    is_refused(release, "--set encryption.mode=off", "requires encryption")
    rendered = WORK / "rendered.yaml"
    rendered.write_text(run(f"helm template {release} {CHART} --show-only templates/keys.yaml").stdout)
    expect("immutable" in run(f"kubectl apply -f {rendered}", False).stderr, "new keys are refused")
    expect(keys(release) == first_keys, "the keys stay")
    finish(release, restart(release, "--all")[0])
    expect(not uids(release).items() & before.items(), "all pods are replaced")
    print(f"{release}: it is installed and restarted.")


start_control_plane()
upgrade_released("taranis-old")
scale("taranis-old")
upgrade_released_without_encryption("taranis-plain")
upgrade_released_production("taranis-production")
install("taranis-new")
