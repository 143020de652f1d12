"""The present programs open the files that releases have written. .ci/released-files runs this.

record.py has made each archive in this folder, and shows what is in it. An archive never changes.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest
from programs import VIEWS, Programs, address_from, fetch, kill, wait_until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PROGRAMS = Path(os.environ.get("PROGRAMS", ROOT / "target/debug")).resolve()
# Versions don't sort as text, because 0.10 follows 0.9. This list has the oldest release first.
RELEASES = subprocess.check_output(ROOT / ".ci/releases", text=True).split()
FLAGS = {"color": "turn 2"} | {f"größe/{turn}": f"turn {turn}" for turn in range(3)}


def since(version):
    return RELEASES[RELEASES.index(version) :]


@pytest.fixture(params=since("0.5.0"))
def new(request, tmp_path, tmp_path_factory):
    # Decompressing takes far longer than unpacking, so the tests share that step.
    archive = tmp_path_factory.getbasetemp() / f"{request.param.replace('/', '-')}.tar"
    if not archive.exists():
        archive.write_bytes(
            subprocess.check_output(["xz", "-dc", HERE / f"{request.param}.tar.xz"])
        )
    subprocess.run(["tar", "-xf", archive, "-C", tmp_path], check=True)
    with Programs(tmp_path, PROGRAMS, ROOT / "clients") as programs:
        yield programs


def known_part(answer, old):
    """A later release may add fields to an answer. This leaves them out."""
    if isinstance(answer, dict) and isinstance(old, dict):
        return {key: known_part(answer[key], old[key]) for key in old if key in answer}
    if isinstance(answer, list) and isinstance(old, list) and len(answer) == len(old):
        return list(map(known_part, answer, old))
    return answer


def lines(text, prefix=""):
    return [
        json.loads(it.removeprefix(prefix)) for it in text.splitlines() if it.startswith(prefix)
    ]


@pytest.mark.parametrize("data", ["a", "backup"])
def test_a_data_folder_gives_the_same_answers_at_the_same_positions(new, data):
    answers = json.loads(new.read("answers.json"))
    for _ in range(2):
        node = new.node("a", data=data)
        for path, old in answers.items():
            # A new release may encode a position differently. The old positions are in the paths.
            old.pop("next", None)
            assert known_part(new.get(path), old) == old, path
        kill(node)


def test_a_data_folder_takes_new_writes_and_fills_a_new_member(new):
    new.node("a")
    new.command("publish", "orders", "later")
    new.command("set", "flags", "color", "later")

    def orders():
        return {it["id"] for it in new.get("/v1/topics/orders/messages")["messages"]}

    ids = orders()
    assert len(ids) == 13
    new.node("c", f"--join={new.address}")
    wait_until("c has all orders", lambda: orders() == ids)
    values = {it["key"]: it["payload"] for it in lines(new.command("export", "flags"))}
    assert values == FLAGS | {"color": "later"}


def test_exports_are_imported_whole(new):
    new.node("empty")
    for topic in ["flags", "blobs", "leases"]:
        export = new.read(f"{topic}.jsonl")
        new.command("import", topic, stdin=export)
        assert new.command("export", topic) == export


@pytest.mark.parametrize("client", VIEWS)
def test_a_cache_serves_without_a_node_and_follows_its_cluster_later(new, client):
    kill(new.node("a"))
    for writer in VIEWS:
        assert new.view(client, f"{writer}.cache", "at once") == FLAGS
    new.node("a")
    new.command("remove", "flags", "color")
    rest = {key: value for key, value in FLAGS.items() if key != "color"}
    assert new.view(client, f"{client}.cache", "current") == rest


def test_an_agent_still_owns_its_files_and_no_others(new):
    new.node("a")
    new.agent("plain")
    new.command("remove", "plain", "sub/other")
    wait_until("the subfolder is gone", lambda: not (new.folder / "plain/sub").exists())
    new.command("set", "plain", "site", "better")
    new.wait_for_load("plain", "better")
    new.apply("set", "plain", "foreign", "synced", code=1)
    assert new.read("plain/foreign") == "by hand"
    assert set(new.loaded("plain")) == {"good", "better"}


def test_an_agent_rolls_back_an_interrupted_change_without_a_node(new):
    kill(new.node("a"))
    assert new.read("interrupted/site") == "slow"
    new.agent("interrupted")
    wait_until("the file is back", lambda: new.read("interrupted/site") == "good")


def test_an_agent_that_was_soaking_can_still_go_back_without_a_node(new):
    kill(new.node("a"))
    new.agent("soaking", "--soak=1h")
    wait_until("the service was found healthy", lambda: new.read("soaking.probed") is not None)
    assert new.read("soaking/site") == "leaky"
    (new.folder / "sick").write_text("leaky\n")
    new.wait_for_load("soaking", "good")
    assert new.read("soaking/sub/other") == "other"


def test_staged_agents_keep_a_failed_change_out_and_take_its_correction(new):
    new.node("a")
    stages = ["canary", "fleet"]
    for name in stages:
        new.agent(name)
    held = b'gossiper_agents{topic="staged",stage="fleet",state="held"} 1'
    wait_until("the fleet is held", lambda: held in fetch(f"{new.url}/metrics"))
    wait_until("the canary has run for a while", lambda: len(new.read("canary.probed") or "") > 10)
    assert [new.read(f"{name}/site") for name in stages] == ["good", "good"]
    new.command("set", "staged", "site", "better")
    new.wait_for_load("fleet", "better")
    assert new.loaded("canary").count("sick") == 1
    assert "sick" not in new.loaded("fleet")


@pytest.mark.parametrize("new", [f"autoscaled/{it}" for it in since("0.7.0")], indirect=True)
def test_an_autoscaled_agent_remembers_its_arrival_its_unproven_files_and_its_way_back(new):
    def state():
        return json.loads(new.read("newcomer/.gossiper-sync/state"))["revisions"]

    recorded = state()
    new.node("a")
    # Only the folder can now tell the agent that it has joined before the last change.
    new.command("remove", "scaled.applied", "newcomer")
    new.agent("newcomer", "--soak=1h")
    wait_until("it has reported", lambda: new.get("/v1/topics/scaled.applied/keys")["keys"])
    report = new.get("/v1/topics/scaled.applied/keys/newcomer")["rollout"]
    assert report["arrival"] == recorded["membership"]["arrival"] and "newcomer" not in report
    assert list(report["unproven"]) == ["site"]
    wait_until("the service was found healthy", lambda: new.read("newcomer.probed") is not None)
    (new.folder / "sick").write_text("leaky\n")
    new.wait_for_load("newcomer", "good")
    assert state()["runs"]["version"] == recorded["borrowed"]["version"]


def test_a_saved_session_and_a_saved_failure_run_again(new):
    printed = new.run("gossiper", "play", stdin=new.read("session.play"))
    assert "every running node has 42" in printed and "n3: read_ok" in printed
    [failure] = new.folder.glob("store/check/*.play")
    printed = new.run("gossiper", "play", "examples/node.py", stdin=failure.read_text())
    assert "broadcast_ok" in printed and "●" in printed


@pytest.mark.parametrize("task", ["fanout", "rounds", "failure", "hybrid"])
# Version 0.5.0 has saved no scenarios.
@pytest.mark.parametrize("new", since("0.6.0"), indirect=True)
def test_a_saved_failure_still_fails_its_program(new, task):
    saved = f"failures/{task}.play"
    rule = lines(new.read(saved), "#: ")[0]["mark"]["rule"]
    printed = new.run("gossiper", "check", "--rerun", saved, f"failures/{task}.py", code=1)
    assert f"FAIL  {task}: {rule}" in printed


@pytest.mark.parametrize("new", since("0.9.0"), indirect=True)
def test_a_saved_failure_of_a_rust_node_still_fails_its_program(new, tmp_path_factory, monkeypatch):
    # The releases share a target folder, so serde compiles only once. With the archive's old
    # modification times, Cargo would also reuse the programs of the previous release.
    monkeypatch.setenv("CARGO_TARGET_DIR", str(tmp_path_factory.getbasetemp() / "target"))
    for source in new.folder.glob("examples/rust/src/**/*.rs"):
        source.touch()
    for task in ["fanout", "rounds", "failure", "hybrid"]:
        saved = f"failures/{task}-in-rust.play"
        rule = lines(new.read(saved), "#: ")[0]["mark"]["rule"]
        program = f"examples/rust/src/bin/wrong_{task}.rs"
        printed = new.run("gossiper", "check", "--rerun", saved, program, code=1)
        assert f"FAIL  {task}: {rule}" in printed


@pytest.mark.parametrize("pattern", ["session.play", "store/check/*.play"])
def test_the_page_gets_the_whole_trace_of_a_recording(new, pattern):
    [file] = new.folder.glob(pattern)
    head, *entries = lines(file.read_text(), "#: ")
    url = address_from(new.start("gossiper", "play", "--web", f"--recording={file}"))
    [opened] = json.loads(fetch(f"{url}opened"))
    assert known_part(opened["head"], head) == head
    # The server puts what it infers between the file's entries.
    shown = iter(opened["entries"])
    for entry in entries:
        assert any(known_part(it, entry) == entry for it in shown), entry


def test_a_saved_run_is_listed_and_its_faults_can_be_planned_again(new):
    run = (new.folder / "store/latest").resolve()
    flags = ["--virtual", "--time-limit=4", "--seed=1", f"--fault-plan={run}/faults.jsonl"]
    new.run("gossiper", "test", *flags)
    # The last line ends all faults when the last operation has ended.
    planned = lines((run / "faults.jsonl").read_text())[:-1]
    assert lines(new.read("store/latest/faults.jsonl"))[: len(planned)] == planned
    url = address_from(new.start("gossiper", "serve", "--port=0")).rstrip("/")
    report = f"broadcast/{run.name}/report.html"
    assert report in fetch(url).decode()
    assert fetch(f"{url}/{report}") == (run / "report.html").read_bytes()


def test_the_page_of_a_saved_run_ends_with_the_values_of_its_results(new):
    run = new.folder / "store/latest"
    url = address_from(new.start("gossiper", "play", "--web", f"--recording={run}"))
    [opened] = json.loads(fetch(f"{url}opened"))
    changes = [it for it in opened["entries"] if it["event"] == "values"]
    for node in json.loads((run / "results.json").read_text())["nodes"]:
        gained = [value for it in changes if it["node"] == node["node"] for value in it["gained"]]
        assert len(gained) == node["values"] > 0
    assert not any(it["lost"] for it in changes)
