/** Follows remedies as an operator would, and checks that each problem ends before anything else is undone. */
import t, { type Test } from 'tap';
import type { DoctorReport } from '../../src/health/diagnose/cli/doctor.ts';
import type { Overview, Problem, ProblemList } from '../../src/health/problems/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { findLines, findPlace } from '../support/remedies.ts';
import { until } from '../support/until.ts';
import { driver, labFolder, TestLab } from './support/lab.ts';
import { Bed } from './support/problem-cases.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';
import { type Paste, REMEDY_CASES, type RemedyCase } from './support/remedy-cases.ts';

const skip = skipUnless('lab', 'python3', 'nft', 'restic', 'caddy', 'faketime', 'acme');
const words = process.env['SHOAL_TEST_PROBLEMS']?.split(' ');
const chosen = Object.entries(REMEDY_CASES).filter(([name, { row, isQuick }]) =>
  words ? words.some((word) => word === 'all' || `${name} ${row}`.includes(word)) : isQuick,
);
/** A task is overdue after two minutes. */
const WAIT_MS = 9 * EVENT_TIMEOUT_MS;
const CONCURRENT_CASES = 6;
const PLACEHOLDER = /(?<=[ =:])[A-Z]+(?=[ =:]|$)/g;

const lab = new TestLab(labFolder(t));
const lasting = new Bed(t, lab);

type Listed = Pick<Problem, 'summary' | 'evidence' | 'remedy'> & {
  code: string;
  object: { kind: string; name: string };
};

async function list({ at = 'node1', isOfDoctor }: RemedyCase): Promise<readonly Listed[]> {
  if (!isOfDoctor)
    return ((await lab.call(at, 'GET', '/shoal/v1/problems')) as ProblemList).problems;
  const { findings } = JSON.parse((await lab.shoal(at, 'doctor', '--json')).stdout) as DoctorReport;
  return findings.map(({ cause, node, text, remedy }) => ({
    code: cause,
    object: { kind: 'node', name: node },
    summary: `${node}: ${text}`,
    evidence: [],
    remedy,
  }));
}

async function untilList<Value>(
  what: string,
  one: RemedyCase,
  probe: (problems: readonly Listed[]) => Value,
) {
  let last: readonly Listed[] = [];
  const explain = () => last.map(({ summary, remedy }) => `${summary} => ${remedy}`).join('\n');
  return until(what, { timeoutMs: WAIT_MS, pollMs: 1000, explain }, async () => {
    last = await list(one);
    return probe(last);
  });
}

const untilOverview = (what: string, holds: (overview: Overview) => boolean) =>
  until(what, { timeoutMs: WAIT_MS, pollMs: 1000 }, async () =>
    holds((await lab.call('node1', 'GET', '/shoal/v1/overview')) as Overview),
  );

async function check(t: Test, one: RemedyCase): Promise<void> {
  const { row, at = 'node1' } = one;
  const bed = new Bed(t, lab);
  const describe = ({ summary, evidence }: Listed) => [summary, ...evidence].join('\n');
  const isIt = (problem: Listed) =>
    problem.code === (one.listedAs ?? row.split('/')[0]) && one.text.test(describe(problem));
  const undo = await one.cause(bed, lasting);
  try {
    const problem = await untilList('it is reported', one, (problems) => problems.find(isIt));
    t.comment(`${problem.summary} => ${problem.remedy}`);
    const lines = findLines(problem.remedy);
    const pasted: string[] = [];
    const paste: Paste = async (start, { values = {}, on, before = '', after = '' } = {}) => {
      const line = lines.find((line) => line.startsWith(start));
      if (line === undefined) throw new Error(`no '${start}' in: ${problem.remedy}`);
      const node = on ?? findPlace(problem, line) ?? at;
      const filled = line.replace(PLACEHOLDER, (word) => values[word] ?? word);
      pasted.push(filled);
      // No service manager runs the agents of a lab.
      if (line === 'systemctl restart shoal') return bed.restart(node, {}).then(() => '');
      const withDriver = line.startsWith('shoal lab start') ? ` --driver ${driver}` : '';
      const inLab = line.startsWith('shoal lab ') ? ` --dir ${lab.dir}${withDriver}` : '';
      const { code, stdout, stderr } = await bed.attempt(node, before + filled + inLab + after);
      if (code !== 0) throw new Error(`${node} rejects '${filled}': ${stdout}${stderr}`);
      return stdout;
    };
    await (typeof one.follow === 'string' ? paste(one.follow) : one.follow(paste, bed));
    t.equal(pasted.length > 0, lines.length > 0, `the remedy is followed: ${pasted.join('; ')}`);

    // Any update hides the problem of a service for a while, so its tasks must run too.
    const { kind, name } = problem.object;
    if (kind === 'service' && !row.startsWith('run_'))
      await untilOverview(`${name} runs`, ({ services }) =>
        services.every((one) => one.name !== name || one.running >= one.desired),
      );
    const remains = (other: Listed) =>
      isIt(other) || (!one.isPartial && other.code === problem.code && other.object.name === name);
    await untilList('the problem ends', one, (problems) => !problems.some(remains));
    t.pass('the problem ends');
  } finally {
    await undo?.();
  }
}

await t.test('a swarm of a manager and two workers', { skip }, async () => {
  await lab.lab.up({ nodes: 3, managers: 1, driver });
});

await t.test('problems that leave other services alone', { skip }, async (t) => {
  t.jobs = CONCURRENT_CASES;
  for (const [name, one] of chosen) if (!one.isAlone) t.test(name, (t) => check(t, one));
});

for (const [name, one] of chosen.filter(([, { isAlone }]) => isAlone))
  await t.test(name, { skip: skip || one.findSkipReason?.() || false }, async (t) => {
    // A failed case may have left an agent stopped, which would fail all later ones.
    for (const { name } of lab.lab.nodes) await lab.lab.startAgent(name, { driver });
    await untilOverview(
      'all nodes are up',
      ({ nodes }) =>
        nodes.length === 3 &&
        nodes.every(({ state, answer }) => state === 'ready' && answer === 'full'),
    );
    await check(t, one);
  });
