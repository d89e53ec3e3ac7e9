/** Runs the real problem rules, so that a change in how they fold or name problems shows here. */
import t from 'tap';
import { findMaintenance } from '../../../src/features/alerts/core/drains.ts';
import {
  keyOf,
  observeAsLeader,
  observeWithoutQuorum,
} from '../../../src/features/alerts/core/observation.ts';
import { findProblems } from '../../../src/features/problems.ts';
import type { Facts } from '../../../src/health/problems/index.ts';
import type { HistoryItem } from '../../../src/model/history.ts';
import { writeNoNode, writeReason } from '../../../src/model/task-reasons.ts';
import {
  ago,
  down,
  makeFacts,
  makeService,
  makeTask,
  reporting,
} from '../../health/problems/facts.ts';
import { makeAlert } from './samples.ts';

function observe(facts: Facts, drainedSeconds = 600) {
  const drain: Partial<HistoryItem> = {
    id: 'n4',
    fields: ['availability'],
    atMs: ago(drainedSeconds),
  };
  const maintained = findMaintenance(facts, () => [drain as HistoryItem]);
  return observeAsLeader(facts, findProblems(facts).problems, 'warning', maintained);
}
const codes = (...args: Parameters<typeof observe>) =>
  observe(...args)
    .problems.map(({ code }) => code)
    .sort();

const drained = { availability: 'drain' } as const;
const waiting = (error: string, node = 4) => ({
  services: [
    makeService([makeTask('shutdown', 900, { node }), makeTask('pending', 500, { error })]),
  ],
});
const fullDisk = reporting({ notices: [{ code: 'disk_full', text: 'full', remedy: 'free it' }] });
const unavailable = writeNoNode('1 node not available for new tasks');

t.test('a drain silences its own effects for an hour', async (t) => {
  const pin = { node: 'node4' };
  for (const [facts, later] of [
    [makeFacts({ 4: drained }, waiting(writeReason('dataNodeDrained', pin))), ['volume_waiting']],
    [
      makeFacts({ 4: { ...drained, ...down(300) } }, waiting(writeReason('dataNodeDown', pin))),
      ['node_unreachable', 'volume_waiting'],
    ],
    [makeFacts({ 4: drained }, waiting(unavailable)), ['tasks_missing']],
  ] as const) {
    t.strictSame(codes(facts), []);
    t.strictSame(codes(facts, 3700), later);
  }
});

t.test('a drain silences nothing else', async (t) => {
  const elsewhere = waiting(writeReason('dataNodeDown', { node: 'node5' }));
  t.strictSame(codes(makeFacts({ 4: drained, 5: down(300) }, elsewhere)), [
    'node_unreachable',
    'volume_waiting',
  ]);
  t.strictSame(codes(makeFacts({ 4: { ...drained, ...fullDisk } })), ['disk_full']);
  t.strictSame(codes(makeFacts({ 4: drained }, waiting(unavailable, 5))), ['tasks_missing']);
  t.strictSame(codes(makeFacts({ 4: down(300) })), ['node_unreachable'], 'reactivated');
});

t.test('a problem that is merely out of sight is not resolved', async (t) => {
  const about = { code: 'disk_full', object: { kind: 'node', name: 'node4' } } as const;
  const disk = { ...makeAlert(''), ...about, key: keyOf(about), nodes: ['node4'] };
  t.ok(observe(makeFacts({ 4: down(300) })).isHidden(disk), 'its node is down');
  t.ok(observe(makeFacts({ 4: fullDisk, 5: fullDisk })).isHidden(disk), 'it has spread');
  t.notOk(observe(makeFacts({ 5: fullDisk })).isHidden(disk));
  t.notOk(observe(makeFacts({}, {}, 3)).isHidden(disk), 'its node was removed');
  const services = [makeService([makeTask('running', 900)])];
  t.ok(observe(makeFacts({ 4: down(300) }, { services })).isHidden(makeAlert('web')), 'an effect');
  t.notOk(observe(makeFacts({ 5: down(300) }, { services })).isHidden(makeAlert('web')));
});

t.test('delivery errors are problems, and only the heartbeat’s is sent', async (t) => {
  const facts = makeFacts({}, { alertErrors: { webhook: 'refused', heartbeat: 'refused' } });
  const { problems } = findProblems(facts);
  t.strictSame(
    problems.map(({ code }) => code),
    ['alert_failed', 'heartbeat_failed'],
  );
  t.strictSame(codes(facts), ['heartbeat_failed']);
  t.strictSame(observeAsLeader(facts, problems, 'failure', []).problems, [], '--severity failure');
  t.strictSame(codes(makeFacts({}, { alertErrors: { webhook: '', heartbeat: '' } })), []);
});

t.test('one manager reports a lost quorum', async (t) => {
  const cutOff = reporting({ cutOff: { since: { ageMs: 300_000 } } });
  const lost = { ...down(300), role: 'manager' } as const;
  const report = (second: object, index: number) => {
    const all = makeFacts(
      { 1: cutOff, 2: second, 3: lost, 4: lost, 5: lost },
      { staleMs: 300_000, ...waiting(unavailable) },
    );
    const facts = { ...all, self: all.nodes[index] ?? all.self };
    return observeWithoutQuorum(facts, findProblems(facts).problems)?.problems.map(
      ({ code }) => code,
    );
  };
  t.strictSame(report(cutOff, 0), ['no_leader']);
  t.equal(report(cutOff, 1), undefined);
  t.equal(report({}, 0), undefined, 'another manager has a quorum');
});
