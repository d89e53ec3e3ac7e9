#!/busybox sh
# The first process of a guest. It mounts the folders of /shares, runs /command with its output on the serial port that
# /port names, and ends the machine. Any failure ends this script, and with it the kernel.
set -e -o pipefail
# The shell finds the other programs of busybox through /proc.
/busybox mkdir /proc
/busybox mount -t proc proc /proc
if [ "$1" != switched ]; then
  modprobe -a virtio_pci 9pnet_virtio 9p
  # pivot_root(2) does not work on the initial file system.
  mkdir /new
  mount -t tmpfs -o mode=755 root /new
  cp /busybox /init /port /shares /command /new
  exec switch_root /new /init switched
fi

mkdir -p /sys /dev /run /tmp /var /root
chmod 1777 /tmp
ln -s /run /var/run
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t devtmpfs dev /dev
mkdir /dev/pts
mount -t devpts devpts /dev/pts
ln -s /proc/self/fd /dev/fd
while read -r tag options path; do
  mkdir -p "$path"
  mount -t 9p -o "trans=virtio,version=9p2000.L,msize=512000,$options" "$tag" "$path"
done </shares
ln -s /usr/bin /usr/sbin /usr/lib64 /
# /lib is /usr/lib, except for the modules.
for path in /usr/lib/*; do [ "$path" = /usr/lib/modules ] || echo "$path"; done |
  xargs sh -c 'ln -s "$@" /lib' links
ln -s busybox /modprobe
echo /modprobe >/proc/sys/kernel/modprobe
# udev would create /dev/net/tun ahead of its module.
modprobe tun
ip link set lo up

port=$(cat /port)
stty -F "$port" raw
status=0
/bin/sh /command </dev/null | tee "$port" /output || status=$?
# qemu's exit code cannot carry the status on every board.
[ "$status" = 0 ] || grep -q '^not ok' /output ||
  echo "not ok 0 - the process exited with $status: see the console" >"$port"
# This waits until the port has sent everything.
stty -F "$port" raw
poweroff -f
