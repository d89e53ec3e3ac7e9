// How each engine is installed and started on the hosts and the laptop of `SshHosts`, whose system folders are overlays.
import { join } from 'node:path';
import { WRAP_CONTAINERD } from '../../src/lab/engine-command.ts';
import { TOOLS_CACHE } from '../support/tools.ts';

/** The laptop's engine listens here. */
export const BUILDER_SOCKET = '/run/docker.sock';

export interface Engine {
  /** The name of the client, and of the systemd service. */
  readonly program: 'docker' | 'podman';
  /** The folders of `toolFolder` that the engine needs. */
  readonly tools: readonly string[];
  /** A script that starts the engine on a host with systemd. */
  readonly onHost: string;
  /** A script that starts the engine on the laptop, without waiting for it. */
  readonly onLaptop: string;
}

/** An overlay cannot have its upper layer on another overlay. */
const inMemory = (folder: string) => `mkdir -p ${folder}; mount -t tmpfs images ${folder}`;

const inBackground = (command: string) => `setsid -f ${command} >/run/engine.log 2>&1`;

/** Puts the programs of a tool in place of the system's. */
const replacePrograms = (tool: string, patterns: string) => `
  for path in ${join(TOOLS_CACHE, tool)}/bin/{${patterns}}; do
    ln -sf $path /usr/bin/; ln -sf $path /usr/sbin/
  done`;

function docker(tools: readonly string[], install: string, settings: object): Engine {
  const prepare = `${install}
    ${inMemory('/var/lib/docker')}; ${inMemory('/var/lib/containerd')}
    mkdir -p /etc/docker; echo '${JSON.stringify(settings)}' >/etc/docker/daemon.json`;
  return {
    program: 'docker',
    tools,
    onHost: `${prepare}\nsystemctl enable --now docker`,
    onLaptop: `${prepare}${WRAP_CONTAINERD}\n${inBackground('dockerd --bridge=none --iptables=false --ip6tables=false')}`,
  };
}

/**
 * A host of namespaces has no D-Bus, may lack cgroup controllers, and may be unable to raise its limits, which crun needs.
 * The laptop shares /dev/shm, where podman has its locks by default, with the real host.
 */
const podmanSettings = (more: string) => `[containers]
default_ulimits = []
pids_limit = 0
[engine]
cgroup_manager = "cgroupfs"
lock_type = "file"
runtime = "runc"
${more}`;

function podman(tools: readonly string[], install: string, settings: string): Engine {
  const prepare = `${install}
    rm -f /usr/{,local/}{,s}bin/docker{,d}
    ${inMemory('/var/lib/containers')}
    echo '${podmanSettings(settings)}' >/etc/containers/containers.conf
    printf '[storage]\\ndriver = "overlay"\\ngraphroot = "/var/lib/containers/storage"\\nrunroot = "/run/containers/storage"\\n' >/etc/containers/storage.conf`;
  return {
    program: 'podman',
    tools,
    onHost: `${prepare}\nsystemctl enable --now podman.socket`,
    onLaptop: `${prepare}\n${inBackground(`podman system service -t 0 unix://${BUILDER_SOCKET}`)}`,
  };
}

/** A script that gives every docker CLI of the laptop the plugins compose and buildx. */
export const INSTALL_PLUGINS = `mkdir -p ~/.docker/cli-plugins
  ln -sf ${TOOLS_CACHE}/docker-cli-29/bin/docker-{compose,buildx} ~/.docker/cli-plugins/`;

export const DOCKER_20 = docker([], '', {});

export const DOCKER_CURRENT = docker(
  ['docker-current'],
  `${replacePrograms('docker-current', 'docker*,containerd*,runc')}\n${INSTALL_PLUGINS}`,
  { features: { 'containerd-snapshotter': true } },
);

export const PODMAN_4 = podman([], '', '');

const CONDA_PODMAN = podman(
  ['podman-5'],
  // conda's podman reads its settings from its own folder.
  `${replacePrograms('podman-5', 'podman,conmon,runc')}
  mount --bind /etc/containers ${TOOLS_CACHE}/podman-5/etc/containers`,
  `helper_binaries_dir = ["${TOOLS_CACHE}/podman-5/lib/podman", "/usr/lib/podman"]
[network]
network_config_dir = "/etc/containers/networks"`,
);

/** conda's podman is built without systemd, so it makes no timers for health checks. This loop runs the command of those timers. */
const RUN_HEALTH_CHECKS = `systemd-run -q -u health-checks sh -c 'while sleep 2; do
  podman ps -q -f health=starting -f health=healthy | xargs -rn1 podman healthcheck run; done'`;

export const PODMAN_5 = { ...CONDA_PODMAN, onHost: `${CONDA_PODMAN.onHost}\n${RUN_HEALTH_CHECKS}` };
