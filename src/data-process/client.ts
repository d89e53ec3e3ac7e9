import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { getPriority } from 'node:os';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '../base/error.ts';
import { FULL_VERSION } from '../base/io/build-info.ts';
import { MEMORY_ENVIRONMENT } from '../base/io/memory-settings.ts';
import { builtProgram } from '../base/io/package-root.ts';
import type { Logger } from '../base/logger.ts';
import type { PathReport } from '../dataplane/paths/index.ts';
import { endedCounters } from '../dataplane/services/index.ts';
import { ProcessChannel } from './channel.ts';
import { isRefusal } from './errors.ts';
import { identifyNamespace } from './namespaces.ts';
import { AGENT_NICE_VARIABLE } from './priority.ts';
import {
  endProxies,
  endProxy,
  findProxies,
  findStandbys,
  isRunning,
  type ProcessCommand,
  type ProxyProcess,
  proxyProcess,
  socketStem,
  spawnProxy,
} from './processes.ts';
import type {
  AgentCalls,
  DataSettings,
  Hello,
  NetworkFacts,
  NetworkStats,
  OpenRequest,
  ProcessCalls,
  ProcessSettings,
  ProcessStats,
} from './protocol.ts';
import { type DataRowChange, ROWS_FORMAT, Rows, type RowTable, type RowTypes } from './rows.ts';
import { placeDataProcesses } from './systemd/placement.ts';

const START_MS_MAX = 30_000;
const START_POLL_MS = 10;
/** Minimum interval between spawns, which throttles a crash loop. */
const RESTART_MS = 1000;
/** How long status and metrics requests wait for fresh counters from a data process, before using the cached ones. */
const REFRESH_MS_MAX = 3000;
/**
 * After an upgrade, the old data process keeps running until its connections close. This limits the number of such
 * retired processes; beyond it, the oldest is terminated.
 */
const RETIRED_MAX = 8;
/** Maximum attempts to start the data process, or to make an RPC to it, if it keeps crashing midway. */
const ATTEMPTS_MAX = 3;
/** Node.js flags that reduce the data process's memory use: a 1 MB V8 semi-space and a single V8 worker thread. */
const NODE_FLAGS = ['--max-semi-space-size=1', '--v8-pool-size=1'];

export interface DataClientOptions {
  readonly settings: DataSettings;
  readonly dataDir: string;
  /** The node's private key. */
  readonly seed: Uint8Array;
  /**
   * The initial IP address at which peers send overlay traffic to this node. A later `set('address', …)` overrides it.
   */
  readonly address: string;
  readonly log: Logger;
}

/** Notifications from the data process that other parts of the agent handle. */
type Events = Omit<AgentCalls, 'log' | 'finished' | 'factsChanged'> & {
  /**
   * The data process has crashed and been replaced. Its configuration tables are restored automatically, but the
   * handler must repeat any setup that was done through RPCs.
   */
  restarted(): void;
};

interface Connection extends ProxyProcess {
  readonly channel: ProcessChannel<ProcessCalls>;
  version: string;
  stats?: ProcessStats;
}

/**
 * The agent's connection to the data process.
 *
 * Either side can restart at any time, and traffic must not notice. A new agent needs a while to rebuild its tables,
 * while the running process still has complete ones. So the client holds the desired state in `rows`, reads the
 * process's rows when it connects, and later sends only the difference. The same reconciliation covers adopting a
 * running process, replacing one with another version or settings, and reconnecting after a crash.
 *
 *           found or spawned             first `flush`
 *   starting ──────────────► open ──────────────────► in sync
 *      ▲                      │                          │
 *      └──────────────────────┴──────────────────────────┘
 *       the process exits, hangs, or fails to apply an update
 *
 * - *Starting*: there is no `#current`. Calls wait for `#serving`, and rows are only collected.
 * - *Open*: the process serves the rows that it already had (`#held`). A starting agent stays here until its tables are
 *   complete. After a crash of the process they already are, so the client flushes immediately.
 * - *In sync*: the process has all `rows` except `#changes`, which the next `flush` sends.
 *
 * Invariants:
 *
 * - Partial tables are never sent: nothing goes out before the first `flush` or after `freeze`.
 * - A process that fails an update is killed and replaced, because its state is unknown.
 * - `call` retries after a crash, so every method that it invokes must be idempotent.
 * - Retired processes stay in `#connections` while they drain, because their flows still count. When a process exits,
 *   its last known port counters move into a row exactly once, so totals do not drop.
 */
