# Turns new mount and UTS namespaces into a machine whose files are in $machine. The test appends
# the commands to run there.
set -eu
mkdir -p "$machine"/{etc/{cron.daily,systemd/system,prometheus},var/lib,usr/local/bin,mnt/backups,target/release}
cd "$machine"
if [ ! -e deploy ]; then
  cp -r "$repository/deploy" .
  cp "$program" target/release/
  printf '%s\n' root:x:0:0::/:/bin/sh prometheus:x:50:0::/:/bin/sh >etc/passwd
  echo root:x:0: >etc/group
  echo 'hosts: files' >etc/nsswitch.conf
  echo 'multi on' >etc/host.conf
  printf '10.0.0.%s gossiper.internal\n' 1 2 3 >etc/hosts
  touch etc/login.defs
fi
mkdir -p var/log
for folder in etc var usr/local/bin mnt; do mount --no-canonicalize --rbind "$folder" "/$folder"; done
# All machines share the volume for backups, if the test has mounted it.
if [ -d ../backups ]; then mount --no-canonicalize --bind ../backups /mnt/backups; fi
PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
hostname "${machine##*/}"
ip link set lo up
export GOSSIPERD_TOKEN_FILE=/etc/gossiper/admin.token

setting() { sed -n "s/^$1=-\?//p" /etc/systemd/system/gossiperd.service; }
reloads() { grep -c 'reloaded the tokens' log || true; }

# Stands in for systemd, and runs the unit's commands with its user and its variables.
systemctl() {
  case "$*" in
    'start gossiperd' | 'enable --now gossiperd')
      local user=$(setting User) lines=$(cat log 2>/dev/null | wc -l)
      install -d -o "$user" -m 700 "/var/lib/$(setting StateDirectory)"
      touch log
      env -i $(setting Environment) $(cat "$(setting EnvironmentFile)") \
        setpriv --reuid "$user" --regid "$user" --clear-groups $(setting ExecStart) >>log 2>&1 &
      echo $! >pid
      until tail -n +$((lines + 1)) log | grep -q 'ready, and\|has left its'; do
        kill -0 $! || return
        sleep 0.2
      done ;;
    'stop gossiperd' | 'disable --now gossiperd')
      [ -e pid ] || return 0
      kill "-${signal:-TERM}" "$(cat pid)"
      while grep -qs '^State:.[^Z]' "/proc/$(cat pid)"/task/*/status; do sleep 0.2; done
      rm pid ;;
    'restart gossiperd')
      systemctl stop gossiperd
      systemctl start gossiperd ;;
    'reload gossiperd')
      local before=$(reloads)
      MAINPID=$(cat pid) sh -c "$(setting ExecReload)"
      while [ "$(reloads)" = "$before" ]; do sleep 0.2; done ;;
    'enable gossiperd' | 'reload prometheus') ;;
    *) return 1 ;;
  esac
}
