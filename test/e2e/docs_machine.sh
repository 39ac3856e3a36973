# Sourced by docs_test.py in new network, mount and process namespaces. Makes them look like the machines of the guides:
# the package is installed, and the addresses 10.0.0.1 to 10.0.0.3 exist. The three machines share their files.
set -euo pipefail
ip link set lo up
for number in 1 2 3; do ip address add 10.0.0.$number/32 dev lo; done

readonly machine=/var/cache
mount -t tmpfs tmpfs $machine
mkdir $machine/{bin,etcd,etc,overlay,home,units}
mount --bind "$PROGRAMS" $machine/bin
mount --bind "$ETCD_PROGRAMS" $machine/etcd
mount -t overlay overlay -o lowerdir=/etc,upperdir=$machine/etc,workdir=$machine/overlay /etc
mkdir -p /etc/holdfast
cp "$SOURCE/contrib/systemd/holdfast.yml" /etc/holdfast
mount -t tmpfs tmpfs /var/lib
for user in holdfast etcd; do
  id $user &>/dev/null || useradd --system --user-group --no-log-init $user
  install -d -o $user -g $user -m 0700 /var/lib/$user
done
cd $machine/home
export PATH=$machine/bin:$machine/etcd:$PATH
export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s # the test's machine may be busy
trap '[ $? = 0 ] || tail -n 5 $machine/units/*.log' EXIT

is_running() { grep -qs '^State:\s*[^Z[:space:]]' "/proc/$1/status"; }

# Starts a unit as its user and waits until it serves. Like systemd, starts it again if it fails.
start_unit() {
  local program=${1%@*} settings=${1#*@} log=$machine/units/$1.log
  for _ in {1..200}; do
    : >"$log"
    setpriv --reuid="$program" --regid="$program" --clear-groups "$program" --config-file="/etc/holdfast/$settings.yml" &>>"$log" &
    echo $! >"$machine/units/$1.pid"
    while is_running $!; do
      if grep -q 'ready to serve client requests' "$log"; then return; fi
      sleep 0.05
    done
    sleep 0.3
  done
  return 1
}

stop_unit() {
  local file=$machine/units/$1.pid
  [ -e "$file" ] || return 0
  kill "-${2:-TERM}" "$(<"$file")"
  while is_running "$(<"$file")"; do sleep 0.05; done
  rm "$file"
}

systemctl() (
  set +x
  case ${*:1:$#-1} in
    start | 'enable --now') start_unit "${!#}" ;;
    stop | 'disable --now') stop_unit "${!#}" ;;
    restart) stop_unit "${!#}" && start_unit "${!#}" ;;
    *) return 1 ;;
  esac
)

scp() {
  local target=${!#}
  cp "${@:1:$#-1}" "${target#*:}"
}

# on COMMANDS NUMBER...: runs the commands on these machines at the same time.
on() {
  local number job jobs=()
  for number in "${@:2}"; do
    (NAME=m$number ADDRESS=10.0.0.$number; eval "$1") &
    jobs+=($!)
  done
  for job in "${jobs[@]}"; do wait "$job"; done
}

# prints TEXT COMMAND...: fails unless the command succeeds and prints the text.
prints() {
  local output
  output=$("${@:2}")
  [[ $output = *"$1"* ]]
}
set -x