export class DataClient {
  readonly rows = new Rows();
  readonly events: Partial<Events> = {};
  /**
   * The configuration that the running data process had when this agent started, as left by the agent's previous run.
   * Emptied once the first `flush` has replaced it.
   */
  inherited = new Rows();
  /**
   * Cached status of the data process, such as its packet driver and any host problems. `refresh` updates it and
   * `counters`.
   */
  facts!: NetworkFacts;
  counters!: NetworkStats;
  /**
   * The latest connectivity report (route, round-trip time, MTU) for each peer node, buffered during startup until the
   * `events.path` handler is registered.
   */
  readonly firstPaths = new Map<string, PathReport>();
  readonly #options: DataClientOptions;
  readonly #owner: string;
  /**
   * Connections to all running data processes, oldest first. Besides the active one (`#current`), these are processes
   * that an upgrade has replaced, and that are finishing their open client connections.
   */
  readonly #connections = new Set<Connection>();
  #current: Connection | undefined;
  /**
   * Resolves to the connection to the active data process once it is up. Rejects if the latest attempt to start one
   * failed.
   */
  #serving!: Promise<Connection>;
  /**
   * The configuration that the data process already had when we connected to it. The next `flush` sends only the
   * differences from it, and then clears this field.
   */
  #held: Rows | undefined;
  /** Configuration changes not yet sent to the data process. Only the latest change per table and key is kept. */
  readonly #changes = new Map<string, DataRowChange>();
  #applied: Promise<unknown> = Promise.resolve();
  #startedMs = Number.NEGATIVE_INFINITY;
  #hasFlushed = false;
  #isClosed = false;

  private constructor(options: DataClientOptions) {
    this.#options = options;
    this.#owner = `${options.settings.nodeId} ${identifyNamespace(undefined)}`;
  }

  /**
   * Connects to the running data process, or starts one if there is none with this agent's version and settings. Until
   * the first `flush`, it forwards traffic with the configuration from before the agent's restart.
   *
   * @throws SwarmError SWARM_PORT_TAKEN; SWARM_UNSUPPORTED if a configured driver is not available.
   */
  static async open(options: DataClientOptions): Promise<DataClient> {
    const client = await DataClient.#startFirst(options);
    const { inherited, rows } = client;
    const counters = [inherited, rows].flatMap((one) => [...one.of('counters').values()].flat());
    client.set('counters', 'ended', endedCounters(counters));
    client.set('isComplete', '', inherited.one('isComplete'));
    return client;
  }

