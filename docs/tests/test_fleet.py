"""Runs the tokens, the settings, and the pipeline of deploy/fleet, and the recipe for signatures.

The agents here have no service. tests/systemd runs the same example with nginx and the units.
"""

import fcntl
import json
import os
import subprocess
from pathlib import Path

import pytest
from cluster import GOSSIPERD, wait_until
from pages import ROOT, blocks

EXAMPLE = ROOT / "deploy/fleet"
# These tests run dozens of commands. The limit only ends a test that hangs.
pytestmark = pytest.mark.timeout(600)


class Fleet:
    def __init__(self, cluster):
        self.cluster, self.folder = cluster, cluster.folder
        self.node = cluster.node(f"--token-file={EXAMPLE}/tokens")
        for role in ["AGENTS", "THE-PIPELINE", "THE-OPERATOR"]:
            (self.folder / role).write_text(f"SECRET-OF-{role}")

    def environment(self, role):
        return os.environ | {
            "PATH": f"{self.folder}:{Path(GOSSIPERD).parent}:{os.environ['PATH']}",
            "GOSSIPERD_URL": self.node.url,
            "GOSSIPERD_TOKEN_FILE": str(self.folder / role),
        }

    def start(self, script, environment):
        command = ["sh", "-ec", script]
        process = subprocess.Popen(
            command, cwd=self.folder, env=environment, stdout=subprocess.PIPE, text=True
        )
        self.cluster.enter_context(process)
        self.cluster.callback(process.kill)
        return process

    def run(self, script, role="THE-OPERATOR", code=0):
        process = self.start(script, self.environment(role))
        output = process.communicate()[0]
        assert process.returncode == code, output
        return output

    def agent(self, topic, name, **changes):
        text = (EXAMPLE / f"sync-{topic}").read_text() + (EXAMPLE / "sync-common").read_text()
        settings = dict(it.split("=", 1) for it in text.splitlines() if not it.startswith("#"))
        del settings["GOSSIPERD_CA_FILE"]
        changes = {"check": f"! grep -rs typo {name}/*", "reload": "true", **changes}
        changes["check_retries"] = "0"
        if topic == "nginx":
            changes |= {"health": "true", "health_every": "100ms", "soak": "300ms"}
        settings |= {f"GOSSIPERD_{key.upper()}": value for key, value in changes.items()}
        script = f"mkdir {name}; exec gossiperd sync {topic} {name} --name {name}"
        process = self.start(script, settings | self.environment("AGENTS"))
        wait_until(lambda: f'"name":"{name}"' in self.run(f"gossiperd rollout {topic} --json"))
        return process

    def commit(self, text):
        self.run(f"""
            git init -q -b main origin; cd origin; mkdir -p conf.d; printf {text} >conf.d/site.conf
            git add .; git -c user.name=a -c user.email=a@example.com commit -qm {text}
        """)

    def site(self, name):
        return (self.folder / name / "site.conf").read_text()


@pytest.fixture
def fleet(cluster):
    return Fleet(cluster)


def test_the_pipeline_deploys_the_newest_commit_and_the_operator_may_run_each_cure(fleet):
    canary = fleet.agent("nginx", "web1", stage="canary")
    fleet.agent("nginx", "web2", stage="fleet", after="canary")
    fleet.commit("first")
    fleet.run("git clone -q origin job")
    deploy = f"cd job; exec {EXAMPLE}/deploy"
    with open(fleet.folder / "job/.git/deploy.lock", "w") as running_deploy:
        fcntl.flock(running_deploy, fcntl.LOCK_EX)
        job = fleet.start(deploy, fleet.environment("THE-PIPELINE"))
        with pytest.raises(subprocess.TimeoutExpired):
            job.wait(1)
        fleet.commit("second")
    assert job.wait() == 0
    assert fleet.site("web2") == "second"
    assert "first" not in fleet.run("gossiperd history nginx site.conf")

    fleet.commit("typo")
    assert "gossiperd rollback nginx" in fleet.run(deploy, "THE-PIPELINE", code=1)
    assert (fleet.run("gossiperd get nginx site.conf"), fleet.site("web2")) == ("typo", "second")
    rollback, repeat = json.loads(fleet.run("gossiperd rollout nginx --json"))["remedies"]
    fleet.run(repeat["command"])
    fleet.run(rollback["command"] + " --yes --wait-applied")
    canary.kill()
    fleet.run("gossiperd remove nginx.applied web1; gossiperd republish nginx")
    fleet.run("gossiperd set nginx site.conf hotfix; gossiperd override nginx --wait-applied")
    assert fleet.site("web2") == "hotfix"


