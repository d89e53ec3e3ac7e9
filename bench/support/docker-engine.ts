import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { childrenOf } from '../../test/support/proc.js';
import type { Tool } from '../../test/support/require-tools.js';
import { run, tryRun } from '../../test/support/run.js';

export const ENGINE_TOOLS: readonly Tool[] = ['dockerd', 'containerd', 'docker', 'busybox'];

const START_MS_MAX = 60_000;
const STOP_MS_MAX = 15_000;
const CGROUPS = '/sys/fs/cgroup';

/**
 * Runs in a new mount and UTS namespace, then becomes dockerd. A private /run gives each engine a containerd of its own;
 * it outlives a restart. /sys must show the network namespace's devices.
 */
const HOST_SCRIPT = `
name=$1 dir=$2
shift 2
hostname "$name"
mkdir -p "$dir/cgroup" "$dir/etc" /etc/docker
mount --rbind ${CGROUPS} "$dir/cgroup"
mount -t sysfs sysfs /sys
mount --rbind "$dir/cgroup" ${CGROUPS}
mkdir -p "$dir/run/lock"
mount --bind "$dir/run" /run
mount --bind "$dir/etc" /etc/docker
exec "$@" --data-root "$dir/data" --exec-root "$dir/exec" --pidfile "$dir/pid" \\
  -H "unix://$dir/docker.sock" --cgroup-parent "/$name" >>"$dir/log" 2>&1
`;

interface StartOptions {
  readonly program?: string | undefined;
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

/** A Docker engine in an existing network namespace, with its own folder, hostname and cgroup. */
export class DockerEngine {
  readonly socket: string;
  readonly #name: string;
  readonly #dir: string;
  readonly #netns: string;
  #child: ChildProcess | undefined;

  constructor(name: string, dir: string, netns: string) {
    this.#name = name;
    this.#dir = dir;
    this.#netns = netns;
    this.socket = join(dir, 'docker.sock');
  }

  get #isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null;
  }

  /** Starts the engine unless it runs. Resolves when it answers. */
  async start({ program = 'dockerd', flags = [], env }: StartOptions = {}): Promise<void> {
    if (this.#isRunning) return;
    mkdirSync(this.#dir, { recursive: true });
    const unshare = ['unshare', '-m', '-u', '--propagation', 'private', '--'];
    const script = ['/bin/sh', '-ec', HOST_SCRIPT, 'dockerd', this.#name, this.#dir];
    const argv = [
      `--net=/run/netns/${this.#netns}`,
      '--',
      ...unshare,
      ...script,
      program,
      ...flags,
    ];
    this.#child = spawn('nsenter', argv, {
      stdio: 'ignore',
      detached: true,
      // Otherwise each task first asks an unreachable registry for its image.
      env: { ...process.env, ...env, DOCKER_SERVICE_PREFER_OFFLINE_IMAGE: '1' },
    });
    const endMs = Date.now() + START_MS_MAX;
    while (!tryRun('docker', '-H', `unix://${this.socket}`, 'version')) {
      if (Date.now() > endMs || this.#child.exitCode !== null) {
        const log = join(this.#dir, 'log');
        const output = existsSync(log) ? readFileSync(log, 'utf8').slice(-2_000) : '';
        throw new Error(`dockerd ${this.#name} does not start: ${output}`);
      }
      await delay(100);
    }
  }

  docker(...args: string[]): string {
    return run('docker', '-H', `unix://${this.socket}`, ...args);
  }

  countContainers(): number {
    return readdirSync(join(this.#dir, 'data/containers')).length;
  }

  /** dockerd and its containerd. */
  daemonPids(): readonly number[] {
    const pid = this.#child?.pid;
    return pid === undefined ? [] : [pid, ...childrenOf(pid)];
  }

  async stop(): Promise<void> {
    const child = this.#child;
    if (child === undefined || !this.#isRunning) return;
    const ended = once(child, 'exit');
    child.kill('SIGTERM');
    await Promise.race([ended, delay(STOP_MS_MAX, undefined, { ref: false })]);
    child.kill('SIGKILL');
    await ended;
  }

  /** Removes the containers, the daemons, their cgroups and the folder. */
  async remove(): Promise<void> {
    if (this.#isRunning && tryRun('docker', '-H', `unix://${this.socket}`, 'version')) {
      const ids = this.docker('ps', '-aq').split('\n').filter(Boolean);
      if (ids.length > 0) tryRun('docker', '-H', `unix://${this.socket}`, 'rm', '-fv', ...ids);
    }
    await this.stop();
    for (const controller of ['', ...(existsSync(CGROUPS) ? readdirSync(CGROUPS) : [])]) {
      const path = join(CGROUPS, controller, this.#name);
      if (existsSync(path))
        tryRun('find', path, '-depth', '-type', 'd', '-exec', 'rmdir', '{}', ';');
    }
    rmSync(this.#dir, { recursive: true, force: true, maxRetries: 50, retryDelay: 100 });
  }
}

/** Writes a root file system that contains only busybox. @returns The path of its tar file. */
export function makeRootfs(dir: string): string {
  const root = join(dir, 'rootfs');
  const tar = join(dir, 'rootfs.tar');
  if (existsSync(tar)) return tar;
  for (const folder of ['bin', 'etc', 'tmp', 'proc', 'sys', 'dev', 'root'])
    mkdirSync(join(root, folder), { recursive: true });
  const busybox = run('which', 'busybox').trim();
  run('cp', busybox, join(root, 'bin/busybox'));
  const applets = run(busybox, '--list').trim().split('\n');
  for (const applet of applets)
    if (applet !== 'busybox') symlinkSync('busybox', join(root, 'bin', applet));
  writeFileSync(join(root, 'etc/passwd'), 'root:x:0:0:root:/root:/bin/sh\n');
  run('tar', '-C', root, '-cf', tar, '.');
  return tar;
}
