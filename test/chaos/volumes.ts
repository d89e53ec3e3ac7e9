import { Prng } from '../../src/base/prng.ts';
import type { Lab } from '../../src/lab/lab.ts';
import type { Teardown } from '../e2e/support/process.ts';
import { countOf, progress, readOptions, refuse } from '../support/command-line.ts';
import { TestEngine } from '../support/engine.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { closeConnections } from './api.ts';
import { COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import { maybeKill, OPERATIONS, saveSnapshot } from './volumes/operations.ts';
import { settle } from './volumes/remedies.ts';
import { MANAGER, POSTGRES, Site, WORKERS } from './volumes/site.ts';
import { withLab } from './with-lab.ts';

type Operation = keyof typeof OPERATIONS;
const NAMES = Object.keys(OPERATIONS) as Operation[];

const HELP = `npm run chaos -- volumes: a pinned PostgreSQL must lose no acknowledged row

An operator works on the database and its volumes, and containers, agents, engines and hosts are killed between the
operations. When the replica waits, the operator follows the remedy that keeps the newest data. A client writes to every
server that runs. Each server must have all acknowledged rows, and no two may run on one copy. The first fault ends the run.

  --operations N number of operations (default 200)
  --seed N       chooses the operations and the kills (default 1)
  --only LIST    ${NAMES.join(',')}
${COMMON_HELP}
Exit code 1: a row was lost, two servers ran, or no remedy helped; 2: wrong arguments or a missing tool.
`;

/** Each round has every operation once. */
function planOperations(names: readonly Operation[], count: number, prng: Prng): Operation[] {
  const rounds = Array.from({ length: Math.ceil(count / names.length) }, () => [...names]);
  return rounds.flatMap((round) => prng.shuffle(round)).slice(0, count);
}

async function operate(site: Site, plan: readonly Operation[], prng: Prng, results: Results) {
  const { faults, acknowledged } = site.checker;
  await site.deploy();
  await settle(site);
  await saveSnapshot(site);
  for (const [i, operation] of plan.entries()) {
    const name = `${i + 1} of ${plan.length}, ${operation}`;
    progress(name);
    try {
      await OPERATIONS[operation](site, prng);
      await maybeKill(site, prng);
      await settle(site);
    } catch (error) {
      faults.add((error as Error).message);
    }
    const text = [...faults].join('; ') || `${acknowledged.length} rows, on ${site.home}`;
    results.add({ name, isGood: faults.size === 0, text });
    if (faults.size > 0) return;
  }
  // Only a new server reads the rows that the last one has acknowledged.
  await site.scale(0);
  await site.scale(1);
  await settle(site);
  const text = [...faults].join('; ') || `all ${acknowledged.length} rows are there`;
  results.add({ name: 'last start', isGood: faults.size === 0, text });
}

export async function volumes(args: string[]): Promise<void> {
  const options = {
    ...COMMON_OPTIONS,
    operations: { type: 'string', default: '200' },
    seed: { type: 'string', default: '1' },
  } as const;
  const values = readOptions(HELP, options, args);
  const { cases, driver, keep, json } = commonFlags(values, NAMES);
  const prng = new Prng(countOf('seed', values.seed));
  const plan = planOperations(cases, countOf('operations', values.operations), prng);
  const lack = skipUnless('engine') || (POSTGRES ? undefined : 'needs PostgreSQL');
  if (lack) refuse(lack);
  const results = new Results(json);
  const engines = new Map<string, TestEngine>();
  const startAgents = async (lab: Lab, owner: Teardown) => {
    for (const node of WORKERS) engines.set(node, await TestEngine.up(owner));
    for (const node of [MANAGER, ...WORKERS]) {
      const extraFlags = ['--engine-socket', engines.get(node)?.socket ?? 'none'];
      await lab.startAgent(node, { driver, extraFlags });
    }
  };
  await withLab({ driver, keep, rewire: startAgents }, async (test) => {
    const site = new Site(test, engines, driver);
    await operate(site, plan, prng, results).finally(() => site.checker.stop());
  }).finally(closeConnections);
  results.finish();
}
