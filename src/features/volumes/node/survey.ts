import { askAgent, type SwarmNodes } from '../../../api/index.ts';
import { SingleFlight } from '../../../base/io/single-flight.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import type { Manager } from '../../../control/index.ts';
import { describeCluster, hasMajority } from '../../../model/cluster-state.ts';
import { nodeVolumesSchema } from '../../../model/data-schemas.ts';
import { askNodes } from '../../../model/io/ask-nodes.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import type { NodeVolumes, SwarmVolumes } from '../../../model/volumes.ts';

export const NODE_VOLUMES_PATH = '/shoal/v1/node-volumes';
const ANSWER_MS_MAX = 10_000;

export const surveyPins = (manager: Manager) =>
  manager.pins().flatMap(({ service, pins }) => {
    const hasPeers = hasMajority(describeCluster(manager, manager.serviceNamed(service)?.spec));
    return pins.map((pin) => ({ service, ...pin, ...(hasPeers && { hasPeers }) }));
  });

/** Asks all nodes for their volumes. A node that does not answer is listed with the reason. */
export async function surveyVolumes(
  manager: Manager,
  nodes: SwarmNodes,
  listLocal: () => Promise<NodeVolumes>,
): Promise<SwarmVolumes> {
  const self = manager.group.nodeId;
  const request = { path: NODE_VOLUMES_PATH, timeoutMs: ANSWER_MS_MAX };
  // The pins are read first, so that a task that starts during the survey makes their versions outdated.
  const pins = surveyPins(manager);
  const asked = await askNodes(
    manager.nodes(),
    async ({ id }) =>
      id === self ? listLocal() : askAgent(nodes.upstream(id), request, nodeVolumesSchema),
    { self, skipsDown: true },
  );
  const listed = asked.map(({ node: { id, description, spec }, answer }) => ({
    id,
    hostname: description.hostname,
    ...(isUntrusted({ spec }) && { isUntrusted: true }),
    ...(typeof answer === 'string'
      ? {
          volumes: [],
          runtimes: [],
          error: answer === 'down' ? 'it is down' : 'it does not answer',
        }
      : answer),
  }));
  return { nodes: listed, pins };
}

const RECENT_WAIT_MS = 500;
/** Callers that poll share a survey for this long. */
const RECENT_SHARED_MS = 1000;
/** An older list may lack volumes that were created since. */
const RECENT_AGE_MS_MAX = 30_000;

/** The copies are only evidence in the list of problems, which does not wait long: a later one gets what has arrived. */
export function shareSurvey(survey: () => Promise<SwarmVolumes>) {
  const refreshing = new SingleFlight<void>();
  let last: { readonly found?: SwarmVolumes; readonly atMs: number } = { atMs: -Infinity };
  const refresh = async () => {
    last = { found: await survey(), atMs: performance.now() };
  };
  return async () => {
    if (performance.now() - last.atMs < RECENT_SHARED_MS) return last.found;
    // After a failure the problem is listed without the copies.
    await waitAtMost(
      RECENT_WAIT_MS,
      refreshing.run(refresh).catch(() => {}),
    );
    return performance.now() - last.atMs < RECENT_AGE_MS_MAX ? last.found : undefined;
  };
}
