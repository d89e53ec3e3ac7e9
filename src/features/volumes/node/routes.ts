import { machine } from 'node:os';
import { join } from 'node:path';
import * as z from 'zod';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { OwnNode } from '../../../agent/swarm/swarm-view.ts';
import {
  admitPins,
  askAgent,
  type Call,
  conflict,
  json,
  longOperation,
  plainRoute,
  type Reply,
  type Route,
  type RoutePath,
  readBody,
  readingRoute,
  watchClose,
} from '../../../api/index.ts';
import { errorMessage } from '../../../base/error.ts';
import { parseJson } from '../../../base/json.ts';
import { VOLUME_RUNTIMES } from '../../../model/data-values.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { isVolumeName, type PinChange } from '../../../model/pins.ts';
import { isTerminal, type TaskStatus, taskName } from '../../../model/service-model.ts';
import { expandContainer } from '../../../model/templates.ts';
import { PIN_LIST_FIELDS } from '../../../previous/feature-fields.ts';
import { DiskRecords } from '../storage/disk-records.ts';
import { LocalVolumes, type VolumeId } from '../storage/local-volumes.ts';
import { markAnswer, markRequest } from '../storage/marks.ts';
import { MountDisks } from '../storage/mount-disks.ts';
import { openEngineStore, openHostStore } from '../storage/stores.ts';
import { Handover, SUPERSEDE_MS } from './handover.ts';
import { NODE_VOLUMES_PATH, surveyPins, surveyVolumes } from './survey.ts';

/** Writing a mark waits for a disk that may just have received a copy. */
const MARK_MS_MAX = 20_000;
const SHARERS_MAX = 4_096;
const VOLUME_PATH = `${NODE_VOLUMES_PATH}/:runtime/:name` as const;

const volumeId = z.object({
  runtime: z.enum(VOLUME_RUNTIMES),
  name: z
    .string()
    .refine(isVolumeName, 'a volume name may contain only letters, digits, _, . and -'),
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
      only: z.string().optional(),
      sharedWith: z.array(z.string().max(255)).max(SHARERS_MAX).readonly().optional(),
    }),
  )
  .min(1);

/** Opens this node's volumes, and returns them with the routes of `shoal volume`. */
export function openVolumes({ config, node, nodes, engine, log }: AgentParts) {
  const hostStore = openHostStore(join(config.dataDir, 'host'));
  const engineStore = engine && openEngineStore(engine);
  const disks = new MountDisks(config.dataDir);
  const local = new LocalVolumes({
    mountDisks: disks,
    stores: () => (engineStore && !engine.isUnreachable ? [engineStore, hostStore] : [hostStore]),
    findTasks: (volume) => findTasks(node, volume),
    disks: new DiskRecords(join(config.dataDir, 'volume-disks.json')),
  });
  const list = async () => {
    // A replica that waits because the records are corrupt reports that itself.
    const lostDisks = await disks.listLost().catch(() => []);
    return {
      isEngineAway: engine?.isUnreachable,
      ...(await local.list()),
      ...(lostDisks.length > 0 && { lostDisks }),
    };
  };
  const survey = () => surveyVolumes(node.manager, nodes, list);
  const handover = new Handover(async (nodeId, volume, json) => {
    if (nodeId === node.manager.group.nodeId) return local.mark(volume, json);
    const path = `${NODE_VOLUMES_PATH}/${volume.runtime}/${volume.name}/mark`;
    const request = { method: 'POST', path, json, timeoutMs: MARK_MS_MAX };
    const answer = await askAgent(nodes.upstream(nodeId), request, markAnswer);
    if (typeof answer !== 'string') return answer;
    const message = `volume ${volume.name} cannot be marked, because a node or its engine does not answer: repeat the command`;
    throw conflict(message);
  });
  const supersede = async () => {
    const manager = node.active?.manager;
    if (manager !== undefined) await handover.supersede(manager).catch(() => {});
    timer.refresh();
  };
  const timer = setTimeout(supersede, SUPERSEDE_MS).unref();
  const ofVolume = <M extends 'GET' | 'POST'>(
    method: M,
    path: RoutePath<M>,
    handle: (id: VolumeId, call: Call) => Reply | Promise<Reply>,
  ) =>
    plainRoute(method, path, (call) =>
      handle(
        readBody(volumeId, { runtime: call.param('runtime'), name: call.param('name') }),
        call,
      ),
    );
  const routes: Route[] = [
    readingRoute('GET', '/shoal/v1/volumes', async () => json(await survey())),
    readingRoute('GET', '/shoal/v1/pins', () =>
      json({ ...PIN_LIST_FIELDS, pins: surveyPins(node.manager) }),
    ),
    readingRoute('POST', '/shoal/v1/pins', async (call) => {
      const changes = readBody(pinChanges, await call.body()) as PinChange[];
      const { manager } = node;
      const swarm = { manager, swarm: () => node.describe(), networks: () => manager.networks() };
      admitPins(
        swarm,
        call.caller,
        changes.map(({ service }) => service),
      );
      await handover.changePins(manager, changes);
      return json({});
    }),
    plainRoute('GET', NODE_VOLUMES_PATH, async () => json(await list())),
    plainRoute('POST', `${NODE_VOLUMES_PATH}/forget-disks`, async (call) => {
      await disks.forget(readBody(z.array(z.string()), await call.body()));
      return json({});
    }),
    ofVolume('POST', `${VOLUME_PATH}/mark`, async (id, call) =>
      json(await local.mark(id, readBody(markRequest, await call.body()))),
    ),
    ofVolume('POST', `${VOLUME_PATH}/summary`, (id, { query }) => {
      const { format } = readBody(digestFormat, Object.fromEntries(query));
      return longOperation((signal) => local.summarize(id, signal, format));
    }),
    ofVolume('GET', `${VOLUME_PATH}/archive`, (id, { query }) => {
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
            log.warn({ ...id, output: errorMessage(error) }, 'volume export failed');
            if (!response.headersSent) throw error;
            // Without its last chunk the client cannot take the archive for a whole one.
            response.destroy();
          }
        },
      };
    }),
    ofVolume('POST', `${VOLUME_PATH}/archive`, (id, { query }) => {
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
    ofVolume('POST', `${VOLUME_PATH}/remove`, (id) =>
      longOperation(async () => {
        await local.remove(id);
        log.info(id, 'volume removed');
        return {};
      }),
    ),
  ];
  return { routes, local, disks, survey };
}

/** A task that waits for its data is checked again before it starts. */
const mayMount = ({ state, data }: TaskStatus) => !isTerminal(state) && data?.wait === undefined;

function findTasks({ active }: OwnNode, { name, runtime }: VolumeId): string[] {
  if (active === undefined) return [];
  const { assignments, identity, tasks } = active;
  const hostname = assignments.nodes.find(({ id }) => id === identity.nodeId)?.hostname ?? '';
  const facts = { id: identity.nodeId, hostname, os: 'linux', architecture: machine() };
  return assignments.tasks
    .filter(({ spec }) => spec.container.mounts?.some(({ type }) => type === 'volume'))
    .filter(({ spec }) => isHostImage(spec.container.image) === (runtime === 'host'))
    .filter(({ id, status }) => mayMount(tasks?.worker.status(id) ?? status))
    .filter((task) => expandContainer(task, facts).mounts?.some(({ source }) => source === name))
    .map(taskName);
}
