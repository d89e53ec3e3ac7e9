import * as z from 'zod';
import { askAgent, type Upstream } from '../../api/index.ts';
import type { TaskId } from '../../model/swarm-model.ts';

const TIMEOUT_MS = 5000;
const responseSchema = z.object({ hasStopped: z.boolean() });

/**
 * Asks a node whether it has stopped one of its tasks on the managers' order. A successor on a neighbouring node can
 * then start although the site has lost its managers in the middle of the switchover.
 */
export async function askHasStopped(upstream: Upstream, id: TaskId): Promise<boolean> {
  const request = { path: `/shoal/v1/tasks/${id}/stopped`, timeoutMs: TIMEOUT_MS };
  const response = await askAgent(upstream, request, responseSchema);
  return typeof response !== 'string' && response.hasStopped;
}
