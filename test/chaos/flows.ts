import { setTimeout as delay } from 'node:timers/promises';
import type { TestLab } from '../e2e/support/lab.ts';
import { countOf, numberOf, readOptions } from '../support/command-line.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { type CaseResult, COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import { programPath, runAttached, runProgram } from './lab-programs.ts';
import type {
  EvenOptions,
  EvenResult,
  EvictOptions,
  EvictResult,
  IdleOptions,
  IdleResult,
} from './programs/flow-client.ts';
import { docker, findVip, untilRunning } from './services.ts';
import { withLab } from './with-lab.ts';

const HELP = `npm run chaos -- flows: a service of six tasks on three nodes, with many, evicted and idle connections

  --only LIST         even: connections are spread evenly among the tasks
                      evict: an evicted connection is reset at both ends (always on a userspace driver)
                      idle: idle connections survive
  --connections N     connections of the case 'even' (default 100000)
  --idle-minutes N    idle time of the case 'idle' (default 20)
${COMMON_HELP}
Exit code 1: a case failed; 2: wrong arguments or a missing tool.
`;

const CLIENT = 'flow-client';
const REPLICAS = 6;
const SLOT_PORT = 8080;
const ECHO_PORT = 8081;
const CONCURRENCY = 64;
/** Chi-squared with five degrees of freedom; an even distribution exceeds it once in a thousand times. */
const CHI_SQUARED_MAX = 20.5;
/** Algorithms that ignore load: with `lc` and `p2c` faster tasks get more connections. */
const ALGORITHMS = ['rr', 'wrr', 'maglev'] as const;
/** The userspace flow table has 65,536 entries; a new flow evicts the longest idle one of a sample. */
const EVICTING_FLOWS_MAX = 600_000;
const EVICTED_APART_MS_MAX = 50;

async function createService(test: TestLab): Promise<void> {
  await docker(test, 'network', 'create', '--driver', 'overlay', '--attachable', 'mesh');
  await docker(
    test,
    ...['service', 'create', '--detach', '--name', 'web', '--replicas', String(REPLICAS)],
    ...['--env', 'SLOT={{.Task.Slot}}', '--network', 'mesh'],
    ...['--publish', `${SLOT_PORT}:80`, '--publish', `${ECHO_PORT}:81`],
    ...['--user=root', 'host', process.execPath, programPath('flow-server')],
  );
  await untilRunning(test, 'web', REPLICAS);
}

async function even(test: TestLab, { connections }: Flags): Promise<CaseResult[]> {
  const results: CaseResult[] = [];
  for (const algorithm of ALGORITHMS) {
    await docker(
      test,
      'service',
      'update',
      '-d',
      '--label-add',
      `shoal.balance=${algorithm}`,
      'web',
    );
    await delay(2_000);
    // `maglev` hashes addresses and ports, so the connections need different source addresses.
    const hasManyAddresses = algorithm === 'maglev';
    const options: EvenOptions = {
      mode: 'even',
      target: `${hasManyAddresses ? '127.0.0.1' : test.address('node1')}:${SLOT_PORT}`,
      count: connections,
      concurrency: CONCURRENCY,
      hasManyAddresses,
    };
    const result = await runProgram<EvenResult>(test, 'node1', CLIENT, options);
    const { tasks, failed, tookMs } = result;
    const counts = Object.values(tasks);
    const mean = (connections - failed) / REPLICAS;
    const missing = REPLICAS - counts.length;
    const chiSquared =
      counts.reduce((sum, count) => sum + (count - mean) ** 2 / mean, 0) + missing * mean;
    const text = `${counts.join(' ')}: chi-squared ${chiSquared.toFixed(2)}, ${failed} failed, ${tookMs} ms`;
    const isGood = failed === 0 && chiSquared <= CHI_SQUARED_MAX;
    results.push({ name: `even ${algorithm}`, isGood, text, ...result, chiSquared });
  }
  return results;
}

async function evict(test: TestLab): Promise<CaseResult[]> {
  const target = `${await findVip(test, 'web', 'mesh')}:81`;
  const options: EvictOptions = { mode: 'evict', target, flows: EVICTING_FLOWS_MAX };
  const result = await runAttached<EvictResult>(test, 'node1', 'mesh', CLIENT, options);
  await delay(1_000);
  const log = await docker(test, 'service', 'logs', '--raw', 'web');
  const atServer = log.split('\n').find((line) => line.startsWith('ECONNRESET'));
  const apartMs =
    atServer === undefined || result.reset === null
      ? Number.POSITIVE_INFINITY
      : Math.abs(Number(atServer.split(' ')[1]) - result.reset.atMs);
  const isGood = result.reset?.code === 'ECONNRESET' && apartMs <= EVICTED_APART_MS_MAX;
  const text = `after ${result.sent} other flows: client ${result.reset?.code ?? 'nothing'}, task ${atServer ?? 'nothing'}, ${apartMs} ms apart`;
  return [{ name: 'evict', isGood, text, ...result, apartMs }];
}

async function idle(test: TestLab, { idleMinutes }: Flags): Promise<CaseResult[]> {
  const addresses = test.lab.nodes.flatMap(({ address, address6 }) => [address, address6 ?? []]);
  const targets = ['127.0.0.1', ...addresses.flat()].map((address) => `${address}:${ECHO_PORT}`);
  const options: IdleOptions = { mode: 'idle', minutes: idleMinutes, targets };
  const ofVip: IdleOptions = { ...options, targets: [`${await findVip(test, 'web', 'mesh')}:81`] };
  const results = await Promise.all([
    runProgram<readonly IdleResult[]>(test, 'node1', CLIENT, options),
    runAttached<readonly IdleResult[]>(test, 'node1', 'mesh', CLIENT, ofVip),
  ]);
  return results.flat().map(({ target, ms, error }) => ({
    name: `idle ${target}`,
    isGood: error === undefined,
    text: error ?? `response in ${ms} ms after ${idleMinutes} idle minutes`,
    ms,
  }));
}

const CASES = { even, evict, idle };

function readFlags(args: string[]) {
  const values = readOptions(
    HELP,
    {
      ...COMMON_OPTIONS,
      connections: { type: 'string', default: '100000' },
      'idle-minutes': { type: 'string', default: '20' },
    },
    args,
  );
  return {
    ...commonFlags(values, Object.keys(CASES) as (keyof typeof CASES)[]),
    connections: countOf('connections', values.connections, { min: 1_000 }),
    idleMinutes: numberOf('idle-minutes', values['idle-minutes']),
  };
}
type Flags = ReturnType<typeof readFlags>;

export async function flows(args: string[]): Promise<void> {
  const flags = readFlags(args);
  requireRoot();
  requireTools(['ip', 'nsenter', 'docker']);
  const results = new Results(flags.json);
  // The kernel path evicts no established connection.
  const driverOf = (name: keyof typeof CASES) =>
    name === 'evict' && flags.driver !== 'portable' ? 'native' : flags.driver;
  for (const driver of new Set(flags.cases.map(driverOf)))
    await withLab({ driver, ipv6: true, keep: flags.keep }, async (test) => {
      await createService(test);
      for (const name of flags.cases.filter((one) => driverOf(one) === driver))
        for (const result of await CASES[name](test, flags)) results.add(result);
    });
  results.finish();
}
