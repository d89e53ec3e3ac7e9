import { randomUUID } from 'node:crypto';
import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type ControlAddress,
  createManager,
  joinManagers,
  joinSwarm,
  type Logger,
  loadedBy,
  loadIdentity,
  type Manager,
  type ManagerFeature,
  ManagerSession,
  type NodeIdentity,
  type NodeRegistration,
  openManager,
  openVault,
  savedBy,
} from '../../../src/control/index.ts';
import type { AttachmentRequest } from '../../../src/control/wire/model.ts';
import { exposureOnManager } from '../../../src/features/exposure/manager.ts';
import {
  listNodeCertificates,
  listProxyCertificates,
} from '../../../src/features/https/manager/own-certificates.ts';
import { HttpsManager } from '../../../src/features/https/manager.ts';
import type { ClusterSpec, NetworkObject, NodeId } from '../../../src/model/swarm-model.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { freePort } from '../../support/free-port.ts';
import { until, type Wait } from '../../support/until.ts';
import { REGISTRATION } from '../support.ts';

export const HOST = '127.0.0.1';

export const MANAGER_WAIT: Wait = { timeoutMs: 8_000, pollMs: 10 };
/** A join flushes many files, which takes several seconds beside busy labs. */
const JOIN_MS_MAX = 30_000;

/** Networks except the ingress network, which every swarm has. */
export function overlaysOf(manager: Manager): NetworkObject[] {
  return manager.networks().filter(({ spec }) => !spec.ingress);
}

/** The error thrown by `work`. */
export function refusalOf(work: () => unknown): unknown {
  try {
    return work();
  } catch (error) {
    return error;
  }
}

export function attachRequest(
  network: string,
  name: string,
  more: Partial<AttachmentRequest> = {},
) {
  return { key: randomUUID(), network, name, addresses: [], aliases: [], ...more };
}

export interface LogLine {
  readonly level: string;
  readonly line: string;
}

/** A host with a manager and its node's session, as an agent runs them. */
export class ManagerHost {
  readonly world: World;
  readonly dataDir: string;
  identity: NodeIdentity;
  #manager: Manager | undefined;
  #session: ManagerSession | undefined;
  #port = 0;
  /** Calls of `onEnd`. */
  ended = 0;

  constructor(world: World, dataDir: string, identity: NodeIdentity) {
    this.world = world;
    this.dataDir = dataDir;
    this.identity = identity;
  }

  get id(): NodeId {
    return this.identity.nodeId;
  }

