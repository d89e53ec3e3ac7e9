import { labelRefusal } from '../../../model/label-problems.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import type { NodeView } from '../../../model/swarm-model.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { parseFilters } from '../../core/filters.ts';
import { flagOf, requestedVersion } from '../../core/parameters.ts';
import { resolve } from '../../core/references.ts';
import { NODE_FILTERS, selectNodes } from '../../core/selection.ts';
import { nodeJson } from '../../wire/node-json.ts';
import { readNodeSpec } from '../../wire/swarm-requests.ts';
import { changingRoute, empty, json, type Route, readingRoute } from '../call.ts';
import { updateSpec } from '../spec-update.ts';

const MARKED_LATE =
  'tasks that no constraint places on this node will leave it; if its disk may still have the worker join token, TLS keys, secrets or backup credentials from before, replace those';

export function nodeRoutes(backend: ApiBackend): Route[] {
  const find = (ref: string): NodeView => findSwarmNode(backend, ref);
  return [
    readingRoute('GET', '/nodes', (call) => {
      const filters = parseFilters(call.query.get('filters'), NODE_FILTERS);
      return json(selectNodes(requireManager(backend).nodes(), filters).map(nodeJson));
    }),
    readingRoute('GET', '/nodes/:id', (call) => json(nodeJson(find(call.param('id'))))),
    readingRoute('DELETE', '/nodes/:id', async (call) => {
      const { id } = find(call.param('id'));
      await requireManager(backend).removeNode(id, flagOf(call.query, 'force'));
      return empty();
    }),
    changingRoute('POST', '/nodes/:id/update', async (call) => {
      const spec = readNodeSpec(await call.body());
      const version = requestedVersion(call.query, 'node');
      const manager = requireManager(backend);
      const before = find(call.param('id'));
      const { id } = before;
      // This is no rule of the store, because a rebuild gives a new node all the labels of a former one.
      const refusal = labelRefusal('node', spec.labels, before.spec.labels);
      if (refusal !== undefined) throw invalidRequest(refusal);
      await updateSpec(
        backend,
        version,
        () => manager.nodes().find((node) => node.id === id),
        (current) => manager.updateNode(id, current, spec),
      );
      const isMarked = isUntrusted({ spec }) && !isUntrusted(before);
      if (isMarked) call.warn([MARKED_LATE], 'next_step');
      call.warn(manager.warnOfDrain(id), 'continues_later');
      return empty();
    }),
  ];
}

/** @throws SwarmError SWARM_NOT_FOUND, SWARM_AMBIGUOUS, or if this node is no manager. */
export function findSwarmNode(backend: ApiBackend, ref: string): NodeView {
  const manager = requireManager(backend);
  const wanted = ref === 'self' ? backend.swarm().nodeId : ref;
  return resolve('node', wanted, manager.nodes(), (node) => [
    node.description.hostname,
    ...(node.spec.name === '' ? [] : [node.spec.name]),
  ]);
}
