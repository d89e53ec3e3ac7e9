import { machine } from 'node:os';
import { join } from 'node:path';
import * as z from 'zod';
import {
  json,
  longOperation,
  type Reply,
  type Route,
  readBody,
  type SwarmNodes,
  type Upstream,
  watchClose,
} from '../../api/index.js';
import { levelOf } from '../../base/feature-level.js';
import { isHostImage } from '../../base/host-image.js';
import { parseJson } from '../../base/json.js';
import { isVolumeName, PINS_LEVEL, type PinChange } from '../../base/pins.js';
import { isTerminal, type ServiceSpec, taskName } from '../../base/service-model.js';
import { expandContainer } from '../../base/templates.js';
import { VOLUME_RUNTIMES } from '../../base/volumes.js';
import type { AgentConfig } from '../host/config.js';
import type { Log } from '../host/log.js';
import type { SwarmNode } from '../swarm/swarm-node.js';
import { prepareService } from './existing-data.js';
import { LocalVolumes, type VolumeId } from './local-volumes.js';
import { openEngineStore, openHostStore } from './stores.js';
import { listPins, NODE_VOLUMES_PATH, surveyVolumes } from './survey.js';

const volumeId = z.object({
  runtime: z.enum(VOLUME_RUNTIMES),
  name: z.string().refine(isVolumeName, 'a volume name consists of letters, digits, _, . and -'),
});
const hash = z.string().regex(/^[0-9a-f]{64}$/);
const digestFormat = z.object({
  format: z.coerce
    .number()
    .pipe(z.literal([1, 2]))
    .optional(),
});
const summary = digestFormat.extend({
  digest: hash,
  stamp: hash,
  bytes: z.coerce.number().int().min(0),
});
const labels = z.record(z.string(), z.string());
const pinChanges = z
  .array(
    z.object({
      service: z.string().regex(/^[a-zA-Z0-9][\w-]{0,62}$/),
      slot: z.int().min(1),
      nodeId: z.string().max(64).optional(),
      copiedVersion: z.int().optional(),
    }),
  )
  .min(1);

interface Sources {
  readonly config: Pick<AgentConfig, 'dataDir'>;
  readonly node: SwarmNode;
  readonly nodes: SwarmNodes;
  readonly engine: Upstream | undefined;
  readonly log: Log;
}

/** Returns the routes of `shoal volume`, and the check of a service's data that precedes its creation and its updates. */
export function openVolumes({ config, node, nodes, engine, log }: Sources) {
  const hostStore = openHostStore(join(config.dataDir, 'host'));
  const engineStore = engine && openEngineStore(engine);
  const local = new LocalVolumes({
    stores: () => (engineStore && !engine.isAway ? [engineStore, hostStore] : [hostStore]),
    findTasks: (volume) => findTasks(node, volume),
  });
  const list = async () => ({ isEngineAway: engine?.isAway, ...(await local.list()) });
  const survey = () => surveyVolumes(node.manager, nodes, list);
  const ofVolume = (
    method: Route['method'],
    suffix: string,
    handle: (id: VolumeId, query: URLSearchParams) => Reply,
  ): Route => ({
    method,
    path: `${NODE_VOLUMES_PATH}/:runtime/:name${suffix}`,
    peers: 'managers',
    handle: ({ param, query }) =>
      handle(readBody(volumeId, { runtime: param('runtime'), name: param('name') }), query),
  });
  const routes: Route[] = [
    {
      method: 'GET',
      path: '/shoal/v1/volumes',
      readsSwarm: true,
      handle: async () => json(await survey()),
    },
    {
      method: 'GET',
      path: '/shoal/v1/pins',
      readsSwarm: true,
      handle: () =>
        json({
          isSupported: levelOf(node.manager.cluster()) >= PINS_LEVEL,
          pins: listPins(node.manager),
        }),
    },
    {
      method: 'POST',
      path: '/shoal/v1/pins',
      readsSwarm: true,
      async handle(call) {
        await node.manager.changePins(readBody(pinChanges, await call.body()) as PinChange[]);
        return json({});
      },
    },
    {
      method: 'GET',
      path: NODE_VOLUMES_PATH,
      peers: 'managers',
      handle: async () => json(await list()),
    },
    ofVolume('POST', '/summary', (id, query) => {
      const { format } = readBody(digestFormat, Object.fromEntries(query));
      return longOperation((signal) => local.summarize(id, signal, format));
    }),
    ofVolume('GET', '/archive', (id, query) => {
      const expected = readBody(summary, Object.fromEntries(query));
      return {
        kind: 'raw',
        async serve(_request, response) {
          try {
            response.setHeader('Content-Type', 'application/x-tar');
            await local.export(id, expected, response, watchClose(response));
            response.end();
          } catch (error) {
            // The message may name a user's file, and a bug report hides the field `output`.
            log.warn({ ...id, output: (error as Error).message }, 'volume export failed');
            if (!response.headersSent) throw error;
            // Without its last chunk the client cannot take the archive for a whole one.
            response.destroy();
          }
        },
      };
    }),
    ofVolume('POST', '/archive', (id, query) => {
      const options = {
        labels: readBody(labels, parseJson(query.get('labels') ?? '{}')),
        replace: query.get('replace') === 'true',
        unverified: query.get('unverified') === 'true',
      };
      return longOperation(async (signal, request) => {
        const result = await local.import(id, request, options, signal);
        log.info({ ...id, ...result }, 'volume imported');
        return result;
      });
    }),
    ofVolume('POST', '/remove', (id) =>
      longOperation(async () => {
        await local.remove(id);
        log.info(id, 'volume removed');
        return {};
      }),
    ),
  ];
  return {
    routes,
    prepareService: (spec: ServiceSpec) => prepareService(node.manager, spec, survey),
  };
}

function findTasks({ active }: SwarmNode, { name, runtime }: VolumeId): string[] {
  if (active === undefined) return [];
  const { assignments, identity, tasks } = active;
  const hostname = assignments.nodes.find(({ id }) => id === identity.nodeId)?.hostname ?? '';
  const facts = { id: identity.nodeId, hostname, os: 'linux', architecture: machine() };
  return assignments.tasks
    .filter(({ spec }) => spec.container.mounts?.some(({ type }) => type === 'volume'))
    .filter(({ spec }) => isHostImage(spec.container.image) === (runtime === 'host'))
    .filter(({ id, status }) => !isTerminal((tasks?.status(id) ?? status).state))
    .filter((task) => expandContainer(task, facts).mounts?.some(({ source }) => source === name))
    .map(taskName);
}