  /**
   * Creates a client and connects it to a data process. Starts over if that process dies while starting or being
   * upgraded.
   */
  static async #startFirst(options: DataClientOptions): Promise<DataClient> {
    for (let attempt = 1; ; attempt++) {
      const client = new DataClient(options);
      try {
        client.#serving = client.#start();
        await client.#serving;
        return client;
      } catch (error) {
        client.#disconnect();
        if (isRefusal(error) || attempt === ATTEMPTS_MAX) throw error;
        options.log.warn({ error: errorMessage(error) }, 'starting the data process failed');
        await delay(RESTART_MS);
      }
    }
  }

  /**
   * Sets a row in one of the data process's configuration tables, or deletes it with `undefined`. Buffered until
   * `flush`.
   */
  set<T extends RowTable>(table: T, key: string, row: RowTypes[T] | undefined): void {
    if (this.#isClosed || this.rows.of(table).get(key) === row) return;
    const change = { table, key, row } as DataRowChange;
    this.rows.apply(change);
    this.#changes.set(`${table} ${key}`, change);
  }

  /**
   * Sends the buffered configuration changes to the data process. The first call also deletes everything left from
   * before the agent's restart that has not been set again, so the configuration must be complete by then.
   */
  flush(): void {
    this.#hasFlushed = true;
    if (this.#isClosed || this.#current === undefined) return;
    const { channel } = this.#current;
    const changes = this.#held ? this.rows.changesFrom(this.#held) : [...this.#changes.values()];
    if (this.#held !== undefined) this.inherited = new Rows();
    this.#held = undefined;
    this.#changes.clear();
    // A failed update leaves the data process in an unknown state. Close its channel, so that `#onClosed` kills and
    // replaces it.
    if (changes.length > 0)
      this.#applied = channel.call('update', changes).catch(({ message }: Error) => {
        if (!this.#isClosed)
          this.#options.log.warn({ error: message }, 'updating the data process failed');
        channel.close();
        return channel.closed;
      });
  }

  /**
   * Sends buffered changes to the data process, but only once `flush` has been called. Before that, the starting
   * agent's tables may be incomplete, and must not replace those in use.
   */
  flushChanges(): void {
    if (this.#hasFlushed) this.flush();
  }

  /**
   * Resolves once the data process has applied all configuration sent by `flush`, or if no data process could be
   * started.
   */
  async applied(): Promise<void> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX && !this.#isClosed; attempt++) {
      const connection = await this.#serving.catch(() => undefined);
      await this.#applied;
      if (connection?.channel.isClosed !== true) return;
      await connection.channel.closed;
    }
  }

  /** Makes an RPC to the active data process. If that crashes during the call, retries on its replacement. */
  async call<Name extends keyof ProcessCalls>(
    method: Name,
    ...args: Parameters<ProcessCalls[Name]>
  ): Promise<Awaited<ReturnType<ProcessCalls[Name]>>> {
    for (let attempt = 1; ; attempt++) {
      const { channel } = await this.#serving;
      try {
        return await channel.call(method, ...args);
      } catch (error) {
        if (!channel.isClosed || this.#isClosed || attempt === ATTEMPTS_MAX) throw error;
        await channel.closed;
      }
    }
  }

  /** Sends a one-way message to the data process. It is lost if the process is down or crashes. */
  notify<Name extends keyof ProcessCalls>(
    method: Name,
    ...args: Parameters<ProcessCalls[Name]>
  ): void {
    this.#current?.channel.notify(method, ...args);
  }

  /**
   * Counts each task's open and connecting TCP flows in all data processes, after the configuration sent so far is
   * applied.
   */
  async flowsTo(taskIds: readonly string[]): Promise<number[]> {
    const ask = () => this.#askAll(({ channel }) => channel.call('flowsTo', taskIds));
    // The counts must reflect the last configuration update. The data process handles calls in order, so we can ask
    // without waiting for that update's reply. If the process exits meanwhile, ask its replacement.
    const asked = this.#current;
    const [early] = await Promise.all([ask(), this.applied()]);
    const answers = asked?.channel.isClosed === false ? early : await this.applied().then(ask);
    return taskIds.map((_, i) => answers.reduce((sum, counts) => sum + (counts[i] ?? 0), 0));
  }

  flows(service: string | undefined, countMax: number) {
    return this.#askAll(({ channel }) => channel.call('flows', { service, countMax }));
  }

  /** Returns each process's counters from the last `refresh`. */
  stats(): ProcessStats[] {
    return [...this.#connections].flatMap(({ stats }) => stats ?? []);
  }

  /**
   * Fetches the data process's status, such as its packet driver, into `facts`. Keeps the old value on failure or
   * timeout.
   */
  async refreshFacts(): Promise<void> {
    const refreshed = this.#current?.channel.call('facts').then((facts) => {
      this.facts = facts;
    });
    await soon(refreshed?.catch(() => {}));
  }

  /** Refreshes both the cached status and the cached traffic counters of the data processes. */
  async refresh(): Promise<void> {
    await Promise.all([this.refreshFacts(), this.refreshCounters()]);
  }

  /** Fetches the traffic counters of all data processes, and caches them for `counters` and `stats()`. */
  async refreshCounters(): Promise<void> {
    const counted = this.#askAll(async (connection) => {
      connection.stats = await connection.channel.call('stats');
      this.counters = connection.stats.network ?? this.counters;
    });
    await soon(counted);
  }

  /** Lists the data processes for `shoal status`. */
  processes(): { pid: number; version: string; retired: boolean; flows: number }[] {
    return Array.from(this.#connections, (connection) => ({
      pid: connection.pid,
      version: connection.version,
      retired: connection !== this.#current,
      flows: connection.stats?.ingress.flows ?? 0,
    }));
  }

  /**
   * Sends pending changes, and ignores all later ones. A stopping agent empties its own tables, and passing that on to
   * the data process would interrupt traffic.
   */
  freeze(): void {
    this.flushChanges();
    this.#isClosed = true;
  }

  /**
   * Disconnects from the data processes.
   * @param forget Also terminates them. Otherwise they keep running for as long as they have traffic to serve.
   */
  async close(forget: boolean): Promise<void> {
    this.freeze();
    const current = await soon(this.#serving.catch(() => undefined));
    const hasEnded = !forget && (await soon(current?.channel.call('release').catch(() => false)));
    this.#disconnect();
    if (forget) await endProxies(this.#options.dataDir);
    else if (current && hasEnded) await endProxy(current);
  }

  #disconnect(): void {
    this.#isClosed = true;
    for (const { channel } of this.#connections) channel.close();
  }

  async #askAll<Answer>(ask: (connection: Connection) => Promise<Answer>): Promise<Answer[]> {
    const results = await Promise.allSettled(Array.from(this.#connections, ask));
    return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  }

  /**
   * Connects to the running data process, or spawns one if it is missing or outdated, and brings its configuration up
   * to date.
   */
  async #start(): Promise<Connection> {
    const { log } = this.#options;
    const found = await this.#find();
    if (found !== undefined && !this.#hasFlushed) this.inherited = new Rows(found[1].rows);
    const isCurrent = found !== undefined && this.#isCurrent(found[1]);
    const connection = isCurrent ? found[0] : await this.#spawn(found?.[0]);
    await placeDataProcesses(() => this.#listPids(), log);
    const predecessor = found && { socketPath: found[0].socketPath };
    try {
      await this.#open(connection, isCurrent ? undefined : predecessor);
    } catch (error) {
      connection.channel.close();
      await endProxy(connection);
      throw error;
    }
    const { pid, version } = connection;
    log.info({ pid, version }, isCurrent ? 'data process adopted' : 'data process started');
    for (const { pid, channel } of [...this.#connections].slice(0, -1 - RETIRED_MAX)) {
      log.warn({ pid, max: RETIRED_MAX }, 'too many retired data processes');
      channel.close();
    }
    if (connection.channel.isClosed) throw new Error('the data process exited');
    this.#current = connection;
    this.#held = new Rows(found?.[1].rows);
    this.flushChanges();
    return connection;
  }

  /** Lists the data processes, including retired ones, and their standbys. */
  #listPids(): number[] {
    const all = [...this.#connections, ...findStandbys(this.#options.dataDir)];
    return all.filter(isRunning).map(({ pid }) => pid);
  }

  async #open(connection: Connection, predecessor: OpenRequest['predecessor']): Promise<void> {
    const seed = Buffer.from(this.#options.seed).toString('base64');
    const address = this.rows.one('address') ?? this.#options.address;
    const { facts, paths } = await connection.channel.call('open', { seed, address, predecessor });
    this.facts = facts;
    for (const report of paths) this.#onPath(report);
    connection.stats = await connection.channel.call('stats');
    this.counters = connection.stats.network ?? this.counters;
  }

  /**
   * Connects to the data processes on this node that we are not yet connected to. Returns the newest one that has a
   * configuration, and tells the others to finish their connections and exit.
   */
  async #find(): Promise<[Connection, Hello] | undefined> {
    const { dataDir } = this.#options;
    const known = new Set(Array.from(this.#connections, ({ pid }) => pid));
    // A standby is a watchdog that turns into a data process after a crash, replacing its marker file with a socket.
    // List the markers before the sockets, or one that switches between the two scans would appear in neither.
    const standbys = findStandbys(dataDir);
    let serving: [Connection, Hello] | undefined;
    const adopt = async (found: ProxyProcess, connecting: Promise<[Connection, Hello]>) => {
      known.add(found.pid);
      const [connection, hello] = await connecting;
      if (hello.settings.owner !== this.#owner) throw new Error('it belongs to another node');
      if (hello.format !== ROWS_FORMAT) throw new Error('its rows have another format');
      if (hello.rows.length === 0) return void (await connection.channel.call('retire'));
      // Two data processes are both configured if the agent died in the middle of an upgrade. They are visited oldest
      // first, so tell the one found earlier to exit, and keep this one.
      await serving?.[0].channel.call('retire').catch(() => {});
      serving = [connection, hello];
    };
    for (const found of findProxies(dataDir))
      if (!known.has(found.pid))
        await adopt(found, this.#connect(found)).catch(() => endProxy(found));
    for (const found of standbys)
      if (!known.has(found.pid) && (serving === undefined || !isRunning(found)))
        await adopt(found, this.#connectStarted(found)).catch(() => endProxy(found));
    return serving;
  }

  #isCurrent({ settings, version, nodeVersion, hasFailed }: Hello): boolean {
    const isSame = JSON.stringify(settings) === JSON.stringify(this.#settings(settings.socketStem));
    const shouldRetry = hasFailed === true && !this.#hasFlushed;
    const isSameBuild = version === FULL_VERSION && nodeVersion === process.versions.node;
    return isSame && isSameBuild && !shouldRetry;
  }

  async #spawn(predecessor: Connection | undefined): Promise<Connection> {
    await delay(Math.max(0, this.#startedMs + RESTART_MS - performance.now()));
    if (this.#isClosed) throw new Error('the agent is stopping');
    this.#startedMs = performance.now();
    const stem = socketStem(this.#options.dataDir);
    const command = this.#command(stem);
    const pid = await (predecessor?.channel.call('spawn', command) ?? spawnProxy(command));
    const [connection, { format }] = await this.#connectStarted(proxyProcess(stem, pid));
    if (format === ROWS_FORMAT) return connection;
    connection.channel.close();
    throw new Error('another version of Shoal was installed: restart the agent');
  }

  #settings(socketStem: string): ProcessSettings {
    const { settings, dataDir } = this.#options;
    return { ...settings, dataDir: resolve(dataDir), socketStem, owner: this.#owner };
  }

  #command(socketStem: string): ProcessCommand {
    const { LD_LIBRARY_PATH, OPENSSL_ia32cap, PATH } = process.env;
    const program = builtProgram('shoal-proxy.js');
    return {
      argv: [process.execPath, ...NODE_FLAGS, program, JSON.stringify(this.#settings(socketStem))],
      env: {
        ...(LD_LIBRARY_PATH && { LD_LIBRARY_PATH }),
        ...(OPENSSL_ia32cap && { OPENSSL_ia32cap }),
        ...(PATH && { PATH }),
        ...MEMORY_ENVIRONMENT,
        [AGENT_NICE_VARIABLE]: String(getPriority()),
      },
    };
  }

  async #connectStarted(started: ProxyProcess): Promise<[Connection, Hello]> {
    const endMs = performance.now() + START_MS_MAX;
    while (isRunning(started) && performance.now() < endMs) {
      const connected =
        existsSync(started.socketPath) && (await this.#connect(started).catch(() => undefined));
      if (connected) return connected;
      await delay(START_POLL_MS);
    }
    const what = isRunning(started) ? 'did not answer' : 'exited';
    await endProxy(started);
    throw new Error(`${builtProgram('shoal-proxy.js')} ${what}`);
  }

  async #connect(found: ProxyProcess): Promise<[Connection, Hello]> {
    const socket = connect(found.socketPath);
    await once(socket, 'connect');
    const { events } = this;
    const channel = new ProcessChannel<ProcessCalls>(socket, {
      log: (level, fields, message) => this.#options.log[level](fields, message),
      // A replaced data process reports its final counters when its last connection has closed, and exits once we
      // reply. Save them in the active data process before replying, so that they survive a crash of this agent.
      finished: async (stats) => {
        if (this.#isClosed) throw new Error('the agent is stopping');
        connection.stats = stats;
        this.#keepCounters(connection);
        this.flushChanges();
        await this.#applied;
      },
      factsChanged: (facts) => {
        this.facts = facts;
      },
      path: (report) => this.#onPath(report),
      uplinks: (report) => {
        if (this.facts !== undefined) this.facts = { ...this.facts, uplinks: report ?? undefined };
        events.uplinks?.(report);
      },
      sendTcp: (...call) => events.sendTcp?.(...call),
      flowFailed: (taskId) => events.flowFailed?.(taskId),
      floodLimited: (...call) => events.floodLimited?.(...call),
      claimRejected: (...call) => events.claimRejected?.(...call),
      linkRecreated: (id) => events.linkRecreated?.(id),
      firewallInstalled: () => events.firewallInstalled?.(),
    } satisfies AgentCalls);
    const connection: Connection = { ...found, channel, version: '' };
    const hello = await channel.call('hello').catch((error) => {
      channel.close();
      throw error;
    });
    connection.version = hello.version;
    this.#connections.add(connection);
    void channel.closed.then(() => this.#onClosed(connection));
    return [connection, hello];
  }

  #onPath(report: PathReport): void {
    if (this.events.path === undefined) this.firstPaths.set(report.peer.id, report);
    else this.events.path(report);
  }

  /**
   * Stops tracking a data process that is exiting. Adds its per-port counters to the saved totals of all exited
   * processes, so that metrics do not go backwards. Idempotent.
   */
  #keepCounters(connection: Connection): void {
    if (!this.#connections.delete(connection)) return;
    const { ingress, network } = connection.stats ?? {};
    const counters = [this.rows.of('counters').get('ended'), ingress?.ports, network?.ports];
    this.set('counters', 'ended', endedCounters(counters.flatMap((ports) => ports ?? [])));
  }

  #onClosed(connection: Connection): void {
    this.#keepCounters(connection);
    if (this.#isClosed) return;
    if (connection !== this.#current) {
      this.flushChanges();
      void endProxy(connection);
      return;
    }
    this.#options.log.error({ pid: connection.pid }, 'data process lost');
    this.#current = undefined;
    // The lost data process may be hung instead of dead. Kill it before starting another, to free its listening
    // sockets.
    this.#restartAfter(endProxy(connection, ['SIGKILL']));
  }

  #restartAfter(pause: Promise<unknown>): void {
    this.#serving = pause.then(() => this.#start());
    this.#serving.then(
      () => this.events.restarted?.(),
      ({ message }: Error) => {
        if (this.#isClosed) return;
        this.#options.log.error({ error: message }, 'starting the data process failed');
        setTimeout(() => this.#restartAfter(Promise.resolve()), RESTART_MS).unref();
      },
    );
  }
}

/** Resolves to `undefined` if the process does not respond within `REFRESH_MS_MAX`. */
function soon<Result>(answer: Promise<Result> | undefined): Promise<Result | undefined> {
  return Promise.race([answer, delay(REFRESH_MS_MAX, undefined, { ref: false })]);
}
