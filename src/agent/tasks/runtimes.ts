import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { attempt } from '../../base/attempt.ts';
import type { DescriptorLimits } from '../../base/descriptor-limits.ts';
import { Emitter } from '../../base/emitter.ts';
import { errorMessage } from '../../base/error.ts';
import { coalesce } from '../../base/io/coalesce.ts';
import { findRunDir, LAB_RUN_ROOT, SERVICE_RUN_DIR } from '../../base/io/run-directory.ts';
import { createProblem } from '../../model/problem-texts.ts';
import {
  checkShim,
  EngineRuntime,
  type EngineRuntimeConfig,
  openHostRuntime,
  type Runtime,
  type RuntimeDescription,
  RuntimeError,
} from '../../runtime/index.ts';
import { type AgentConfig, CONFIG_FILE_DEFAULT } from '../host/config.ts';
import type { Engine } from '../host/engine.ts';
import { findEngineFault } from '../host/engine-problems.ts';
import type { StaticFacts } from '../host/facts.ts';
import { NAMES_FOLDER } from '../host/locations.ts';
import type { Log } from '../host/log.ts';
import { watchNftables } from './nftables-watch.ts';
import { StartCondition } from './start-condition.ts';
import { WriteWatch } from './write-watch.ts';

/** Folder of container secrets, on tmpfs. The engine must see it at the same path. */
export const engineFilesOf = (dataDir: string, agentId: string): string =>
  join(findRunDir(dataDir), 'files', agentId);
const DESCRIBE_RETRY_MS = 5_000;
/** An engine that answers pings but creates no container gets another task after this time. The leader moves its waiting tasks sooner. */
const STALL_MS = 60_000;

/** The runtimes of this node's tasks: the host runtime, and containers whenever an engine runs. */
export class Runtimes {
  readonly all: readonly Runtime[];
  readonly condition: StartCondition;
  readonly #writes: WriteWatch;
  #stall: NodeJS.Timeout | undefined;
  readonly #engine: Engine | undefined;
  readonly #log: Log;
  /** Kept while a runtime is unreachable: without the engine's labels, tasks with constraints on them would be evicted. */
  readonly #descriptions = new Map<Runtime, RuntimeDescription>();
  readonly #changed = new Emitter();
  /** Calls a listener when `kinds`, `descriptions` or the faults have changed. */
  readonly onChange = this.#changed.on;
  /** Runs never overlap, so an older description cannot replace a newer one. */
  readonly #describe = coalesce(() => this.#readDescriptions());
  /** What the listeners know. Each announcement costs the managers a write. */
  #announced: unknown;
  #retry: NodeJS.Timeout | undefined;
  #unwatchNftables = () => {};
  #isClosed = false;

