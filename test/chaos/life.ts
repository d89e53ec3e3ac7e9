import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Prng } from '../../src/base/prng.ts';
import { decodeText } from '../../src/base/text-encoding.ts';
import { cannotRunNewcomer } from '../e2e/support/newcomer.ts';
import { numberOf, progress, readOptions, refuse } from '../support/command-line.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { requireRoot } from '../support/require-tools.ts';
import { Results, seedsOf } from './cases.ts';
import type { Finding } from './life/checkers.ts';
import { FAULT_NAMES } from './life/faults.ts';
import { findOperation, OPERATION_NAMES } from './life/operations.ts';
import {
  ALL_PAIRS,
  chooseStep,
  formatStep,
  parseStep,
  type Step,
  shrinkSteps,
} from './life/plan.ts';
import { type RunOptions, type RunResult, runLife } from './life/run.ts';
import { POSTGRES } from './life/sources.ts';
import { shops } from './shops.ts';

const HELP = `npm run chaos -- life: all features together under faults, checked from outside

Five hosts with systemd and Docker run a built shop behind HTTPS on a floating address, a pinned PostgreSQL with a
scheduled backup, a UDP service and a blog that a policy keeps from the database. Each step is an operation of the manual,
by the commands of a laptop, and the faults that meet it. Five checkers read what clients, commands and the wire have shown.

  --world shops     runs a chain of shops behind slow links instead; it has its own --help
  --seed N          chooses the steps (default 1); FIRST-LAST runs several in turn
  --minutes N       no step begins later than this after a seed's first one (default 15)
  --steps 'A B'     runs these steps instead, such as 'deploy drain+cut-link,subject=d,victim=a,after=1,for=30'
  --covered FILE    keeps the pairs that have passed, as lines such as drain+cut-link; steps prefer the others. Runs can share it
  --keep-going      goes on after a finding, as long as the steps can end
  --shrink-minutes N  time to look for a shorter list of steps that fails (default 20; 0: none)
  --logs FOLDER     gets a folder for each seed with its commands, and after a failure the requests and the hosts' state
  --verbose         print each command
  --json            print the results as JSON

The hosts a, b and c are managers, d and e workers; e is behind NAT, with two uplinks.
The shop calls a partner through a route via e, or else d.
A step is OPERATION[+FAULT...][,SETTING=VALUE...]:

  via=a             the manager that gets the commands
  subject=d         another host than that, which is drained, pruned, replaced, or given the data or another role
  victim=b          the host of the faults, or: leader; holder, of the floating address; home, of the database
  after=0           seconds from the beginning of the operation to that of the faults; negative: the faults come first
  for=8             seconds that the faults last; kill-... and reload-firewall are single events
  interrupt=0       the first command that runs for this many seconds gets SIGINT, and is repeated

Operations: ${OPERATION_NAMES.join(', ')}
Faults: ${FAULT_NAMES.join(', ')}

Seeds do not choose back-up, restore-data and lose-host: name them in --steps.
The faults lose-... have no host, drop-uplink is always on e, and clock-... step the time by an hour.
The set-up takes about a minute, and so does a step.

Exit code 1: a checker has found something; 2: wrong arguments or a missing tool; 130: a signal.
`;

function readFlags(args: string[]) {
  const values = readOptions(
    HELP,
    {
      seed: { type: 'string', default: '1' },
      minutes: { type: 'string', default: '15' },
      steps: { type: 'string' },
      covered: { type: 'string' },
      'keep-going': { type: 'boolean', default: false },
      'shrink-minutes': { type: 'string', default: '20' },
      logs: { type: 'string' },
      verbose: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
    },
    args,
  );
  const seeds = seedsOf(values.seed);
  const { covered, logs } = values;
  if (covered !== undefined) checkPath('covered', covered, () => preparePairs(covered));
  if (logs !== undefined) checkPath('logs', logs, () => mkdirSync(logs, { recursive: true }));
  const shrink = values['shrink-minutes'];
  return {
    ...values,
    ...seeds,
    runMs: numberOf('minutes', values.minutes) * 60_000,
    shrinkMs: shrink === '0' ? 0 : numberOf('shrink-minutes', shrink) * 60_000,
    steps: values.steps === undefined ? undefined : readSteps(values.steps),
  };
}

/** A run takes many minutes before it writes its first result. */
function checkPath(flag: string, path: string, use: () => unknown): void {
  try {
    use();
  } catch (error) {
    refuse(`--${flag} cannot use ${path} (${(error as Error).message}): name another path`);
  }
}

/** Creates the file, or rewrites one that an editor has saved in a form to which no line can be added. */
function preparePairs(file: string): void {
  appendFileSync(file, '');
  const bytes = readFileSync(file);
  const decoded = decodeText(bytes);
  if ('error' in decoded) throw new Error(decoded.error);
  const pairs = decoded.text.split(/\s+/).filter(Boolean);
  if (!pairs.every((pair) => /^[a-z-]+\+[a-z-]+$/.test(pair)))
    throw new Error('it has other text than pairs');
  if (formatPairs(pairs) !== bytes.toString()) writeFileSync(file, formatPairs(pairs));
}

