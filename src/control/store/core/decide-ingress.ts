import { INGRESS_KEY, type NetworkSpec, type NodeObject } from '../../../model/swarm-model.ts';
import { AddressPlan } from './address-plan.ts';
import { createNetwork } from './decide-network.ts';
import { type CommandOf, change, type Decision, secretsOf } from './decision.ts';
import { ONLY_ROW, type ReadonlyState, type StoreChange } from './state.ts';
import { ingressOf, newAttachment } from './task-attachments.ts';

/** Bounds the time of one command: each node needs a search for a free address. */
const NODES_PER_COMMAND_MAX = 256;

/** Creates the ingress network once: if a user removes it, it is not recreated. */
export function createIngress(
  state: ReadonlyState,
  command: CommandOf<'ingress_create'>,
): Decision {
  const { id, atMs } = command;
  const changes: StoreChange[] = [];
  if (ingressOf(state) === undefined && state.row('network', id) === undefined) {
    const spec = ingressSpec(freeName(state));
    changes.push(...createNetwork(state, { kind: 'network_create', id, spec, atMs }).changes);
  }
  const secrets = secretsOf(state);
  if (secrets.ingressMade !== true)
    changes.push(change(state, 'secrets', ONLY_ROW, { ...secrets, ingressMade: true }));
  return { id, changes };
}

function ingressSpec(name: string): NetworkSpec {
  return {
    name,
    labels: {},
    driver: 'overlay',
    driverOptions: {},
    attachable: false,
    internal: false,
    ingress: true,
    ipv6: false,
    ipamDriver: 'default',
    ipamOptions: {},
    ipam: [],
  };
}

/** Swarms created before ingress was supported may use the name for another network. */
function freeName(state: ReadonlyState): string {
  const names = new Set([...state.rows('network')].map(({ spec }) => spec.name));
  let name = 'ingress';
  for (let n = 2; names.has(name); n++) name = `ingress${n}`;
  return name;
}

/**
 * Attaches nodes to the ingress network, through which they forward connections to tasks on other
 * nodes.
 */
export function attachNodesToIngress(
  state: ReadonlyState,
  { atMs }: CommandOf<'ingress_attach'>,
): Decision {
  const ingress = ingressOf(state);
  if (ingress === undefined) return { id: '', changes: [] };
  const plan = new AddressPlan(state, atMs);
  const changes: StoreChange[] = [];
  for (const node of nodesWithoutIngress(state).slice(0, NODES_PER_COMMAND_MAX)) {
    try {
      const row = newAttachment(state, plan, ingress, {
        key: INGRESS_KEY,
        nodeId: node.id,
        name: `ingress-${node.description.hostname}`,
        aliases: [],
        atMs,
      });
      changes.push(change(state, 'attachment', row.id, row));
    } catch {
      // The network is full: the remaining nodes wait for a free address.
      break;
    }
  }
  return { id: ingress.id, changes: [...changes, ...plan.changes()] };
}

/** Nodes that still need an ingress attachment, sorted by id; empty without an ingress network. */
export function nodesWithoutIngress(state: ReadonlyState): readonly NodeObject[] {
  if (ingressOf(state) === undefined) return [];
  return [...state.rows('node')]
    .filter(
      ({ id, state: nodeState }) =>
        nodeState !== 'down' && state.attachmentByKey(id, INGRESS_KEY) === undefined,
    )
    .sort((a, b) => (a.id < b.id ? -1 : 1));
}
