import * as z from 'zod';
import { askAgent, type SwarmNodes } from '../../../api/index.js';
import type { Manager } from '../../../control/index.js';
import { VOLUME_RUNTIMES } from '../../../model/data-identity.js';
import { markSchema } from '../../../model/data-schemas.js';
import { askNodes, type NoAnswer } from '../../../model/io/ask-nodes.js';
import type { NodeVolumes, SwarmVolumes } from '../../../model/volumes.js';

export const NODE_VOLUMES_PATH = '/shoal/v1/node-volumes';
const ANSWER_MS_MAX = 10_000;

const REASONS: Partial<Record<NoAnswer, string>> = {
  down: 'it is down',
  older: 'its agent is older than release 0.5',
};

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
  const self = manager.identity.nodeId;
  const request = { path: NODE_VOLUMES_PATH, timeoutMs: ANSWER_MS_MAX };
  // The pins are read first, so that a task that starts during the survey makes their versions outdated.
  const pins = surveyPins(manager);
  const asked = await askNodes(
    manager.nodes(),
    async ({ id }) =>
      id === self ? listLocal() : askAgent(nodes.upstream(id), request, nodeVolumes),
    { self, skipsDown: true },
  );
  const listed = asked.map(({ node: { id, description }, answer }) => ({
    id,
    hostname: description.hostname,
    ...(typeof answer === 'string'
      ? { volumes: [], runtimes: [], error: REASONS[answer] ?? 'it does not answer' }
      : answer),
  }));
  return { nodes: listed, pins };
}
