/** The record traffic of one site in a fleet, with the real record cores and the agent's choice of topics. */
import { SiteTopics } from '../../../src/agent/swarm/site-topics.ts';
import type { SimNode } from '../records-world.ts';
import { RoundsWorld, TOPIC } from '../rounds-world.ts';
import { idOf } from './counts.ts';

const HUBS = 3;
const RECORD_BYTES = 600;
const SERVICES = 5;
/** Exchanges are rare again after this time. */
const CALM_MS = 60_000;
const WINDOW_MS = 600_000;
/** In an update, the new task is starting and then ready, and the old one draining and then gone. */
const STEPS = [
  ['new', 1],
  ['new', 2],
  ['old', 3],
  ['old', undefined],
] as const;
const STEP_MS = 300;

function ingressTopicOf({ index }: SimNode): string {
  const topics = new SiteTopics();
  topics.update({
    networks: [{ id: TOPIC, spec: { ingress: true } }],
    services: [{ id: 'web', labels: { 'shoal.site': `site=s${index}` }, ports: [{}] }],
    tasks: [],
  } as never);
  return topics.topicOf(TOPIC, 'web');
}

/**
 * Each site has one node and five tasks, of which one publishes a port. `TOPIC` is the ingress network.
 * @returns The bytes that a site sends and receives in ten minutes: idle, and while all other sites are updated.
 */
export function measureSiteGossip(count: number, topicOf = ingressTopicOf) {
  const links = { lossRate: 0, duplicateRate: 0, latencyMsMax: 1, detectMs: 2_500 };
  const nodeCount = HUBS + count;
  const world = new RoundsWorld({ ...links, seed: 1, nodeCount, idOf: (i) => idOf('n', i) });
  const nodes = world.up();
  const sites = nodes.slice(HUBS);
  const hubs = nodes.slice(0, HUBS).map(({ id }) => ({ id, address: id, port: 7946 }));
  const write = (node: SimNode, name: string, fill: number | undefined) => {
    const value = fill === undefined ? undefined : new Uint8Array(RECORD_BYTES).fill(fill);
    const topics = [topicOf(node), ...Array<string>(SERVICES).fill(idOf('w', node.index))];
    for (const [i, topic] of topics.entries()) {
      world.input(node, { kind: 'subscribe', topic });
      world.input(node, { kind: 'publish', topic, key: idOf(name, i), value });
    }
  };
  for (const node of nodes) {
    world.open(node);
    const value = new Uint8Array(RECORD_BYTES);
    world.input(node, { kind: 'publish', topic: TOPIC, key: idOf('a', 0), value });
    world.input(node, { kind: 'hubs', hubs });
  }
  for (const node of sites) write(node, 'old', 0);
  for (const { core: owner } of nodes)
    for (const topic of owner.table.topics()) {
      const delta = owner.table.takeAnnouncement(topic);
      for (const { core } of nodes)
        if (delta && core !== owner && core.table.has(topic)) core.table.merge(delta, world.nowMs);
    }
  world.updateMembers();
  world.run(CALM_MS);

  // A single site's traffic depends on its neighbours, so a quarter of the sites are observed, and not updated.
  const observed = sites.filter((_, i) => i % 4 === 0);
  const measure = () => {
    for (const { counts } of observed) counts.bytes = 0;
    world.run(WINDOW_MS);
    return observed.reduce((sum, { counts }) => sum + counts.bytes, 0) / observed.length;
  };
  const idleBytes = measure();
  for (const [i, node] of sites.filter((one) => !observed.includes(one)).entries())
    for (const [step, [name, fill]] of STEPS.entries())
      world.after((i + step) * STEP_MS, () => write(node, name, fill));
  const rolloutBytes = measure();
  return { idleBytes, rolloutBytes, records: observed[0]?.core.table.counts().records ?? 0 };
}
