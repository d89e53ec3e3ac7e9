import t from 'tap';
import { measure, paint, wrap } from '../../src/cli/terminal/lines.ts';
import { formatAge, formatBytes, formatCount } from '../../src/cli/terminal/units.ts';
import { buildOverview, findProblems } from '../../src/features/problems.ts';
import {
  evaluateHealth,
  type Facts,
  type NodeFacts,
  type Overview,
  SEVERITIES,
} from '../../src/health/problems/index.ts';
import { annotateStatus, findObstacle } from '../../src/health/status/command.ts';
import { layOutStatus } from '../../src/health/status/screen.ts';
import type { ServiceObject } from '../../src/model/service-model.ts';
import { changeAt, makeOverview, makeProblem } from '../cli/overviews.ts';
import { startOnTerminal } from '../cli/pty.ts';
import { fakeAgent, shoal } from '../cli/shoal.ts';
import { statusOf } from '../control/support.ts';
import { fc } from '../support/properties.ts';
import { ago, cut, down, makeFacts, makeService, makeTask, reporting } from './problems/facts.ts';

function show(overview: Overview, columns = 80, rows = 24): string[] {
  const terminal = { columns, rows, hasColour: false };
  return layOutStatus(overview, terminal).map((line) => paint(line, terminal));
}

const SYMPTOM = { causedBy: { code: 'tasks_crashing', object: makeProblem().object } } as const;

t.test('a small swarm is shown whole', async (t) => {
  const healthy = makeOverview(3, 2);
  const paths = [
    { to: 'id1', state: 'lossy', loss: 0.4 },
    { to: 'id2', state: 'relayed', via: 'id1' },
  ] as const;
  const overview = {
    ...healthy,
    problems: [makeProblem({ object: { kind: 'service', name: 'service2' } })],
    nodes: changeAt(healthy.nodes, 2, { paths, availability: 'drain' }),
    services: changeAt(healthy.services, 1, { running: 0 }),
  };
  t.strictSame(show(overview), [
    'Swarm is failing: 1 failure; 3 of 3 nodes ready (node1, leader)',
    'FAILURE  the tasks of service1 keep failing (for 65 s)',
    '  seen   the last task ended with exit code 3',
    "  remedy see 'shoal service logs service1'",
    '',
    'NODE     ROLE    STATE         TASKS  PATHS',
    'node3    worker  ready, drain      2  40% loss to node1, relayed to node2 via n…',
    'node1 *  leader  ready             2  2 direct (0.3 ms)',
    'node2    worker  ready             2  2 direct (0.3 ms)',
    '',
    'SERVICE   TASKS  STATE',
    'service2    0/2  short of tasks',
    'service1    2/2  running',
    '',
    'PORT      SERVICE   READY  OPEN  FLOWS  FAILED  BYTES',
    'tcp/8001  service1      2     1     10       0  1.5kB',
    'tcp/8002  service2      2     1     10       0  1.5kB',
  ]);
});

t.test('a large swarm shows its worst rows, and counts the others', async (t) => {
  const healthy = makeOverview(100, 200);
  const lines = show({
    ...healthy,
    nodes: changeAt(healthy.nodes, 76, { state: 'down', paths: [] }),
    services: changeAt(healthy.services, 150, { running: 1 }),
  });
  t.equal(lines.length, 23);
  t.match(lines[3], /^node77 +worker +down/);
  t.match(lines.join('\n'), /\n… and 95 more nodes: 95 ready\n\nSERVICE.*\nservice151 +1\/2/);
  t.match(lines.at(-1), '… and 196 more ports: 196 served');
});

t.test('problems take precedence over tables, and those left out are counted', async (t) => {
  const problems = Array.from({ length: 30 }, (_, at) =>
    makeProblem({ severity: at < 10 ? 'failure' : 'warning', ...(at > 0 && SYMPTOM) }),
  );
  t.strictSame(show({ ...makeOverview(100, 200), problems }).slice(-5, -3), [
    "… not shown: 20 warnings, details; 'shoal doctor' lists all problems",
    '',
  ]);
});

