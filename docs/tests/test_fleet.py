"""Runs the tokens, the settings, and the pipeline of deploy/fleet, and the recipe for signatures.

Most agents here have no service. tests/systemd runs the same example with the units.
"""

import fcntl
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from cluster import GOSSIPERD, free_address, http, wait_until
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
            "TMPDIR": str(self.folder),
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
            changes = {"health": "true", "health_every": "100ms", "soak": "300ms", **changes}
        settings |= {f"GOSSIPERD_{key.upper()}": value for key, value in changes.items()}
        script = f"mkdir {name}; exec gossiperd sync {topic} {name} --name {name}"
        process = self.start(script, settings | self.environment("AGENTS"))
        wait_until(lambda: f'"name":"{name}"' in self.run(f"gossiperd rollout {topic} --json"))
        return process

    def commit(self, text, path="conf.d/site.conf"):
        self.run(f"""
            git init -q -b main origin; cd origin; mkdir -p conf.d; printf '{text}' >'{path}'
            git add .; git -c user.name=a -c user.email=a@example.com commit -qm '{text}'
        """)

    def job(self, flags: str = "", code: int = 0) -> str:
        """Runs the pipeline as GitHub Actions does, in a fresh clone without the history."""
        clone = 'rm -rf job; git clone -q --depth 1 "file://$PWD/origin" job; cd job'
        return self.run(f"{clone}; exec {EXAMPLE}/deploy {flags} 2>&1", "THE-PIPELINE", code)

    def refused_job(self, flags: str = "") -> str:
        before = self.run("gossiperd export nginx")
        output = self.job(flags, code=1)
        assert "nothing was uploaded" in output and self.run("gossiperd export nginx") == before
        return output

    def interrupted_job(self, command: str, script: str, code: int) -> str:
        """Runs a script when the job is about to run this command of gossiperd."""
        wrapper = self.folder / "gossiperd"
        wrapper.write_text(f"""#!/bin/sh
            case "$*" in "{command} "*) rm {wrapper}; {script} ;; esac
            exec {GOSSIPERD} "$@"
        """)
        wrapper.chmod(0o755)
        return self.job(code=code)

    def web_server(self, name: str, **settings: str) -> str:
        """Starts nginx and its agent, and returns the site's URL."""
        home, address = self.folder / f"{name}.nginx", free_address()
        home.mkdir()
        kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        (home / "nginx.conf").write_text(f"""
            daemon off; pid pid; error_log log; events {{}}
            http {{
                access_log off; {" ".join(f"{kind}_temp_path temp;" for kind in kinds)}
                server {{
                    listen {address};
                    location = / {{ return 200; }}
                    include {self.folder}/{name}/*.conf;
                }}
            }}
        """)
        program, nginx = shutil.which("nginx") or "/usr/sbin/nginx", home / "nginx"
        nginx.write_text(f'#!/bin/sh\nexec {program} -p {home} -c nginx.conf -e log "$@"')
        nginx.chmod(0o755)
        server = self.cluster.enter_context(subprocess.Popen([nginx]))
        self.cluster.callback(server.terminate)
        wait_until((home / "pid").exists)
        paths = f"PATH={home}:$PATH NGINX_PID_FILE={home}/pid NGINX_ERROR_LOG={home}/log"
        settings |= {"check": f"{nginx} -t", "reload": f"{paths} {ROOT}/deploy/reload-nginx"}
        health = f"curl -fsS --retry 2 --retry-all-errors {address}"
        self.agent("nginx", name, health=health, **settings)
        return f"http://{address}"

    def wait_for_states(self, **states: str) -> None:
        def present() -> dict[str, str]:
            stages = json.loads(self.run("gossiperd rollout nginx --json"))["stages"]
            return {it["name"]: it["state"] for stage in stages for it in stage["machines"]}

        wait_until(lambda: states.items() <= present().items())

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
    fleet.run(f"{deploy} --overwrite", "THE-PIPELINE", code=1)
    assert fleet.site("web2") == "first"
    fleet.run(f"{deploy} --repeat", "THE-PIPELINE")
    assert fleet.site("web2") == "second"


def test_nginx_stays_rid_of_a_harmful_deploy_that_two_good_ones_have_followed(fleet: Fleet) -> None:
    urls = [
        fleet.web_server("web1", stage="canary"),
        fleet.web_server("web2", stage="fleet", after="canary"),
    ]

    def commit(page: str, text: str) -> None:
        fleet.commit(f"location /{page} {{ return 200 {text}; }}\\n", f"conf.d/{page}.conf")

    def served(page: str) -> set[str]:
        return {http.get(f"{url}/{page}", headers={"Connection": "close"}).text for url in urls}

    for page, text in [("shop", "good"), ("shop", "harmful"), ("blog", "new"), ("help", "new")]:
        commit(page, text)
        assert "location" not in fleet.job()
    go_back = f"{EXAMPLE}/upload-commit HEAD~3"
    assert "harmful" in fleet.run(f"cd origin; echo n | {go_back}", code=1)
    assert served("shop") == {"harmful"}
    fleet.run("git clone -q -c core.autocrlf=true origin laptop")
    assert "gossiperd override nginx" in fleet.run(f"cd laptop/conf.d; echo y | {go_back}")
    assert served("shop") == {"good"}
    assert "override" not in fleet.run("gossiperd keys nginx")

    fleet.commit("typo", "README.md")
    log = fleet.refused_job()
    assert "would change these files:\n  blog.conf\n  help.conf\n  shop.conf\n" in log
    assert "location" not in log
    commit("blog", "newer")
    fleet.refused_job()
    fleet.refused_job("--repeat")
    assert served("shop") == {"good"}

    fleet.run("cd origin; git restore --source HEAD~5 conf.d")
    fleet.commit("restored", "README.md")
    fleet.job()
    commit("blog", "newest")
    fleet.job()
    assert (served("shop"), served("blog")) == ({"good"}, {"newest"})


