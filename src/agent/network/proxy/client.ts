import { once } from 'node:events';
import { connect } from 'node:net';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { FULL_VERSION } from '../../../base/io/build-info.js';
import { COMPILER_FLAGS, MEMORY_ENVIRONMENT } from '../../../base/io/memory-settings.js';
import { builtProgram } from '../../../base/io/package-root.js';
import type { Logger } from '../../../base/logger.js';
import { endedCounters, type FlowItem, type PortState } from '../../../dataplane/services/index.js';
import { identityOf } from '../attachment.js';
import type { IngressDriverConfig } from '../ingress-driver.js';
import { Channel } from './channel.js';
import {
  endProxy,
  findProxies,
  isRunning,
  type ProxyProcess,
  proxyProcess,
  socketStem,
  spawnProxy,
} from './processes.js';
import {
  type AgentCalls,
  type Command,
  type Hello,
  INHERITED_FORMATS,
  type ProxyCalls,
  type ProxySettings,
  type ProxyStats,
  ROWS_FORMAT,
  type RowChange,
  Rows,
  type RowTypes,
  type Table,
} from './protocol.js';

const START_MS_MAX = 30_000;
const START_POLL_MS = 10;
/** Minimum interval of starts. */
const RESTART_MS = 1000;
/** Status and metrics use the previous counters after this time. */
const REFRESH_MS_MAX = 3000;
/** Beyond that, the oldest retired process is ended. */
const RETIRED_MAX = 8;
/** A small young generation and few helper threads save memory. */
const NODE_FLAGS = ['--max-semi-space-size=2', '--v8-pool-size=1', ...COMPILER_FLAGS];

export interface ProxyClientOptions extends IngressDriverConfig {
  readonly dataDir: string;
  readonly nodeId: string;
  readonly log: Logger;
}

interface Connection extends ProxyProcess {
  readonly channel: Channel<ProxyCalls>;
  version: string;
  stats?: ProxyStats;
}

/**
 * The agent's handle to the proxy process. Starts it with the first published port or resolver, adopts that of the
 * previous agent, and replaces one of another version.
 */