t.test('every root cause has its whole remedy, even beyond one screen', async (t) => {
  const problems = Array.from({ length: 10 }, (_, at) =>
    makeProblem({ remedy: `${'a long story '.repeat(40)}and step ${at}` }),
  );
  const text = show({ ...makeOverview(3, 12), problems })
    .join(' ')
    .replace(/ +/g, ' ');
  t.strictSame(
    problems.filter(({ remedy }) => !text.includes(remedy)),
    [],
  );
});

t.test('each symptom has a line before any has details', async (t) => {
  const withFailures = (length: number) => {
    const problems = Array.from({ length }, (_, at) =>
      makeProblem({
        summary: `fault ${at} ${'and its long story '.repeat(6)}`,
        ...(at > 0 && SYMPTOM),
      }),
    );
    const lines = show({ ...makeOverview(3, 12), problems });
    t.ok(lines.length < 24);
    return { lines, shown: lines.filter((line) => line.startsWith('FAILURE')).length };
  };
  for (let count = 1; count <= 14; count++) t.equal(withFailures(count).shown, count);
  const { lines, shown } = withFailures(40);
  t.ok(lines.some((line) => line.startsWith(`… not shown: ${40 - shown} failures, details;`)));
});

t.test('notes fold before tables do', async (t) => {
  const note = makeProblem({ severity: 'note', summary: 'a rule has no effect' });
  const overview = { ...makeOverview(3, 2), problems: [makeProblem(), note, note] };
  const tables = show({ ...overview, problems: [makeProblem()] }).slice(4);
  const notesAt = (rows: number) => {
    const lines = show(overview, 80, rows);
    t.strictSame(lines.slice(-tables.length), tables, `the tables are whole in ${rows} rows`);
    return lines.slice(4, -tables.length);
  };
  const head = 'NOTE     a rule has no effect (for 65 s)';
  const count = "… not shown: 2 notes; 'shoal doctor' lists all problems";
  t.match(notesAt(24), [head, 'seen', 'remedy', head, 'seen', 'remedy']);
  t.strictSame(notesAt(23), [head, head]);
  t.strictSame(notesAt(19), [count]);
  t.equal(show({ ...makeOverview(100, 200), problems: [note, note] })[1], count);
});

t.test('host names have their state and certificate, the worst first', async (t) => {
  const route = { path: '/', service: 'service2', scheme: 'https', state: 'served' } as const;
  const base = makeOverview(1, 2);
  const routes = [
    { ...route, host: 'a.example', notAfterMs: base.atMs + 89 * 86_400_000 },
    { ...route, host: 'b.example', path: '/api', scheme: 'http', state: 'uncertified' },
    { ...route, host: 'c.example', state: 'unserved', notAfterMs: base.atMs - 1 },
    { ...route, host: 'd.example', service: 'service1', scheme: 'http' },
  ] as const;
  t.strictSame(show({ ...base, routes, problems: [makeProblem()] }).slice(-5), [
    'HOST NAME      SERVICE   STATE           CERTIFICATE',
    'c.example      service2  not served      expired',
    'd.example      service1  with problems   none',
    'b.example/api  service2  not served yet  none yet',
    'a.example      service2  served          valid for 89 days',
  ]);
});

