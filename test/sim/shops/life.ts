import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { Violation } from '../raft/violation.ts';
import { Chain, type ChainOptions, type Shape, siteService } from './chain.ts';
import { BOOT_MS, imageOf, type ShopNode } from './node.ts';

const SITES = { cloud: ['m1', 'm2', 'm3'], paris: ['paris1', 'paris2'], lyon: ['lyon1'] };
const SHOPS = ['paris', 'lyon'];
const DOWNLOAD_MS = 150_000;
const STEPS = 14;
/** Covers a restart by a node that has just lost its managers, and is well below a download. */
const RESTART_MS = 60_000;

interface Replica {
  readonly service: string;
  readonly nodes: readonly ShopNode[];
  /** Since when its clients have not been served although a node has power. */
  downSinceMs: number | undefined;
}

/**
 * A chain of shops under releases, outages and power failures. The invariants are those of its owner:
 *
 * - A site's clients are served whatever happens outside it, except for a restart. No restart waits for a download.
 * - A release never takes the quorum from the cluster in the cloud, and no volume has two writers.
 * - The tasks that the managers list as running are the ones that serve.
 *
 * @throws Violation
 */
export function liveChain(
  seed: number,
  orchestrator?: ChainOptions['orchestrator'],
  trace?: (line: string) => void,
): void {
  const chain = new Chain(seed, { sites: SITES, downloadMs: DOWNLOAD_MS, orchestrator, trace });
  const { prng, time } = chain.world;
  const pick = <Item>(items: readonly Item[]) => items[prng.nextBelow(items.length)] as Item;
  const replicas = deployServices(chain, pick);
  const names = [...new Set(replicas.map(({ service }) => service)), 'etcd'];
  const check = () => checkInvariants(chain, replicas);
  for (const node of chain.nodes) node.onProcess = check;
  const watch = () => {
    check();
    time.after(5000, watch);
  };
  watch();

  let version = 1;
  const atSite = () => pick(chain.nodesOf(pick(SHOPS)));
  const offMs = () => pick([0, 30_000, 600_000]);
  const steps = [
    () => chain.update(pick(names), `v${++version}`),
    () => chain.update(pick(names), `v${++version}`),
    () =>
      chain.update(
        pick(names),
        `v${++version}:${pick(['crash', 'missing', `crash-${atSite().id}`])}`,
      ),
    () => {
      const site = pick(SHOPS);
      chain.setLink(site, false);
      time.after(pick([5000, 40_000, 600_000]), () => chain.setLink(site, true));
    },
    () => chain.powerCycle(atSite(), offMs()),
    () => chain.shutDown(atSite(), offMs()),
    () => pick(chain.nodes).restartAgent(),
    () => chain.world.changeLeader(),
  ];
  for (let i = 0; i < STEPS; i++) {
    pick(steps)();
    chain.pass(prng.nextFloat() * pick([2000, 30_000, 2 * DOWNLOAD_MS]));
  }

  // Everything returns, and a good release reaches every replica.
  chain.pass(600_000 + BOOT_MS + 4 * DOWNLOAD_MS);
  for (const name of names) chain.checkReports(name);
  for (const name of names) chain.update(name, 'final');
  chain.pass(6 * DOWNLOAD_MS);
  for (const name of names) {
    const served = chain.listServed(name);
    const count = name === 'etcd' ? 3 : replicas.filter(({ service }) => service === name).length;
    if (served.length !== count || served.some((one) => !one.startsWith('final@')))
      throw new Violation(`after the last release, ${name} runs ${served}`);
    if (chain.service(name).updateStatus?.state !== 'completed')
      throw new Violation(`the last update of ${name} has not completed`);
    chain.checkReports(name);
  }
  const { commits } = chain.world;
  chain.pass(60_000);
  if (chain.world.commits !== commits)
    throw new Violation('changes continue after the last release');
}

function deployServices(chain: Chain, pick: <Item>(items: readonly Item[]) => Item): Replica[] {
  const deploy = (name: string, shape: Shape, constraint: string, more?: Partial<ServiceSpec>) =>
    chain.deploy({ ...siteService(name, shape, constraint, 'rollback'), ...more });
  const parallelism = pick([0, 1]);
  deploy('till', 'global', 'node.labels.site!=cloud', {
    update: { parallelism, failureAction: 'rollback' },
  });
  deploy('db', 'pinned', 'node.hostname==paris1');
  deploy('web', pick(['replicated', 'start-first']), 'node.labels.site==lyon');
  deploy('etcd', 'pinned', 'node.labels.site==cloud', {
    mode: { kind: 'replicated', replicas: 3 },
    update: { parallelism: 1, failureAction: pick(['pause', 'rollback']), delayMs: 10_000 },
  });
  chain.pass(DOWNLOAD_MS + 30_000);
  const replicaOn = (service: string, id: string) => ({
    service,
    nodes: chain.nodes.filter((node) => node.id === id),
    downSinceMs: undefined,
  });
  return [
    ...['paris1', 'paris2', 'lyon1'].map((id) => replicaOn('till', id)),
    replicaOn('db', 'paris1'),
    replicaOn('web', 'lyon1'),
  ];
}

function checkInvariants(chain: Chain, replicas: readonly Replica[]): void {
  for (const replica of replicas) {
    const { service, nodes } = replica;
    const isDown =
      nodes.some(({ isUp }) => isUp) && chain.listServed(service, [...nodes]).length === 0;
    replica.downSinceMs = isDown ? (replica.downSinceMs ?? chain.nowMs) : undefined;
    if (chain.nowMs - (replica.downSinceMs ?? Infinity) > RESTART_MS)
      throw new Violation(`${service} on ${nodes.map(({ id }) => id)} serves no client`);
  }
  if (chain.listServed('etcd').length < 2) throw new Violation('etcd has lost its quorum');
  for (const node of chain.nodes)
    for (const name of ['db', 'etcd'])
      if (node.listRunning(name).length > 1)
        throw new Violation(
          `${node.listRunning(name).map(imageOf)} write to ${name} on ${node.id}`,
        );
}
