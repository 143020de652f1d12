"""Each package is installed in an empty folder, and does its main job. .ci/packages runs this."""

import json
import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

PACKAGES = Path(os.environ["PACKAGES"])
OLD_LINUX = os.environ.get("OLD_LINUX")

# Starts a node with the flags in $FLAGS, sets a key, restarts the node, and reads the key.
KEEP_A_KEY = """
start() {
  $AS gossiperd serve --name a $FLAGS --listen 127.0.0.1:7000 &
  node=$!
  until gossiperd members >/dev/null 2>&1; do kill -0 $node; sleep 0.1; done
}
start; gossiperd set flags switch on; kill $node; wait $node
start; test "$(gossiperd get flags switch)" = on; kill $node; wait $node
"""


def package(pattern):
    [path] = PACKAGES.glob(pattern)
    return path


def shell(script, **variables):
    environment = {**os.environ, **{name: str(value) for name, value in variables.items()}}
    command = ["bash", "-euxc", script]
    return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True)


def isolated(script, **variables):
    """Runs a script with its own mounts and loopback. Its processes end with it."""
    unshare = 'unshare --mount --net --pid --fork --kill-child --mount-proc bash -euxc "$SCRIPT"'
    return shell(unshare, SCRIPT=f"ip link set lo up\n{script}", **variables)


def unpack_image():
    shell(f"mkdir image; tar -xf {package('*.oci.tar')} -C image")
    shell("umoci unpack --image image:$(umoci ls --layout image) bundle")


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="session")
def prefix(tmp_path_factory):
    folder = tmp_path_factory.mktemp("archive")
    shell(f"tar -xf {package('*-linux.tar.gz')} --strip-components 1 -C {folder}")
    return folder


@pytest.fixture(scope="session")
def url(prefix):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    command = [prefix / "bin/gossiperd", "dev", "--nodes=1", f"--http={address}"]
    with subprocess.Popen(command) as node:
        members = [command[0], "members", f"--url=http://{address}"]
        while subprocess.run(members, capture_output=True).returncode:
            assert node.poll() is None
            time.sleep(0.1)
        yield f"http://{address}"
        node.terminate()


def test_the_checksums_cover_all_packages():
    checked = shell(f"cd {PACKAGES}; sha256sum --check --strict SHA256SUMS").stdout
    sites = len(list(PACKAGES.glob("gossiper-site-*")))
    assert len(checked.splitlines()) == len(list(PACKAGES.iterdir())) - 1 == 6 + sites


def test_the_training_of_a_release_build_fits_the_daemon(prefix):
    train = Path(__file__).parents[2] / "packaging/train.py"
    isolated(f"python3 {train} {prefix}/bin/gossiperd --scale 1")


def test_the_archive_has_the_files_for_monitoring(prefix):
    names = {path.name for path in (prefix / "share/doc/gossiper/deploy").iterdir()}
    assert names >= {"prometheus.yml", "alerts.yml", "dashboard.json"}


def test_the_packages_have_the_manual_and_the_files_that_it_names(prefix):
    shell(f"dpkg-deb --extract {package('*.deb')} deb")
    shell(f"pip install --quiet --prefix wheel {package('gossiper_cli-*.whl')}")
    unpack_image()
    for root in [prefix, Path("deb/usr"), Path("wheel"), Path("bundle/rootfs/usr")]:
        manual = root / "share/doc/gossiper"
        text = "".join(page.read_text() for page in manual.rglob("*.md"))
        paths = r"docs/[\w/-]+\.md|deploy/[\w@.-]*\w|plans/[\w-]+\.toml|examples/\w+\.py"
        named = set(re.findall(rf"[ `(](?:\.\./)*({paths})", text))
        assert {"docs/install.md", "deploy/reload-nginx", "plans/faults.toml"} <= named
        # The data folders of earlier releases have a notice that names this page.
        named.add("docs/upgrading.md")
        assert [path for path in named if not (manual / path).exists()] == []
        for page in manual.rglob("*.md"):
            linked = re.findall(r"\]\(([\w./-]+\.md)[#)]", page.read_text())
            assert [path for path in linked if not (page.parent / path).exists()] == [], page


def test_the_manuals_command_unpacks_the_archive_through_a_linked_folder(prefix):
    page = (prefix / "share/doc/gossiper/docs/install.md").read_text()
    [command] = re.findall("`(tar -xf .*?) /usr/local`", page)
    shell("mkdir -p local/man local/share; ln -s ../man local/share/man")
    shell(f"ln -s {package('*-linux.tar.gz')}; {command} local")
    assert Path("local/share/man").is_symlink() and Path("local/man/man1/gossiper.1.gz").exists()


def test_the_reload_script_says_that_nginx_has_not_started(prefix):
    Path("empty").touch()
    for file in ["empty", "missing"]:
        said = shell(f"! {prefix}/share/doc/gossiper/deploy/reload-nginx 2>&1", NGINX_PID_FILE=file)
        assert said.stdout == f"{file} names no process; is nginx running?\n"


