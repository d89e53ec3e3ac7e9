import t from 'tap';
import type { ServiceId } from '../../../src/model/swarm-model.ts';
import { describeAttempt, isBackingOff, restartOf } from '../../../src/runtime/core/restart.ts';
import { type TaskOverrides, taskObject } from '../../support/tasks.ts';

const NOW = taskObject().createdAtMs;
const REPLACEMENT = { desiredState: 'ready', startsAtMs: NOW + 4990 } as const;

t.test('recognizes the replacement of a crashed task', async (t) => {
  const cases: readonly (readonly [string, TaskOverrides, number, number | undefined])[] = [
    ['new or updated', { desiredState: 'ready' }, NOW, undefined],
    ['moved from its node', { desiredState: 'ready', startsAtMs: NOW }, NOW, undefined],
    ['crashed', REPLACEMENT, NOW + 990, 4000],
    ['without a delay', { startsAtMs: NOW - 5, spec: { restart: { delayMs: 0 } } }, NOW, 0],
    ['on a clock that is behind', REPLACEMENT, NOW - 3_600_000, 5000],
    ['in a crash loop', { ...REPLACEMENT, startsAtMs: NOW + 60_000 }, NOW + 1000, 59_000],
    ['assigned late', { ...REPLACEMENT, desiredState: 'running' }, NOW - 3_600_000, 0],
  ];
  for (const [name, task, wallMs, dueInMs] of cases)
    t.equal(restartOf(taskObject(task), [], wallMs)?.dueInMs, dueInMs, name);
});

t.test('knows whether the node has run the same spec', async (t) => {
  const status = { state: 'failed', atMs: 0, message: '', container: { id: 'c', pid: 0 } } as const;
  const cases: readonly (readonly [string, TaskOverrides, boolean])[] = [
    ['the crashed task', { status }, true],
    ['before scaling', { status, specVersion: 0 }, true],
    ['before an update', { status, specVersion: 0, spec: { forceUpdate: 1 } }, false],
    ['another service', { status, serviceId: 'other' as ServiceId }, false],
    ['never created', {}, false],
  ];
  for (const [name, other, hasRunHere] of cases)
    t.match(restartOf(taskObject(REPLACEMENT), [taskObject(other)], NOW), { hasRunHere }, name);
});

t.test('an attempt backs off until it has run for a minute', async (t) => {
  const attempt = { startsAtMs: NOW + 10_000 };
  const cases = [
    ['the first restart', REPLACEMENT, 'failed', 0, false],
    ['it has just started', attempt, 'running', 59_999, true],
    ['it has recovered', attempt, 'running', 60_000, false],
    ['it waits', { ...attempt, desiredState: 'ready' }, 'ready', 60_000, true],
    ['it has been replaced', { ...attempt, desiredState: 'shutdown' }, 'failed', 0, false],
  ] as const;
  for (const [what, overrides, state, forMs, expected] of cases) {
    const status = { state, atMs: NOW, message: '' };
    t.equal(isBackingOff(taskObject(overrides), status, NOW + forMs), expected, what);
  }
  t.equal(describeAttempt(taskObject(REPLACEMENT)), undefined);
  t.same(describeAttempt(taskObject(attempt)), { mayComplete: false });
  const spec = { restart: { condition: 'on-failure' } } as const;
  t.same(describeAttempt(taskObject({ ...attempt, spec })), { mayComplete: true });
});
