/** Decides which unread logs make the result of `service logs` incomplete. */
import { groupBy } from '../../base/collections.ts';
import { listSome } from '../../base/list-some.ts';
import { readLabel } from '../../model/labels.ts';
import { type TaskObject, taskName } from '../../model/service-model.ts';
import { isAtSite } from '../../model/sites.ts';
import type { NodeObject } from '../../model/swarm-model.ts';

const NAMED_TASKS_MAX = 3;
const NAMED_REASONS_MAX = 10;

export type LogNode = Pick<NodeObject, 'state' | 'hasLeft' | 'spec' | 'description'>;

export interface MissingLog {
  readonly task: TaskObject;
  readonly reason: string;
}

/** The logs of such a node no longer exist, so a service's log is complete without them. */
export const isGone = (node: LogNode | undefined): boolean =>
  node === undefined || node.hasLeft === true;

/** Being offline is a normal state of a fleet's site. A site that has lost only some of its nodes is not offline. */
export function isAtOfflineSite(
  { serviceLabels }: TaskObject,
  listNodes: () => readonly LogNode[],
): boolean {
  const site = serviceLabels['shoal.fleet'] && readLabel('shoal.site', serviceLabels);
  if (!site) return false;
  const own = listNodes().filter((node) => !isGone(node) && isAtSite(node.spec.labels, site));
  return (
    own.some(({ state }) => state === 'down') &&
    own.every(({ state }) => state === 'down' || state === 'disconnected')
  );
}

export function describeMissing(missing: readonly MissingLog[]): string {
  const parts = Array.from(
    groupBy(missing, ({ reason }) => reason),
    ([reason, logs]) => {
      const names = logs.map(({ task }) => taskName(task));
      return `${listSome(names, NAMED_TASKS_MAX)} (${reason})`;
    },
  );
  return `missing the log of ${listSome(parts, NAMED_REASONS_MAX)}`;
}