t.test(
  'the screen fits unless root causes need more, has the first remedy in ten lines, and passes on no control character',
  async (t) => {
    const text = fc.oneof(
      fc.string({ unit: 'binary', maxLength: 300, size: 'max' }),
      fc.lorem({ maxCount: 120 }),
      fc.constant('\x1b[2J\x9b1m\r\n漢字'.repeat(30)),
    );
    const problem = fc.record({
      severity: fc.constantFrom(...SEVERITIES),
      summary: text,
      evidence: fc.array(text, { maxLength: 6 }),
      remedy: text.map((remedy) => `do ${remedy}`),
    });
    const cases = fc.record({
      problems: fc.array(problem.map(makeProblem), { maxLength: 8 }),
      name: text,
      nodes: fc.integer({ min: 1, max: 30 }),
      services: fc.nat(30),
      columns: fc.integer({ min: 40, max: 200 }),
      rows: fc.integer({ min: 20, max: 60 }),
      isPartial: fc.boolean(),
    });
    await fc.assert(
      fc.property(cases, ({ problems, name, nodes, services, columns, rows, isPartial }) => {
        const base = makeOverview(nodes, services);
        const overview = {
          ...base,
          problems: SEVERITIES.flatMap((one) =>
            problems.filter(({ severity }) => severity === one),
          ),
          node: name,
          nodes: changeAt(base.nodes, 0, { name }),
          ...(isPartial && { staleMs: 5000, unanswered: [name] }),
        };
        const lines = show(overview, columns, rows);
        // Only the first problem and the failures may overflow, and then without their evidence or any table rows.
        const heads = lines.filter((line) => /^(?:FAILURE|WARNING|NOTE) /.test(line));
        const isMinimal =
          heads.slice(1).every((line) => line.startsWith('FAILURE')) &&
          !lines.some((line) => /^(?: {2}seen|NOTE|NODE|SERVICE|PORT) /.test(line));
        return (
          (lines.length < rows || isMinimal) &&
          lines.every((line) => measure(line) <= columns && !/\p{Cc}/u.test(line)) &&
          (problems.every(({ severity }) => severity === 'note') ||
            lines.slice(0, 10).some((line) => line.startsWith('  remedy do')))
        );
      }),
      { numRuns: 150 },
    );
    t.pass('holds for all cases');
  },
);

t.test('the screen says what it does not cover', async (t) => {
  const base = makeOverview(2, 2);
  const services = changeAt(base.services, 1, { running: 0, desired: 0 });
  const worker = show({ ...base, scope: 'node', node: 'node2', services }).join('\n');
  t.match(
    worker,
    /^Node is healthy: no problems \(node2, worker\)\n.*a manager shows the whole swarm/,
  );
  t.notMatch(worker, /^service2/m, 'a service without tasks here is not called stopped');
  t.strictSame(show({ ...base, staleMs: 40_000, unanswered: ['node2'] }).slice(1, 3), [
    'There is no quorum, so the state of services and tasks is 40 s old.',
    'No response came from node2.',
  ]);
});

t.test('text, figures and colour follow the terminal', async (t) => {
  t.strictSame(wrap('one two three four', 9, 5), ['one two', 'three', 'four']);
  t.strictSame(wrap("then run 'shoal node ls' on a manager", 20, 3), [
    'then run',
    "'shoal node ls' on a",
    'manager',
  ]);
  t.strictSame(wrap("then run 'shoal node ls' on a manager", 20, 2), [
    "then run 'shoal node",
    "ls' on a manager",
  ]);
  t.strictSame(wrap('abcdefgh ij kl mn', 5, 3), ['abcde', 'fgh', 'ij k…']);
  t.strictSame([999, 999_960, undefined].map(formatBytes), ['999B', '1.0MB', '-']);
  t.strictSame([0, 0.01, 7.25, 12_345].map(formatCount), ['0', '0.1', '7.3', '12.3k']);
  t.strictSame([-5, 59_999, 200e6].map(formatAge), ['0s', '59s', '2d7h']);
  t.strictSame(
    annotateStatus(
      {
        flushMsP50: 17.308144999,
        bytes: 123_456,
        loss: 0.012345,
        sinceMs: 1e12,
        peers: [{ id: 'x' }],
      },
      new Map([['x', 'node1']]),
    ),
    {
      flushMsP50: 17.3,
      bytes: 123_456,
      loss: 0.0123,
      sinceMs: '2001-09-09T01:46:40.000Z',
      peers: [{ id: 'node1 (x)' }],
    },
  );
});

