import { finished } from 'node:stream/promises';
import * as z from 'zod';
import { requireSwarm } from '../../agent/swarm/swarm-view.ts';
import {
  type ApiBackend,
  json,
  type Route,
  requireManager,
  type SwarmNodes,
} from '../../api/index.ts';
import { isLabNode } from '../../base/lab-node.ts';
import type { FaultNode } from '../core/selectors.ts';
import { addRequestSchema, controlSchema, FAULTS_MAX, partSchema } from '../wire/messages.ts';
import { invalidFault } from '../wire/syntax.ts';
import { NodeFaults, type NodeFaultsOptions } from './node-faults.ts';
import { listParties } from './parties.ts';
import { SwarmFaults } from './swarm-faults.ts';

export interface HandlerOptions extends NodeFaultsOptions {
  readonly nodes: SwarmNodes;
  readonly backend: ApiBackend;
}

export type Handlers = Record<
  'nodes' | 'add' | 'list' | 'remove' | 'prepare' | 'control',
  Route['handle']
>;

/** Connects to a running injector, and returns the handlers of the routes for faults. */
export function openHandlers(options: HandlerOptions): Handlers {
  const { node, nodes, backend } = options;
  const local = new NodeFaults(options);
  void local.control({ op: 'list' });
  const active = () => requireSwarm(node);
  const swarm = () => new SwarmFaults(active(), local, nodes);
  const faultNodes = (): FaultNode[] =>
    requireManager(backend)
      .nodes()
      .map(({ id, description, spec, manager, state, address }) => ({
        id,
        name: description.hostname,
        address,
        role: manager === undefined ? 'worker' : manager.leader ? 'leader' : 'follower',
        isReady: state === 'ready' && manager?.reachability !== 'unreachable',
        isSelf: id === active().identity.nodeId,
        ...(id === active().identity.nodeId && isLabNode(process.env) && { isInLab: true }),
        labels: { ...description.engineLabels, ...spec.labels },
      }));
  return {
    nodes: () => json(faultNodes()),
    async add(call) {
      const { faults, user, defaults = {} } = read(addRequestSchema, await call.body());
      const known = { nodes: faultNodes(), defaults, parties: () => listParties(active()) };
      return {
        kind: 'raw',
        serve: (_request, response) =>
          swarm().add(faults, user, known, async (added) => {
            const body = `${JSON.stringify(added)}\n`;
            response.writeHead(201, {
              'Content-Type': 'application/json',
              'Content-Length': Buffer.byteLength(body),
            });
            await finished(response.end(body)).catch(() => {});
          }),
      };
    },
    list: async ({ query }) =>
      json(await swarm().list(['1', 'true'].includes(query.get('ended') ?? ''))),
    remove: async ({ query }) =>
      json(
        await swarm().remove(
          query.has('id') ? query.getAll('id') : undefined,
          query.get('user') ?? 'unknown',
        ),
      ),
    prepare: async (call) =>
      json(
        await local.prepare(active(), read(z.array(partSchema).max(FAULTS_MAX), await call.body())),
      ),
    control: async (call) => json(await local.control(read(controlSchema, await call.body()))),
  };
}

function read<Body>(schema: z.ZodType<Body>, body: unknown): Body {
  const result = schema.safeParse(body);
  if (result.success) return result.data;
  const [issue] = result.error.issues;
  throw invalidFault(`${issue?.path.join('.') || 'body'}: ${issue?.message}`);
}