def test_a_student_checks_an_example_with_the_wheel_alone(tmp_path):
    shell(
        f"""
        pipx install {package("gossiper_cli-*.whl")}
        PATH=$PIPX_BIN_DIR:{Path(sys.executable).parent}:/usr/bin:/bin
        gossiper examples
        test -f examples/rust/Cargo.toml -a -f examples/rust/src/bin/hybrid.rs
        gossiper check examples/fanout.py --task fanout
        if gossiper check examples/starter.py --task fanout; then exit 1; fi
        """,
        PIPX_HOME=tmp_path / "pipx",
        PIPX_BIN_DIR=tmp_path / "bin",
        PIPX_MAN_DIR=tmp_path / "man",
    )


@pytest.mark.skipif(os.uname().machine != "x86_64", reason="the supervisor needs x86-64")
def test_an_ordinary_user_gets_virtual_time_for_javascript_from_the_wheel():
    shell(
        f"""
        cd "$(mktemp -d)"; trap 'rm -rf "$PWD"' EXIT
        pip install --quiet --target . {package("gossiper_cli-*.whl")}
        cp {Path(__file__).parents[2]}/crates/gossiper/fixture/runtimes/node.mjs .
        chown -R nobody .
        setpriv --reuid nobody --regid nogroup --clear-groups \\
          bin/gossiper test node.mjs --challenge 3b --virtual
        """
    )


def test_the_wheel_passes_the_trial_that_all_systems_share():
    shell(f"python3 {Path(__file__).parents[2]}/.ci/wheel {PACKAGES}")


def test_the_archive_has_stripped_programs_with_completions_and_man_pages(prefix):
    for program in ["gossiper", "gossiperd"]:
        assert ".symtab" not in shell(f"readelf --sections {prefix}/bin/{program}").stdout
        source = f"source {prefix}/share/bash-completion/completions/{program}"
        words = f"COMP_WORDS=({program} se); COMP_CWORD=1; _{program} {program} se {program}"
        assert "serve" in shell(f"set +u; {source}; {words}; echo ${{COMPREPLY[@]}}").stdout
    page = shell(f"zcat {prefix}/share/man/man1/gossiperd-serve.1.gz | groff -man -Tascii -P-cbou")
    assert "--retain-total" in page.stdout
    assert "iroh v" in (prefix / "share/doc/gossiper/THIRD-PARTY-LICENSES").read_text()
    isolated(
        f"gossiperd secret key\n{KEEP_A_KEY}\ngossiper check --samples",
        PATH=f"{prefix}/bin:{os.environ['PATH']}",
        FLAGS="--data data --secret-file key",
        AS="",
    )


@pytest.mark.skipif(not OLD_LINUX, reason="only a release build runs with an old C library")
def test_the_programs_run_with_the_c_library_of_2012(prefix):
    assert package("gossiper_cli-*manylinux_2_17_*.whl")
    isolated(
        f"""
        cp -a {OLD_LINUX} old; mkdir -p old/proc old/dev old/tmp; cp {prefix}/bin/* old
        mount --bind /proc old/proc; mount --rbind /dev old/dev
        chroot old /lib64/libc.so.6 | grep 'version 2.17'
        chroot old /gossiper check --samples
        mkdir bin; printf '#!/bin/sh\\nexec chroot old /gossiperd "$@"' >bin/gossiperd
        chmod +x bin/gossiperd; PATH=$PWD/bin:$PATH
        gossiperd secret /key
        {KEEP_A_KEY}
        """,
        FLAGS="--data /data --secret-file /key",
        AS="",
    )


def test_the_debian_package_runs_as_its_user_and_a_purge_keeps_data_and_secrets():
    inside = f"""
        dpkg --force-depends --install /gossiper.deb
        test "$(stat -c '%a %U %G' /etc/gossiper)" = '750 root gossiper'
        grep -x 'ExecStart=/usr/bin/gossiperd serve' /lib/systemd/system/gossiperd.service
        grep '^ExecStart=/usr/bin/gossiperd sync' /lib/systemd/system/gossiperd-sync@.service
        gossiperd secret /etc/gossiper/cluster.key
        chgrp gossiper /etc/gossiper/cluster.key; chmod 640 /etc/gossiper/cluster.key
        # systemd creates this folder, and sets the unit's variables.
        install -d -o gossiper -m 700 /var/lib/gossiper
        export $(sed -n 's/^Environment=//p' /lib/systemd/system/gossiperd.service)
        {KEEP_A_KEY}
        sha256sum /etc/gossiper/* /var/lib/gossiper/log/* >/sums
        dpkg --purge gossiper
        test ! -e /usr/bin/gossiperd
        sha256sum --check /sums
        dpkg --force-depends --install /gossiper.deb
        start; test "$(gossiperd get flags switch)" = on
    """
    isolated(
        f"""
        mkdir scratch; mount -t tmpfs scratch scratch; cd scratch; mkdir upper work root
        mount -t overlay root -o lowerdir=/,upperdir=upper,workdir=work root
        mount --bind /proc root/proc; mount --rbind /dev root/dev; mount -t tmpfs run root/run
        rm -rf root/etc/gossiper root/var/lib/gossiper
        cp {package("*.deb")} root/gossiper.deb
        PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot root bash -euxc "$INSIDE"
        """,
        INSIDE=inside,
        AS="setpriv --reuid gossiper --regid gossiper --clear-groups",
        FLAGS="",
    )


