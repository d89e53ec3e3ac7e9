#!/busybox sh
# The first process of a guest. It mounts the folders of /shares, runs /command with its output on the second serial port,
# and ends the machine. Any failure ends this script, and with it the kernel.
set -e -o pipefail
# The shell finds the other programs of busybox through /proc.
/busybox mkdir /proc
/busybox mount -t proc proc /proc
if [ "$1" != switched ]; then
  modprobe -a virtio_pci 9pnet_virtio 9p
  # pivot_root(2) does not work on the initial file system.
  mkdir /new
  mount -t tmpfs -o mode=755 root /new
  cp /busybox /init /shares /command /new
  exec switch_root /new /init switched
fi

mkdir -p /sys /dev /run /tmp /var /root
chmod 1777 /tmp
ln -s /run /var/run
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t devtmpfs dev /dev
ln -s /proc/self/fd /dev/fd
while read -r tag options path; do
  mkdir -p "$path"
  mount -t 9p -o "trans=virtio,version=9p2000.L,msize=512000,$options" "$tag" "$path"
done </shares
ln -s /usr/bin /usr/sbin /usr/lib64 /
# /lib is the host's, except for the modules.
for path in /usr/lib/*; do [ "$path" = /usr/lib/modules ] || echo "$path"; done |
  xargs sh -c 'ln -s "$@" /lib' links
ln -s busybox /modprobe
echo /modprobe >/proc/sys/kernel/modprobe
# udev would create /dev/net/tun ahead of its module.
modprobe tun
ip link set lo up

stty -F /dev/ttyS1 raw
status=0
/bin/sh /command </dev/null | tee /dev/ttyS1 || status=$?
# This waits until the port has sent everything.
stty -F /dev/ttyS1 raw
# A write to the device isa-debug-exit makes qemu exit with 1.
[ "$status" = 0 ] || printf '\0' | dd of=/dev/port bs=1 seek=244
poweroff -f
