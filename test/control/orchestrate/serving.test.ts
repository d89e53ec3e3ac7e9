import t from 'tap';
import { findPredecessor, followHttpPorts } from '../../../src/control/orchestrate/core/serving.ts';
import type { TaskServing } from '../../../src/model/readiness.ts';
import { ago, buildDraft, checker, type Sketch, type TaskSketch, task } from './sketches.ts';

const OLD = 'old@a running outdated';
const SITE = { labels: { 'shoal.http.host': 'a.example' } };
const tcp = (...ports: number[]) => ({ tcp: ports, udp: [] });

/** Returns the predecessor for slot 1, whose first task is outdated and serves this. */
function find(serving: TaskServing, { tasks = [], ...sketch }: Sketch = {}) {
  const draft = buildDraft({ ...sketch, tasks: [task(OLD, { serving }), ...tasks] });
  const rows = [...draft.tasks.values()].filter(({ slot }) => slot === 1);
  return findPredecessor(draft, rows);
}

t.test('only a running task that is being replaced is a predecessor', async (t) => {
  const serving = { tcp: [80], udp: [53], answersWell: true, startupMs: 700 } as const;
  t.strictSame(find({ ...serving, httpPort: 80, warning: 'slow' }), serving);
  for (const text of ['x@a running>shutdown outdated', 'x@a failed outdated', 'x@a running']) {
    const draft = buildDraft({ tasks: [task(text, { serving })] });
    t.equal(findPredecessor(draft, [...draft.tasks.values()]), undefined, text);
  }
});

t.test('a port that the update no longer publishes is not expected', async (t) => {
  const port = (protocol: 'tcp' | 'udp', targetPort: number) =>
    ({ protocol, targetPort, publishMode: 'ingress', publishedPort: targetPort }) as const;
  const serving = { tcp: [53, 80, 81, 82], udp: [53, 81] };
  const draft = buildDraft({
    ports: [port('tcp', 80), port('udp', 81)],
    tasks: [task(OLD, { serving, ports: [port('tcp', 80), port('tcp', 81), port('udp', 53)] })],
  });
  t.strictSame(findPredecessor(draft, [...draft.tasks.values()]), { tcp: [53, 80, 82], udp: [81] });
});

t.test('the HTTP port of a service with a host name may move', async (t) => {
  const ports = { tcp: [80, 9000], udp: [80] };
  t.strictSame(find({ ...ports, httpPort: 80 }, SITE), { tcp: [9000], udp: [80] });
  t.strictSame(find({ ...ports, httpPort: 80 }), ports);
});

t.test('a version that has run before is expected to open only the ports it had', async (t) => {
  const ran = (name: string, serving?: TaskServing) =>
    task(`${name}@a shutdown>shutdown`, { runningAtMs: 0, ...(serving && { serving }) });
  const after = (...tasks: TaskSketch[]) => find(tcp(80, 81), { tasks });
  t.strictSame(after(ran('x', tcp(81)), ran('y', tcp(80, 90))), tcp(80), 'its latest run counts');
  t.strictSame(after(ran('x')), tcp(), 'it had none');
  t.strictSame(after('x@a rejected>shutdown'), tcp(80, 81), 'it never ran');
});

t.test('a returning version inherits only the standby ports', async (t) => {
  const returning = { service: { isReturning: true } } as const;
  const serving = { ...tcp(80), startupMs: 0 };
  t.equal(find(serving, returning), undefined);
  t.strictSame(find({ ...serving, standbyPorts: [81] }, returning), {
    ...tcp(),
    standbyPorts: [81],
  });
});

t.test('standby ports come from replicas that have had time to report', async (t) => {
  const serving = { tcp: [80, 90], udp: [53], startupMs: 1_000 };
  const beside = (...tasks: TaskSketch[]) => find(serving, { tasks })?.standbyPorts;
  const follower = (ms: number) =>
    task('x.2@a running outdated', { serving: tcp(80), runningAtMs: ago(ms) });
  t.equal(beside(follower(4_999)), undefined, 'before twice the startup time and 3 s');
  t.strictSame(beside(follower(5_000)), [53, 90]);
  t.equal(beside('x.2@a shutdown>shutdown outdated'), undefined, 'one that never ran');
  const standby = { serving: { ...serving, standbyPorts: [70] } };
  t.strictSame(beside(task('x.2@a running', standby)), [70], 'a current standby');
  t.equal(beside(task('x.2@a running>shutdown', standby)), undefined, 'a stopping standby');
  const equals = (count: number) =>
    Array.from({ length: count }, (_, i) => task(`y.${i + 3}@a running outdated`, { serving }));
  t.strictSame(beside(...equals(62), follower(5_000)), [53, 90], 'the 64th task is compared');
  t.equal(beside(...equals(63), follower(5_000)), undefined, 'the 65th is not');
});

t.test('no more standby ports are passed on than a task may report', async (t) => {
  const standbyPorts = Array.from({ length: 32 }, (_, i) => i + 1);
  const serving = { ...tcp(80), startupMs: 0, standbyPorts };
  t.strictSame(find(serving, { tasks: ['x.2@a running outdated'] })?.standbyPorts, standbyPorts);
});

const at = (httpPort: number, text = `t${httpPort}@a running`) =>
  task(text, { serving: { ...tcp(), httpPort } });
const stored = (...httpPorts: number[]) => ({ service: { httpPorts } });

t.test("a service's HTTP ports follow those that its tasks report", async (t) => {
  const check = checker(t, followHttpPorts, { ...SITE, tasks: [at(3000)] });
  check('detected', 'ports [3000]');
  check('unchanged', '', stored(3000));
  check('the default is not stored', 'ports []', { ...stored(3000), tasks: [at(80)] });
  check('no report means the default', 'ports [80,3000]', { tasks: [at(3000), 'x@a running'] });
  check('reported before it runs', 'ports [3000]', { tasks: [at(3000, 'x@a starting')] });
  check('the last four', 'ports [1,2,3,4]', { tasks: [5, 3, 4, 1, 2].map((port) => at(port)) });
  check('no task serves', '', {
    ...stored(3000),
    tasks: ['x@a starting', at(1, 'y@a failed'), at(2, 'z@a running>shutdown')],
  });
});

t.test('old HTTP ports stay until the last outdated task stops', async (t) => {
  const check = checker(t, followHttpPorts, { ...SITE, tasks: [OLD, at(3000)] });
  check('the default', 'ports [80,3000]');
  check('a detected one', 'ports [3000,8080]', stored(8080));
});

t.test('a label or the lack of a host name overrides detected HTTP ports', async (t) => {
  const check = checker(t, followHttpPorts, { ...stored(3000), tasks: [at(3000)] });
  const labelled = { labels: { ...SITE.labels, 'shoal.http.port': '81' } };
  check('a label', 'ports []', labelled);
  check('a label, and no task', 'ports []', { ...labelled, tasks: [] });
  check('no host name', 'ports []');
  check('nothing to clear', '', stored());
});
