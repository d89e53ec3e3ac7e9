import { setTimeout as delay } from 'node:timers/promises';
import { schedulerNanosOf } from '../../test/support/proc.ts';
import { until } from '../../test/support/until.ts';
import type { openShoal } from '../services/shoal.ts';
import { createService, SWARM_WAIT } from '../services/swarm.ts';

type Swarm = Awaited<ReturnType<typeof openShoal>>;
/** Records one sample. */
export type Note = (metric: string, value: number) => void;

/** Frequent polls would load the manager. */
const POLL_MS = 200;
/** The kernel gets this long to delete the namespaces of stopped tasks. */
const CLEANUP_MS = 2000;
/** Compilation and garbage collection after the start have ended by then. */
const SETTLE_MS = 40_000;
const REST_MS = 10_000;
const CROWD = { networks: 200, services: 1100 };
const NETWORK_SAMPLES = 20;

async function elapsedMs(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

function createNetwork({ client }: Swarm, Name: string, Subnet?: string): Promise<unknown> {
  const ipam = Subnet === undefined ? {} : { IPAM: { Config: [{ Subnet }] } };
  return client.call('POST', '/networks/create', { Name, Driver: 'overlay', ...ipam });
}

export async function measureRest({ pids }: Swarm, rounds: number, note: Note): Promise<void> {
  await delay(SETTLE_MS);
  for (let round = 0; round < rounds; round++)
    await Promise.all(
      pids.map(async (pid, node) => {
        const beforeNanos = schedulerNanosOf([pid]);
        await delay(REST_MS);
        const usedMs = (schedulerNanosOf([pid]) - beforeNanos) / 1e6;
        note(
          `${node === 0 ? 'manager' : 'worker'} at rest [% of a core]`,
          (100 * usedMs) / REST_MS,
        );
      }),
    );
}

async function startAndStop(swarm: Swarm, count: number, networks: readonly string[]) {
  const { client } = swarm;
  const areRunning = async () => {
    const services = (await client.call('GET', '/services?status=true')) as {
      ServiceStatus: { RunningTasks: number };
    }[];
    return services[0]?.ServiceStatus.RunningTasks === count;
  };
  const startMs = await elapsedMs(async () => {
    await createService(swarm, 'many', count, [], networks);
    await until('start of the tasks', { ...SWARM_WAIT, pollMs: POLL_MS }, areRunning);
  });
  const stopMs = await elapsedMs(async () => {
    await client.call('DELETE', '/services/many');
    await until(
      'removal',
      { ...SWARM_WAIT, pollMs: POLL_MS },
      async () => ((await client.call('GET', '/tasks')) as []).length === 0,
    );
  });
  await delay(CLEANUP_MS);
  return { startMs, stopMs };
}

export async function measureTasks(
  swarm: Swarm,
  rounds: number,
  count: number,
  note: Note,
): Promise<void> {
  await createNetwork(swarm, 'mesh', '10.200.0.0/16');
  // Otherwise the first round without a network would pay for cold code.
  await startAndStop(swarm, Math.ceil(count / 5), ['mesh']);
  for (let round = 0; round < rounds; round++) {
    const plain = await startAndStop(swarm, count, []);
    const overlay = await startAndStop(swarm, count, ['mesh']);
    for (const [name, { startMs, stopMs }] of Object.entries({ 'no network': plain, overlay })) {
      note(`start ${count} tasks, ${name} [s]`, startMs / 1000);
      note(`stop ${count} tasks, ${name} [s]`, stopMs / 1000);
    }
    note('start, overlay / no network', overlay.startMs / plain.startMs);
  }
}

/** Leaves the swarm crowded. */
export async function measureNetworks(swarm: Swarm, note: Note): Promise<void> {
  const sample = async (name: string) => {
    for (let n = 0; n < NETWORK_SAMPLES; n++)
      note(
        `create a network, ${name} swarm [ms]`,
        await elapsedMs(() => createNetwork(swarm, `${name}${n}`)),
      );
  };
  await sample('empty');
  for (let n = 0; n < CROWD.networks; n++) await createNetwork(swarm, `net${n}`);
  for (let n = 0; n < CROWD.services; n++)
    await createService(swarm, `service${n}`, 0, [], [`net${n % CROWD.networks}`]);
  await sample('crowded');
}
