"""The agent under systemd, judged by what nginx serves. .ci/systemd runs this."""

import socket
import time

import pytest
from machine import Machine, wait_until

CANARY = {"stage": "canary", "soak": "5s"}
FLEET = {"stage": "fleet", "after": "canary", "soak": "5s"}
FILE = "/etc/nginx/conf.d/site.conf"
# systemd restarts an agent that has exited after 2 s, so this is enough for a loop to show.
A_WHILE = 8
either_way = pytest.mark.parametrize("stop", [Machine.shut_down, Machine.lose_power])
with_and_without_stages = pytest.mark.parametrize("settings", [{}, CANARY], ids=["plain", "staged"])


def processes(web):
    return web.run("systemctl show --property MainPID,NRestarts nginx gossiperd-sync@nginx")


def first_page(web):
    """Boots a machine, and returns what its first visitor gets."""
    web.boot()
    web.attempt("systemctl is-system-running --wait")
    return web.served()


def lengthen_soak(web):
    """From now on, no change passes its soak, however slow the test runs."""
    web.run("echo GOSSIPERD_SOAK=1h >>/etc/gossiper/sync-nginx")
    web.shut_down()
    assert first_page(web) == "good"
    web.keeps_serving("good", 3)


def test_only_a_new_machine_waits_for_a_node(site):
    site.node.shut_down()
    web = site.web("web")
    web.boot()
    time.sleep(A_WHILE)
    assert web.attempt("systemctl is-active nginx").returncode != 0
    site.node.boot()
    web.wait_for_page("good")
    site.node.lose_power()
    web.lose_power()
    assert first_page(web) == "good"


@with_and_without_stages
def test_a_boot_never_meets_a_rejected_file(site, settings):
    web = site.serving("web", **settings)
    assert not site.set("invalid", extra="lisen 81;", wait=True)
    web.shut_down()
    assert first_page(web) == "good"
    for _ in range(20):
        assert "good" in web.read(FILE)
        web.keeps_serving("good", A_WHILE / 20)
    assert site.set("better", wait=True)
    assert web.served() == "better"


@with_and_without_stages
def test_a_boot_checks_a_file_that_came_meanwhile_before_nginx_starts(site, settings):
    web = site.serving("web", **settings)
    web.shut_down()
    site.set("invalid", extra="lisen 81;")
    assert first_page(web) == "good"


def test_a_power_loss_during_the_check_leaves_the_checked_files(site):
    web = site.serving("web")
    web.run("ln -s /hang /usr/local/bin/nginx; echo 'sleep 600' >/hang; chmod +x /hang")
    site.set("invalid", extra="lisen 81;")
    wait_until("the check runs", lambda: "invalid" in web.read(FILE))
    web.lose_power()
    (web.root / "usr/local/bin/nginx").unlink()
    site.node.shut_down()
    assert first_page(web) == "good"


def test_a_canary_that_boots_into_a_bad_change_goes_back_and_spares_the_fleet(site):
    canary, fleet = site.serving("canary", **CANARY), site.serving("fleet", **FLEET)
    canary.shut_down()
    site.set("bad", status=500)
    canary.boot()

    def has_gone_back():
        assert fleet.served() == "good"
        return '" 500 ' in canary.read("/var/log/nginx/access.log") and canary.served() == "good"

    wait_until("the canary has tried the change, and has gone back", has_gone_back)
    fleet.keeps_serving("good", A_WHILE)
    canary.lose_power()
    assert first_page(canary) == "good"
    canary.keeps_serving("good", A_WHILE)


@either_way
def test_a_soak_outlasts_a_reboot_and_nginx_gets_time_to_start(site, stop):
    web = site.serving("web", **CANARY)
    lengthen_soak(web)
    site.set("leaky", extra="if (-f /leak) { return 500 bad; }")
    web.wait_for_page("leaky")
    site.wait_for_state("canary", "soaking")
    stop(web)
    web.write("/etc/systemd/system/nginx.service.d/slow.conf", "[Service]\nExecStartPre=sleep 5\n")
    site.node.shut_down()
    assert first_page(web) == "leaky"
    web.keeps_serving("leaky", 3)
    web.write("/leak", "")
    web.wait_for_page("good")