def test_only_a_manual_run_repeats_a_held_change(fleet: Fleet) -> None:
    fleet.agent("nginx", "web1", stage="canary", check="test ! -e outage")
    fleet.agent("nginx", "web2", stage="fleet", after="canary")
    fleet.commit("first")
    fleet.run("git clone -q origin job")
    deploy = f"cd job; exec {EXAMPLE}/deploy"
    fleet.run(deploy, "THE-PIPELINE")
    fleet.commit("second")
    fleet.run(f"touch outage; {deploy}", "THE-PIPELINE", code=1)
    assert "deploy --repeat" in fleet.run(f"rm outage; {deploy}", "THE-PIPELINE", code=1)
    assert fleet.site("web2") == "first"
    fleet.run(f"{deploy} --repeat", "THE-PIPELINE")
    assert fleet.site("web2") == "second"


def test_an_expired_certificate_is_refused_unless_it_is_stored_already(fleet: Fleet) -> None:
    def issue(name: str, days: int) -> None:
        fleet.run(f"""
            mkdir -p pairs; cd pairs; openssl genpkey -algorithm ed25519 -out {name}.key
            openssl req -new -key {name}.key -subj /CN={name} |
                openssl x509 -req -key {name}.key -days {days} -out {name}.crt
        """)

    upload = f"{EXAMPLE}/upload-certificates pairs 2>&1"
    issue("shop", 30)
    fleet.run(upload)
    stored = fleet.run("gossiperd export certificates")
    for name in ["shop", "forgotten"]:
        issue(name, -1)
        assert f"nothing was uploaded: {name}.crt has expired" in fleet.run(upload, code=1)
    assert fleet.run("gossiperd export certificates") == stored

    issue("shop", 60)
    fleet.run("gossiperd set certificates forgotten.crt <pairs/forgotten.crt")
    assert "warning: forgotten.crt has expired" in fleet.run(upload)
    fleet.run("gossiperd get certificates shop.crt | cmp - pairs/shop.crt")
    fleet.run(f"{EXAMPLE}/check-certificates pairs")

    fleet.run("cat pairs/forgotten.crt >>pairs/shop.crt")
    assert "certificate 2 in the chain of shop.crt has expired" in fleet.run(upload)
    fleet.run("openssl x509 -in pairs/shop.crt -outform DER -out pairs/binary.crt")
    assert "binary.crt isn't a certificate in PEM format" in fleet.run(upload, code=1)


def test_only_root_and_the_operator_can_read_a_private_key(fleet):
    fleet.agent("certificates", "web")
    fleet.run("gossiperd set certificates site.key secret --wait-applied")
    assert (fleet.folder / "web/site.key").stat().st_mode & 0o777 == 0o600
    fleet.run("gossiperd get certificates site.key", "THE-PIPELINE", code=3)
    fleet.run("gossiperd set certificates site.key other", "AGENTS", code=1)


def test_agents_take_only_signed_revisions(fleet):
    manifest, create_key, sign, check = blocks("recipes/fleet.md", "sh")
    (fleet.folder / "manifest").write_text(manifest)
    fleet.run(f"chmod +x manifest; git init -q job; {create_key}")
    check = check.replace("/etc/nginx/conf.d", "web").replace("/etc/gossiper/", "")
    fleet.agent("nginx", "web", stage="canary", check=check.replace("&& nginx -t", ""))
    script = (EXAMPLE / "deploy").read_text().splitlines(keepends=True)
    [tar] = [at for at, line in enumerate(script) if line.startswith("tar ")]
    script.insert(tar + 1, sign.replace("/etc/gossiper/", "../"))
    (fleet.folder / "deploy").write_text("".join(script))
    fleet.run("git -C job remote add origin ../origin")
    deploy = "cd job; sh ../deploy"
    for text in ["older", "newer"]:
        fleet.commit(text)
        fleet.run(deploy, "THE-PIPELINE")
    for change in ["set nginx site.conf forged", "set nginx more.conf 1", "remove nginx site.conf"]:
        assert "failed: check" in fleet.run(f"gossiperd {change} --wait-applied", code=1)
        assert fleet.site("web") == "newer"
        fleet.run(deploy, "THE-PIPELINE")
    fleet.run("gossiperd rollback nginx --yes --wait-applied")
    assert fleet.site("web") == "older"
