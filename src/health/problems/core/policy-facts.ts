/** Says what a problem of a node or a service means for network policy. */
import type { Role } from '../../../model/access.ts';
import { describeWeakening, listPolicyModes } from '../../../model/policy-modes.ts';
import { isPolicyLabel } from '../../../model/policy-rules.ts';
import { listNetworks } from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { findLostRole } from '../../../model/task-socket.ts';
import type { Facts, NodeFacts, ServiceFacts } from './facts.ts';

function listModes({ labelled }: Facts, { stored }: ServiceFacts, labels: Labels) {
  const targets = stored === undefined ? [] : listNetworks(stored.spec);
  return listPolicyModes(labels, {
    networks: targets.map(({ target }) => labelled.find(({ id }) => id === target)?.labels ?? {}),
    swarm: labelled.find(({ scope }) => scope === 'swarm')?.labels ?? {},
  });
}

/** Returns the names of the services that deny unknown senders, and run on the node. */
export function listProtectedOn(facts: Facts, { id }: NodeFacts): string[] {
  return facts.services
    .filter(({ tasks }) =>
      tasks.some((task) => task.nodeId === id && task.status.state === 'running'),
    )
    .filter((service) => listModes(facts, service, service.labels).includes('enforce', 1))
    .map(({ name }) => name);
}

export interface UndonePolicy {
  /** These labels of policy were different in the failed update. */
  readonly labels: readonly string[];
  readonly weakened: readonly string[];
  /** The failed update gave the socket this role, and now it has none. */
  readonly lostRole: Role | undefined;
}

/** An automatic rollback keeps no spec of the failed update, but its tasks have their service's labels. */
export function findUndonePolicy(facts: Facts, service: ServiceFacts): UndonePolicy {
  const { stored, tasks, labels } = service;
  const [newest] = tasks.toSorted((a, b) => b.specVersion - a.specVersion);
  const isUndone =
    stored?.previousSpec === undefined &&
    newest !== undefined &&
    newest.specVersion > (stored?.specVersion ?? 0);
  const failed = isUndone ? newest.serviceLabels : labels;
  return {
    labels: Object.keys({ ...failed, ...labels }).filter(
      (name) => isPolicyLabel(name) && failed[name] !== labels[name],
    ),
    lostRole: findLostRole(failed, labels),
    weakened: describeWeakening(
      listModes(facts, service, failed),
      listModes(facts, service, labels),
    ),
  };
}
