import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { ALERTED_NOTES } from '../../src/features/alerts/core/observation.ts';
import type { DoctorReport } from '../../src/health/diagnose/cli/doctor.ts';
import type { Overview, Problem, ProblemList } from '../../src/health/problems/index.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { exactly } from '../support/exactly.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { findCommands, findPlace, READS } from '../support/remedies.ts';
import { until } from '../support/until.ts';
import { driver, labFolder, scratch, shoalArgv, TestLab } from './support/lab.ts';
import { Bed, CASES, type Case, SERVER } from './support/problem-cases.ts';
import { EVENT_TIMEOUT_MS, must, run } from './support/process.ts';

const skip = skipUnless('lab', 'promtool', 'python3', 'nft', 'script', 'setpriv');
const words = process.env['SHOAL_TEST_PROBLEMS']?.split(' ');
const chosen = Object.entries(CASES).filter(([name, { code, isQuick }]) =>
  words ? words.some((word) => word === 'all' || `${name} ${code}`.includes(word)) : isQuick,
);
const CHANGE_MS_MAX = 6 * EVENT_TIMEOUT_MS;
/** Loss just above the threshold needs 45 answered probes to end, and each node probes a peer every 4.5 s. */
const LOSS_FADES_MS = 240_000;
const ALERTS = { failure: 'ShoalFailure', warning: 'ShoalWarning', note: undefined };

/** The disk of a busy test machine may really be slow, or nearly full. */
const isOfMachine = (code: string, severity: string) =>
  code.startsWith('disk_') && severity === 'warning';

const lab = new TestLab(labFolder(t));
const bed = new Bed(t, lab);
/** Each scrape comes with the labels of the alert that it must raise. */
const scrapes: { readonly text: string; readonly alert?: string | undefined }[] = [];

async function list(node: string, expected?: string): Promise<Problem[]> {
  const { problems } = (await lab.call(node, 'GET', '/shoal/v1/problems')) as ProblemList;
  return problems.filter(({ code, severity }) => code === expected || !isOfMachine(code, severity));
}

/** Waits for a list, and names the last one if it does not come. */
async function untilList(node: string, isRight: (problems: Problem[]) => boolean, code?: string) {
  let last: Problem[] = [];
  await until('the list is right', CHANGE_MS_MAX, async () => {
    last = await list(node, code);
    return isRight(last);
  }).catch((error) => Promise.reject(new Error(`${error.message}: ${JSON.stringify(last)}`)));
  return last;
}

async function untilHealthy(): Promise<void> {
  await until('all nodes and tasks are up', LOSS_FADES_MS, async () => {
    const { nodes, services } = (await lab.call('node1', 'GET', '/shoal/v1/overview')) as Overview;
    const isUp = ({ state, answer, paths }: Overview['nodes'][number]) =>
      state === 'ready' && answer === 'full' && paths.every((path) => path.state === 'direct');
    return nodes.every(isUp) && services.every(({ running, desired }) => running === desired);
  });
  await untilList('node1', (problems) => problems.length === 0);
}

async function scrape(node: string, expected?: string): Promise<string> {
  const text = String(await lab.call(node, 'GET', '/shoal/v1/metrics'));
  const isKept = (line: string) =>
    line.startsWith('shoal_problems') &&
    (line.includes(`"${expected}"`) || !/"disk_\w+",severity="warning"/.test(line));
  return text.split('\n').filter(isKept).join('\n');
}

const readPage = async (node: string) =>
  JSON.stringify(await lab.call(node, 'GET', '/shoal/v1/ui/view?view=overview'));

async function askDoctor(node: string, expected?: string) {
  const { code, stdout } = await lab.shoal(node, 'doctor', '--json');
  const findings = (JSON.parse(stdout) as DoctorReport).findings.filter(
    ({ cause, severity }) =>
      cause === expected || (cause !== 'not_checked' && !isOfMachine(cause, severity)),
  );
  return { code, findings };
}

/** Returns the first ten lines of `shoal status` on a terminal of 120 columns, as one line of words. */
async function readScreen(node: string): Promise<string> {
  const line = `stty cols 120 rows 40; NO_COLOR=1 ${shoalArgv.join(' ')} status`;
  const { stdout } = await run(['script', '-qc', line, '/dev/null'], { env: lab.lab.envOf(node) });
  return stdout.split('\n').slice(0, 10).join(' ').replace(/\s+/g, ' ');
}

/** Fills in what a reader would. A command with another placeholder needs knowledge that only the reader has. */
const SAMPLES: Readonly<Record<string, string>> = {
  N: '1',
  NODE: 'node3',
  ADDRESS: '10.213.0.97',
  'NAME=VALUE': 'A=b',
};
const PLACEHOLDER = /(?<=[ =])(?:NAME=VALUE|[A-Z]+)(?= |:|$)/g;
/**
 * These are for hosts that are lost for good, restart an agent, or never end. The labs of recovery run the first kind,
 * and `remedies.test.ts` the second.
 */
