/** Builds the command line that runs Docker or podman without touching the machine's own installation. */
import { statfsSync } from 'node:fs';
import { join } from 'node:path';

export const ENGINE_KINDS = ['docker', 'podman'] as const;
export type EngineKind = (typeof ENGINE_KINDS)[number];

export const ENGINE_PROGRAMS: Readonly<Record<EngineKind, string>> = {
  docker: 'dockerd',
  podman: 'podman',
};

export interface EnginePlacement {
  readonly kind: EngineKind;
  readonly dir: string;
  /** Becomes the engine's /run. */
  readonly runDir: string;
  readonly cgroup: string;
  readonly hostname: string;
}

/** `OVERLAYFS_SUPER_MAGIC` in linux/magic.h. */
const OVERLAYFS_MAGIC = 0x794c_7630;

/**
 * Runs in new mount and UTS namespaces. The PID namespace stays shared: the agent attaches containers by pid.
 *
 * - A private /run hides the machine's containerd, systemd and D-Bus. Through D-Bus, dockerd would change the machine's
 *   firewalld. Directories that hold programs, sources of bind mounts or systemd-resolved's upstream servers stay
 *   visible through symbolic links.
 * - An overlay on /etc takes the engine's configuration and whatever the engine writes there. It would hide files that
 *   are mount points or links into /run, so those are copied first.
 * - sysfs shows the devices of the network namespace that mounted it, so it is mounted again.
 */
const ISOLATE = `
dir=$1 run=$2; echo "$3" >/proc/sys/kernel/hostname; shift 3
umask 022
ip link set lo up
mkdir -p "$run/machine" "$run/scratch" "$run/lock" "$dir/etc"
mount --rbind /run "$run/machine"
mount --rbind "$run" /run
top=$(realpath -m "$dir"); top=\${top#/run/}
for name in shoal shoal-lab media user udev current-system wrappers "\${top%%/*}"; do
  [ -e "/run/$name" ] || ln -sfn "machine/$name" "/run/$name"
done
mkdir -p /run/systemd; ln -sfn ../machine/systemd/resolve /run/systemd/resolve
mount -t tmpfs scratch /run/scratch
cd /run/scratch; mkdir etc work cgroup
for file in hosts resolv.conf; do
  path=$(realpath -m "/etc/$file" | sed 's,^/run/,/run/machine/,')
  cat "$path" >"etc/$file" || true
done
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=work overlay /etc
mount --rbind /sys/fs/cgroup cgroup
mount -t sysfs sysfs /sys
mount --rbind cgroup /sys/fs/cgroup
cd /`;

/** Bind mounts with `rslave` or `rshared` need shared mounts. These remain slaves, so nothing reaches the machine. */
const START = 'mount --make-rshared /; exec "$@"';

/**
 * containerd 1.6 paces its garbage collector by the duration of a collection, without a lower limit. On a fast disk it wakes
 * hundreds of times a second. dockerd writes containerd's configuration itself, so this script puts a wrapper first in PATH
 * that selects the fixed interval of 1 s. It changes only the unversioned format of Docker 20.
 */
export const WRAP_CONTAINERD = `
if REAL_CONTAINERD=$(command -v containerd); then
  mkdir -p /run/scratch/bin
  cat >/run/scratch/bin/containerd <<'END'
#!/bin/sh
if [ "$1" = --config ] && grep -qx 'version = 0' "$2" && ! grep -q plugins.scheduler "$2"; then
  printf '\\n[plugins.scheduler]\\npause_threshold = 0.0\\n' >>"$2"
fi
exec "$REAL_CONTAINERD" "$@"
END
  chmod +x /run/scratch/bin/containerd
  export REAL_CONTAINERD PATH="/run/scratch/bin:$PATH"
fi`;

const CONFIGURE: Readonly<Record<EngineKind, string>> = {
  docker: `mkdir -p /etc/docker; mount --bind "$dir/etc" /etc/docker${WRAP_CONTAINERD}`,
  // podman's default locks are in /dev/shm, which all engines share. crun refuses a hybrid cgroup hierarchy.
  podman: `
[ ! -d /var/lib/containers ] || mount -t tmpfs cache /var/lib/containers
export CONTAINERS_CONF=/run/containers.conf CONTAINERS_STORAGE_CONF=/run/storage.conf
printf '[storage]\\ndriver = "vfs"\\ngraphroot = "/run/unused"\\nrunroot = "/run/storage"\\n' >$CONTAINERS_STORAGE_CONF
printf '%s\\n' '[containers]' 'default_ulimits = []' 'log_driver = "k8s-file"' \\
  '[engine]' 'cgroup_manager = "cgroupfs"' 'events_logger = "file"' 'lock_type = "file"' >$CONTAINERS_CONF
if [ -d /sys/fs/cgroup/unified ] && command -v runc; then echo 'runtime = "runc"' >>$CONTAINERS_CONF; fi`,
};

function engineArguments({ kind, dir, cgroup }: EnginePlacement): readonly string[] {
  const [data, listen] = [join(dir, 'data'), 'unix:///run/docker.sock'];
  if (kind === 'docker') return ['--data-root', data, '--cgroup-parent', cgroup, '-H', listen];
  // An overlay cannot store its layers on another overlay. Docker falls back by itself.
  const driver = statfsSync(dir).type === OVERLAYFS_MAGIC ? 'vfs' : 'overlay';
  return [
    ...['--root', data, '--storage-driver', driver, '--network-config-dir', join(dir, 'etc')],
    ...['system', 'service', '--time', '0', listen],
  ];
}

/** @param command The engine's program and any further flags. */
export function buildEngineCommand(
  placement: EnginePlacement,
  command: readonly string[],
): readonly string[] {
  const { kind, dir, runDir, hostname } = placement;
  return [
    ...['unshare', '--mount', '--uts', '--propagation', 'slave', '--'],
    ...['sh', '-ec', [ISOLATE, CONFIGURE[kind], START].join('\n'), kind, dir, runDir, hostname],
    ...command,
    ...engineArguments(placement),
  ];
}
