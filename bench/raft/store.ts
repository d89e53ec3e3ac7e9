import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { ControlAddress } from '../../src/control/index.ts';
import type { Build } from '../support/other-build.ts';
import type { Load } from './cluster.ts';
import { freePort, Worker } from './processes.ts';
import type { StoreRequest, Work } from './store-member.ts';

const WARM_SECONDS = 2;

export interface StoreCase {
  readonly work: Work;
  readonly where: 'leader' | 'follower';
  readonly clients: number;
}

/**
 * A swarm of three managers, each in its own process. Clients run inside one of them, like requests of the Docker API
 * and the dispatcher. They write through the whole store, which has no counterpart in etcd.
 */
export class StoreSwarm {
  readonly #dir: string;
  readonly #managers: Worker<StoreRequest>[] = [];

  private constructor(dir: string) {
    this.#dir = dir;
  }

  static async open(dir: string, execArgv: readonly string[], other?: Build): Promise<StoreSwarm> {
    const env = { ...process.env, ...(other && { SHOAL_BENCH_DIST: join(other.dir, 'dist') }) };
    mkdirSync(dir, { recursive: true });
    const swarm = new StoreSwarm(dir);
    try {
      let token: string | undefined;
      let remote: ControlAddress | undefined;
      for (let i = 1; i <= 3; i++) {
        const manager = new Worker<StoreRequest>('store-member', execArgv, undefined, env);
        swarm.#managers.push(manager);
        const address = `127.0.0.${20 + i}`;
        const at = { address, port: await freePort(address) };
        const folder = join(dir, `m${i}`);
        if (token === undefined || remote === undefined) {
          token = await manager.request<string>({ kind: 'create', dir: folder, at });
          remote = at;
        } else await manager.request({ kind: 'join', dir: folder, at, token, remote });
      }
      return swarm;
    } catch (error) {
      await swarm.close();
      throw error;
    }
  }

  /** A follower forwards the writes of its clients to the leader and waits until it has applied them itself. */
  async write({ work, where, clients }: StoreCase, seconds: number): Promise<Load> {
    for (const manager of this.#managers)
      if ((await manager.request<boolean>({ kind: 'leads' })) === (where === 'leader'))
        return manager.request<Load>({
          kind: 'load',
          work,
          clients,
          seconds,
          warmSeconds: WARM_SECONDS,
        });
    throw new Error(`no manager is a ${where}`);
  }

  /** Lets the members exit by themselves, so that Node writes their CPU profiles. */
  async closeGently(): Promise<void> {
    await Promise.all(this.#managers.map((manager) => manager.request({ kind: 'close' })));
    await delay(2_000);
  }

  async close(): Promise<void> {
    for (const manager of this.#managers) await manager.kill();
    rmSync(this.#dir, { recursive: true, force: true });
  }
}