t.test('waiting covers problems, the node and services that are not ready', async (t) => {
  const base = makeOverview(1, 1);
  const warned = { ...base, problems: [makeProblem({ severity: 'warning', summary: 'slow' })] };
  const withService = (change: object) =>
    findObstacle({ ...base, services: changeAt(base.services, 0, change) }, true);
  t.equal(
    findObstacle({ ...base, problems: [makeProblem({ severity: 'note' })] }, false),
    undefined,
  );
  t.strictSame([findObstacle(warned, false), findObstacle(warned, true)], ['slow', undefined]);
  t.equal(findObstacle({ ...base, state: 'pending' }, true), 'this node is pending');
  t.equal(withService({ running: 1 }), 'service service1: short of tasks (1/2)');
  t.equal(withService({ update: 'updating' }), 'service service1: updating (2/2)');
  t.equal(
    withService({ mode: 'replicated-job', running: 0, job: { state: 'running', total: 2 } }),
    undefined,
    'a job may take any time',
  );
});

const evaluate = (facts: Facts) => buildOverview(facts, findProblems(facts).problems);
const withTasks = (...service: Parameters<typeof makeService>) =>
  evaluate(makeFacts({}, { services: [makeService(...service)] }));
const rowOf = (overview: Overview) =>
  show(overview)
    .find((line) => line.startsWith('web '))
    ?.replace(/ +/g, ' ');
const { spec } = makeService([]).stored as ServiceObject;

t.test('a swarm is not healthy while a node is silent or not ready', async (t) => {
  const cases = [
    [{ answer: 'none', report: undefined }, 'node2 does not answer'],
    [{ state: 'down' }, 'node2 is not ready (down)'],
    [{ state: 'unknown', answer: 'not_asked', report: undefined }, 'node2 is not ready (unknown)'],
  ] as const;
  for (const [change, obstacle] of cases) {
    const overview = evaluate(makeFacts({ 2: change }));
    t.match(show(overview)[0], /^Swarm is not ready: no problems yet; 4 of 5 nodes ready/);
    for (const ignoresWarnings of [false, true])
      t.equal(findObstacle(overview, ignoresWarnings), obstacle);
  }
  const metered = { answer: 'not_asked', report: undefined } as const;
  t.equal(findObstacle(evaluate(makeFacts({ 2: metered })), false), undefined);
  const retired = { ...metered, state: 'down', availability: 'drain' } as const;
  t.equal(findObstacle(evaluate(makeFacts({ 2: retired })), true), undefined, 'it has a warning');
});

t.test('waiting goes on until the tasks of a service have proved to run', async (t) => {
  const wait = (...service: Parameters<typeof makeService>) =>
    findObstacle(withTasks(...service), false);
  const old = makeTask('running', 900);
  const monitored = /^service web: its tasks have not yet run/;
  t.match(wait([old, makeTask('running', 4, { slot: 2 })], 2), monitored);
  t.equal(wait([makeTask('running', 5)]), undefined);
  const slow = { spec: { ...spec, update: { parallelism: 1, monitorMs: 20_000 } } };
  t.match(wait([makeTask('running', 19)], 1, slow), monitored);
  t.equal(wait([makeTask('running', -3600)], 1), undefined, 'a clock was ahead at its start');
  const now = { updatedAtMs: ago(0) };
  t.match(wait([{ ...old, specVersion: 0 }], 1, now), monitored, 'the update has not begun');
  t.match(wait([], 0, { ...now, spec: { ...spec, mode: { kind: 'global' } } }), monitored);
  t.match(wait([old], 0), 'stopping tasks');
  const once = { spec: { restart: { condition: 'on-failure' } } } as const;
  t.equal(wait([makeTask('complete', 60, once)]), undefined, 'it was meant to end');
  const deafTasks = [{ service: 'web', listensOn: [], since: { ageMs: 6000 } }];
  const deaf = makeFacts({ 4: reporting({ deafTasks }) }, { services: [makeService([old])] });
  t.equal(findObstacle(evaluate(deaf), false), 'service web: not listening (1/1)');
});

