import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { selectHistory } from '../../core/selection.ts';
import { readAttach, readDetach } from '../../wire/attach-requests.ts';
import { read } from '../../wire/fields.ts';
import {
  pathBody,
  readFlowsQuery,
  readHistoryQuery,
  recoverBody,
} from '../../wire/shoal-requests.ts';
import { type Call, json, plainRoute, type Route, readingRoute, replacingRoute } from '../call.ts';
import { streamed } from '../http.ts';

/** Path prefix of Shoal's own routes. Their error responses also have a `code`. */
export const SHOAL_PREFIX = '/shoal/v1/';

export function shoalRoutes(backend: ApiBackend): Route[] {
  return [
    plainRoute('GET', '/shoal/v1/attachments', () => json(backend.localAttachments())),
    plainRoute('POST', '/shoal/v1/attachments', async (call) => {
      const attachment = await backend.attach(readAttach(await call.body()));
      call.warn(backend.attachmentWarnings?.(attachment) ?? [], 'host_setup');
      return json(attachment, 201);
    }),
    plainRoute('DELETE', '/shoal/v1/attachments/:id', async (call) =>
      json(await backend.detach({ id: call.param('id') })),
    ),
    plainRoute('POST', '/shoal/v1/detach', async (call) =>
      json(await backend.detach(readDetach(await call.body()))),
    ),
    plainRoute('GET', '/shoal/v1/status', async () => json(await backend.status())),
    plainRoute('GET', '/shoal/v1/flows', async (call) =>
      json(await backend.flows(readFlowsQuery(call.query))),
    ),
    plainRoute('POST', '/shoal/v1/reload', async () => json(await backend.reload())),
    plainRoute('GET', '/shoal/v1/ports', async () => json(await backend.publishedPorts())),
    plainRoute('GET', '/shoal/v1/host', async () => json(await backend.hostState())),
    plainRoute('GET', '/shoal/v1/metrics', async () => ({
      kind: 'text',
      type: 'text/plain; version=0.0.4; charset=utf-8',
      text: await backend.metrics(),
    })),
    readingRoute('GET', '/shoal/v1/history', (call) => {
      const query = readHistoryQuery(call.query);
      return json(selectHistory(requireManager(backend).wholeHistory(), query));
    }),
    plainRoute('GET', '/shoal/v1/snapshot', async () => {
      requireManager(backend);
      return streamed(await backend.saveSnapshot());
    }),
    plainRoute('POST', '/shoal/v1/snapshot/inspect', async (call) =>
      json(await backend.inspectSnapshot(await readSnapshotFile(call))),
    ),
    replacingRoute('POST', '/shoal/v1/snapshot/restore', async (call) => {
      const file = await readSnapshotFile(call);
      // A node outside a swarm, or with state that it cannot open, may start one from a snapshot.
      if (!['inactive', 'error', 'locked'].includes(backend.swarm().state)) requireManager(backend);
      return json(await backend.restoreSnapshot(file));
    }),
    plainRoute('GET', '/shoal/v1/recover', async () => json(await backend.explainRecovery())),
    plainRoute('POST', '/shoal/v1/recover', async (call) =>
      json(await backend.recover(read(recoverBody, await call.body()))),
    ),
  ];
}

const readSnapshotFile = async (call: Call) =>
  call.query.get('upload') === 'true' ? call.stream : read(pathBody, await call.body()).path;
