import { existsSync, mkdirSync, realpathSync, rmSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../base/attempt.ts';
import { listPids, withDescendants } from '../base/io/processes.ts';
import { labRunDir } from '../base/io/run-directory.ts';
import { AgentClient } from '../cli/client/agent-client.ts';
import { ignoreCliError, toolFailed } from '../cli/error.ts';
import { findPodmanCgroup, listCgroupPids, removeCgroup, thawCgroup } from './cgroups.ts';
import { Daemon } from './daemon.ts';
import { buildEngineCommand, ENGINE_PROGRAMS, type EngineKind } from './engine-command.ts';
import { createRunDir, removeRunDirs } from './run-directories.ts';

const REQUEST_TIMEOUT_MS = 20_000;
/** dockerd gives its containers 10 s to stop. */
const STOP_TIMEOUT_MS = 30_000;
const KILL_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 25;

export interface LabEngineConfig {
  /** Holds the engine's images, volumes and log, and identifies the engine. `remove` deletes it. */
  readonly dir: string;
  /** Default: docker. */
  readonly kind?: EngineKind | undefined;
  /** Path of the network namespace. By default, each start gets a new, empty one. */
  readonly netns?: string | undefined;
  readonly hostname?: string | undefined;
}

export interface EngineStartOptions {
  /** Default: `dockerd` or `podman` from the PATH. */
  readonly program?: string | undefined;
  readonly flags?: readonly string[] | undefined;
  readonly env?: Readonly<Record<string, string>> | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * A private Docker or podman that outlives this process. All its state derives from its directory, so any process can
 * stop or remove it, also after a crash.
 */
export class LabEngine {
  readonly dir: string;
  readonly socket: string;
  readonly logFile: string;
  /** Parent cgroup of Docker's containers. */
  readonly cgroup: string;
  readonly #config: LabEngineConfig;
  readonly #runDir: string;
  readonly #daemon: Daemon;

  constructor(config: LabEngineConfig) {
    this.#config = config;
    this.dir = resolve(config.dir);
    this.#runDir = labRunDir(this.dir);
    this.socket = join(this.#runDir, 'docker.sock');
    this.logFile = join(this.dir, 'log');
    this.cgroup = `/shoal-lab-${basename(this.#runDir)}`;
    this.#daemon = new Daemon(join(this.#runDir, 'engine.json'), this.logFile);
  }

  /** `undefined` unless the engine is running. */
  get pid(): number | undefined {
    return this.#daemon.pid;
  }

  /** Starts the engine unless it is running, and waits until it responds. @throws CliError CLI_TOOL_FAILED */
  async start(options: EngineStartOptions = {}): Promise<void> {
    const { kind = 'docker', netns, hostname = basename(this.cgroup) } = this.#config;
    const { program = ENGINE_PROGRAMS[kind], flags = [], env, signal } = options;
    if (this.pid === undefined) {
      mkdirSync(this.dir, { recursive: true });
      createRunDir(this.#runDir);
      for (const stale of [this.socket, join(this.#runDir, 'docker.pid')])
        rmSync(stale, { force: true });
      const enter = netns === undefined ? ['unshare', '--net'] : ['nsenter', `--net=${netns}`];
      const placement = {
        kind,
        hostname,
        // runc refuses a root filesystem whose path has a symbolic link.
        dir: realpathSync(this.dir),
        runDir: this.#runDir,
        cgroup: this.cgroup,
      };
      const command = buildEngineCommand(placement, [program, ...flags]);
      this.#daemon.start([...enter, '--', ...command], env);
    }
    const client = new AgentClient(this.socket, REQUEST_TIMEOUT_MS);
    const responds = async () =>
      existsSync(this.socket) &&
      (await client.call('GET', '/_ping').catch(ignoreCliError)) !== undefined;
    await this.#daemon.untilReady(program, responds, signal);
  }

  /** Stops the engine gracefully, and keeps its data. */
  stop(): Promise<void> {
    return this.#daemon.stop(STOP_TIMEOUT_MS);
  }

  /** Removes the containers, processes, cgroups and files. Works after a crash, and if nothing exists. */
  async remove(): Promise<void> {
    await this.#killProcesses();
    removeRunDirs([this.#runDir]);
    await rm(this.dir, { recursive: true, force: true, maxRetries: 10 });
  }

  /** The engine's mounts exist only in its mount namespace, so they disappear with its last process. */
  async #killProcesses(): Promise<void> {
    const deadlineMs = performance.now() + KILL_TIMEOUT_MS;
    const cgroups = new Set([this.cgroup]);
    for (;;) {
      const pids = this.#listProcesses();
      // The lab itself may run in a podman container.
      for (const cgroup of pids.map(findPodmanCgroup))
        if (cgroup && cgroup !== findPodmanCgroup(process.pid)) cgroups.add(cgroup);
      if (pids.length === 0 && cgroups.values().every(removeCgroup)) return;
      if (performance.now() > deadlineMs)
        throw toolFailed(
          'kill',
          `the engine in ${this.dir} has processes that survive SIGKILL (${pids.join(', ')}): repeat the command when they have exited`,
        );
      for (const pid of pids) attempt(() => process.kill(pid, 'SIGKILL'));
      for (const cgroup of cgroups) thawCgroup(cgroup);
      await delay(POLL_INTERVAL_MS);
    }
  }

  /** Shims and conmon detach from the engine, but keep its private /run. Containers are their children. */
  #listProcesses(): readonly number[] {
    const own = identifyFile(this.#runDir);
    const inside = own
      ? listPids().filter((pid) => identifyFile(`/proc/${pid}/root/run`) === own)
      : [];
    const { pid } = this;
    return [...withDescendants([...(pid ? [pid] : []), ...inside, ...listCgroupPids(this.cgroup)])];
  }
}

function identifyFile(path: string): string | undefined {
  const stats = attempt(() => statSync(path, { bigint: true }));
  return stats && `${stats.dev}:${stats.ino}`;
}