const formatPairs = (pairs: readonly string[]) => pairs.map((pair) => `${pair}\n`).join('');

function readSteps(text: string): Step[] {
  if (text.trim() === '') refuse("--steps is empty: name an operation, such as 'deploy'");
  try {
    const steps = text.trim().split(/\s+/).map(parseStep);
    if (steps.slice(1).some(({ operation }) => operation === 'upgrade'))
      throw new Error("only the first step can be 'upgrade'");
    return steps;
  } catch (error) {
    return refuse((error as Error).message);
  }
}

const formatFinding = ({ checker, text }: Finding) => `${checker}: ${text}`;

function describeFailure({ findings, steps, script }: RunResult): string[] {
  return [
    ...findings.map(formatFinding),
    `to repeat: npm run chaos -- life --steps '${steps.map(formatStep).join(' ')}'`,
    "these are its commands on the laptop, where 'machine' is a host's console and power switch:",
    ...script.map((line) => `  ${line}`),
  ];
}

/** A shorter list counts only if the same checker objects to it. */
async function shrink(failed: RunResult, options: RunOptions, limitMs: number): Promise<RunResult> {
  const endMs = performance.now() + limitMs;
  if (limitMs > 0) progress(describeFailure(failed).join('\n'));
  let shortest = failed;
  const fails = async (steps: readonly Step[]) => {
    progress(`trying ${steps.map(formatStep).join(' ')}`);
    const result = await runLife((index) => steps[index], { ...options, logs: undefined }).catch(
      (error) => void progress(`the attempt has broken off: ${error}`),
    );
    // Without steps it has failed in its set-up.
    if (result === undefined || result.steps.length === 0) return false;
    const isSame = result.findings.some(({ checker }) => checker === failed.findings[0]?.checker);
    if (isSame) shortest = result;
    return isSame;
  };
  await shrinkSteps(failed.steps, fails, () => performance.now() < endMs);
  return shortest;
}

export async function life(args: string[]): Promise<void> {
  if (args.some((arg) => /^--world(=|$)/.test(arg))) return shops(args);
  const flags = readFlags(args);
  requireRoot();
  const needsRestic = flags.steps?.some(({ operation }) => findOperation(operation).needsRestic);
  const lack =
    cannotRunNewcomer ||
    skipUnless('lab', 'cc', 'docker-registry', 'nft', 'tcpdump') ||
    (needsRestic && skipUnless('restic'));
  if (lack || !POSTGRES) refuse(`${lack || 'needs PostgreSQL'}: run 'npm run test:tools'`);
  const file = flags.covered;
  const passed: string[] = [];
  // Other runs may add to the file at any time.
  const readCovered = () =>
    new Set(file && existsSync(file) ? readFileSync(file, 'utf8').split(/\s+/) : passed);
  const results = new Results(flags.json);
  for (let seed = flags.firstSeed; seed <= flags.lastSeed; seed++) {
    const prng = new Prng(seed);
    const logs = flags.logs && join(flags.logs, `seed-${seed}-${process.pid}`);
    if (logs) mkdirSync(logs, { recursive: true });
    const met: string[] = [];
    const failed: string[] = [];
    const onStep = (pairs: readonly string[], findings: readonly Finding[]) => {
      met.push(...pairs);
      (findings.length === 0 ? passed : failed).push(...pairs);
      if (findings.length === 0 && file) appendFileSync(file, formatPairs(pairs));
      if (flags['keep-going']) for (const finding of findings) progress(formatFinding(finding));
    };
    const options = { isVerbose: flags.verbose, logs };
    const first = await runLife(
      (index, elapsedMs) => {
        if (flags.steps !== undefined) return flags.steps[index];
        const tried = new Set([...readCovered(), ...failed]);
        return elapsedMs < flags.runMs ? chooseStep(prng, tried, index === 0) : undefined;
      },
      { ...options, onStep, keepsGoing: flags['keep-going'] },
    );
    const isGood = first.findings.length === 0;
    const covered = readCovered();
    const missing = ALL_PAIRS.filter((pair) => !covered.has(pair));
    const summary = `${first.steps.length} steps, ${first.requests} requests, ${first.failed} failed${isGood ? ' with a cause' : ''}; ${ALL_PAIRS.length - missing.length} of ${ALL_PAIRS.length} pairs are covered`;
    const details = isGood ? [] : describeFailure(await shrink(first, options, flags.shrinkMs));
    if (!isGood && logs) details.unshift(`the logs are in ${logs}`);
    const text = [summary, ...details].join('\n       ');
    results.add({
      name: `seed ${seed}`,
      isGood,
      text,
      findings: first.findings,
      pairs: met,
      missing,
    });
  }
  results.finish();
}
