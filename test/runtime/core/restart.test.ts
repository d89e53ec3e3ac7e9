import t from 'tap';
import type { ServiceId } from '../../../src/model/swarm-model.js';
import { restartOf } from '../../../src/runtime/core/restart.js';
import { type TaskOverrides, taskObject } from '../../support/tasks.js';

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
