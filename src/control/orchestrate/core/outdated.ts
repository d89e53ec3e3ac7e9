import type { TaskObject } from '../../../model/service-model.ts';
import { chooseOverlapMs, resolveUpdate } from '../../../model/update-config.ts';
import { isSame } from '../../../model/updates/outdated.ts';
import type { Draft } from './draft.ts';

export { isAllowed, isSame, Outdated } from '../../../model/updates/outdated.ts';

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