  get manager(): Manager {
    if (this.#manager === undefined) throw new Error('the manager is not running');
    return this.#manager;
  }

  get isRunning(): boolean {
    return this.#manager !== undefined;
  }

  get isLeader(): boolean {
    const status = this.#manager?.stats().raft;
    return status?.role === 'leader' && status.leaderReady;
  }

  get remote(): ControlAddress {
    return { address: HOST, port: this.#port };
  }

  get session(): ManagerSession {
    if (this.#session === undefined) throw new Error('the node has no session');
    return this.#session;
  }

  setManager(manager: Manager): void {
    this.#manager = manager;
    this.#port = manager.group.listener.port;
    manager.onEnd(() => this.ended++);
  }

  /** Opens the node's session, which renews the certificate. */
  async openSession(): Promise<ManagerSession> {
    const session = await ManagerSession.open({
      identity: this.identity,
      managers: this.world.remotes(),
      registration: () => this.world.registration,
      dataDir: this.dataDir,
      log: this.world.log,
      localManager: () => (this.#manager === undefined ? undefined : this.remote),
      localGroup: () => this.#manager?.group,
      saveOptions: () => savedBy(this.#manager?.group.vault),
    });
    session.onIdentity((identity) => {
      this.identity = identity;
      this.#manager?.group.useIdentity(identity);
    });
    this.#session = session;
    return session;
  }

  async close(): Promise<void> {
    const session = this.#session;
    this.#session = undefined;
    await session?.close();
    await this.closeManager();
  }

  async closeManager(): Promise<void> {
    const manager = this.#manager;
    this.#manager = undefined;
    await manager?.close();
  }

  /** Opens the manager from its files, as after a restart of the process. */
  async reopen(unlockKey?: string, port = this.#port): Promise<void> {
    const vault = await openVault(this.dataDir);
    if (unlockKey !== undefined) vault.unlock(unlockKey);
    const identity = await loadIdentity(this.dataDir, loadedBy(vault));
    if (identity === undefined || 'locked' in identity) throw new Error('the identity is locked');
    const opened = await openManager({
      ...this.world.place(this.dataDir, port),
      identity,
      vault,
      unlockKey,
    });
    this.identity = identity;
    this.setManager(opened.manager);
  }
}

export interface WorldOptions {
  readonly managers?: number;
  readonly spec?: Partial<ClusterSpec>;
  /** The leader checks host names at this port. */
  readonly httpPort?: number;
}

/** Managers and workers of one test, on loopback and with real files; closed at its end. */
export class World {
  readonly dir: string;
  readonly lines: LogLine[] = [];
  readonly hosts: ManagerHost[] = [];
  readonly fatals: Error[] = [];
  /** Ends unfinished joins, whose retries would keep the process alive. */
  readonly #ending = new AbortController();
  readonly #open: { close(): Promise<void> }[] = [];
  /** Offset of the managers' clocks. */
  aheadMs = 0;
  #nodes = 0;
  readonly #httpPort: number;
  readonly registration: NodeRegistration = REGISTRATION;

  private constructor(dir: string, { httpPort = 80 }: WorldOptions) {
    this.#httpPort = httpPort;
    this.dir = dir;
  }

  static async run(
    { managers = 1, spec = {}, ...options }: WorldOptions,
    work: (world: World) => Promise<void>,
  ): Promise<void> {
    const dir = makeTempDir('shm-');
    const world = new World(dir, options);
    try {
      const dataDir = join(dir, 'manager-0');
      const created = await createManager({
        ...world.place(dataDir, await freePort()),
        clusterSpec: spec,
        node: world.registration,
      });
      world.#addHost(dataDir, created.identity, created.manager);
      for (let i = 1; i < managers; i++) await world.joinAsManager();
      await work(world);
      if (world.fatals[0] !== undefined) throw world.fatals[0];
    } finally {
      world.#ending.abort();
      await Promise.all(world.#open.map((one) => one.close()));
      await Promise.all(world.hosts.map((host) => host.close()));
      await rm(dir, { recursive: true, force: true });
    }
  }

  readonly log: Logger = {
    debug: () => {},
    info: (...line) => this.#note('info', line),
    warn: (...line) => this.#note('warn', line),
    error: (...line) => this.#note('error', line),
  };

  #note(level: string, line: readonly unknown[]): void {
    const text = JSON.stringify(line, (_key, value: unknown) =>
      value instanceof Error ? `${value.name}: ${value.message}` : value,
    );
    this.lines.push({ level, line: text });
  }

  place(dataDir: string, port = 0) {
    const features: ManagerFeature[] = [
      (manager, wake) => new HttpsManager(manager, wake, 'none', this.#httpPort),
      exposureOnManager({ listNodeCertificates, listProxyCertificates }),
    ];
    return {
      dataDir,
      listen: { address: HOST, port },
      advertise: { address: HOST, port },
      log: this.log,
      onFatal: (error: Error) => this.fatals.push(error),
      now: () => Date.now() + this.aheadMs,
      features,
    };
  }

  get first(): ManagerHost {
    return this.hostAt(0);
  }

  hostAt(i: number): ManagerHost {
    const host = this.hosts[i];
    if (host === undefined) throw new Error(`no manager ${i}`);
    return host;
  }

  /** Manager of the first host. */
  get manager(): Manager {
    return this.first.manager;
  }

  get running(): ManagerHost[] {
    return this.hosts.filter((host) => host.isRunning);
  }

  remotes(): ControlAddress[] {
    return this.running.map((host) => host.remote);
  }

  get leader(): ManagerHost {
    const leader = this.running.find((host) => host.isLeader);
    if (leader === undefined) throw new Error('no leader');
    return leader;
  }

  get followers(): ManagerHost[] {
    return this.running.filter((host) => !host.isLeader);
  }

  /** Resolves when all running managers have the same leader. */
  settled(): Promise<true> {
    return until('all managers have the same leader', MANAGER_WAIT, () => {
      const leaders = new Set(this.running.map((host) => host.manager.stats().raft.leader));
      const [leader] = leaders;
      return leaders.size === 1 && leader !== 0 && this.running.some((host) => host.isLeader);
    });
  }

  folder(kind: string): string {
    return join(this.dir, `${kind}-${++this.#nodes}`);
  }

  join(token: string, more: object = {}) {
    return startJoin({
      token,
      remotes: this.remotes(),
      node: {
        ...REGISTRATION,
        description: { ...this.registration.description, hostname: 'worker' },
      },
      dataDir: this.folder('node'),
      log: this.log,
      signal: this.#ending.signal,
      ...more,
    });
  }

  /** Joins a new node as a manager. */
  async joinAsManager(): Promise<ManagerHost> {
    const dataDir = this.folder('manager');
    const [host] = this.running;
    const token = host?.manager.cluster().joinTokens.manager ?? '';
    const { identity } = await this.join(token, { dataDir }).within(JOIN_MS_MAX);
    const manager = await this.becomeManager(dataDir, identity, undefined, JOIN_MS_MAX);
    return this.#addHost(dataDir, identity, manager);
  }

  /** Starts a manager on a node with a manager's certificate. */
  async becomeManager(
    dataDir: string,
    identity: NodeIdentity,
    remotes = () => this.remotes(),
    timeoutMs = 8_000,
  ): Promise<Manager> {
    return joinManagers({
      ...this.place(dataDir, await freePort()),
      identity,
      remotes,
      signal: AbortSignal.timeout(timeoutMs),
    });
  }

  #addHost(dataDir: string, identity: NodeIdentity, manager: Manager): ManagerHost {
    const host = new ManagerHost(this, dataDir, identity);
    host.setManager(manager);
    this.hosts.push(host);
    return host;
  }

  async worker(
    joinMs = JOIN_MS_MAX,
  ): Promise<{ identity: NodeIdentity; session: ManagerSession; dataDir: string }> {
    const dataDir = this.folder('worker');
    const [host] = this.running;
    const token = host?.manager.cluster().joinTokens.worker ?? '';
    const { identity, managers } = await this.join(token, { dataDir }).within(joinMs);
    const session = await this.session(identity, dataDir, managers);
    await session.firstAssignments(5_000);
    return { identity, session, dataDir };
  }

  async session(
    identity: NodeIdentity,
    dataDir: string,
    managers: readonly ControlAddress[] = this.remotes(),
  ): Promise<ManagerSession> {
    const session = await ManagerSession.open({
      identity,
      managers,
      registration: () => this.registration,
      dataDir,
      log: this.log,
    });
    this.#open.push(session);
    return session;
  }

  /** Log lines that match. */
  logged(pattern: RegExp): LogLine[] {
    return this.lines.filter(({ line }) => pattern.test(line));
  }
}

/** All files below a folder, with their contents. */
export async function filesBelow(
  folder: string,
): Promise<{ readonly path: string; readonly bytes: Buffer }[]> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  const read = await Promise.all(
    files.map(async ({ parentPath, name }) => {
      const path = join(parentPath, name);
      // The file may have been renamed or removed.
      return { path, bytes: await readFile(path).catch(() => undefined) };
    }),
  );
  return read.flatMap(({ path, bytes }) => (bytes === undefined ? [] : [{ path, bytes }]));
}

/** `within` rejects with `SWARM_JOIN_TIMEOUT` after a time, and the join continues. */
export function startJoin(options: Parameters<typeof joinSwarm>[0]) {
  const done = joinSwarm(options);
  // A test may stop waiting.
  done.catch(() => {});
  const within = (timeoutMs: number) =>
    new Promise<Awaited<typeof done>>((resolve, reject) => {
      const late = Object.assign(new Error('not joined yet'), { code: 'SWARM_JOIN_TIMEOUT' });
      const timer = setTimeout(reject, timeoutMs, late);
      void done.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  return { done, within };
}