t.test('an automatic rollback is on the row, and a note for an hour', async (t) => {
  const tasks = [makeTask('running', 9000), makeTask('failed', 70, { specVersion: 2, error: 'x' })];
  const after = (seconds: number, more = {}) =>
    withTasks(tasks, 1, {
      updateStatus: statusOf('rollback_completed', { completedAtMs: ago(seconds) }),
      ...more,
    });
  t.match(after(60).problems, [{ code: 'update_rolled_back', evidence: ['a new task failed: x'] }]);
  t.equal(rowOf(after(4000)), 'web 1/1 running, update rolled back');
  const manual = after(60, { previousSpec: spec });
  t.equal(rowOf(manual), 'web 1/1 running');
  t.strictSame([after(4000).problems, manual.problems], [[], []]);
});

t.test('the row of a job says whether it runs, is complete or has failed', async (t) => {
  const row = (...states: ('complete' | 'failed' | 'running')[]) => {
    const tasks = states.map((state, at) => makeTask(state, 60, { slot: at + 1, jobIteration: 0 }));
    const service = makeService(tasks, 2, {
      spec: { ...spec, mode: { kind: 'replicated-job', maxConcurrent: 2, totalCompletions: 2 } },
      job: { iteration: 0, lastExecutionMs: ago(60) },
    });
    const completed = states.filter((state) => state === 'complete').length;
    return rowOf(evaluate(makeFacts({}, { services: [{ ...service, completed }] })));
  };
  t.equal(row('complete', 'running'), 'web 1/2 running (1 of 2 completed)');
  t.equal(row('complete', 'complete'), 'web - complete (2 of 2 completed)');
  t.equal(row('complete', 'failed'), 'web - failed (1 of 2 completed)');
});

t.test('the command chooses its output and its exit code', async (t) => {
  const healthy = makeOverview(2, 1);
  const failing = { ...healthy, problems: [makeProblem()] };
  let answers: (Overview | undefined)[] = [failing];
  const agent = await fakeAgent(t, ({ path }) => {
    if (path.endsWith('/status')) return { status: 200, body: { node: 'id1', rttMs: 1.23456 } };
    const body = answers.length > 1 ? answers.shift() : answers[0];
    return body ? { status: 200, body } : { status: 503, body: { message: 'starting' } };
  });
  const env = { SHOAL_SOCKET: agent.socket };
  const status = (...flags: string[]) => shoal(['status', ...flags], env);
  const { output } = await startOnTerminal(
    t,
    '$SHOAL status; NO_COLOR=1 $SHOAL status --check; echo "code $?"',
    env,
  ).finished;
  const [coloured = '', plain = ''] = output.split(/^(?=Swarm is)/m);
  t.ok(coloured.startsWith('\x1b[31mSwarm is failing\x1b[39m'));
  t.notOk(plain.includes('\x1b'));
  t.match(plain, /code 1\r\n$/);
  t.match(await status(), {
    code: 0,
    stdout: /^Swarm is failing/,
    stderr: /^$/,
  });
  const { stdout: json } = await status('--json');
  t.strictSame(Object.keys(JSON.parse(json)), ['verdict', 'problems', 'node', 'rttMs']);
  t.match(await status('--all'), {
    stdout: /^verdict: failing\n[\s\S]*\nnode: node1 \(id1\)\nrttMs: 1\.23\n$/,
  });
  t.match(await status('--wait', '--timeout', '1s', '--brief'), {
    code: 1,
    stdout: /^Swarm is failing/,
    stderr: /^waiting: (the tasks of service1 keep failing\n)shoal: not healthy after 1s: \1$/,
  });
  const services = healthy.services.map((service) => ({ ...service, isMonitored: true as const }));
  answers = [{ ...healthy, services }];
  t.match(await status('--wait', '--timeout', '1s', '--brief'), {
    code: 1,
    stdout: /^Swarm is healthy/,
    stderr: /^shoal: not settled after 1s: service service1/m,
  });
  answers = [undefined, healthy];
  t.match(await status('--wait', '--check', '--brief'), { code: 0, stdout: /^Swarm is healthy/ });
  t.match(await status('--wait', '--timeout', '1s', '--socket', `${agent.socket}.none`), {
    code: 1,
    stderr: /^shoal: not healthy after 1s: no agent socket/m,
  });
  t.match(await status('--wait', '--timeout', '30'), {
    code: 2,
    stderr: /--timeout must be a duration from 1s to 24h, not '30'/,
  });
});

