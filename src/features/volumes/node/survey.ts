import * as z from 'zod';
import { requestJson, type SwarmNodes } from '../../../api/index.js';
import { mapConcurrently } from '../../../base/io/map-concurrently.js';
import type { Manager } from '../../../control/index.js';
import { VOLUME_RUNTIMES } from '../../../model/data-identity.js';
import { markSchema } from '../../../model/data-schemas.js';
import type { NodeVolumes, SwarmVolumes } from '../../../model/volumes.js';

export const NODE_VOLUMES_PATH = '/shoal/v1/node-volumes';
const ANSWER_MS_MAX = 10_000;
const CONCURRENT_NODES = 64;

const runtime = z.enum(VOLUME_RUNTIMES);
const nodeVolumes = z.object({
  volumes: z.array(
    z.object({
      name: z.string(),
      runtime,
      labels: z.record(z.string(), z.string()),
      isEmpty: z.boolean(),
      mark: z.union([markSchema, z.enum(['damaged', 'unreadable'])]).optional(),
      isForeign: z.boolean(),
      users: z.array(z.string()),
    }),
  ),
  runtimes: z.array(runtime),
  isEngineAway: z.boolean().optional(),
  digestFormat: z.number().optional(),
  error: z.string().optional(),
});

export const surveyPins = (manager: Manager) =>
  manager.pins().flatMap(({ service, pins }) => pins.map((pin) => ({ service, ...pin })));

/** Asks all nodes for their volumes. A node that does not answer is listed with the reason. */
export async function surveyVolumes(
  manager: Manager,
  nodes: SwarmNodes,
  listLocal: () => Promise<NodeVolumes>,
): Promise<SwarmVolumes> {
  const failed = (error: string): NodeVolumes => ({ volumes: [], runtimes: [], error });
  const ask = async (id: string, state: string): Promise<NodeVolumes> => {
    if (id === manager.identity.nodeId) return listLocal();
    if (state === 'down') return failed('it is down');
    const request = { path: NODE_VOLUMES_PATH, timeoutMs: ANSWER_MS_MAX };
    const answer = await requestJson(nodes.upstream(id), request).catch(() => undefined);
    if (answer?.status === 404) return failed('its agent is older than release 0.5');
    return nodeVolumes.safeParse(answer?.json).data ?? failed('it does not answer');
  };
  // The pins are read first, so that a task that starts during the survey makes their versions outdated.
  const pins = surveyPins(manager);
  const listed = await mapConcurrently(
    manager.nodes(),
    CONCURRENT_NODES,
    async ({ id, state, description: { hostname } }) => ({
      id,
      hostname,
      ...(await ask(id, state)),
    }),
  );
  return { nodes: listed, pins };
}
