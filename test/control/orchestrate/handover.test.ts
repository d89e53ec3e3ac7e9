// Drains, moves and start-first updates keep a task until its successor can take over.

import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import type { Draft } from '../../../src/control/orchestrate/core/draft.ts';
import { settleDrains } from '../../../src/control/orchestrate/core/drains.ts';
import { settleMoves } from '../../../src/control/orchestrate/core/moves.ts';
import { GroupScheduler } from '../../../src/control/orchestrate/core/scheduler.ts';
import {
  slotsAwaitingStop,
  stopBlockingTasks,
} from '../../../src/control/orchestrate/core/start-first.ts';
import type { UpdateState } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { statusOf } from '../support.ts';
import {
  ago,
  buildDraft,
  buildLoads,
  checker,
  DOWN,
  DRAINED,
  GLOBAL,
  listCreated,
  NO_RESTART,
  NOW_MS,
  type NodeSketch,
  PAUSED,
  PINNED,
  PUBLISHED,
  START_FIRST,
  task,
  taskIn,
} from './sketches.ts';

const OLD = 'old@a running';
const STALE = { staleSinceMs: NOW_MS };
const drainedFor = (ms: number, b: NodeSketch = {}, a: NodeSketch = {}) => ({
  nodes: { a: { ...DRAINED, drainedAtMs: ago(ms), ...a }, b },
});
const DRAIN = { ...START_FIRST, ...PUBLISHED, ...drainedFor(0), tasks: [OLD] };

t.test('a drain starts the replacement of a running start-first task first', async (t) => {
  const check = checker(t, settleDrains, DRAIN);
  check('start-first', 'create 1 running, standby old, wake +500');
  check('stop-first prepares it', 'create 1 ready to follow old, standby old, wake +500', {
    update: { parallelism: 1 },
  });
  check('global', '', GLOBAL);
  check('on another node', '', { tasks: ['old@b running'] });
  check('not running', '', { tasks: ['old@a starting'] });
  check('stopping', '', { tasks: ['old@a running>shutdown'] });
  check('down', '', drainedFor(0, {}, DOWN));
  check('no restart is allowed', '', NO_RESTART);
  check('the replacements have used up the attempts', '', {
    taskSpec: { restart: { maxAttempts: 1 } },
    tasks: [
      task('past@a failed>shutdown', { specVersion: 0 }),
      `${OLD} outdated`,
      'first@b failed>shutdown',
      'second@b failed>shutdown',
    ],
  });
});

t.test("a drain's replacement must serve the ports of the original", async (t) => {
  const serving = { tcp: [80], udp: [] };
  const draft = buildDraft({ ...DRAIN, tasks: [task(OLD, { serving })] });
  settleDrains(draft);
  t.strictSame(listCreated(draft)[0]?.predecessor, serving);
});

t.test('a drained task serves until its replacement has run for the monitor period', async (t) => {
  const check = checker(t, settleDrains, DRAIN);
  const ranFor = (ms: number) => ({
    tasks: [OLD, task('new@b running', { runningAtMs: ago(ms) })],
  });
  check('just before', 'standby old, wake +1', ranFor(4_999));
  check('after 5 s', '', ranFor(5_000));
  check('a long period is capped at 30 s', 'standby old, wake +30000', {
    ...ranFor(0),
    update: { ...START_FIRST.update, monitorMs: 3_600_000 },
  });
  check('a replacement on a drained node', 'standby old, wake +300000', {
    ...ranFor(5_000),
    ...drainedFor(0, DRAINED),
  });
  check('a stale node', 'standby old, wake +500', { ...ranFor(5_000), ...drainedFor(0, STALE) });
});

t.test('a drain ends after five minutes, or when no node has room', async (t) => {
  const starting = task('new@b starting', { error: 'not ready yet' });
  const check = checker(t, settleDrains, { ...DRAIN, tasks: [OLD, starting] });
  check('just before', 'standby old, wake +1', drainedFor(299_999));
  check('after five minutes', '', drainedFor(300_000));
  check('pending', 'standby old, wake +500', { tasks: [OLD, 'new pending'] });
  check('one is placed', 'standby old, wake +300000', { tasks: [OLD, starting, 'next pending'] });
  check('no room', '', { tasks: [OLD, task('new pending', { error: 'no suitable node' })] });
});

t.test('a drain is postponed while a stale node could not learn of a replacement', async (t) => {
  const check = checker(t, settleDrains, { ...PUBLISHED, ...drainedFor(0, STALE), tasks: [OLD] });
  check('stop-first', 'keep old, wake +500');
  check('start-first', 'keep old, wake +500', START_FIRST);
  check('just before five minutes', 'keep old, wake +500', drainedFor(299_999, STALE));
  check('after five minutes', '', drainedFor(300_000, STALE));
  check('pinned', '', PINNED);
  check('down', '', drainedFor(0, STALE, DOWN));
  check('on another node', '', { tasks: ['old@b running'] });
  check('not running', '', { tasks: ['old@a starting'] });
  check('with a history', 'keep old, wake +500', { tasks: ['past@b failed>shutdown', OLD] });
  check('a replacement exists', 'standby old, wake +500', { tasks: [OLD, 'new pending'] });
});

