import {
  FLOW_WINDOW_MS,
  type SwarmEdge,
  type SwarmFlows,
} from '../../../src/features/policy/index.ts';

export const NOW_MS = 1_800_000_000_000;

const keyOf = (name: string) => (/:|^(ingress|unknown)$/.test(name) ? name : `service:${name}`);

/** A plain name stands for a service. */
export const makeEdge = (
  from: string,
  to: string,
  port: number,
  more: Partial<SwarmEdge> = {},
): SwarmEdge => ({
  network: 'back',
  source: keyOf(from),
  destination: keyOf(to),
  protocol: 'tcp',
  port,
  verdict: 'allowed',
  count: 1,
  open: 0,
  firstMs: NOW_MS,
  lastMs: NOW_MS,
  nodes: ['a'],
  ...more,
});

export const makeAnswer = (
  flows: readonly SwarmEdge[],
  more: Partial<SwarmFlows> = {},
): SwarmFlows => ({
  scope: 'swarm',
  fromMs: NOW_MS - FLOW_WINDOW_MS,
  toMs: NOW_MS,
  flows,
  total: flows.length,
  uncounted: 0,
  nodes: [{ id: 'a', name: 'a', fromMs: NOW_MS - 600_000 }],
  ...more,
});
