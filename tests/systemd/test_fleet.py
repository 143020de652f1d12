"""The example in deploy/fleet, on machines that boot and die during deploys."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Site
from machine import PATIENCE, wait_until

EXAMPLE = "/usr/share/doc/gossiper/deploy/fleet"
TLS = "ssl_certificate certificates/tls.crt; ssl_certificate_key certificates/tls.key;"


@pytest.fixture
def fleet(site):
    site.token = "SECRET-OF-AGENTS"
    site.node.run(f"cat {EXAMPLE}/tokens >>/etc/gossiper/tokens; systemctl restart gossiperd")
    site.node.run("mkdir /certificates; cp /etc/gossiper/tls.{crt,key} /certificates")
    operate(site, "upload certificates /certificates")
    return site


def operate(site, command, role="OPERATOR", code=0):
    site.node.write(f"/{role}", f"SECRET-OF-THE-{role}")
    done = site.operate(f"gossiperd {command} --token-file /{role}")
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def deploy(site, page, extra="", code=0):
    text = f"server {{ include listen; {TLS} {extra} return 200 {page}; }}"
    site.node.write("/conf.d/site.conf", text)
    upload = f"upload nginx /conf.d --prune --wait-applied={PATIENCE}s"
    return operate(site, upload, "PIPELINE", code)


def machine(site, name, *stages):
    """A machine that hasn't booted yet. Only addresses and times differ from the example."""
    web = site.machine(name)
    script = f"""
        sed -i 's,_URL=.*,_URL=https://127.0.0.1:8080,; s,=1m$,=6s,' {EXAMPLE}/sync-*
        sed -i 's,127.0.0.1,{web.address},' {EXAMPLE}/sync-nginx
        {EXAMPLE}/set-up-machine {" ".join(stages)}
    """
    subprocess.run(["chroot", web.root, "sh", "-euc", script], check=True)
    web.write("/etc/nginx/listen", f"listen {web.address}:80;")
    site.give_credentials(web)
    return web


def serving(site, page, name, *stages):
    web = machine(site, name, *stages)
    web.boot()
    web.wait_for_page(page)
    return web


def test_machines_boot_and_die_during_deploys_and_a_rollback_reaches_the_new_one(fleet):
    canary = serving(fleet, "good", "canary", "canary")
    old = serving(fleet, "good", "old", "fleet", "canary")
    deploy(fleet, "first")
    new = machine(fleet, "new", "fleet", "canary")
    slow = "[Service]\nExecStartPre=sleep 5\n"
    new.write("/etc/systemd/system/nginx.service.d/slow.conf", slow)
    # The old machine's probes hang until /go exists, so the deploy lasts until the boot is over.
    old.write("/usr/local/bin/curl", "#!/bin/sh\nuntil [ -e /go ]; do sleep 0.1; done\n")
    old.run("echo GOSSIPERD_HOOK_TIMEOUT=10m >>/etc/gossiper/sync-nginx")
    old.run("systemctl restart gossiperd-sync@nginx")
    fleet.wait_for_state("fleet", "applied")
    old.run("chmod +x /usr/local/bin/curl")
    with ThreadPoolExecutor() as pool:
        lines = pool.submit(deploy, fleet, "second")
        canary.wait_for_page("second")
        new.boot()
        new.wait_for_page("second")
        old.write("/go", "")
        assert "new" in lines.result() and "failed" not in lines.result()
    assert "names no process" in new.run("journalctl --unit gossiperd-sync@nginx")
    assert new.run("stat -c %a /etc/nginx/certificates/tls.key") == "600"

    old.lose_power()
    assert "gone" in deploy(fleet, "harmful")
    newest = serving(fleet, "harmful", "newest", "fleet", "canary")
    canary.lose_power()
    operate(fleet, f"rollback nginx --yes --wait-applied={PATIENCE}s")
    assert [new.served(), newest.served()] == ["second"] * 2


def test_a_new_machine_starts_nginx_while_its_node_is_isolated(fleet: Site) -> None:
    serving(fleet, "good", "canary", "canary")
    serving(fleet, "good", "old", "fleet", "canary")
    deploy(fleet, "first")
    fleet.node.run(
        "systemd-run --unit second gossiperd serve --name second --data /second"
        " --secret-file /etc/gossiper/cluster.key --join 127.0.0.1:7000"
        " --listen 127.0.0.1:7001 --http 127.0.0.1:8081"
    )
    wait_until("a second node has joined", lambda: "connected" in operate(fleet, "members"))
    fleet.node.run("systemctl stop second")
    wait_until("it is missed", lambda: "isolated" in fleet.operate("gossiperd keys nginx").stderr)
    new = serving(fleet, "first", "new", "fleet", "canary")
    assert "first files may be stale" in new.run("journalctl --unit gossiperd-sync@certificates")


def test_the_probe_follows_a_redirect_to_a_broken_page(fleet):
    canary = serving(fleet, "good", "canary", "canary")
    deploy(fleet, "first")
    broken = "if ($uri = /) { return 301 /shop; } return 500;"
    assert "error: 500" in deploy(fleet, "second", broken, code=1)
    canary.wait_for_page("first")


def test_a_machine_that_boots_after_a_rejected_renewal_gets_the_previous_pair(fleet):
    old = serving(fleet, "good", "old", "canary")
    deploy(fleet, "first")
    fleet.node.run("openssl genpkey -algorithm ed25519 -out /certificates/tls.key")
    renewal = f"upload certificates /certificates --wait-applied={PATIENCE}s"
    assert "tls.key isn't the key of tls.crt" in operate(fleet, renewal, code=1)
    new = serving(fleet, "first", "new", "canary")
    key = "/etc/nginx/certificates/tls.key"
    assert new.read(key) == old.read(key)


def test_a_new_machine_gets_its_files_once_a_name_resolves(fleet):
    fleet.set("proxied", extra="location /api { proxy_pass http://backend; }")
    canary, new = machine(fleet, "canary", "canary"), machine(fleet, "new", "fleet", "canary")
    canary.write("/etc/hosts", "127.0.0.1 backend\n")
    canary.boot()
    new.boot()
    wait_until("the check has failed", lambda: "not found" in operate(fleet, "rollout nginx"))
    order = new.run("systemctl show --property After gossiperd-sync@nginx")
    assert "network-online.target" in order and "nss-lookup.target" in order
    new.write("/etc/hosts", "127.0.0.1 backend\n")
    new.wait_for_page("proxied")