const NOT_FOLLOWED =
  /^(?:shoal (?:node (?:demote|rm)|swarm (?:leave|init|join)|lab|snapshot|volume (?:move|release))|docker|ip monitor)/;

/** Runs the commands of a remedy where it says, those that only read first. @returns Whether one has changed something. */
async function follow(t: Test, problem: Problem, at: string): Promise<boolean> {
  const { remedy } = problem;
  const commands = findCommands(remedy).filter((line) => !NOT_FOLLOWED.test(line));
  let hasChanged = false;
  for (const line of commands.toSorted((a, b) => Number(READS.test(b)) - Number(READS.test(a)))) {
    const filled = line.replace(PLACEHOLDER, (word) => SAMPLES[word] ?? word);
    if (filled.search(PLACEHOLDER) >= 0) continue;
    // Changes are alternatives, of which a reader makes one.
    if (hasChanged) break;
    const node = findPlace(problem, line) ?? at;
    // A service that is broken in another way too would never converge.
    const script = filled.replace(/^shoal service (?:update|scale|rollback|run)/, '$& --detach');
    const { code, stdout, stderr } = await bed.attempt(node, script);
    const isRead = READS.test(line) || line === 'shoal recover';
    // The lab's issuer always rejects the name, and the command must report that outcome.
    if (line.startsWith('shoal https renew'))
      t.match({ code, stderr }, { code: 1, stderr: /no new certificate yet.*rejectedIdentifier/ });
    else
      t.ok(
        code === 0 || (isRead && code === 1 && !/^shoal: /m.test(stderr)),
        `${node} accepts '${filled}'`,
        { stdout, stderr },
      );
    if (isRead && !line.includes(' logs ')) t.not(stdout + stderr, '', 'and tells something');
    if (line.startsWith('shoal doctor'))
      t.notMatch(stdout, `remedy: ${remedy}`, 'and not the same');
    hasChanged = !isRead;
  }
  return hasChanged;
}

async function check(t: Test, one: Case): Promise<void> {
  const { code, severity, at = 'node1' } = one;
  const startMs = Date.now();
  const repair = await one.cause(bed);
  const causedMs = Date.now();
  const matches =
    ({ severity, effects = [] }: Pick<Case, 'severity' | 'effects'>) =>
    ([first, other]: Problem[]) =>
      other === undefined &&
      first?.code === code &&
      first.severity === severity &&
      one.summary.test(first.summary) &&
      effects.every((effect) => first.effects.includes(effect));
  const bailOut = (error: Error) => {
    // The next cases would each wait in vain for a healthy swarm.
    t.bailout(error.message);
    throw error;
  };
  if (one.initially) await untilList(at, matches(one.initially), code).catch(bailOut);
  const [problem] = (await untilList(at, matches(one), code).catch(bailOut)) as [Problem];
  t.comment(JSON.stringify(problem));
  t.match(problem.object.name, one.object, 'it names the object');
  t.ok(problem.sinceMs >= startMs - 100, 'it has not begun before its cause');
  if (one.hasStart) t.notOk(problem.isFirstSeen, `it began ${problem.sinceMs - causedMs} ms after`);

  const status = JSON.parse((await lab.shoal(at, 'status', '--json')).stdout);
  t.strictSame(Object.keys(status).slice(0, 2), ['verdict', 'problems']);
  t.ok(
    status.problems.some((shown: Problem) => shown.code === code),
    'status has it',
  );
  const start = (text: string) => text.split(/\d/)[0]?.slice(0, 40) ?? '';
  // Screen and page share the facts of the overview, which may be two seconds older than the list.
  await until('the overview has it', EVENT_TIMEOUT_MS, async () => {
    const { problems } = (await lab.call(at, 'GET', '/shoal/v1/overview')) as Overview;
    return problems.some(({ remedy }) => remedy === problem.remedy);
  });
  const screen = await readScreen(at);
  t.match(screen, start(problem.summary), 'the first ten lines name the cause');
  t.match(screen, problem.remedy, 'and the remedy');
  // While a node is slow to answer, the page shows the previous list once more.
  await until('the page has it', EVENT_TIMEOUT_MS, async () =>
    (await readPage(at)).includes(JSON.stringify(problem.remedy).slice(1, -1)),
  );
  const series = new RegExp(`code="${code}",severity="${severity}"} 1`);
  const text = await until('the metric has it', EVENT_TIMEOUT_MS, async () => {
    const text = await scrape(at, code);
    return series.test(text) && text;
  });
  const alert = ALERTS[severity === 'note' && ALERTED_NOTES.includes(code) ? 'warning' : severity];
  scrapes.push({ text, alert: alert && `{alertname="${alert}",code="${code}"}` });
  const doctor = await askDoctor(at, code);
  const has = doctor.findings.filter((one) => one.cause === code || one.effects?.includes(code));
  t.ok(has.length > 0, 'doctor has it', doctor);
  t.strictSame(doctor.findings, has, 'and nothing else');
  if (has.every(({ cause }) => cause === code) && code !== 'path_mtu') t.equal(has.length, 1);
  if (severity === 'failure') t.equal(doctor.code, 1);

  const hasChanged = await follow(t, problem, at);
  t.equal(one.repairs !== undefined, repair === undefined, 'only a case without a repair counts');
  if (repair) await repair(problem);
  else t.ok(hasChanged, 'the remedy is the repair');
  await untilHealthy();
  await untilList(at, (problems) => problems.length === 0);
  await until('page and metric are clear', EVENT_TIMEOUT_MS, async () => {
    const [page, text] = await Promise.all([readPage(at), scrape(at)]);
    return !text.includes('code=') && !page.includes(problem.remedy) && scrapes.push({ text });
  });
}

