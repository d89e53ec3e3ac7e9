import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { isSuspended } from '../../../src/model/updates/switchover.ts';
import { Violation } from '../raft/violation.ts';
import { Chain, siteService } from './chain.ts';

const SITES = { paris: ['a', 'b'], lyon: ['c', 'd'] };
const DOWNLOAD_MS = 20_000;
const STEPS = 25;

/**
 * Mixes every operation on a service with outages, in quick succession and with any update settings. Outages are then
 * legitimate, so this checks only that no volume gets two writers, and that the swarm never gets stuck.
 *
 * @throws Violation
 */
export function mixOperations(seed: number, trace?: (line: string) => void): void {
  const chain = new Chain(seed, { sites: SITES, downloadMs: DOWNLOAD_MS, trace });
  const { prng, time } = chain.world;
  const pick = <Item>(items: readonly Item[]) => items[prng.nextBelow(items.length)] as Item;
  const shape = pick(['global', 'replicated', 'pinned', 'start-first'] as const);
  const scaled = (spec: ServiceSpec): ServiceSpec =>
    shape === 'global'
      ? spec
      : { ...spec, mode: { kind: 'replicated', replicas: pick([1, 2, 3]) } };
  const { endpoint, ...base } = siteService('shop', shape, 'node.labels.site!=cloud', 'pause');
  const update = {
    parallelism: pick([0, 1, 2]),
    delayMs: pick([0, 0, 8000]),
    monitorMs: pick([5000, 40_000]),
    failureAction: pick(['pause', 'rollback', 'rollback', 'continue'] as const),
    maxFailureRatio: pick([0, 0, 0.5]),
    order: pick(['stop-first', 'stop-first', 'start-first'] as const),
  };
  // Without the label, an explicit start-first overlaps, and replicas may share a node.
  const hasLabel = shape === 'pinned' && (seed % 2 === 0 || update.order === 'start-first');
  const labels = {
    ...(hasLabel && { 'shoal.volumes': 'pinned' }),
    'shoal.on-return': pick(['keep-original', 'keep-replacement']),
  };
  chain.deploy(
    scaled({ ...base, labels, update, ...(endpoint && prng.chance(0.5) && { endpoint }) }),
  );
  chain.pass(DOWNLOAD_MS + 10_000);
  for (const node of chain.nodes)
    node.onProcess = () => {
      const writers = node.listRunning('shop').map(({ slot }) => (hasLabel ? 0 : slot));
      if (shape === 'pinned' && new Set(writers).size < writers.length)
        throw new Violation(`two tasks write to the volume on ${node.id}`);
    };

  let version = 1;
  const forMs = () => pick([3000, 30_000, 120_000]);
  const steps = [
    () => chain.update('shop', `v${++version}`),
    () => chain.update('shop', `v${++version}:${pick(['crash', 'missing', 'hang', 'crash-a'])}`),
    () => chain.update('shop', `v${++version}`, { forceUpdate: version }),
    () => chain.rollBack('shop'),
    () => chain.deploy(scaled(chain.service('shop').spec)),
    () => {
      const { id } = pick(chain.nodes);
      chain.setAvailability(id, 'drain');
      time.after(forMs(), () => chain.setAvailability(id, 'active'));
    },
    () => {
      const site = pick(Object.keys(SITES));
      chain.setLink(site, false);
      time.after(forMs(), () => chain.setLink(site, true));
    },
    () => chain.powerCycle(pick(chain.nodes), forMs()),
    () => pick(chain.nodes).restartAgent(),
    () => {
      const node = pick(chain.nodes);
      for (const { id } of node.listRunning('shop')) node.kill(id);
    },
    () => chain.world.changeLeader(),
  ];
  for (let i = 0; i < STEPS; i++) {
    pick(steps)();
    chain.pass(prng.nextFloat() * pick([500, 5000, 2 * DOWNLOAD_MS]));
  }

  chain.pass(200_000);
  chain.update('shop', 'final');
  chain.pass(400_000);
  const { spec, updateStatus } = chain.service('shop');
  const count = spec.mode.kind === 'replicated' ? spec.mode.replicas : chain.nodes.length;
  const running = chain.nodes.flatMap((node) => node.listRunning('shop'));
  if (running.length !== count || running.some((task) => task.spec.container.image !== 'final'))
    throw new Violation(`after the last release, the replicas run ${chain.listServed('shop')}`);
  if (updateStatus && updateStatus.state !== 'completed')
    throw new Violation(`the last update is ${updateStatus.state}`);
  if (chain.world.tasksOf('shop').some(({ status }) => isSuspended(status)))
    throw new Violation('a task stays suspended');
  chain.checkReports('shop');
  const { commits } = chain.world;
  chain.pass(60_000);
  if (chain.world.commits !== commits) throw new Violation('changes continue');
}
