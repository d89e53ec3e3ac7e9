/** One run: boots a site, sets up the swarm, performs steps until a judge objects, and removes everything. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { progress } from '../../../bench/support/command-line.js';
import { quoteWords } from '../../../src/base/shell-words.js';
import type { Teardown } from '../../e2e/support/process.js';
import { packReleased } from '../released.js';
import { Driver, Stuck } from './driver.js';
import { type Finding, formatTime, hasFailed, judgeAll, Observations } from './judges.js';
import { type Inventory, listLeftovers, takeInventory } from './leftovers.js';
import { HOSTS } from './names.js';
import { Observers } from './observers.js';
import { listRoleSetUp, listSetUp } from './operations.js';
import { formatStep, type Step } from './plan.js';
import { PROXY_IMAGE, Site } from './site.js';

const LEFTOVERS_MS_MAX = 120_000;

export interface RunOptions {
  readonly isVerbose: boolean;
  readonly logs: string | undefined;
  readonly onPassed?: (step: Step) => void;
}

export interface RunResult {
  readonly findings: readonly Finding[];
  readonly steps: readonly Step[];
  readonly script: readonly string[];
  readonly requests: number;
  readonly failed: number;
}

/** Returns the step with that number, or nothing at the end. The time counts from the first step. */
type NextStep = (index: number, elapsedMs: number) => Step | undefined;

/** Runs `work`, and then what it has registered in reverse order, also after a signal. */
async function withTeardown<Result>(work: (t: Teardown) => Promise<Result>): Promise<Result> {
  const registered: (() => unknown)[] = [];
  let ending: Promise<void> | undefined;
  const undoAll = async () => {
    for (const undo of registered.reverse())
      await Promise.resolve()
        .then(undo)
        .catch((error) => progress(`clean-up: ${error}`));
  };
  const end = () => {
    ending ??= undoAll();
    return ending;
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const interrupt = () => void end().finally(() => process.exit(130));
  for (const signal of signals) process.on(signal, interrupt);
  try {
    return await work({ teardown: (undo) => registered.push(undo) });
  } finally {
    await end();
    for (const signal of signals) process.off(signal, interrupt);
  }
}

async function setUp(site: Site, driver: Driver, isOld: boolean): Promise<Inventory> {
  const packageFlag = isOld ? `--package ${await packReleased(site.folder)}` : '';
  const flags = [...site.pebble.flags, '--label-add', `shoal.http.image=${PROXY_IMAGE}`];
  const [nodes, stacks] = listSetUp(packageFlag, quoteWords(flags));
  await driver.runAll(nodes);
  const inventory = await takeInventory(site);
  await driver.runAll([...stacks, ...(isOld ? [] : listRoleSetUp({ via: 'a' }))]);
  return inventory;
}

async function checkLeftovers(site: Site, driver: Driver, before: Inventory): Promise<void> {
  const removals = ['stack rm shop blog data', 'service rm shoal-http', 'network rm backend'];
  await driver.runAll(removals.map((words) => ({ run: `shoal -H ssh://root@a ${words}` })));
  for (const endMs = Date.now() + LEFTOVERS_MS_MAX; ; await delay(2_000)) {
    const leftovers = listLeftovers(before, await takeInventory(site));
    if (leftovers.length === 0) return;
    if (Date.now() > endMs) throw new Stuck('recovery', `left over: ${leftovers.join('; ')}`);
  }
}

async function keepLogs(site: Site, seen: Observations, history: string[], folder: string) {
  const write = (name: string, text: string) => writeFileSync(join(folder, name), `${text}\n`);
  write('steps', history.join('\n'));
  const requests = seen.requests.map(
    ({ startMs, endMs, probe, answer, error }) =>
      `${formatTime(startMs)} ${endMs - startMs} ms ${probe} ${answer ?? `FAILED ${error}`}`,
  );
  write('requests', requests.sort().join('\n'));
  for (const host of HOSTS)
    write(host, await site.on(host, 'journalctl -q -o short-precise').catch(String));
}

export function runLife(nextStep: NextStep, options: RunOptions): Promise<RunResult> {
  return withTeardown(async (t) => {
    const history: string[] = [];
    const log = (text: string) => {
      history.push(`${formatTime(Date.now())} ${text}`);
      if (options.isVerbose) progress(history.at(-1) ?? '');
    };
    const site = await Site.boot(t);
    const seen = new Observations();
    const observers = new Observers(t, site, seen);
    const driver = new Driver(site, seen, observers, log);
    const steps: Step[] = [];
    let step = nextStep(0, 0);
    let setUpLines = 0;
    try {
      const inventory = await setUp(site, driver, step?.operation === 'upgrade');
      setUpLines = driver.script.length;
      observers.start();
      await driver.settle();
      for (const startMs = Date.now(); step && judgeAll(seen).length === 0; ) {
        steps.push(step);
        progress(`${steps.length}. ${formatStep(step)}`);
        history.push(formatStep(step));
        await driver.perform(step);
        if (judgeAll(seen).length === 0) options.onPassed?.(step);
        step = nextStep(steps.length, Date.now() - startMs);
      }
      observers.stop();
      if (!observers.hasSeenPlainText) throw new Error('the capture of the wire is empty');
      if (judgeAll(seen).length === 0) await checkLeftovers(site, driver, inventory);
    } catch (error) {
      if (!(error instanceof Stuck)) throw error;
      seen.findings.push({ judge: error.judge, text: error.message });
    }
    const findings = judgeAll(seen);
    if (findings.length > 0 && options.logs) await keepLogs(site, seen, history, options.logs);
    const { requests } = seen;
    const script = driver.script.slice(setUpLines);
    return {
      findings,
      steps,
      script,
      requests: requests.length,
      failed: requests.filter(hasFailed).length,
    };
  });
}
