/** Releases that a fleet's rollout writes, without waiting, for a site whose nodes are all down. */
import { isTerminal, NAMESPACE_LABEL, type ServiceSpec } from '../../../src/model/service-model.ts';
import { isWanted } from '../../../src/model/task-predicates.ts';
import { Violation } from '../raft/violation.ts';
import { Chain, OutageClock, type Shape, siteService } from './chain.ts';
import { imageOf } from './node.ts';

export const STACK = 'shop-paris';
export const DOWNLOAD_MS = 60_000;
/** A stop and a start, and after a crash also a round trip to the leader. */
const SWITCH_MS = 8000;

export interface Story {
  /** The site's version when its link drops. Without one, it has yet to get the service. */
  readonly before?: string;
  /** The images that are written meanwhile. One that begins with `<` comes from `stack rollback`. */
  readonly writes: readonly string[];
  readonly after: string;
}

export const STORIES = {
  'a release': { before: 'v1', writes: ['v2'], after: 'v2' },
  'a release that crashes': { before: 'v1', writes: ['v2:crash'], after: 'v1' },
  'a release without an image': { before: 'v1', writes: ['v2:missing'], after: 'v1' },
  'two releases': { before: 'v1', writes: ['v2:crash', 'v3'], after: 'v3' },
  'two releases, and the second crashes': { before: 'v1', writes: ['v2', 'v3:crash'], after: 'v1' },
  'a withdrawn release': { before: 'v1', writes: ['v2', '<v1'], after: 'v1' },
  'two withdrawn releases': { before: 'v1', writes: ['v2', 'v3', '<v1'], after: 'v1' },
  'a release after a withdrawn one': { before: 'v1', writes: ['v2', '<v1', 'v3'], after: 'v3' },
  'a crash after a withdrawal': { before: 'v1', writes: ['v2', '<v1', 'v3:crash'], after: 'v1' },
  'a return to a release that it missed': {
    before: 'v1',
    writes: ['v2', 'v3', '<v2'],
    after: 'v2',
  },
  'a return to a release that crashes there': {
    before: 'v1',
    writes: ['v2:crash', 'v3', '<v2:crash'],
    after: 'v1',
  },
  'a first deployment': { writes: ['v1'], after: 'v1' },
  'a first deployment and a release': { writes: ['v1', 'v2'], after: 'v2' },
  'a first deployment and a withdrawn release': { writes: ['v1', 'v2', '<v1'], after: 'v1' },
} as const satisfies Record<string, Story>;

export const LAYOUTS = [
  { nodes: 1, replicas: 1 },
  { nodes: 2, replicas: 1 },
  { nodes: 2, replicas: 2 },
] as const;
/** After a `day`, the leader gives up the tasks that it has told to stop. */
export const OUTAGES = ['minutes', 'day', 'reboot', 'day+reboot', 'shutdown'] as const;

export interface OfflineCase {
  readonly shape: Shape;
  readonly layout: (typeof LAYOUTS)[number];
  readonly outage: (typeof OUTAGES)[number];
  readonly story: Story;
  readonly seed: number;
}

export function startSite(seed: number, nodes: number, trace?: (line: string) => void): Chain {
  const sites = { cloud: ['hub'], paris: ['a', 'b'].slice(0, nodes) };
  return new Chain(seed, { sites, downloadMs: DOWNLOAD_MS, trace });
}

export function instanceService(name: string, shape: Shape, replicas = 1): ServiceSpec {
  const spec = siteService(name, shape, 'node.labels.site==paris', 'rollback');
  return {
    ...spec,
    labels: { ...spec.labels, [NAMESPACE_LABEL]: STACK, 'shoal.site': 'site=paris' },
    ...(shape !== 'global' && { mode: { kind: 'replicated', replicas } }),
  };
}

export const withImage = (spec: ServiceSpec, image: string): ServiceSpec => ({
  ...spec,
  task: { ...spec.task, container: { ...spec.task.container, image } },
});

