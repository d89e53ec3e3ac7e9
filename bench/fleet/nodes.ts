/**
 * A process with all simulated nodes of a fleet. Each joins over TLS, and has a real session, assignments file and task
 * core. It has neither gossip nor a data plane, and its tasks only take time.
 */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import pMap from 'p-map';
import { sumOf } from '../../src/base/collections.ts';
import { silentLogger as log } from '../../src/base/logger.ts';
import { Prng } from '../../src/base/prng.ts';
import { ASSIGNMENTS_NAME, Session } from '../../src/control/dispatch/index.ts';
import { type ControlAddress, joinSwarm, type NodeIdentity } from '../../src/control/index.ts';
import { SimulatedTasks } from '../../test/sim/fleet/tasks.ts';
import { registrationOf } from './swarm.ts';

const JOINS_MAX = 8;
const prng = new Prng(1);

class SiteNode {
  readonly #sockets: TLSSocket[] = [];
  readonly #dataDir: string;
  readonly #open: () => Session;
  #session: Session | undefined;
  readonly #tasks = new SimulatedTasks({
    prng,
    after: (delayMs, act) => void setTimeout(act, delayMs),
    report: (reports) => this.#session?.reportTasks(reports),
  });

  constructor(hostname: string, dataDir: string, identity: NodeIdentity, manager: ControlAddress) {
    this.#dataDir = dataDir;
    this.#open = () =>
      new Session({
        dataDir,
        seed: identity.seed,
        managers: [manager],
        log,
        registration: () => registrationOf(hostname),
        credentials: async () => identity,
        renewedFor: async (socket) => this.#sockets.push(socket) === 0,
      });
  }

  async connect(): Promise<void> {
    const session = this.#open();
    this.#session = session;
    session.onReported((reports) => this.#tasks.onCommitted(reports));
    session.onChange(() => {
      this.#tasks.setReachable(session.connected);
      if (session.isConfirmed) this.#tasks.assign(session.tables?.tasks.values() ?? []);
    });
    await session.start();
  }

  async disconnect(): Promise<void> {
    await this.#session?.close();
    this.#tasks.setReachable(false);
  }

  async read() {
    await this.#session?.saved();
    return {
      /** Without the overhead of TLS and TCP. */
      sessionBytes: sumOf(this.#sockets, (one) => one.bytesRead + (one.bytesWritten ?? 0)),
      storedBytes: statSync(join(this.#dataDir, ASSIGNMENTS_NAME)).size,
    };
  }
}

const nodes = new Map<string, SiteNode>();
const nodeOf = (hostname: string) => nodes.get(hostname) as SiteNode;

const calls = {
  async join(hostnames: readonly string[], dir: string, token: string, manager: ControlAddress) {
    await pMap(
      hostnames,
      async (hostname) => {
        const dataDir = join(dir, hostname);
        const node = registrationOf(hostname);
        const signal = new AbortController().signal;
        const { identity } = await joinSwarm({
          token,
          remotes: [manager],
          node,
          dataDir,
          log,
          signal,
        });
        nodes.set(hostname, new SiteNode(hostname, dataDir, identity, manager));
        await nodeOf(hostname).connect();
      },
      { concurrency: JOINS_MAX },
    );
  },
  async setOnline(hostnames: readonly string[], isOnline: boolean) {
    for (const node of hostnames.map(nodeOf)) await (isOnline ? node.connect() : node.disconnect());
  },
  read: (hostname: string) => nodeOf(hostname).read(),
  async readHeapBytes() {
    globalThis.gc?.();
    return process.memoryUsage().heapUsed;
  },
};

export type NodeCalls = typeof calls;

process.on('disconnect', () => process.exit());
process.on('message', async ([name, ...args]: [keyof NodeCalls, ...unknown[]]) =>
  process.send?.([await (calls[name] as (...args: unknown[]) => Promise<unknown>)(...args)]),
);
