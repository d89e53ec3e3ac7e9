/** Decides which tasks may use a published UDP port as their source port outside the swarm (ADR 89). */
import type { PortConfig } from '../../../model/service-model.ts';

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
  readonly state: keyof typeof RIVALS;
}

/**
 * For each state of a task, the states of another task that take the port from it. A stop-first update attaches the new
 * task while the old one still drains, but they do not run together, so both have the port.
 */
const RIVALS = {
  ready: ['ready'],
  reserve: ['ready', 'reserve'],
  starting: ['ready', 'reserve', 'starting'],
  draining: ['ready', 'reserve', 'draining'],
};

function isSoleTask(taskId: string, replicas: readonly ServiceReplica[]): boolean {
  const own = replicas.find((one) => one.taskId === taskId);
  if (own === undefined) return false;
  const isRival = ({ slot, state }: ServiceReplica) =>
    RIVALS[own.state].includes(state) || (slot !== own.slot && state !== 'draining');
  return !replicas.some((one) => one !== own && isRival(one));
}

/**
 * Returns the ports whose mapping is unambiguous. With several replicas, a task that sent from an ingress port would
 * capture a peer that is already another replica's client.
 */
export function selectOwnedPorts(
  { taskId, ports }: Pick<UdpServer, 'taskId' | 'ports'>,
  replicas: readonly ServiceReplica[],
): UdpPort[] {
  const isSole = isSoleTask(taskId, replicas);
  const byTarget = new Map<number, UdpPort[]>();
  for (const port of ports)
    if (isSole || port.publishMode === 'host')
      byTarget.getOrInsertComputed(port.targetPort, () => []).push(port);
  return [...byTarget].flatMap(([target, all]) =>
    all.length === 1 ? all : (all.find(({ publishedPort }) => publishedPort === target) ?? []),
  );
}