function orphanTasks({ world }: Chain): void {
  world.commit(() => {
    const reports = [...world.store.tasks()]
      .filter((task) => task.nodeId && !isWanted(task) && !isTerminal(task.status.state))
      .map(({ id, status }) => ({ taskId: id, status: { ...status, state: 'orphaned' as const } }));
    return reports.length === 0 ? [] : [{ kind: 'task_status', reports }];
  });
}

/** @throws Violation */
export function runOfflineCase(
  { shape, layout, outage, story, seed }: OfflineCase,
  trace?: (line: string) => void,
): void {
  const chain = startSite(seed, layout.nodes, trace);
  const nodes = chain.nodesOf('paris');
  const spec = instanceService('shop', shape, layout.replicas);
  const count = shape === 'global' ? layout.nodes : layout.replicas;
  const listServing = () => nodes.flatMap((node) => node.listServing('shop'));
  const expectServing = (image: string | undefined, when: string) => {
    const served = listServing().map(imageOf).join();
    if (served !== Array.from({ length: image ? count : 0 }, () => image).join())
      throw new Violation(`${when} the site serves "${served}"`);
  };
  if (story.before) chain.deployStack(STACK, [withImage(spec, story.before)]);
  chain.pass(DOWNLOAD_MS + 30_000);

  const last = story.writes.at(-1)?.replace('<', '');
  const down = new OutageClock(chain, () => listServing().length === 0);
  let changes = 0;
  for (const node of nodes)
    node.onProcess = () => {
      changes++;
      down.update();
      const image = node
        .listRunning('shop')
        .map(imageOf)
        .find((one) => one !== story.before && one !== last);
      if (image) throw new Violation(`${image} has started on ${node.id}`);
    };
  if (outage === 'shutdown') {
    for (const node of nodes) chain.shutDown(node, 30_000);
    chain.pass(2000);
  }
  chain.setLink('paris', false);
  chain.pass(chain.world.within([16_000, 90_000]));
  for (const write of story.writes) {
    const kind = write.startsWith('<') ? 'rollback' : 'deploy';
    chain.deployStack(STACK, [withImage(spec, write.replace('<', ''))], kind);
    chain.pass(chain.world.within([1000, 40_000]));
    if (outage.includes('day')) orphanTasks(chain);
    if (chain.world.prng.chance(0.3)) chain.world.changeLeader();
    chain.pass(5000);
  }
  if (outage.includes('reboot')) for (const node of nodes) chain.powerCycle(node);
  else if (outage !== 'shutdown' && changes > 0) throw new Violation('a task has stopped offline');
  chain.pass(120_000);
  expectServing(story.before, 'while it is offline');

  const [changesBefore, downBeforeMs] = [changes, down.update().totalMs];
  for (const node of nodes) {
    chain.setNodeLink(node, true);
    chain.pass(chain.world.within([0, 25_000]));
  }
  chain.pass(3 * DOWNLOAD_MS + 60_000);
  expectServing(story.after, 'after its return');
  chain.checkReports('shop');
  const { spec: stored, updateStatus } = chain.service('shop');
  const outcome = `${stored.task.container.image} ${updateStatus?.state ?? 'completed'}`;
  if (outcome !== `${story.after} ${story.after === last ? '' : 'rollback_'}completed`)
    throw new Violation(`the update has ended as "${outcome}"`);
  if (story.before === undefined) return;
  const mayInterrupt = last !== story.before && !last?.endsWith('missing');
  // After a shutdown, the replacements that the managers have created take over.
  if (!mayInterrupt && outage !== 'shutdown' && changes > changesBefore)
    throw new Violation('a task was restarted');
  const downMs = down.update().totalMs - downBeforeMs;
  const isSeamless = shape === 'start-first' && outage !== 'shutdown' && !last?.endsWith('crash');
  if (downMs > (isSeamless ? 0 : SWITCH_MS))
    throw new Violation(`the site was down for ${Math.round(downMs / 1000)} s`);
}