def test_a_job_overwrites_a_persons_files_only_on_request(fleet: Fleet) -> None:
    fleet.agent("nginx", "web", stage="canary")
    fleet.run("gossiperd set nginx site.conf manual")
    fleet.commit("first")
    assert "No job has left a record" in fleet.refused_job()
    fleet.commit("manual")
    fleet.job()
    fleet.run("gossiperd override nginx")
    fleet.commit("odd", 'conf.d/-a  "b" \\é.conf')
    fleet.job()
    for change in ["set nginx site.conf hotfix", "set nginx new.conf 1", "remove nginx site.conf"]:
        fleet.run(f"gossiperd {change}")
        assert f"of nginx:\n  {change.split()[2]}\nThe commit" in fleet.refused_job()
        fleet.job("--overwrite")
        assert fleet.site("web") == "manual"

    fleet.run("gossiperd set nginx /etc/site.conf mistyped")
    output = fleet.refused_job()
    assert "/etc/site.conf" in output and "--overwrite" in output
    fleet.job("--overwrite")
    assert "/etc" not in fleet.run("gossiperd keys nginx")


def test_the_next_job_finishes_for_a_dead_one_unless_a_person_has_gone_back(fleet: Fleet) -> None:
    def die_after(script: str) -> None:
        fleet.interrupted_job("upload nginx", f"{script}; kill -9 $PPID; exit", -signal.SIGKILL)

    fleet.agent("nginx", "web", stage="canary")
    nothing, half, everything = "true", "gossiperd set nginx site.conf 1", 'gossiperd "$@"'
    for number, written in enumerate([nothing, half, everything]):
        fleet.commit(number)
        fleet.commit(number, "conf.d/other.conf")
        die_after(written)
    fleet.commit("good")
    fleet.job()
    assert fleet.site("web") == "good"

    # After each rollback, the topic has the same files as if the job had died before its upload.
    for path in ["conf.d/site.conf", "conf.d/added.conf"]:
        fleet.commit("harmful", path)
        die_after(everything)
        fleet.run("gossiperd rollback nginx --yes --wait-applied")
        fleet.refused_job()
        fleet.job("--overwrite")


def test_a_job_refuses_a_link(fleet: Fleet) -> None:
    fleet.run("mkdir -p origin/conf.d; ln -s site.conf origin/conf.d/link.conf")
    fleet.commit("first")
    assert "in place of these links: conf.d/link.conf" in fleet.refused_job()


def test_a_job_notices_a_hotfix_while_it_prepares_its_record(fleet: Fleet) -> None:
    fleet.commit("first")
    hotfix = "gossiperd set nginx site.conf hotfix >/dev/null"
    assert "someone has just changed" in fleet.interrupted_job("history", hotfix, code=1)
    fleet.refused_job()


def test_a_job_does_not_believe_an_isolated_node(fleet: Fleet) -> None:
    fleet.commit("first")
    assert "has no agent" in fleet.job(code=1)
    other = fleet.cluster.node(f"--join={fleet.node.address}")
    wait_until(lambda: "connected" in fleet.run("gossiperd members"))
    other.process.terminate()
    wait_until(lambda: "isolated" in fleet.run("gossiperd keys nginx 2>&1"))
    fleet.commit("second")
    assert "needs a current node" in fleet.refused_job()


def test_a_death_during_an_outage_leaves_no_blame_on_proven_files(fleet: Fleet) -> None:
    settings = {"stage": "canary", "health": "test ! -e outage", "dead_after": "5s"}
    victim, *_ = [fleet.agent("nginx", name, **settings) for name in "abc"]
    fleet.commit("first")
    fleet.job()
    fleet.run("touch outage")
    fleet.wait_for_states(a="failed", b="failed", c="failed")
    victim.kill()
    fleet.wait_for_states(a="dead")
    fleet.run("rm outage")
    fleet.wait_for_states(a="gone", b="applied", c="applied")
    output = fleet.job()
    assert "gone" in output and "failed" not in output
    token = {"Authorization": "Bearer SECRET-OF-THE-OPERATOR"}
    assert 'state="gone"} 1' in http.get(f"{fleet.node.url}/metrics", headers=token).text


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
        fleet.run(f"{deploy} --overwrite", "THE-PIPELINE")
    fleet.run("gossiperd rollback nginx --yes --wait-applied")
    assert fleet.site("web") == "older"
    fleet.run(f"cp {EXAMPLE}/upload-commit .; cd origin; echo y | ../upload-commit HEAD")
    assert fleet.site("web") == "newer"