# `docker-archive` is Podman's reader for the format of `docker load`.
@pytest.mark.parametrize("load", ["load --input ", "pull docker-archive:"])
def test_the_image_loads_under_its_own_name(load):
    image = package("*.oci.tar")
    names = isolated(
        f"""
        mount -t tmpfs run /run; mount -t tmpfs lib /var/lib; mount -t tmpfs locks /dev/shm
        podman() {{ command podman --root "$PWD/store" --storage-driver vfs "$@"; }}
        podman {load}{image} >&2
        podman images --format json
        """
    )
    [loaded] = json.loads(names.stdout)
    assert loaded["Names"] == [f"localhost/gossiperd:{image.name.split('-')[1]}"]


def test_the_image_runs_a_node_in_a_container(tmp_path):
    unpack_image()
    shell("mkdir secrets; bundle/rootfs/usr/local/bin/gossiperd secret >secrets/cluster.key")
    shell("chown 65532 secrets/cluster.key")
    path = Path("bundle/config.json")
    config = json.loads(path.read_text())
    assert config["process"]["args"] == ["gossiperd", "serve"]
    assert config["process"]["user"]["uid"] == 65532
    config["process"]["terminal"] = False
    # An engine would fill the volume from the image's /data. Here, that folder serves as it is.
    config["mounts"] = [it for it in config["mounts"] if it["destination"] != "/data"]
    secrets = {"source": str(tmp_path / "secrets"), "options": ["bind", "ro"]}
    config["mounts"].append({"destination": "/etc/gossiper", "type": "none", **secrets})
    path.write_text(json.dumps(config))
    isolated(
        """
        runc() { command runc --root "$PWD/state" "$@"; }
        start() {
          runc run --bundle bundle $NAME &
          node=$!
          until runc exec $NAME gossiperd members >/dev/null 2>&1; do kill -0 $node; sleep 0.2; done
        }
        start
        runc exec $NAME gossiperd set flags switch on
        runc exec $NAME sh -ec 'kill -HUP 1; sleep 0; test -s /etc/ssl/certs/ca-certificates.crt
          gossiperd backup /data/backup; tar -cf /tmp/backup.tar -C /data backup'
        runc kill $NAME TERM; wait $node
        start
        test "$(runc exec $NAME gossiperd get flags switch)" = on
        runc kill $NAME TERM; wait $node
        """,
        NAME=f"gossiper-test-{os.getpid()}",
    )


def test_the_python_client_sets_and_reads_a_key(url):
    program = f"""
from gossiper.sync import Gossiper
with Gossiper({url!r}) as gossiper:
    gossiper.topic("python").set("switch", "on")
    print(gossiper.topic("python").get("switch"))
"""
    install = f"pip install --quiet --no-compile --target site {package('gossiper-*.whl')}"
    run = 'PYTHONPATH=site python -S -c "$PROGRAM"'
    assert shell(f"{install}; {run}", PROGRAM=program).stdout == "on\n"


def test_the_javascript_client_installs_under_its_scope_and_under_the_old_name(url):
    archive = package("*.tgz")
    manifest = json.loads(shell(f"tar -xOf {archive} package/package.json").stdout)
    assert manifest["name"].startswith("@") and "private" not in manifest
    shell(f"echo '{{}}' >package.json; npm install {archive} gossiper@file:{archive}")
    shell("""node --no-experimental-require-module --eval 'require("gossiper").Gossiper.name'""")
    for name in [manifest["name"], "gossiper"]:
        program = f"""
            import {{ Gossiper }} from "{name}";
            const gossiper = new Gossiper("{url}");
            await gossiper.topic("javascript").set("name", "{name}");
            console.log(await gossiper.topic("javascript").get("name"));
            await gossiper.close();
        """
        output = shell('node --input-type=module --eval "$PROGRAM"', PROGRAM=program).stdout
        assert output == f"{name}\n"


def test_the_site_has_every_file_that_its_page_names():
    if not any(PACKAGES.glob("gossiper-site-*")):
        pytest.skip("packaging/build had PROGRAMS, but no SITE")
    shell(f"tar -xf {package('gossiper-site-*')} --strip-components 1")
    shell(r"grep -ohE '[a-z]+-[0-9a-f]{10}\.[a-z]+' *.html page-*.js >names; xargs ls <names")
    shell("grep -q 'Mozilla Public License' licenses.txt && grep -q '^minisearch ' licenses.txt")
    shell("ls manual/index.html manual/sections-*.json manual/repository/examples/fanout-py.html")
