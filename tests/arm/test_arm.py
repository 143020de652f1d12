"""The daemon's packages for ARM run under qemu-user, beside x86 nodes. .ci/arm runs this."""

import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

PACKAGES = Path(os.environ["PACKAGES"])
X86 = [os.environ["GOSSIPERD"]]
# The sizes reach from part of a packet to many packets, and through each path of the checksums.
MESSAGES = [f"{number} grün {'x' * number**2}" for number in range(200)]
VALUE = bytes(range(256)) * 100


def package(pattern):
    [path] = PACKAGES.glob(pattern)
    return path


def shell(script, **options):
    return subprocess.check_output(["bash", "-euxc", script], text=True, **options)


def wait_until(condition):
    """If the condition never holds, the timeout of pytest ends the wait."""
    while not condition():
        time.sleep(0.2)


class Node:
    """A daemon, whose own program is also its client."""

    def __init__(self, program, name, *flags):
        self.program, self.name = program, name
        flags += (f"--name={name}", f"--data={name}", "--secret-file=cluster.key")
        flags += ("--listen=127.0.0.1:0", "--http=127.0.0.1:0")
        self.process = subprocess.Popen([*program, "serve", *flags], stdout=subprocess.PIPE)
        greeting = self.process.stdout.readline().decode()
        self.address, self.http = re.findall(r"127\.0\.0\.1:\d+", greeting)
        wait_until(lambda: self.run("members", check=False))

    def run(self, *arguments, stdin=b"", check=True):
        command = [*self.program, *arguments, f"--url=http://{self.http}", "--timeout=5m"]
        return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=check).stdout

    def connected(self):
        members = map(json.loads, self.run("members", "--json").splitlines())
        return {member["name"] for member in members if member["connected"]} - {self.name}

    def write(self, topic):
        self.run("set", f"{topic}-keys", "removed", "soon")
        self.run("remove", f"{topic}-keys", "removed")
        self.run("set", f"{topic}-keys", "bytes", stdin=VALUE)
        self.run("publish", topic, stdin="".join(f"{line}\n" for line in MESSAGES).encode())

    def has(self, topic):
        """Whether the node has exactly what `write` has written."""
        keys = self.run("keys", f"{topic}-keys", "--json").splitlines()
        return (
            self.run("subscribe", topic, "--history").decode().splitlines() == MESSAGES
            and [json.loads(line)["key"] for line in keys] == ["bytes"]
            and self.run("get", f"{topic}-keys", "bytes") == VALUE
        )

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.communicate()
        assert self.process.returncode == (0 if how == signal.SIGTERM else -how)


@pytest.fixture(scope="session")
def unpacked(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    shell(
        f"""
        mkdir archive oci
        tar -xf {package("*-aarch64-linux.tar.gz")} --strip-components 1 -C archive
        dpkg-deb --extract {package("*_arm64.deb")} deb
        tar -xf {package("*-aarch64.oci.tar")} -C oci
        umoci unpack --image oci:$(umoci ls --layout oci) image
        """,
        cwd=folder,
    )
    return folder


@pytest.fixture(scope="session")
def qemu(unpacked):
    """All programs get the image's C library, so the machine needs none for ARM."""
    return ["qemu-aarch64", "-L", f"{unpacked}/image/rootfs"]


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run([*X86, "secret", "cluster.key"], check=True)
    nodes = []

    def start(*arguments):
        nodes.append(Node(*arguments))
        return nodes[-1]

    yield start
    for node in nodes:
        node.process.kill()
        node.process.wait()


@pytest.mark.parametrize("folder", ["archive", "deb/usr", "image/rootfs/usr/local"])
def test_an_arm_node_joins_x86_nodes_and_exchanges_messages_and_keys(folder, unpacked, qemu, start):
    a = start(X86, "a")
    b = start(X86, "b", f"--join={a.address}")
    a.write("before")
    arm = start([*qemu, unpacked / folder / "bin/gossiperd"], "arm", f"--join={a.address}")
    wait_until(lambda: arm.connected() == {"a", "b"} and b.connected() == {"a", "arm"})
    b.write("from-x86")
    arm.write("from-arm")
    wait_until(lambda: arm.has("before") and arm.has("from-x86"))
    wait_until(lambda: a.has("from-arm") and b.has("from-arm"))
    arm.stop()


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
@pytest.mark.parametrize("order", [("x86", "arm"), ("arm", "x86")], ids="-then-".join)
def test_a_data_folder_moves_to_the_other_processor_and_back(order, how, unpacked, qemu, start):
    programs = {"x86": X86, "arm": [*qemu, unpacked / "archive/bin/gossiperd"]}
    topics = []
    for turn, cpu in enumerate([*order, order[0]]):
        node = start(programs[cpu], "alone")
        topics.append(f"turn-{turn}")
        node.write(topics[-1])
        assert [topic for topic in topics if not node.has(topic)] == []
        node.stop(how)


def test_the_debian_package_installs_and_runs_as_its_user(tmp_path, qemu):
    assert shell(f"dpkg-deb --field {package('*.deb')} Architecture") == "arm64\n"
    inside = """
        dpkg --force-architecture --force-depends --install /gossiper.deb
        install -d -o gossiper -m 700 /var/lib/gossiper
        gossiperd="qemu-aarch64 -L /arm /usr/bin/gossiperd"
        $gossiperd secret /etc/gossiper/cluster.key
        chgrp gossiper /etc/gossiper/cluster.key; chmod 640 /etc/gossiper/cluster.key
        export $(sed -n 's/^Environment=//p' /lib/systemd/system/gossiperd.service)
        setpriv --reuid gossiper --regid gossiper --clear-groups \\
          $gossiperd serve --name a --listen 127.0.0.1:7000 &
        until $gossiperd set flags switch on; do kill -0 $!; sleep 0.2; done
        test "$($gossiperd get flags switch)" = on
        kill $!; wait $!
        dpkg --purge gossiper:arm64
        test ! -e /usr/bin/gossiperd
    """
    outside = f"""
        mount -t tmpfs scratch .; cd "$PWD"; mkdir upper work root
        mount -t overlay root -o lowerdir=/,upperdir=upper,workdir=work root
        mount --bind /proc root/proc; mount --rbind /dev root/dev; mount -t tmpfs run root/run
        rm -rf root/etc/gossiper root/var/lib/gossiper
        cp {package("*.deb")} root/gossiper.deb; cp -a {qemu[-1]} root/arm
        PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot root bash -euxc "$0"
    """
    command = ["unshare", "--mount", "bash", "-euxc", outside, inside]
    subprocess.run(command, cwd=tmp_path, check=True)


def test_the_image_loads_as_an_image_for_arm_and_has_a_shell(tmp_path, qemu):
    image = package("*.oci.tar")
    name = f"localhost/gossiperd:{image.name.split('-')[1]}"
    script = f"""
        mount -t tmpfs run /run; mount -t tmpfs lib /var/lib; mount -t tmpfs locks /dev/shm
        podman() {{ command podman --root "$PWD/store" --storage-driver vfs "$@"; }}
        podman load --input {image} >&2
        podman image inspect {name}
    """
    command = ["unshare", "--mount", "bash", "-euxc", script]
    [loaded] = json.loads(subprocess.check_output(command, cwd=tmp_path))
    assert (loaded["Os"], loaded["Architecture"]) == ("linux", "arm64")
    assert (
        subprocess.check_output([*qemu, f"{qemu[-1]}/bin/sh", "-c", "echo $((6 * 7))"]) == b"42\n"
    )
