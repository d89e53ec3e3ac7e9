/** Measures the CPU time that a swarm's daemons spend on starting tasks. */
import { outputOf } from '../../test/support/run.ts';
import { until } from '../../test/support/until.ts';
import { type BenchSwarm, createService, removeService, SWARM_WAIT } from './swarm.ts';

const STACK_SERVICES = 10;
/** The responses count as the manager's CPU time, so the polls are rare. */
const WAIT = { ...SWARM_WAIT, pollMs: 500 };

type Note = (metric: string, value: number) => void;

interface ServiceJson {
  readonly ID: string;
  readonly ServiceStatus?: { readonly RunningTasks: number };
}

let lastNumber = 0;

/** Notes the CPU time until `count` tasks run, and then removes all services. */
async function measure(
  swarm: BenchSwarm,
  metric: string,
  count: number,
  note: Note,
  start: () => Promise<unknown>,
): Promise<void> {
  const sum = (read: (node: number) => number = () => Number.NaN) =>
    swarm.nodes.reduce((total, _, node) => total + read(node), 0);
  const listServices = async () =>
    (await swarm.client.call('GET', '/services?status=true')) as ServiceJson[];
  const [cpuMs, ownMs] = [sum(swarm.cpuMs), sum(swarm.ownCpuMs)];
  await start();
  await until('start of the tasks', WAIT, async () => {
    const counts = (await listServices()).map(
      ({ ServiceStatus }) => ServiceStatus?.RunningTasks ?? 0,
    );
    return counts.reduce((total, one) => total + one, 0) === count;
  });
  note(`cpu${metric}`, sum(swarm.cpuMs) - cpuMs);
  if (swarm.ownCpuMs) note(`own${metric}`, (sum(swarm.ownCpuMs) - ownMs) / count);
  await Promise.all((await listServices()).map(({ ID }) => removeService(swarm.client, ID)));
  await until('removal of the containers', WAIT, async () => swarm.countContainers() === 0);
}

export function measureReplicas(swarm: BenchSwarm, network: string, count: number, note: Note) {
  return measure(swarm, 'Replicas', count, note, () =>
    createService(swarm, `replicas-${++lastNumber}`, count, [], [network]),
  );
}

export async function measureStack(swarm: BenchSwarm, note: Note): Promise<void> {
  const { image, args: command } = swarm.task;
  const service = { image, command, stop_grace_period: '0s' };
  const services = Object.fromEntries(
    Array.from({ length: STACK_SERVICES }, (_, i) => [`s${i}`, service]),
  );
  const stack = `stack-${++lastNumber}`;
  const host = `unix://${swarm.client.socketPath}`;
  const args = ['-H', host, 'stack', 'deploy', '--resolve-image', 'never', '-c', '-', stack];
  const input = JSON.stringify({ version: '3.8', services });
  await measure(swarm, 'Stack', STACK_SERVICES, note, () =>
    outputOf(['docker', ...args], { input }),
  );
  await swarm.client.call('DELETE', `/networks/${stack}_default`);
}