  private constructor(
    all: readonly Runtime[],
    engine: Engine | undefined,
    dataDir: string,
    log: Log,
  ) {
    this.all = all;
    this.#engine = engine;
    this.#log = log;
    this.condition = new StartCondition(log);
    this.#writes = new WriteWatch(dataDir, (failure) =>
      this.condition.set('disk', failure && createProblem('disk_unwritable', failure)),
    );
    this.#followEngine();
    engine?.onChange(() => {
      this.#followEngine();
      void this.#describe();
    });
  }

  /** The runtimes that work. A fault of the whole node does not remove them. */
  get kinds(): readonly Runtime['kind'][] {
    const { faults } = this.condition;
    return this.#available()
      .map(({ kind }) => kind)
      .filter((kind) => !faults.some(({ runtime }) => runtime === kind));
  }

  get descriptions(): readonly RuntimeDescription[] {
    return [...this.#descriptions.values()];
  }

  /**
   * Opens the available runtimes. Tasks for a missing one are rejected.
   *
   * @param descriptors File descriptor limits of host commands, if they differ from the agent's.
   */
  static async open(
    config: AgentConfig,
    facts: Pick<StaticFacts, 'id'>,
    engine: Engine | undefined,
    descriptors: DescriptorLimits | undefined,
    log: Log,
    images: Pick<EngineRuntimeConfig, 'imagePeers' | 'imageSource'> = {},
  ): Promise<Runtimes> {
    const part = log.child({ part: 'runtime' });
    const all: Runtime[] = [];
    let hostError = checkShim();
    const outdated = new Emitter();
    try {
      const dataDir = join(config.dataDir, 'host');
      const hidden = () => privatePaths(config);
      const runDir = findRunDir(config.dataDir);
      all.push(await openHostRuntime({ dataDir, runDir, descriptors, hidden, log: part }));
    } catch (error) {
      hostError = errorMessage(error);
    }
    if (engine !== undefined) {
      const socketPath = () => engine.socketPath;
      const filesDir = engineFilesOf(config.dataDir, facts.id);
      // The variable that dockerd reads.
      const prefersLocalImages = process.env['DOCKER_SERVICE_PREFER_OFFLINE_IMAGE'] === '1';
      const engineConfig = {
        socketPath,
        owner: facts.id,
        filesDir,
        namesDir: join(config.dataDir, NAMES_FOLDER),
        prefersLocalImages,
        ...images,
        onLost: () => engine.suspect(),
        onDescriptionChange: () => outdated.emit(),
      };
      all.push(new EngineRuntime(engineConfig, part));
    }
    const runtimes = new Runtimes(all, engine, config.dataDir, log);
    if (hostError !== undefined)
      runtimes.condition.set(
        'host',
        createProblem('host_runtime_failed', { error: hostError }),
        'host',
      );
    await runtimes.#watchNftables();
    outdated.on(() => void runtimes.#describe());
    await runtimes.#describe();
    // A fault does not wait for the descriptions, which a hanging engine would delay.
    const { condition } = runtimes;
    condition.onChange(() =>
      condition.faults.length > 0 ? runtimes.#announce() : void runtimes.#describe(),
    );
    return runtimes;
  }

  /** Checks whether the node has caused an error, and updates `condition` before it resolves. */
  async suspect(error: unknown, runtime?: Runtime['kind'], step?: string): Promise<void> {
    const engine = runtime === 'engine' ? this.#engine : undefined;
    await Promise.all([this.#writes.suspect(error), engine?.verify()]);
    const isLate = error instanceof RuntimeError && 'isLate' in error.detail;
    // A start can also hang on the task's own mounts.
    if (!isLate || step !== 'prepare' || engine === undefined || findEngineFault(engine)) return;
    this.condition.set('engine', createProblem('engine_missing/stalled'), 'engine');
    clearTimeout(this.#stall);
    this.#stall = setTimeout(() => this.#followEngine(), STALL_MS).unref();
  }

  async #watchNftables(): Promise<void> {
    this.#unwatchNftables = await watchNftables(this.condition);
  }

  #followEngine(): void {
    clearTimeout(this.#stall);
    this.condition.set('engine', this.#engine && findEngineFault(this.#engine), 'engine');
  }

  /** Closes the runtimes, and leaves the tasks running. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    clearTimeout(this.#stall);
    this.#writes.close();
    this.#unwatchNftables();
    await Promise.allSettled(this.all.map((runtime) => runtime.close()));
  }

  #available(): readonly Runtime[] {
    return this.all.filter(
      ({ kind }) => kind !== 'engine' || this.#engine?.isUnreachable === false,
    );
  }

  async #readDescriptions(): Promise<void> {
    if (this.#isClosed) return;
    for (const runtime of this.#available()) {
      try {
        this.#descriptions.set(runtime, await runtime.describe());
      } catch (error) {
        if (this.#isClosed) return;
        const detail = { runtime: runtime.kind, error: errorMessage(error) };
        this.#log.warn(detail, 'describing a runtime failed');
        clearTimeout(this.#retry);
        this.#retry = setTimeout(() => void this.#describe(), DESCRIBE_RETRY_MS).unref();
      }
    }
    this.#announce();
  }

  #announce(): void {
    const current = [this.kinds, this.descriptions, this.condition.faults];
    if (isDeepStrictEqual(current, this.#announced)) return;
    this.#announced = current;
    this.#changed.emit();
  }
}

/**
 * The paths that hold keys or give control of this node. Tasks of the image `host` see them only through a mount.
 *
 * The engine's socket is not among them: hiding it would give each task its own copy of `/run`, where tasks and the
 * host's daemons meet.
 */
function privatePaths(config: AgentConfig) {
  const runDir = findRunDir(config.dataDir);
  // A lab's tasks must not see the other nodes' directories either.
  const inLab = runDir === SERVICE_RUN_DIR ? [] : [LAB_RUN_ROOT];
  // Only a folder that exists can be hidden, and the agent may fill this one later: with the proxies' sockets
  // and the secrets of containers, wherever its own socket is. If it cannot be made, it cannot be filled either.
  attempt(() => mkdirSync(runDir, { recursive: true, mode: 0o755 }));
  const files = [config.socket, config.configFile, config.keys['tls-key']];
  return {
    folders: [config.dataDir, SERVICE_RUN_DIR, ...inLab, dirname(CONFIG_FILE_DEFAULT)],
    files: files.filter((path) => path !== undefined),
  };
}
