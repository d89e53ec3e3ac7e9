import { type ApiBackend, requireManager } from '../../core/backend.js';
import { selectHistory } from '../../core/selection.js';
import { readAttach, readDetach } from '../../wire/attach-requests.js';
import {
  readClientCertificate,
  readFlowsQuery,
  readHistoryQuery,
  readPath,
  readRecover,
} from '../../wire/shoal-requests.js';
import { type Call, json, type Route, readingSwarm } from '../call.js';
import { streamed } from '../http.js';

/** Path prefix of Shoal's own routes. Their error responses also have a `code`. */
export const SHOAL_PREFIX = '/shoal/v1/';

export function shoalRoutes(backend: ApiBackend): Route[] {
  return [
    {
      method: 'GET',
      path: '/shoal/v1/attachments',
      handle: () => json(backend.localAttachments()),
    },
    {
      method: 'POST',
      path: '/shoal/v1/attachments',
      handle: async (call) => json(await backend.attach(readAttach(await call.body())), 201),
    },
    {
      method: 'DELETE',
      path: '/shoal/v1/attachments/:id',
      handle: async (call) => json(await backend.detach({ id: call.param('id') })),
    },
    {
      method: 'POST',
      path: '/shoal/v1/detach',
      handle: async (call) => json(await backend.detach(readDetach(await call.body()))),
    },
    {
      method: 'POST',
      path: '/shoal/v1/client-certificate',
      handle: async (call) => {
        const request = readClientCertificate(await call.body());
        requireManager(backend);
        const { caPem, certPem, keyPem } = await backend.clientCertificate(request);
        return json({ caPem, certPem, keyPem }, 201);
      },
    },
    {
      method: 'GET',
      path: '/shoal/v1/status',
      peers: 'managers',
      handle: async () => json(await backend.status()),
    },
    {
      method: 'GET',
      path: '/shoal/v1/flows',
      handle: async (call) => json(await backend.flows(readFlowsQuery(call.query))),
    },
    { method: 'POST', path: '/shoal/v1/reload', handle: async () => json(await backend.reload()) },
    {
      method: 'GET',
      path: '/shoal/v1/ports',
      peers: 'managers',
      handle: async () => json(await backend.publishedPorts()),
    },
    {
      method: 'GET',
      path: '/shoal/v1/host',
      peers: 'managers',
      handle: async () => json(await backend.hostState()),
    },
    {
      method: 'GET',
      path: '/shoal/v1/metrics',
      peers: 'managers',
      handle: async () => ({
        kind: 'text',
        type: 'text/plain; version=0.0.4; charset=utf-8',
        text: await backend.metrics(),
      }),
    },
    ...readingSwarm([
      {
        method: 'GET',
        path: '/shoal/v1/history',
        handle: (call) => {
          const query = readHistoryQuery(call.query);
          return json(selectHistory(requireManager(backend).history(), query));
        },
      },
    ]),
    {
      method: 'GET',
      path: '/shoal/v1/snapshot',
      handle: async () => {
        requireManager(backend);
        return streamed(await backend.saveSnapshot());
      },
    },
    {
      method: 'POST',
      path: '/shoal/v1/snapshot/inspect',
      handle: async (call) => json(await backend.inspectSnapshot(await readSnapshotFile(call))),
    },
    {
      method: 'POST',
      path: '/shoal/v1/snapshot/restore',
      replacesSwarm: true,
      handle: async (call) => {
        const file = await readSnapshotFile(call);
        // A node outside a swarm, or with state that it cannot open, may start one from a snapshot.
        if (!['inactive', 'error', 'locked'].includes(backend.swarm().state))
          requireManager(backend);
        return json(await backend.restoreSnapshot(file));
      },
    },
    {
      method: 'GET',
      path: '/shoal/v1/recover',
      handle: async () => json(await backend.explainRecovery()),
    },
    {
      method: 'POST',
      path: '/shoal/v1/recover',
      handle: async (call) => json(await backend.recover(readRecover(await call.body()))),
    },
  ];
}

const readSnapshotFile = async (call: Call) =>
  call.query.get('upload') === 'true' ? call.stream : readPath(await call.body());