const moving = (state: string, fields: Parameters<typeof task>[1] = {}, original = OLD) => ({
  tasks: [
    original,
    task(`new@b ${state}`, { movedFrom: 'old' as TaskId, createdAtMs: NOW_MS, ...fields }),
  ],
});

t.test('a move stops the original when the successor has run for the monitor period', async (t) => {
  const check = checker(t, settleMoves, PUBLISHED);
  const ranFor = (ms: number) => moving('running', { runningAtMs: ago(ms) });
  check('just before', 'standby old, wake +1', ranFor(4_999));
  check('after 5 s', 'old>shutdown', ranFor(5_000));
  check('a stale node', 'standby old, wake +500', { ...ranFor(5_000), nodes: { a: {}, b: STALE } });
  check('no move', '', { tasks: [OLD, 'new pending'] });
  check('a move that was given up', '', moving('running>shutdown'));
});

t.test('a successor has 15 minutes to start', async (t) => {
  const check = checker(t, settleMoves, PUBLISHED);
  const createdAgo = (ms: number) => moving('preparing', { createdAtMs: ago(ms), error: 'slow' });
  check('pending', 'standby old, wake +500', moving('pending'));
  check('just before', 'standby old, wake +1', createdAgo(899_999));
  check('after 15 minutes', 'new>shutdown', createdAgo(900_000));
  check('a stale node', 'new>shutdown', { ...createdAgo(900_000), nodes: { a: {}, b: STALE } });
});

t.test('a move is given up if its successor cannot take over', async (t) => {
  const check = checker(t, settleMoves, moving('running'));
  check('no room', 'new>shutdown, wake +500', moving('pending', { error: 'no room' }));
  for (const state of ['failed', 'running noncompliant', 'running outdated'])
    check(state, 'new>shutdown', moving(state));
  check('down', 'new>shutdown', { nodes: { a: {}, b: DOWN } });
});

t.test('a successor becomes an ordinary task if the original cannot continue', async (t) => {
  const check = checker(t, settleMoves, moving('starting'));
  for (const rest of ['failed', 'running>shutdown', 'running noncompliant'])
    check(rest, '', moving('starting', {}, `old@a ${rest}`));
  check('drained', '', { nodes: { a: DRAINED, b: {} } });
  check('deleted', '', moving('starting', {}, 'other.2@a running'));
});

function stopBlocking(draft: Draft): void {
  const { view } = draft.scope;
  const unplaced = taskIn(draft, 'new');
  const scope = { loads: buildLoads(view), view, prng: new Prng(1), nowMs: NOW_MS };
  stopBlockingTasks(draft, [unplaced], new GroupScheduler(unplaced, scope));
}

const ONE_PER_NODE = { taskSpec: { placement: { maxReplicas: 1 } } };
const BLOCKED = [`${OLD} outdated`, 'new pending'];

t.test('an old task is stopped first if only it keeps its successor off the node', async (t) => {
  const check = checker(t, stopBlocking, { ...ONE_PER_NODE, tasks: BLOCKED });
  const inState = (state: UpdateState) => ({ service: { updateStatus: statusOf(state) } });
  check('blocked', 'old>shutdown');
  check('updating', 'old>shutdown', inState('updating'));
  check('paused', '', inState('paused'));
  check('rollback paused', '', inState('rollback_paused'));
  check('the node is unsuitable anyway', '', { nodes: { a: PAUSED } });
  check('the successor waits for its start time', '', { tasks: [OLD, 'new pending>ready'] });
  check('no old task', '', { tasks: ['past@a failed', 'new pending'] });
});

t.test('an old task stays if another slot is about to free a node', async (t) => {
  const check = checker(t, stopBlocking, ONE_PER_NODE);
  const beside = (...tasks: string[]) => ({ tasks: [...BLOCKED, ...tasks] });
  check('stopping', '', beside('x.2@b running>shutdown'));
  check('overlapping', '', beside('x.2@b running', 'y.2@c starting'));
  check('steady', 'old>shutdown', beside('x.2@b failed>shutdown', 'y.2@b running'));
  check('a global task cannot use that node', 'old>shutdown', {
    ...GLOBAL,
    tasks: [OLD, 'new@a pending', 'x@b running>shutdown'],
  });
});

t.test('with a replica limit, a blocked task waits until the old one has ended', async (t) => {
  const stopping = 'old@a running>shutdown';
  const blocked = task('new pending', { error: 'no room' });
  const check = checker(t, (draft) => [...slotsAwaitingStop(draft)].join(), {
    ...ONE_PER_NODE,
    tasks: [stopping, blocked],
  });
  check('stopping', '1');
  check('ended', '', { tasks: ['old@a shutdown>shutdown', blocked] });
  check('no limit', '', { taskSpec: {} });
  check('never blocked', '', { tasks: [stopping, 'new pending'] });
  for (const text of ['new pending>ready', 'new@b preparing'])
    check(text, '', { tasks: [stopping, task(text, { error: 'no room' })] });
});