t.test('the summary in a file has every row and every problem', async (t) => {
  const problems = SEVERITIES.flatMap((severity) =>
    Array.from({ length: 10 }, () => makeProblem({ severity, ...SYMPTOM })),
  );
  const body = { ...makeOverview(30, 40), problems };
  const agent = await fakeAgent(t, () => ({ status: 200, body }));
  const { stdout } = await shoal(['status'], { SHOAL_SOCKET: agent.socket });
  t.strictSame(
    [/^node\d/gm, /^service\d/gm, /^tcp\//gm, /^ {2}remedy/gm].map(
      (row) => stdout.match(row)?.length,
    ),
    [30, 40, 40, 30],
  );
  t.notMatch(stdout, '…');
});

t.test('--short is one line unless there is a failure or a warning', async (t) => {
  const note = makeProblem({ severity: 'note', summary: 'a mere note' });
  let body = { ...makeOverview(3, 2), problems: [note] };
  const agent = await fakeAgent(t, () => ({ status: 200, body }));
  const status = (...flags: string[]) =>
    shoal(['status', '--short', ...flags], { SHOAL_SOCKET: agent.socket });
  t.match(await status('--check'), { code: 0, stdout: /^Swarm is healthy: 1 note; .*\n$/ });
  body = { ...body, problems: [makeProblem(), makeProblem({ severity: 'warning' }), note] };
  const { code, stdout } = await status('--check');
  t.equal(code, 1);
  t.strictSame(stdout.match(/^\w+/gm), ['Swarm', 'FAILURE', 'WARNING']);
  t.match(stdout, /^ {2}remedy /m);
  t.equal((await status('--json')).code, 2);
});

t.test('a healthy swarm with exactly two managers says that it tolerates no failure', async (t) => {
  const isSaid = (changes: Record<number, Partial<NodeFacts>>) =>
    show(evaluate(makeFacts(changes))).some((line) => line.startsWith('Two managers'));
  const worker = { role: 'worker' } as const;
  t.strictSame([{}, { 3: worker }, { 2: worker, 3: worker }].map(isSaid), [false, true, false]);
});

t.test('a retired node is a failure only if a service lacks it', async (t) => {
  const lose = (node: number, change: Partial<NodeFacts>, services: Facts['services'] = []) => {
    const changes = { 1: reporting({ paths: [cut(node)] }), [node]: { ...down(25), ...change } };
    return evaluate(makeFacts(changes, { services }));
  };
  const left = lose(4, { hasLeft: true });
  const lines = show(left);
  t.strictSame(lines.slice(0, 3), [
    'Swarm is healthy: 1 note; 4 of 4 nodes ready (node1, manager)',
    'NOTE     node4 has left the swarm (for 25 s)',
    "  remedy run 'shoal node rm node4'",
  ]);
  t.match(lines.join('\n'), /^node4 +worker +left +0 +-$/m);
  t.equal(findObstacle(left, false), undefined);
  const web = [makeService([makeTask('running', 900)])];
  for (const [name, overview, health] of [
    ['drained', lose(4, { availability: 'drain' }), 'degraded'],
    ['superseded', lose(4, { isSuperseded: true }), 'degraded'],
    ['still in the quorum', lose(3, { hasLeft: true }), 'degraded'],
    ['its task is missing', lose(4, { hasLeft: true }, web), 'failing'],
    ['lost', lose(4, {}), 'failing'],
  ] as const)
    t.equal(evaluateHealth(overview), health, name);
});

t.test('a stopped agent is started by what runs it', async (t) => {
  const stopped = { 4: { ...down(25), state: 'disconnected', isForwarding: true } } as const;
  const advise = (isLab: boolean) => evaluate(makeFacts(stopped, { isLab })).problems[0]?.remedy;
  t.match(advise(false), "run 'systemctl restart shoal' on node4");
  t.equal(
    advise(true),
    "run 'shoal lab start node4'; if the agent is frozen, first 'shoal lab kill node4'",
  );
});
