import { once } from 'node:events';
import { realpathSync } from 'node:fs';
import { get } from 'node:http';
import { connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { API_VERSION, type Upstream } from '../../api/index.ts';
import { attempt } from '../../base/attempt.ts';
import { coalesce } from '../../base/io/coalesce.ts';
import type { Logger } from '../../base/logger.ts';
import { isEngineTooOld } from '../../model/host-minimums.ts';
import { createProblem, formatProblem } from '../../model/problem-texts.ts';
import { EngineStorage } from '../../runtime/engine/index.ts';
import type { AgentConfig } from './config.ts';

/** Default sockets of Docker and Podman, in order of preference. */
const ENGINE_SOCKETS = ['/run/docker.sock', '/var/run/docker.sock', '/run/podman/podman.sock'];
/** The agent's start waits for the first ping; later ones allow for a busy engine. */
const FIRST_PING_MS_MAX = 2_000;
const PING_MS_MAX = 5_000;
/** A reachable engine is pinged less often by this factor, because a closed event stream already signals an exit. */
const PRESENT_FACTOR = 5;

export interface EngineOptions {
  /** Paths to try if none is configured. */
  readonly sockets: readonly string[];
  readonly pingIntervalMs: number;
}

interface Pong {
  readonly apiVersion: string;
  readonly isPodman: boolean;
}

type EngineConfig = Pick<AgentConfig, 'engineSocket' | 'socket'>;

/**
 * Watches the container engine of this host, which may be installed, stopped or upgraded at any time. The first engine
 * that responds is kept: it has the containers.
 */
export class Engine implements Upstream {
  readonly name = 'the container engine';
  readonly prefix = '';
  readonly headers = {};
  readonly storage = new EngineStorage(() => this.#socketPath);
  readonly #config: EngineConfig;
  readonly #options: EngineOptions;
  readonly #log: Logger;
  readonly #listeners = new Set<() => void>();
  /** Pings the engine now, and resolves when `isUnreachable` has the result. */
  readonly verify = coalesce(() => this.#check(PING_MS_MAX));
  #socketPath: string | undefined;
  #apiVersion = API_VERSION;
  #isPodman = false;
  #isUnreachable = true;
  #isClosed = false;
  #timer: NodeJS.Timeout | undefined;

  private constructor(config: EngineConfig, log: Logger, options: EngineOptions) {
    this.#config = config;
    this.#options = options;
    this.#log = log;
    this.#socketPath = config.engineSocket;
  }

  /** @returns `undefined` if the configuration rules an engine out. */
  static async watch(
    config: EngineConfig,
    log: Logger,
    options: EngineOptions = { sockets: ENGINE_SOCKETS, pingIntervalMs: 1_000 },
  ): Promise<Engine | undefined> {
    if (config.engineSocket === 'none') return undefined;
    const engine = new Engine(config, log, options);
    await engine.#check(FIRST_PING_MS_MAX);
    if (engine.isUnreachable && config.engineSocket !== undefined) engine.#warnUnreachable();
    return engine;
  }

  /** `undefined` while no engine is configured and none has been found. */
  get socketPath(): string | undefined {
    return this.#socketPath;
  }

  get apiVersion(): string {
    return this.#apiVersion;
  }

  get isUnreachable(): boolean {
    return this.#isUnreachable;
  }

  /** Such an engine gets no new container. Its running tasks are still adopted, and can be stopped. */
  get isTooOld(): boolean {
    return isEngineTooOld(this.#apiVersion, this.#isPodman);
  }

  /** Calls `listener` when the engine goes away, returns, or changes its API version. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  async connect(signal: AbortSignal): Promise<Duplex> {
    if (this.#socketPath === undefined) throw new Error('none was found');
    return connectUnix(this.#socketPath, signal);
  }

  close(): void {
    this.#isClosed = true;
    this.storage.close();
    clearTimeout(this.#timer);
  }

  /** A connection to the engine has ended, so it may be unreachable. */
  suspect(): void {
    this.storage.invalidate();
    if (this.#timer !== undefined && !this.#isClosed) this.#checkAfter(1);
  }

  #checkAfter(intervals: number): void {
    const delayMs = intervals * this.#options.pingIntervalMs;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.verify(), delayMs).unref();
  }

  async #check(timeoutMs: number): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const { apiVersion: version, isPodman = this.#isPodman } = (await this.#ping(timeoutMs)) ?? {};
    if (this.#isClosed) return;
    this.#checkAfter(version === undefined ? 1 : PRESENT_FACTOR);
    if (version === (this.#isUnreachable ? undefined : this.#apiVersion)) return;
    this.#isUnreachable = version === undefined;
    this.#apiVersion = version ?? this.#apiVersion;
    this.#isPodman = isPodman;
    if (this.#isUnreachable) this.#warnUnreachable();
    else if (this.isTooOld) {
      const problem = formatProblem(createProblem('engine_old', { apiVersion: this.#apiVersion }));
      this.#log.error({ socket: this.#socketPath, problem }, 'container engine is too old');
    } else
      this.#log.info({ socket: this.#socketPath, apiVersion: version }, 'container engine found');
    for (const listener of this.#listeners) listener();
  }

  async #ping(timeoutMs: number): Promise<Pong | undefined> {
    if (this.#socketPath !== undefined) return pingAt(this.#socketPath, timeoutMs);
    for (const path of this.#options.sockets.filter(isOther(this.#config.socket))) {
      const pong = await pingAt(path, timeoutMs);
      if (pong === undefined) continue;
      this.#socketPath = path;
      return pong;
    }
    return undefined;
  }

  #warnUnreachable(): void {
    this.#log.warn({ socket: this.#socketPath }, 'container engine does not respond, retrying');
  }
}

/** `undefined` if no engine responds. */
async function pingAt(socketPath: string, timeoutMs: number): Promise<Pong | undefined> {
  const signal = AbortSignal.timeout(timeoutMs);
  const ping = get({
    socketPath,
    agent: false,
    path: '/_ping',
    headers: { host: 'docker' },
    signal,
  });
  const [response] = await once(
    ping.on('error', () => {}),
    'response',
  ).catch(() => []);
  const { 'api-version': apiVersion, 'libpod-api-version': libpod } =
    response?.resume().headers ?? {};
  return apiVersion === undefined ? undefined : { apiVersion, isPodman: libpod !== undefined };
}

export async function connectUnix(path: string, signal: AbortSignal): Promise<Duplex> {
  const socket = connect({ path, allowHalfOpen: true, signal });
  await once(socket, 'connect');
  return socket;
}

/** Excludes the agent's own socket, which may be installed at the path of an engine's. */
function isOther(own: string) {
  const realPath = (path: string) => attempt(() => realpathSync(path));
  return (path: string) => ![undefined, realPath(own)].includes(realPath(path));
}
