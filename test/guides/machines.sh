#!/bin/bash
# Creates the machines of the guides in the current directory, and keeps them until standard input is closed.
# It must be the first process of new network, mount and PID namespaces, so that nothing outlives it.
#
# Each machine has its own address, host name, /etc, /root, /run, /tmp and /var/{lib,log,tmp,backups}. All share /mnt, /usr and the
# process list. Holdfast's and etcd's packages look installed, but nothing runs.
set -euo pipefail
umask 022
# The mounts below may hide the source tree, the binaries and the tests' Python, which replaces any in /usr/bin.
mkdir bin source mnt python packages
mount --rbind "$SOURCE" source
mount --rbind "$PYTHON_HOME" python
mount --rbind "$PYTHON_PACKAGES" packages
install /dev/stdin bin/python3 <<END
#!/bin/sh
LD_LIBRARY_PATH=/srv/python/lib PYTHONPATH=/srv/packages exec /srv/python/bin/python$PYTHON_VERSION "\$@"
END
for program in "$PROGRAMS"/holdfast{,ctl,utl,-bench} "$ETCD_SERVER" "$ETCD_PROGRAMS"/etcd{ctl,utl} \
  "$SOURCE"/{test/guides/bin/*,apps/*/holdfast-migrate}; do
  install "$program" bin
done
ln -s ssh bin/scp
ln -s systemctl bin/journalctl
mount -t overlay overlay -o lowerdir="$PWD/bin":/usr/bin /usr/bin
install -D -m 644 -t doc/holdfast "$SOURCE"/contrib/monitoring/* "$SOURCE"/docs/runbooks.md
mount --bind doc /usr/share/doc
chmod 755 .
mount --rbind . /srv
cd /srv
mount --bind mnt /mnt
ip link add switch up type bridge

boot() {
  set -e
  hostname "$1"
  mkdir "$1/etc"
  mount -t tmpfs -o mode=755 tmpfs "$1/etc" # an overlay can't have its upper layer on another overlay
  mkdir "$1"/etc/{upper,work}
  mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc/upper,workdir=$1/etc/work" /etc
  for directory in /root /run /tmp /var/{lib,log,tmp,backups}; do
    mkdir -p "$1$directory"
    mount --bind "$1$directory" $directory
  done
  [[ $STORAGE = disk || $1 = admin ]] || mount -t tmpfs -o mode=755,size=8G tmpfs /var/lib
  chmod 1777 /tmp /var/tmp
  rm -rf /etc/{holdfast,default/etcd,profile.d/holdfast.sh,systemd/system}
  mkdir -p /etc/{holdfast,systemd/system} /run/{units,systemd/system}
  cp source/contrib/systemd/holdfast.yml /etc/holdfast
  for user in holdfast etcd; do
    id $user &>/dev/null || useradd --system --user-group --no-log-init $user
    install -d -o $user -g $user -m 700 /var/{lib,log}/$user
  done
  ip link add eth0 up type veth peer name "$1" netns 1
  ip address add "$2/24" dev eth0
  ip link set lo up
  sleep infinity &
  echo $! >"$1/pid"
}
export -f boot

for machine in m1:1 m2:2 m3:3 m4:4 m5:5 admin:10; do
  name=${machine%:*} address=10.0.0.${machine#*:}
  mkdir "$name"
  ln -s "$name" "$address"
  unshare --net --mount --uts bash -c "boot $name $address" >/dev/null
  ip link set dev "$name" master switch up
done
echo ready
read -r || true
