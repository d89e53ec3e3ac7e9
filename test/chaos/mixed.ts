import { setTimeout as delay } from 'node:timers/promises';
import type { TestLab } from '../e2e/support/lab.ts';
import { countOf, progress, readOptions, refuse } from '../support/command-line.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { closeConnections } from './api.ts';
import { type CaseResult, COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import { Clients } from './mixed/clients.ts';
import { checkNoLeftovers, takeBaseline } from './mixed/leftovers.ts';
import { createPlan, describeStep, type Plan, STEPS_MAX } from './mixed/plan.ts';
import { retry, Swarm, WAIT_MS_MAX } from './mixed/swarm.ts';
import { withLab } from './with-lab.ts';

const STEPS_DEFAULT = 20;
/** The next step follows when the service has its replicas, or after this time. */
const SETTLE_MS_MAX = 1_200;
const STEP_PAUSE_MS = 250;
const ROUND_PAUSE_MS = 200;
const WRONG_LINES_MAX = 12;

const HELP = `npm run chaos -- mixed: random operations and faults, while clients check which service answers

Each seed gets a new lab of three nodes with small subnets, so addresses are soon reused. Services and networks are
created, updated, scaled and removed, and nodes promoted and demoted, while agents and proxy processes are killed or
frozen and nodes are cut off. Clients ask by published port, name and VIP, over TCP and UDP. An answer may be missing,
but must never come from another service. After healing, each of these must hold within ${WAIT_MS_MAX / 1000} s: all managers accept
writes, all replicas run, every client reaches every service and task, and removing everything leaves nothing behind.

  --seed N       the seed, which alone decides the steps (default 1); FIRST-LAST runs several in turn
  --steps N      operations and faults for each seed (default ${STEPS_DEFAULT}); fewer steps are the start of more
  --plan         print the steps without running them
  --verbose      print each step when it starts
${COMMON_HELP}
Exit code 1: a seed failed, and its steps are printed; 2: wrong arguments or a missing tool.
`;

function readFlags(args: string[]) {
  const { only: _, ...common } = COMMON_OPTIONS;
  const values = readOptions(
    HELP,
    {
      ...common,
      seed: { type: 'string', default: '1' },
      steps: { type: 'string', default: String(STEPS_DEFAULT) },
      plan: { type: 'boolean', default: false },
      verbose: { type: 'boolean', default: false },
    },
    args,
  );
  const [, first, last = first] = /^(\d{1,15})(?:-(\d{1,15}))?$/.exec(values.seed) ?? [];
  if (!(Number(first) <= Number(last)))
    refuse(`--seed takes a whole number or a range such as 1-30, not '${values.seed}'`);
  return {
    ...commonFlags(values, []),
    firstSeed: Number(first),
    lastSeed: Number(last),
    steps: countOf('steps', values.steps, { min: 1, max: STEPS_MAX }),
    isPlanOnly: values.plan,
    isVerbose: values.verbose,
  };
}
type Flags = ReturnType<typeof readFlags>;

type Log = (line: string) => void;

/** Performs the steps and heals the faults, while the clients ask. */
async function runSteps(test: TestLab, plan: Plan, swarm: Swarm, clients: Clients, log: Log) {
  let isAsking = true;
  const ask = async () => {
    for (; isAsking; await delay(ROUND_PAUSE_MS)) await clients.round();
  };
  const perform = async () => {
    for (const [i, step] of plan.steps.entries()) {
      log(`${i + 1}. ${describeStep(step)}`);
      await swarm.perform(step);
      if ('service' in step) {
        const service = step.kind === 'remove' ? { ...step.service, replicas: 0 } : step.service;
        // Tasks may be late during faults. The replicas are checked after healing.
        await retry(test, () => swarm.checkReplicas(service), SETTLE_MS_MAX).catch(() => {});
      }
      await delay(STEP_PAUSE_MS, 0, { signal: test.ending });
    }
    log('healing');
    await swarm.heal();
  };
  await Promise.all([ask(), perform().finally(() => (isAsking = false))]);
}

async function checkHealed(test: TestLab, swarm: Swarm, clients: Clients, log: Log) {
  log('checking nodes and writes');
  await retry(test, () => swarm.checkNodes());
  log('checking replicas and all pairs');
  await retry(test, async () => {
    const tasks = new Map<string, string[]>();
    for (const service of swarm.services.values())
      tasks.set(service.name, await swarm.checkReplicas(service));
    const unanswered = await clients.round(tasks);
    if (unanswered.length > 0)
      throw new Error(`${unanswered.length} got no answer: ${unanswered.slice(0, 6).join('; ')}`);
  });
}

async function removeAll(swarm: Swarm, log: Log) {
  log('removing everything');
  for (const service of swarm.services.values()) await swarm.perform({ kind: 'remove', service });
  for (const network of swarm.networks.values())
    await swarm.perform({ kind: 'remove-network', network });
}

async function runSeed(seed: number, flags: Flags): Promise<CaseResult> {
  const { driver, keep, steps } = flags;
  const plan = createPlan(seed, steps);
  const startMs = performance.now();
  const seconds = () => ((performance.now() - startMs) / 1000).toFixed(1);
  const history: string[] = [];
  const log = (text: string) => {
    const line = `${seconds().padStart(5)} s  ${text}`;
    history.push(line);
    if (flags.isVerbose) progress(line);
  };
  const wrong = new Set<string>();
  const onWrong = (text: string) => {
    if (wrong.has(text) || wrong.size === WRONG_LINES_MAX) return;
    wrong.add(text);
    log(`WRONG: ${text}`);
  };
  let counts = { requests: 0, right: 0, wrong: 0 };
  let problem: string | undefined;
  try {
    await withLab({ driver, keep, managers: plan.managers }, async (test) => {
      const swarm = new Swarm(test, plan.managers, driver, log);
      await swarm.shrinkIngress();
      const clients = await Clients.start(test, swarm, onWrong);
      counts = clients.counts;
      try {
        const baseline = await retry(test, () => takeBaseline(test));
        await runSteps(test, plan, swarm, clients, log);
        await checkHealed(test, swarm, clients, log);
        clients.close();
        await removeAll(swarm, log);
        log('checking for leftovers');
        await retry(test, () => swarm.checkNoTasks());
        const ports = [...swarm.removed.values()].map(({ port }) => port);
        await retry(test, () => checkNoLeftovers(test, baseline, ports));
      } finally {
        clients.close();
      }
    });
  } catch (error) {
    problem = (error as Error).message;
    log(`FAILED: ${problem}`);
  } finally {
    closeConnections();
  }
  const isGood = problem === undefined && counts.wrong === 0;
  const summary = `${steps} steps in ${seconds()} s, ${counts.requests} requests, ${counts.right} right answers, ${counts.wrong} wrong`;
  const again = `to repeat: npm run chaos -- mixed --seed ${seed} --steps ${steps} --driver ${driver}`;
  const lines = isGood ? [summary] : [summary, `managers: ${plan.managers}`, ...history, again];
  return { name: `seed ${seed}`, isGood, text: lines.join('\n       '), seed, ...counts, problem };
}

function printPlan(seed: number, { managers, steps }: Plan): void {
  const lines = steps.map((step, i) => `  ${i + 1}. ${describeStep(step)}\n`);
  process.stdout.write(`seed ${seed}, managers: ${managers}\n${lines.join('')}`);
}

export async function mixed(args: string[]): Promise<void> {
  const flags = readFlags(args);
  const { firstSeed, lastSeed } = flags;
  if (flags.isPlanOnly) {
    for (let seed = firstSeed; seed <= lastSeed; seed++)
      printPlan(seed, createPlan(seed, flags.steps));
    return;
  }
  requireRoot();
  requireTools(['ip', 'nsenter', 'ss', 'cc']);
  const results = new Results(flags.json);
  for (let seed = firstSeed; seed <= lastSeed; seed++) results.add(await runSeed(seed, flags));
  results.finish();
}
