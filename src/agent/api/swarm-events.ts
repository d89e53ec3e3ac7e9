import type { SwarmEvent } from '../../api/index.ts';
import { withoutUndefined } from '../../base/collections.ts';
import type { StoreChange } from '../../control/index.ts';
import type { ServiceObject } from '../../model/service-model.ts';
import type { NodeObject } from '../../model/swarm-model.ts';

type Subject = Pick<SwarmEvent, 'kind' | 'id' | 'attributes'>;
type Attributes = Record<string, string>;

/** Converts a store change to a `docker events` message, with the attributes that dockerd sends. */
export function eventOf(change: StoreChange, nowMs: number): SwarmEvent | undefined {
  const action = actionOf(change);
  const subject = action && subjectOf(change);
  return subject && { ...subject, action, atMs: timeOf(change, action, nowMs) };
}

function actionOf(change: StoreChange): 'create' | 'update' | 'remove' | undefined {
  const { table, before, after } = change;
  if (before === undefined) return 'create';
  if (after === undefined) {
    // The event was sent when the service was marked for deletion, before its tasks stopped.
    return table === 'service' && before.pendingDelete === true ? undefined : 'remove';
  }
  if (table === 'service' && after.pendingDelete === true)
    return change.before?.pendingDelete === true ? undefined : 'remove';
  return 'update';
}

function timeOf({ after }: StoreChange, action: SwarmEvent['action'], nowMs: number): number {
  if (after === undefined || action === 'remove' || !('updatedAtMs' in after)) return nowMs;
  return action === 'create' ? after.createdAtMs : after.updatedAtMs;
}

function subjectOf(change: StoreChange): Subject | undefined {
  const { table, key: id } = change;
  switch (table) {
    case 'service':
      return { kind: table, id, attributes: ofService(change.before, change.after) };
    case 'node': {
      const attributes = ofNode(change.before, change.after);
      return attributes && { kind: table, id, attributes };
    }
    case 'network':
    case 'secret':
    case 'config': {
      const name = (change.after ?? change.before)?.spec.name ?? '';
      return { kind: table, id, attributes: { name } };
    }
    default:
      return undefined;
  }
}

function changeOf(name: string, before: string | undefined, after: string | undefined): Attributes {
  return before === after
    ? {}
    : (withoutUndefined({ [`${name}.old`]: before, [`${name}.new`]: after }) as Attributes);
}

function ofService(
  before: ServiceObject | undefined,
  after: ServiceObject | undefined,
): Attributes {
  const name = (after ?? before)?.spec.name ?? '';
  if (before === undefined || after === undefined) return { name };
  const replicasOf = ({ spec: { mode } }: ServiceObject) =>
    mode.kind === 'replicated' ? String(mode.replicas) : undefined;
  const stateOf = ({ updateStatus }: ServiceObject) => updateStatus?.state;
  return {
    name,
    ...changeOf('image', before.spec.task.container.image, after.spec.task.container.image),
    ...changeOf('replicas', replicasOf(before), replicasOf(after)),
    ...(after.updateStatus && changeOf('updatestate', stateOf(before), stateOf(after))),
  };
}

/** `undefined` if only internal fields changed, such as the manager that serves the node. */
function ofNode(
  before: NodeObject | undefined,
  after: NodeObject | undefined,
): Attributes | undefined {
  const { spec, description } = after ?? before ?? {};
  const name = spec?.name || (description?.hostname ?? '');
  if (before === undefined || after === undefined) return { name };
  const visible = ({ version: _, updatedAtMs: __, session: ___, ...node }: NodeObject) =>
    JSON.stringify(node);
  if (visible(before) === visible(after)) return undefined;
  const roleOf = (node: NodeObject) => node.observedRole ?? node.spec.role;
  return {
    name,
    ...changeOf('availability', before.spec.availability, after.spec.availability),
    ...changeOf('role', roleOf(before), roleOf(after)),
    ...changeOf('state', before.state, after.state),
  };
}
