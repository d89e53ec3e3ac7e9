import * as z from 'zod';
import { json, type Route, readBody, readingRoute } from '../../api/index.ts';
import type { OwnNode } from '../swarm/swarm-view.ts';

const id = z.string().max(64);
const planRequest = z.object({
  serviceIds: z.array(id).optional(),
  withVolumes: z.boolean().default(false),
});
const moveRequest = z.object({ nodeId: id });

/** The routes of `shoal service rebalance`. The client asks for a plan, and then for each of its moves. */
export function rebalanceRoutes(node: OwnNode): Route[] {
  return [
    readingRoute('POST', '/shoal/v1/rebalance/plan', async (call) => {
      const request = readBody(planRequest, await call.body());
      return json(await node.manager.planRebalance(request));
    }),
    readingRoute('POST', '/shoal/v1/tasks/:id/move', async (call) => {
      const { nodeId } = readBody(moveRequest, await call.body());
      return json({ taskId: await node.manager.moveTask(call.param('id'), nodeId) }, 201);
    }),
  ];
}
