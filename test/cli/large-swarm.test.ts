import t from 'tap';
import { meshFits } from '../../src/bench/cli/mesh.ts';
import { chooseNodes } from '../../src/bench/cli/nodes.ts';
import { readSettings } from '../../src/bench/cli/settings.ts';
import { CliError } from '../../src/cli/error.ts';
import { paint } from '../../src/cli/terminal/lines.ts';
import { buildOverview, findProblems } from '../../src/features/problems.ts';
import { formatReport, sampleNodes } from '../../src/health/diagnose/cli/doctor.ts';
import { describeErrors } from '../../src/health/diagnose/cli/doctor-findings.ts';
import { mapBlock } from '../../src/health/page/node/node-views.ts';
import { NodeSample } from '../../src/health/problems/node/node-sample.ts';
import { layOutStatus } from '../../src/health/status/screen.ts';
import type { NodeId } from '../../src/model/swarm-model.ts';
import {
  cut,
  down,
  makeFacts,
  makePath,
  makeReport,
  makeService,
  makeTask,
  reporting,
} from '../health/problems/facts.ts';

const NODES = Array.from({ length: 1000 }, (_, i) => ({
  id: `n${i + 1}` as NodeId,
  hostname: `node${i + 1}`,
  isSelf: i === 0,
  role: i < 3 ? ('manager' as const) : ('worker' as const),
  state: i < 960 ? ('ready' as const) : ('down' as const),
}));

t.test('a manager asks every node in turn, and a troubled one until it is well', async (t) => {
  const sample = new NodeSample();
  const idsAt = (minute: number) => sample.choose(NODES, 60_000 * minute).map(({ id }) => id);
  t.equal(sample.choose(NODES.slice(0, 256), 0).length, 256);
  const turns = Array.from({ length: 16 }, (_, minute) => idsAt(minute));
  t.equal(new Set(turns.flat()).size, 1000);
  t.ok(turns.every((ids) => ids.length <= 67 && ids.includes('n2' as NodeId)));
  const note = (failingTasks: string[]) =>
    sample.note(
      new Map([['n16', { answer: 'full', ageMs: 0, report: makeReport({ failingTasks }) }]]),
    );
  note(['task']);
  t.ok(idsAt(5).includes('n16' as NodeId));
  note([]);
  t.notOk(idsAt(5).includes('n16' as NodeId));
});

t.test('status and the map summarise a thousand nodes, of which a third is lost', async (t) => {
  const paths = Array.from({ length: 256 }, (_, i) => (i < 200 ? cut(1000 - i) : makePath(i)));
  const changes = NODES.map((_, i) => {
    if (i >= 667) return [i + 1, down(20)];
    return [i + 1, i < 64 ? reporting({ paths }) : { answer: 'not_asked', report: undefined }];
  });
  const tasks = [1, 2, 3, 4, 5, 6].map((slot) => makeTask('running', 100, { slot }));
  const services = Array.from({ length: 5000 }, (_, i) => ({
    ...makeService(tasks, 6, {}, `web${i}`),
    ports: [],
  }));
  const facts = makeFacts(Object.fromEntries(changes), { services, sampled: 64 }, 1000);
  const overview = buildOverview(facts, findProblems(facts).problems);
  t.strictSame(
    overview.problems.map(({ code }) => code),
    ['partition'],
  );
  const terminal = { columns: 80, rows: 24, hasColour: false };
  const lines = layOutStatus(overview, terminal).map((line) => paint(line, terminal));
  t.ok(lines.length < 24);
  t.match(lines[0], '667 of 1');
  t.ok(lines.some((line) => line.endsWith('from a sample: 64 of 1000 nodes.')));
  t.ok(JSON.stringify(mapBlock({ overview, nameOf: (id) => id ?? '' })).length < 100_000);
});

t.test('doctor blames its own agent if that leaves many requests unanswered', async (t) => {
  const timeout = new CliError({ code: 'CLI_UNREACHABLE', socket: '' }, 'no response');
  const describe = (count: number) =>
    describeErrors(new Map(NODES.slice(1, 1 + count).map((node) => [node, timeout])), NODES).map(
      ({ node, text }) => `${node}: ${text}`,
    );
  t.same(describe(1), ['node2: does not answer (no response)']);
  t.same(describe(30), [
    'node1: has not returned the results of node2, node3, node4 and 27 more (no response)',
  ]);
});

t.test('doctor probes a sample with the nodes that have problems, and says so', async (t) => {
  t.equal(sampleNodes(NODES.slice(0, 33), []).length, 32);
  const names = sampleNodes(NODES, [{ nodes: ['node500', 'node999'] }]).map(
    ({ hostname }) => hostname,
  );
  t.equal(names.length, 32);
  for (const name of ['node1', 'node3', 'node500']) t.ok(names.includes(name), name);
  t.notOk(names.includes('node999'), 'it is down');
  t.match(
    formatReport({ nodes: 32, sampledFrom: 1000, paths: 992, findings: [] }),
    'a sample of the 1000 nodes',
  );
});

t.test('a benchmark takes the same sample each time, and says so', async (t) => {
  const settings = readSettings({ seconds: '1', timeLimit: '10m' });
  const choose = (count: number) =>
    chooseNodes('mesh', NODES.slice(0, count), undefined, (size) => meshFits(size, settings));
  t.strictSame(
    [10, 64, 1000].map((count) => choose(count).nodes.length),
    [10, 8, 8],
  );
  t.strictSame(choose(1000), choose(1000));
  t.match(choose(1000).notes, [/ and 32 more$/, /a sample of 8 of the 960 nodes/]);
});
