import t from 'tap';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { joinFindings } from '../../../src/health/diagnose/cli/doctor-findings.ts';
import type { DoctorEntry } from '../../../src/health/diagnose/index.ts';
import type { Facts } from '../../../src/health/problems/index.ts';
import { exactly } from '../../support/exactly.ts';
import {
  cut,
  down,
  failPort,
  makeFacts,
  makePath,
  makeService,
  makeTask,
  reporting,
} from '../problems/facts.ts';

const probed = (cause: string, node: string, more: Partial<DoctorEntry> = {}): DoctorEntry => ({
  cause,
  node,
  severity: 'failure',
  text: 'it fails',
  remedy: 'mend it',
  ...more,
});
const join = (facts: Facts, ...findings: DoctorEntry[]) =>
  joinFindings(buildOverview(facts, findProblems(facts).problems), findings).map(
    ({ cause, node, effects = [] }) => [cause, node, ...effects].join(' '),
  );

t.test('probes that fail for a known cause are its evidence', async (t) => {
  const facts = makeFacts({ 4: down(20) });
  const toLost = probed('port_blocked', 'node4', { from: ['node1', 'node2'] });
  t.strictSame(join(facts, toLost, toLost), ['node_unreachable node4']);
  t.strictSame(join(facts, toLost, probed('port_blocked', 'node2', { from: ['node1'] })), [
    'node_unreachable node4',
    'port_blocked node2',
  ]);
});

t.test('without a quorum that includes the probes to nodes that are not yet dead', async (t) => {
  const self = reporting({ cutOff: { since: { ageMs: 20_000 } }, paths: [2, 3, 4].map(cut) });
  const silent = { answer: 'none', report: undefined } as const;
  const facts = makeFacts({ 1: self, 2: down(5), 3: down(5), 4: silent }, { staleMs: 20_000 }, 4);
  const findings = [
    probed('node_unreachable', 'node4'),
    probed('port_blocked', 'node4', { from: ['node1'] }),
  ];
  t.match(join(facts, ...findings).join('\n'), /^no_leader .*$/);
});

t.test("probes that fail for a node's own link are its evidence", async (t) => {
  const facts = makeFacts({
    1: reporting({ notices: [{ code: 'link_down', text: 'a', remedy: 'b' }] }),
  });
  t.strictSame(join(facts, probed('port_blocked', 'node1', { to: ['node2', 'node3'] })), [
    'link_down node1',
  ]);
});

t.test('a probe that names the cause replaces the problem that it explains', async (t) => {
  const facts = makeFacts({ 1: reporting({ paths: [cut(2)] }) });
  t.strictSame(join(facts, probed('port_blocked', 'node2', { from: ['node1'] })), [
    'port_blocked node2 path_cut',
  ]);
  t.equal(join(facts, probed('port_blocked', 'node2', { from: ['node3'] })).length, 2);
});

t.test('the probe of a port is not joined with the problem of another', async (t) => {
  const services = [makeService([makeTask('running', 900)])];
  const since = { ageMs: 20_000 };
  const unserved = (...ports: number[]) =>
    probed('published_port_unserved', 'node4', {
      published: ports.map((port) => ({ port, service: port === 8083 ? 'other' : 'web' })),
    });
  const own = 'published_port_unserved node4';
  const deafTasks = [{ service: 'web', listensOn: [81], since }];
  const deaf = makeFacts({ 4: reporting({ deafTasks }) }, { services });
  t.strictSame(join(deaf, unserved(8080)), ['wrong_target_port node4']);
  t.strictSame(
    join(deaf, unserved(8080), unserved(8081), unserved(8083)),
    ['wrong_target_port node4', own],
    'all ports of the service have one cause',
  );
  for (const finding of [unserved(8083), unserved(8080, 8083)])
    t.strictSame(join(deaf, finding), ['wrong_target_port node4', own]);
  const failing = makeFacts({ 4: reporting(failPort()) }, { services });
  t.strictSame(join(failing, unserved(8080)), [`${own} port_failing`]);
  t.strictSame(join(failing, unserved(8083)), ['port_failing node4', own]);
});

t.test('doctor does not send its reader to doctor again', async (t) => {
  const lossy = makePath(2, { loss: 0.3, lossy: { ageMs: 20_000 } });
  const cutOff = { since: { ageMs: 20_000 } };
  const examine = (facts: Facts) => {
    const { problems } = findProblems(facts);
    const losses = [
      { from: 'node1', to: 'node2', lost: 0, sent: 24 },
      { from: 'node2', to: 'node1', lost: 7, sent: 24 },
      { from: 'node3', to: 'node1', lost: 1, sent: 24 },
    ];
    return { problems, findings: joinFindings(buildOverview(facts, problems), [], losses) };
  };
  for (const [code, facts] of Object.entries({
    packet_loss: makeFacts({ 1: reporting({ paths: [lossy] }) }),
    path_cut: makeFacts({ 1: reporting({ paths: [cut(2)] }) }),
    path_relayed: makeFacts({ 1: reporting({ paths: [makePath(2, { cause: 'port_blocked' })] }) }),
    no_leader: makeFacts({ 1: reporting({ cutOff }) }, { staleMs: 20_000 }),
  })) {
    const { problems, findings } = examine(facts);
    t.match(problems, exactly([{ code, remedy: /'shoal doctor/ }]));
    t.match(findings, exactly([{ cause: code, remedy: /^(?!.*shoal (?:doctor|status))/ }]));
    if (code === 'packet_loss')
      t.strictSame(findings[0]?.evidence, ['7 of 24 probes from node2 to node1 were lost']);
  }
});