def test_a_reload_that_keeps_failing_is_rolled_back_so_that_nginx_can_start_again(site):
    web = site.serving("web", **CANARY)
    with socket.create_server((web.address, 81)):
        # `nginx -t` accepts a port that is in use.
        assert not site.set("unbound", extra=f"listen {web.address}:81;", wait=True)
        wait_until("the agent has gone back", lambda: "good" in web.read(FILE))
        assert web.served() == "good"
        web.lose_power()
        assert first_page(web) == "good"


def test_a_new_machine_gets_the_last_good_revision_without_a_canary(site):
    canary, fleet = site.serving("canary", **CANARY), site.serving("fleet", **FLEET)
    assert not site.set("bad", status=500, wait=True)
    canary.shut_down()
    new = site.web("new", **FLEET)
    new.boot()
    new.wait_for_page("good")
    new.keeps_serving("good", A_WHILE)
    assert fleet.served() == "good"
    assert '" 500 ' not in new.read("/var/log/nginx/access.log")


@pytest.mark.parametrize("refused", ["token", "certificate"])
def test_nginx_outlasts_refused_credentials_and_the_agent_reads_the_new_ones(site, refused):
    web = site.serving("web", **CANARY)
    before = processes(web)
    if refused == "token":
        site.replace_token()
        site.node.run("systemctl reload gossiperd")
    else:
        site.replace_ca()
        # A reload would leave the agent's connection open.
        site.node.run("systemctl restart gossiperd")
    log = "journalctl --boot --unit gossiperd-sync@nginx"
    wait_until("the agent says what is wrong", lambda: refused in web.run(log))
    site.set("better")
    web.keeps_serving("good", A_WHILE)
    assert processes(web) == before

    web.shut_down()
    settings = "export $(grep -E '_(URL|FILE)=' /etc/gossiper/sync-nginx)"
    assert first_page(web) == "good"
    web.run("cp -a /etc/nginx/conf.d /copy")
    once = web.attempt(f"{settings}; gossiperd sync nginx /copy --once")
    assert once.returncode not in (0, 5) and refused in once.stderr
    before = processes(web)
    site.give_credentials(web)
    web.wait_for_page("better")
    assert processes(web) == before


def test_a_reinstall_restarts_nothing_and_nginx_boots_after_a_purge(site):
    web = site.serving("web")
    before = processes(web)
    web.run("dpkg --install /gossiper.deb")
    assert (web.served(), processes(web)) == ("good", before)
    for machine in [web, site.node]:
        machine.run("dpkg --purge gossiper")
        assert machine.attempt("pgrep -x gossiperd").stdout == ""
    web.shut_down()
    assert first_page(web) == "good"


def test_nginx_starts_again_after_a_boot_into_files_that_it_refuses(site):
    web = site.serving("web", start_grace="5s", **CANARY)
    web.shut_down()
    with socket.create_server((web.address, 81)):
        site.set("unbound", extra=f"listen {web.address}:81;")
        web.boot()
        web.wait_for_page("good")


def test_a_shutdown_during_a_soak_is_no_failure(site):
    web = site.serving("web", **CANARY)
    lengthen_soak(web)
    # nginx is gone for several probes before the agent stops, as with a slow download.
    slow = "[Service]\nExecStopPost=sleep 7\n"
    web.write("/etc/systemd/system/nginx.service.d/slow.conf", slow)
    web.run("systemctl daemon-reload")
    site.set("better")
    web.wait_for_page("better")
    site.wait_for_state("canary", "soaking")
    web.shut_down()
    assert first_page(web) == "better"
