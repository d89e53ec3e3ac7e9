import type { NodeOverview, Overview, Problem } from '../../src/health/problems/index.ts';

export const NOW_MS = 1_800_000_000_000;

export const makeProblem = (more: Partial<Problem> = {}): Problem => ({
  code: 'tasks_crashing',
  severity: 'failure',
  object: { kind: 'service', name: 'service1' },
  summary: 'the tasks of service1 keep failing',
  sinceMs: NOW_MS - 65_000,
  isFirstSeen: false,
  evidence: ['the last task ended with exit code 3'],
  nodes: [],
  effects: [],
  remedy: "see 'shoal service logs service1'",
  ...more,
});

/** Returns a healthy swarm as `node1` sees it. Each service has a port, and each port has had `flows` flows on each node. */
export function makeOverview(nodeCount: number, serviceCount: number, flows = 10): Overview {
  const numbers = (count: number) => Array.from({ length: count }, (_, at) => at + 1);
  const ports = numbers(serviceCount).map((number) => ({
    port: `tcp/${8000 + number}`,
    service: `service${number}`,
    flows,
    openFlows: 1,
    bytesUp: 1000,
    bytesDown: 500,
    failures: 0,
    refused: 0,
    readyTasks: 2,
  }));
  const nodes = numbers(nodeCount).map(
    (number): NodeOverview => ({
      id: `id${number}`,
      name: `node${number}`,
      address: `192.0.2.${number}`,
      tasks: 2,
      ports,
      role: number === 1 ? 'leader' : 'worker',
      state: 'ready',
      availability: 'active',
      answer: 'full',
      paths: numbers(nodeCount)
        .filter((other) => other !== number)
        .map((other) => ({ to: `id${other}`, state: 'direct', rttMs: 0.31, loss: 0 })),
    }),
  );
  const services = numbers(serviceCount).map((number) => ({
    id: `s${number}`,
    name: `service${number}`,
    running: 2,
    desired: 2,
  }));
  return {
    problems: [],
    scope: 'swarm',
    node: 'node1',
    atMs: NOW_MS,
    unanswered: [],
    state: 'active',
    nodes,
    services,
    ports,
  };
}

export const changeAt = <Item>(items: readonly Item[], at: number, change: Partial<Item>) =>
  items.with(at, { ...(items[at] as Item), ...change });
