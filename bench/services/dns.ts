/** Measures the CPU time that a task's DNS query costs its node. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compileLoad } from '../../test/support/compile.ts';
import { schedulerNanosOf } from '../../test/support/proc.ts';
import { outputOf, run, startIn } from '../../test/support/run.ts';
import { type BenchSwarm, createService, removeService, untilRunning } from './swarm.ts';

/** The measured node has a server at this address. Docker would replace 127.0.0.53 by the servers of systemd-resolved. */
const UPSTREAM = '127.0.9.53';
const SERVICE = 'bench-dns';
const WORKER = 1;
const PRIVATE_MARK = 'SHOAL_BENCH_PRIVATE_MOUNTS';
const SERVER_MS_MAX = 3_600_000;
/** `*` makes each name unique, so that no cache has it. */
const LOADS = {
  dnsLocal: { mode: 'ask', name: SERVICE, count: 20_000 },
  dnsLocalPaced: { mode: 'pace', name: SERVICE, count: 1_000 },
  dnsRepeated: { mode: 'ask', name: 'www.example.test', count: 10_000 },
  dnsUnique: { mode: 'ask', name: '*.example.test', count: 5_000 },
  dnsUniquePaced: { mode: 'pace', name: '*.example.test', count: 1_000 },
};

/** Runs this benchmark again in a private mount namespace. @returns Its exit code, or `undefined` inside it. */
export function rerunWithPrivateMounts(): number | undefined {
  if (process.env[PRIVATE_MARK] !== undefined) return undefined;
  const argv = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const { status } = spawnSync('unshare', ['--mount', '--propagation', 'slave', ...argv], {
    stdio: 'inherit',
    env: { ...process.env, [PRIVATE_MARK]: '1' },
  });
  return status ?? 1;
}

/** Call it after `rerunWithPrivateMounts`, and before the nodes start. */
export function useOwnUpstream(dir: string): void {
  const file = join(dir, 'resolv.conf');
  writeFileSync(file, `nameserver ${UPSTREAM}\n`);
  run('mount', '--bind', file, '/etc/resolv.conf');
}

/** Starts a task and an upstream server on a worker, and warms up its resolver. */
export async function openDnsLoad(swarm: BenchSwarm, network: string) {
  const program = compileLoad('dns-load');
  const { netns, pids } = swarm.resolverOf(WORKER);
  const server = startIn(netns, SERVER_MS_MAX, program, 'serve', UPSTREAM);
  const stopped = server.done.catch(() => {});
  const id = await createService(swarm, SERVICE, 1, [`node.id==${swarm.nodes[WORKER]}`], [network]);
  await untilRunning(swarm.client, id, 1);
  const [task] = (await swarm.client.call('GET', `/tasks?filters={"service":["${id}"]}`)) as {
    Status: { ContainerStatus: { PID: number } };
  }[];
  const enter = ['nsenter', `--net=/proc/${task?.Status.ContainerStatus.PID}/ns/net`];
  const measure = async (note: (metric: string, micros: number) => void) => {
    for (const [metric, { mode, name, count }] of Object.entries(LOADS)) {
      const beforeNanos = schedulerNanosOf(pids);
      await outputOf([...enter, program, mode, name, `${count}`]);
      note(metric, (schedulerNanosOf(pids) - beforeNanos) / count / 1000);
    }
  };
  await measure(() => {});
  const close = async () => {
    server.child.kill();
    await stopped;
    await removeService(swarm.client, id);
  };
  return { measure, close };
}