export class ProxyClient {
  readonly rows = new Rows();
  /** Called with the addresses that the process listens on; with `undefined` if it could not be started. */
  onPorts: (states: readonly PortState[] | undefined) => void = () => {};
  readonly #options: ProxyClientOptions;
  readonly #owner: string;
  /** Oldest first. All but `#current` are retired, or about to be. */
  readonly #connections = new Set<Connection>();
  /** Has all rows, except for `#changes`. */
  #current: Connection | undefined;
  /** Serves the previous agent's rows, until the first `flush`. */
  #adopted: { connection: Connection; rows: Rows; isOutdated: boolean } | undefined;
  /** The last change of each row. */
  readonly #changes = new Map<string, RowChange>();
  #applied: Promise<unknown> = Promise.resolve();
  #refreshing: Promise<unknown> | undefined;
  #shouldResume = false;
  #isStarting = false;
  #startedMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  private constructor(options: ProxyClientOptions) {
    this.#options = options;
    this.#owner = `${options.nodeId} ${identityOf(undefined)}`;
  }

  /** Connects to the processes of earlier agents, and changes nothing yet. */
  static async open(options: ProxyClientOptions): Promise<ProxyClient> {
    const client = new ProxyClient(options);
    for (const found of findProxies(options.dataDir))
      await client.#adopt(found).catch(() => endProxy(found));
    client.set(
      'counters',
      'ended',
      endedCounters(
        [client.inherited, client.rows].flatMap((rows) => [...rows.of('counters').values()].flat()),
      ),
    );
    const overlay = client.inherited.of('overlay').get('');
    client.set('overlay', '', overlay === 'agent' ? 'down' : overlay);
    return client;
  }

  /** The rows of the previous agent; empty after the first `flush`. */
  get inherited(): Rows {
    return this.#adopted?.rows ?? new Rows();
  }

  /** `undefined` deletes the row. Takes effect with `flush`. */
  set<T extends Table>(table: T, key: string, row: RowTypes[T] | undefined): void {
    if (this.#isClosed || this.rows.of(table).get(key) === row) return;
    const change = { table, key, row } as RowChange;
    this.#shouldResume ||= endsPause(change, this.rows);
    this.rows.apply(change);
    if (this.#current !== undefined) this.#changes.set(`${table} ${key}`, change);
  }

  /** Sends the changes. The first call replaces all rows of the previous agent. */
  flush(): void {
    if (this.#isClosed) return;
    if (this.#current !== undefined) {
      if (this.#changes.size > 0)
        this.#applied = this.#update(this.#current, [...this.#changes.values()]);
      this.#changes.clear();
      if (!this.#shouldResume || this.rows.of('overlay').get('') === 'down') return;
      this.#shouldResume = false;
      void this.#askAll(({ channel }) => channel.call('resume'));
    } else if (!this.#isStarting && (this.#adopted !== undefined || this.rows.needSockets)) {
      this.#isStarting = true;
      this.#applied = this.#start()
        .catch(({ message }: Error) => {
          this.#options.log.error({ error: message }, 'starting the proxy process failed');
          if (!this.#isClosed) this.onPorts(undefined);
        })
        .then(() => {
          this.#isStarting = false;
          this.flush();
        });
    }
  }

  /** Resolves when the flushed rows are in effect, or the process has failed. */
  async applied(): Promise<void> {
    await this.#applied;
  }

  /** Open and connecting TCP flows to each of the tasks. */
  async flowsTo(taskIds: readonly string[]): Promise<number[]> {
    const answers = await this.#askAll(({ channel }) => channel.call('flowsTo', taskIds));
    return taskIds.map((_, i) => answers.reduce((sum, counts) => sum + (counts[i] ?? 0), 0));
  }

  flows(service: string | undefined, countMax: number): Promise<ReturnType<ProxyCalls['flows']>[]> {
    return this.#askAll(({ channel }) => channel.call('flows', { service, countMax }));
  }

  /** Returns each proxy process's cached counters, and starts a refresh. */
  stats(): ProxyStats[] {
    if (this.#refreshing === undefined) void this.refresh();
    return [...this.#connections].flatMap(({ stats }) => stats ?? []);
  }

  async refresh(): Promise<void> {
    if (this.#connections.size === 0) return;
    this.#refreshing = this.#askAll(async (connection) => {
      connection.stats = await connection.channel.call('stats');
    }).then(() => {
      this.#refreshing = undefined;
    });
    await Promise.race([this.#refreshing, delay(REFRESH_MS_MAX, undefined, { ref: false })]);
  }

  /** For `shoal status`. */
  processes(): { pid: number; version: string; retired: boolean; flows: number }[] {
    const serving = this.#current ?? this.#adopted?.connection;
    return Array.from(this.#connections, (connection) => ({
      pid: connection.pid,
      version: connection.version,
      retired: connection !== serving,
      flows: connection.stats?.ingress.flows ?? 0,
    }));
  }

  /** Ignores further changes. @param forget Ends the processes, which otherwise go on with their rows. */
  async close(forget: boolean): Promise<void> {
    this.#isClosed = true;
    await Promise.race([this.#applied, delay(REFRESH_MS_MAX, undefined, { ref: false })]);
    const connections = [...this.#connections];
    for (const { channel } of connections) channel.close();
    if (forget) await Promise.all(connections.map(endProxy));
  }

  async #askAll<Answer>(ask: (connection: Connection) => Promise<Answer>): Promise<Answer[]> {
    const results = await Promise.allSettled(Array.from(this.#connections, ask));
    return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  }

  async #adopt(found: ProxyProcess): Promise<void> {
    const [connection, { settings, version, format, rows }] = await this.#connect(found);
    if (settings.owner !== this.#owner) throw new Error('it belongs to another node');
    if (rows.length === 0) {
      await connection.channel.call('retire');
      return;
    }
    // The previous agent ended in the middle of an upgrade.
    await this.#adopted?.connection.channel.call('retire').catch(() => {});
    const { ingressDriver, ingressThreads, log } = this.#options;
    const isOutdated =
      version !== FULL_VERSION ||
      format !== ROWS_FORMAT ||
      settings.ingressDriver !== ingressDriver ||
      settings.ingressThreads !== ingressThreads;
    this.#adopted = {
      connection,
      rows: new Rows(INHERITED_FORMATS.includes(format) ? rows : []),
      isOutdated,
    };
    log.info({ pid: found.pid, version }, 'proxy process adopted');
  }

  async #start(): Promise<void> {
    if (this.#adopted?.isOutdated === false)
      return this.#promote(this.#adopted.connection, this.#adopted.rows, []);
    await delay(Math.max(0, this.#startedMs + RESTART_MS - performance.now()));
    if (this.#isClosed) return;
    this.#startedMs = performance.now();
    const predecessor = this.#adopted?.connection.channel;
    const stem = socketStem(this.#options.dataDir);
    const command = this.#command(stem);
    const pid = await (predecessor?.call('spawn', command) ?? spawnProxy(command));
    const [connection, { format }] = await this.#connectStarted(proxyProcess(stem, pid));
    if (this.#isClosed) return endProxy(connection);
    if (format !== ROWS_FORMAT) {
      connection.channel.close();
      throw new Error('another version of Shoal was installed: restart the agent');
    }
    this.#options.log.info({ pid }, 'proxy process started');
    if (predecessor) await connection.channel.call('stage', this.rows.changesFrom());
    // Until the new process has its rows, connections and datagrams wait in the sockets.
    const flows = await predecessor?.call('retire').catch(() => []);
    await this.#promote(connection, new Rows(), flows ?? []);
    for (const { pid, channel } of [...this.#connections].slice(0, -1 - RETIRED_MAX)) {
      this.#options.log.warn({ pid, max: RETIRED_MAX }, 'too many retired proxy processes');
      channel.close();
    }
  }

  async #promote(connection: Connection, held: Rows, flows: readonly FlowItem[]): Promise<void> {
    this.#adopted = undefined;
    if (!this.#connections.has(connection)) throw new Error('it exited');
    this.#current = connection;
    this.#changes.clear();
    await this.#update(connection, this.rows.changesFrom(held), flows);
  }

  /** A process that fails to apply changes is replaced. */
  #update({ channel }: Connection, changes: RowChange[], flows: readonly FlowItem[] = []) {
    return channel.call('update', changes, flows).catch(({ message }: Error) => {
      this.#options.log.warn({ error: message }, 'updating the proxy process failed');
      channel.close();
    });
  }

  #command(socketStem: string): Command {
    const { ingressDriver, ingressThreads } = this.#options;
    const dataDir = resolve(this.#options.dataDir);
    const settings: ProxySettings = {
      dataDir,
      socketStem,
      owner: this.#owner,
      ingressDriver,
      ingressThreads,
    };
    const { LD_LIBRARY_PATH } = process.env;
    const program = builtProgram('shoal-proxy.js');
    return {
      argv: [process.execPath, ...NODE_FLAGS, program, JSON.stringify(settings)],
      env: { ...(LD_LIBRARY_PATH && { LD_LIBRARY_PATH }), ...MEMORY_ENVIRONMENT },
    };
  }

  async #connectStarted(started: ProxyProcess): Promise<[Connection, Hello]> {
    const endMs = performance.now() + START_MS_MAX;
    while (isRunning(started) && performance.now() < endMs) {
      const connected = await this.#connect(started).catch(() => undefined);
      if (connected !== undefined) return connected;
      await delay(START_POLL_MS);
    }
    const what = isRunning(started) ? 'did not answer' : 'exited';
    await endProxy(started);
    throw new Error(`${builtProgram('shoal-proxy.js')} ${what}`);
  }

  async #connect(found: ProxyProcess): Promise<[Connection, Hello]> {
    const socket = connect(found.socketPath);
    await once(socket, 'connect');
    const channel = new Channel<ProxyCalls>(socket, {
      log: (level, fields, message) => this.#options.log[level](fields, message),
      ports: (states) => {
        if (connection === this.#current && !this.#isClosed) this.onPorts(states);
      },
      finished: (stats) => {
        connection.stats = stats;
      },
    } satisfies AgentCalls);
    const connection: Connection = { ...found, channel, version: '' };
    const hello = await channel.call('hello');
    connection.version = hello.version;
    this.#connections.add(connection);
    void channel.closed.then(() => this.#onClosed(connection));
    return [connection, hello];
  }

  async #onClosed(connection: Connection): Promise<void> {
    this.#connections.delete(connection);
    if (this.#isClosed) return;
    const counters = [this.rows.of('counters').get('ended'), connection.stats?.ingress.ports];
    this.set('counters', 'ended', endedCounters(counters.flatMap((ports) => ports ?? [])));
    if (this.#current !== undefined && this.#current !== connection) this.flush();
    // Kill it: a hung proxy would keep its listening sockets.
    await endProxy(connection);
    if (this.#adopted?.connection === connection) this.#adopted = undefined;
    if (this.#current !== connection) return;
    this.#options.log.error({ pid: connection.pid }, 'proxy process lost');
    this.#current = undefined;
    this.flush();
  }
}

/** Whether the change shows that the overlay of this node or another is back after a restart. */
function endsPause({ table, key, row }: RowChange, before: Rows): boolean {
  if (table === 'overlay') return before.of(table).get(key) === 'down';
  if (table !== 'backends' || row?.state !== 'ready') return false;
  const state = before.of(table).get(key)?.state;
  // An inherited task of this node is set again when it is attached.
  const isAdopted = row.isLocal && state === 'ready' && before.of('overlay').get('') !== 'kernel';
  return state === 'draining' || isAdopted;
}