await t.test('a healthy swarm under load has no problem', { skip }, async (t) => {
  if (chosen.some(([, { code }]) => code === 'disk_full')) {
    const disk = makeTempDir('she-disk-');
    await must(['mount', '-t', 'tmpfs', '-o', 'size=160m,nr_inodes=3000,mode=700', 'none', disk]);
    mkdirSync(lab.dir, { recursive: true });
    symlinkSync(disk, join(lab.dir, 'node4'));
  }
  await lab.lab.up({ nodes: 4, managers: 3, driver });
  const seen: Problem[] = [];
  let isDone = false;
  const repeat = async (work: () => Promise<unknown>) => {
    while (!isDone) await Promise.all([work(), delay(300)]);
  };
  const watching = repeat(async () =>
    seen.push(...(await list('node1')), ...(await list('node4'))),
  );
  await bed.create('web', `--mode global --update-parallelism 2 -p 8080:80 ${SERVER}`);
  await bed.untilRunning('web');
  if (words !== undefined && !words.includes('all')) {
    isDone = true;
    return void (await watching);
  }
  const loading = repeat(() => bed.request('node4', bed.address('node1'), 8080, 100));
  await bed.sh('node1', 'shoal service update --force web').finally(() => {
    isDone = true;
  });
  await Promise.all([watching, loading]);
  t.strictSame(seen, [], 'not during a start, nor during a rolling update');

  const overview = (await lab.call('node1', 'GET', '/shoal/v1/overview')) as Overview;
  t.match(overview, {
    scope: 'swarm',
    unanswered: exactly([]),
    services: [{ running: 4, desired: 4 }],
  });
  t.match(overview.ports, [{ port: 'tcp/8080', service: 'web', targetPort: 80 }]);
  t.ok(overview.ports[0]!.flows >= 100);
  t.strictSame(
    overview.nodes.map(({ paths }) => paths.length),
    [3, 3, 3, 3],
  );
  t.match(await lab.call('node4', 'GET', '/shoal/v1/problems'), { scope: /^node$/, node: 'node4' });
  scrapes.push({ text: await scrape('node1') });
});

await t.test('doctor tells a user without root how to reach the agent', { skip }, async (t) => {
  const user = 'setpriv --reuid 65534 --regid 65534 --clear-groups'.split(' ');
  const { code, stdout, stderr } = await run([...user, ...shoalArgv, 'doctor'], {
    env: lab.lab.envOf('node1'),
  });
  t.match({ code, stdout, stderr }, { code: 1, stdout: /^$/, stderr: /permission denied.*sudo/ });
  const alone = await run([
    ...user,
    ...shoalArgv,
    'doctor',
    '--socket',
    '/nonexistent/docker.sock',
  ]);
  t.match(alone, { code: 1, stdout: /only root can examine.*sudo shoal doctor/s });
});

for (const [name, one] of chosen) await t.test(name, { skip }, (t) => check(t, one));

await t.test('doctor finds nothing after the repairs', { skip }, async (t) => {
  t.strictSame(await askDoctor('node1'), { code: 0, findings: [] });
});

await t.test('each scrape raises the alert of its problem, and no other', { skip }, async (t) => {
  const tests = scrapes.map(({ text, alert }) => ({
    interval: '1m',
    input_series: [...text.matchAll(/^(\w+)\{(.*)\} (\S+)$/gm)].map(([, name, labels, value]) => ({
      series: `${name}{job="shoal",${labels}}`,
      values: `${value}x10`,
    })),
    promql_expr_test: [
      {
        expr: 'group by (alertname, code) (ALERTS{alertstate="firing"})',
        eval_time: '10m',
        exp_samples: alert === undefined ? [] : [{ labels: alert, value: 1 }],
      },
    ],
  }));
  const file = join(scratch(t), 'tests.yml');
  const rules = join(packageRoot(), 'packaging/monitoring/alerts.yml');
  writeFileSync(file, JSON.stringify({ rule_files: [rules], tests }));
  const { code, stdout, stderr } = await run(['promtool', 'test', 'rules', file]);
  t.equal(code, 0, `${tests.length} scrapes`, { stdout, stderr });
});
