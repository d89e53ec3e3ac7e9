/** Decides which tasks may use a published UDP port as their source port outside the swarm (ADR 89). */
import { entryOf } from '../../../base/collections.js';
import type { PortConfig } from '../../../model/service-model.js';

export type UdpPort = Pick<PortConfig, 'targetPort' | 'publishedPort' | 'publishMode'>;

/** A local task with published UDP ports. */
export interface UdpServer {
  readonly taskId: string;
  readonly serviceId: string;
  readonly netns: string;
  readonly netnsId: string;
  readonly ports: readonly UdpPort[];
}

/** A task on the ingress network, on any node. */
interface ServiceReplica {
  readonly taskId: string;
  readonly slot: number;
  readonly state: string;
}

/** While a task is being replaced, the one in the first of these states has the port. */
const PRECEDENCE = ['ready', 'reserve', 'starting', 'draining'];

function findSoleTask(replicas: readonly ServiceReplica[]): string | undefined {
  const slots = new Set(replicas.flatMap(({ slot, state }) => (state === 'draining' ? [] : slot)));
  if (slots.size > 1) return undefined;
  const best = PRECEDENCE.find((state) => replicas.some((one) => one.state === state));
  const [first, second] = replicas.filter(({ state }) => state === best);
  return second === undefined ? first?.taskId : undefined;
}

/**
 * Returns the ports whose mapping is unambiguous. With several replicas, a task that sent from an ingress port would
 * capture a peer that is already another replica's client.
 */
export function selectOwnedPorts(
  { taskId, ports }: Pick<UdpServer, 'taskId' | 'ports'>,
  replicas: readonly ServiceReplica[],
): UdpPort[] {
  const isSole = findSoleTask(replicas) === taskId;
  const byTarget = new Map<number, UdpPort[]>();
  for (const port of ports)
    if (isSole || port.publishMode === 'host')
      entryOf(byTarget, port.targetPort, () => []).push(port);
  return [...byTarget].flatMap(([target, all]) =>
    all.length === 1 ? all : (all.find(({ publishedPort }) => publishedPort === target) ?? []),
  );
}
