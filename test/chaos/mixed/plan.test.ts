import t from 'tap';
import {
  connectedNodes,
  createPlan,
  type Fault,
  hasQuorum,
  NODES,
  type NodeName,
  SERVICES_MAX,
  type Service,
  TASKS_MAX,
} from './plan.ts';

t.test('the seed alone decides the plan, and a shorter plan is its start', async (t) => {
  const { managers, steps } = createPlan(7, 100);
  t.equal(steps.length, 100);
  t.strictSame(createPlan(7, 30), { managers, steps: steps.slice(0, 30) });
  t.notSame(createPlan(8, 100).steps, steps);
});

/** @returns Why a swarm could refuse steps of the plan, or why an answer would be ambiguous. */
function findFlaws(seed: number): string[] {
  const plan = createPlan(seed, 200);
  const flaws: string[] = [];
  const services = new Map<string, Service>();
  const networks = new Set<string>();
  const used = new Set<string | number>();
  let managers: NodeName[] = NODES.slice(0, plan.managers);
  let faults: Fault[] = [];
  for (const [i, step] of plan.steps.entries()) {
    const need = (holds: boolean, what: string) =>
      holds || flaws.push(`seed ${seed}, step ${i + 1} needs ${what}`);
    if (step.kind === 'heal') faults = [];
    else if (step.kind === 'fault') faults.push(step.fault);
    else if ('node' in step) {
      need(managers.includes(step.node) === (step.kind === 'demote'), 'the other role');
      need(hasQuorum(managers, faults), 'a quorum before');
      managers = NODES.filter((node) => managers.includes(node) !== (node === step.node));
    } else if ('network' in step) {
      const { name, nodes } = step.network;
      const isReachable = nodes.every((node) => connectedNodes(faults).includes(node));
      const isUnused = [...services.values()].every(({ network }) => network !== name);
      need(isReachable && isUnused, 'connected nodes and no service');
      if (step.kind === 'create-network') networks.add(name);
      else need(networks.delete(name), 'its network');
    } else {
      const { name, port, network } = step.service;
      if (step.kind === 'create') need(!used.has(name) && !used.has(port), 'a new name and port');
      else need(services.delete(name), 'its service');
      need(networks.has(network), 'its network');
      used.add(name).add(port);
      if (step.kind !== 'remove') services.set(name, step.service);
    }
    if (step.kind !== 'fault') need(hasQuorum(managers, faults), 'a quorum');
    const tasks = [...services.values()].reduce((sum, { replicas }) => sum + replicas, 0);
    need(services.size <= SERVICES_MAX && tasks <= TASKS_MAX, 'free addresses');
  }
  return flaws;
}

t.test('a swarm can accept every step, and no name or port is reused', async (t) => {
  t.strictSame(Array.from({ length: 200 }, (_, seed) => findFlaws(seed)).flat(), []);
});

t.test('a long plan has every operation and fault', async (t) => {
  const kinds = createPlan(1, 1000).steps.map((step) => ('fault' in step ? step.fault : step).kind);
  t.strictSame([...new Set(kinds)].sort(), [
    ...['create', 'create-network', 'demote', 'freeze-agent', 'freeze-proxy', 'heal', 'kill-agent'],
    ...['kill-proxy', 'partition', 'promote', 'remove', 'remove-network', 'scale', 'stop-agent'],
    'update',
  ]);
});
