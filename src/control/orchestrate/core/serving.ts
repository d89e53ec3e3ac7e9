/** Passes on what tasks serve: to their successors in an update, and to the routes of their service (ADR 62). */
import { readLabel } from '../../../model/labels.js';
import type { Predecessor } from '../../../model/readiness.js';
import { isTerminal, type TaskObject } from '../../../model/service-model.js';
import { hasHostName } from '../../../model/update-config.js';
import type { Draft } from './draft.js';
import { Outdated } from './outdated.js';
import { isWanted } from './task-state.js';

/** Updates that overtake each other can each bring another port. */
const HTTP_PORTS_MAX = 4;

/**
 * Returns what a new task of a slot must serve, because an outdated task does so now. Once that task has ended, nothing
 * is left to protect, and the next attempt starts without conditions.
 *
 * @param rows All tasks of the slot.
 */
export function findPredecessor(
  draft: Draft,
  rows: readonly TaskObject[],
): Predecessor | undefined {
  const { updateStatus, endpoint, spec, isReturning } = draft.service;
  // The version that is rolled back is no standard for the one that returns.
  if (isReturning || updateStatus?.state.startsWith('rollback')) return undefined;
  const outdated = new Outdated(draft);
  const old = rows.find(
    (row) => isWanted(row) && row.status.state === 'running' && outdated.has(row),
  );
  const serving = old?.status.serving;
  if (old === undefined || serving === undefined) return undefined;
  // A version that is deployed again need not open a port that only a later one had.
  const earlier = rows.findLast((row) => row.runningAtMs !== undefined && !outdated.has(row));
  const select = (protocol: 'tcp' | 'udp') => {
    const publishes = ({ ports }: Pick<TaskObject, 'ports'>, port: number) =>
      ports.some((one) => one.protocol === protocol && one.targetPort === port);
    return serving[protocol].filter(
      (port) =>
        (publishes(endpoint, port) || !publishes(old, port)) &&
        (protocol === 'udp' || port !== serving.httpPort || !hasHostName(spec)) &&
        (earlier === undefined || earlier.status.serving?.[protocol].includes(port)),
    );
  };
  const [tcp, udp] = [select('tcp'), select('udp')];
  if (tcp.length + udp.length === 0 && !serving.answersWell) return undefined;
  return { tcp, udp, ...(serving.answersWell && { answersWell: true }) };
}

/** Keeps `httpPorts` of a service at the ports of its tasks. Old ports stay until the last outdated task stops. */
export function followHttpPorts(draft: Draft): void {
  const { id, spec, specVersion, httpPorts = [] } = draft.service;
  if (!hasHostName(spec) && httpPorts.length === 0) return;
  const usual = readLabel('shoal.http.port', spec.labels);
  const isFixed = spec.labels['shoal.http.port'] !== undefined || !hasHostName(spec);
  const stored = httpPorts.length > 0 ? httpPorts : [usual];
  const outdated = new Outdated(draft);
  const ports = new Set<number>();
  for (const task of draft.tasks.values()) {
    const { state, serving } = task.status;
    if (!isWanted(task) || isTerminal(state) || (state !== 'running' && !serving)) continue;
    if (outdated.has(task)) for (const port of stored) ports.add(port);
    else ports.add(isFixed ? usual : (serving?.httpPort ?? usual));
  }
  if (ports.size === 0 && !isFixed) return;
  const sorted = [...ports].slice(-HTTP_PORTS_MAX).sort((a, b) => a - b);
  const wanted = sorted.some((port) => port !== usual) ? sorted : [];
  if (wanted.join() !== httpPorts.join())
    draft.push({ kind: 'service_ports', id, specVersion, httpPorts: wanted });
}
