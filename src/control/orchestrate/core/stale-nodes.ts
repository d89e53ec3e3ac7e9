/**
 * A node is *stale* while its agent is down or frozen and its host is up: the data process keeps serving, but learns of
 * no new task. Planned replacements wait for such a node (ADR 75), at most until its restart grace ends and it is down.
 */
import { usesHeuristics } from '../../../model/readiness.js';
import type { TaskObject } from '../../../model/service-model.js';
import {
  AGENT_RESTARTING_MESSAGE,
  AGENT_STALLED_MESSAGE,
  type NodeId,
  type NodeObject,
} from '../../../model/swarm-model.js';
import { HOLD_LEVEL } from '../../../model/update-config.js';
import type { Draft, StaleNode } from './draft.js';
import { isDown, isDrained, isFinished } from './task-state.js';

/** A returning agent opens its session before it has the other nodes' endpoint records. */
const CATCH_UP_MS = 2_000;
/** An agent may have stopped this long before the managers noticed. */
const DETECTION_MS = 10_000;
const CHECK_MS = 500;

/** A node that has only lost its managers is disconnected too, but still gets endpoint records by gossip. */
export const lacksAgent = (node: NodeObject | undefined): boolean =>
  node?.state === 'disconnected' &&
  [AGENT_RESTARTING_MESSAGE, AGENT_STALLED_MESSAGE].includes(node.stateMessage);

export class StaleNodes {
  readonly #nodes = new Map<NodeId, StaleNode>();

  observe(id: NodeId, node: NodeObject | undefined, atMs: number): void {
    const known = this.#nodes.get(id);
    const sinceMs = known !== undefined && known.untilMs > atMs ? known.sinceMs : atMs;
    if (node === undefined || isDown(node)) this.#nodes.delete(id);
    else if (lacksAgent(node)) this.#nodes.set(id, { node, sinceMs, untilMs: Infinity });
    else if (known !== undefined)
      this.#nodes.set(id, { node, sinceMs, untilMs: Math.min(known.untilMs, atMs + CATCH_UP_MS) });
  }

  list(nowMs: number): StaleNode[] {
    for (const [id, { untilMs }] of this.#nodes) if (untilMs <= nowMs) this.#nodes.delete(id);
    return [...this.#nodes.values()];
  }
}

/** Returns the stale nodes that exchange traffic with a service. A drained node is under maintenance, and does not count. */
function findStaleNodes({ scope, service, tasks }: Draft): readonly StaleNode[] {
  const { view, staleNodes } = scope;
  if (staleNodes.length === 0 || view.featureLevel < HOLD_LEVEL) return [];
  if (!usesHeuristics(service.spec.labels)) return [];
  const listEndpoints = (all: Iterable<TaskObject>) =>
    [...all].flatMap((task) => (isFinished(task) ? [] : task.networks));
  const networkIds = new Set(listEndpoints(tasks.values()).map(({ networkId }) => networkId));
  const sharesNetwork = ({ id }: NodeObject) =>
    [...view.attachmentsOnNode(id), ...listEndpoints(view.tasksOnNode(id))].some(({ networkId }) =>
      networkIds.has(networkId),
    );
  const isPublished = service.endpoint.ports.some(({ publishMode }) => publishMode === 'ingress');
  return staleNodes.filter(({ node }) => !isDrained(node) && (isPublished || sharesNetwork(node)));
}

/**
 * Returns the nodes that may not know a task. While there are any, the service is reconciled periodically.
 *
 * @param runningAtMs When the task became running; omitted for one that has yet to.
 */
export function awaitNodes(draft: Draft, runningAtMs = Infinity): readonly StaleNode[] {
  draft.staleNodes ??= findStaleNodes(draft);
  const nodes = draft.staleNodes.filter(({ sinceMs }) => runningAtMs > sinceMs - DETECTION_MS);
  if (nodes.length > 0) draft.wakeAt(draft.nowMs + CHECK_MS);
  return nodes;
}
