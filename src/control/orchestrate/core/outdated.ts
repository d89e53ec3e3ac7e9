import type { TaskObject } from '../../../model/service-model.js';
import { chooseOverlapMs, resolveUpdate } from '../../../model/update-config.js';
import { isSame } from '../../../model/updates/outdated.js';
import type { Draft } from './draft.js';

export { isAllowed, isSame, Outdated } from '../../../model/updates/outdated.js';

/**
 * Returns whether a task of the previous version has served beyond its update's overlap. An older task of its replica
 * is then only a reserve for a stale node, and must not get the traffic back in the next update.
 */
export function hasTakenOver({ service, nowMs }: Draft, task: TaskObject): boolean {
  const { previousSpec: spec, standings } = service;
  if (spec === undefined || standings?.previous !== 'served') return false;
  const takeoverMs = (task.runningAtMs ?? 0) + chooseOverlapMs(spec, 'update', resolveUpdate(spec));
  return task.status.state === 'running' && takeoverMs <= nowMs && isSame(task.spec, spec.task);
}
