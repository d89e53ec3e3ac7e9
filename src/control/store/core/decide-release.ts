/** These rules record the releases of stacks, and give each stack to one deployment at a time (ADR 64). */
import { compareText } from '../../../base/collections.js';
import {
  CAUSE_CHARS_MAX,
  type DeployLockRef,
  hasReleaseFailed,
  isDeployLockHeld,
  isGoodRelease,
  RELEASES_LEVEL,
  type Release,
  type ReleaseChange,
  type ReleaseOrigin,
  type ReleaseResult,
  type StackHistory,
  type StackLock,
  type StackRow,
} from '../../../model/releases.js';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  type ServiceSpec,
} from '../../../model/service-model.js';
import { isSameSpec, listChangedSettings } from '../../../model/spec-changes.js';
import type { SingleCommand } from './command.js';
import { type CommandOf, change, checkVersion, type Decision } from './decision.js';
import { clusterLevel } from './level.js';
import { exhausted, precondition } from './refuse.js';
import type { ReadonlyState, StoreChange } from './state.js';

const RELEASES_MAX = 10;
/** Limits of the specs in releases, as JSON. The newest release of a stack is always kept. */
const STACK_CHARS_MAX = 4 << 20;
const SWARM_CHARS_MAX = 32 << 20;
/** A deploy lock may begin before its stack has a service, so the limit of services does not bound the rows. */
const STACKS_MAX = 16_384;
/** Changes without a deploy lock are one release while they follow each other this closely, as those of `docker stack deploy` do. */
const GROUP_MS = 10_000;
/** Scaling and restarting by hand make no release. */
const MINOR_FIELDS: ReadonlySet<string> = new Set(['replicas', 'force_update']);

const stackOf = (row: ServiceObject | undefined) =>
  row?.pendingDelete === true ? undefined : row?.spec.labels[NAMESPACE_LABEL];

function signed(origin: ReleaseOrigin, { actor }: Pick<SingleCommand, 'actor'>): ReleaseOrigin {
  return actor ? { ...origin, by: `${actor.by}@${actor.from ?? actor.on}` } : origin;
}

function listServices(state: ReadonlyState, stack: string): ServiceObject[] {
  return [...state.rows('service')]
    .filter((row) => stackOf(row) === stack)
    .sort((a, b) => compareText(a.spec.name, b.spec.name));
}

const rowOf = (state: ReadonlyState, name: string): StackRow =>
  state.row('stack', name) ?? { name, version: 0, releases: [], chars: 0 };

/** Writes the stack's row, or deletes it if the deploy lock is free and its last release has no services. */
function putRow(state: ReadonlyState, row: StackRow): StoreChange {
  const isEmpty = row.turn === undefined && !row.releases.at(-1)?.services.length;
  const after = isEmpty ? undefined : { ...row, version: state.version + 1 };
  return change(state, 'stack', row.name, after);
}

export function isRepeatedSpec(state: ReadonlyState, row: ServiceObject, spec: ServiceSpec) {
  const applies = clusterLevel(state) >= RELEASES_LEVEL && stackOf(row) !== undefined;
  return applies && isSameSpec(row.spec, spec);
}

export const isStackRollback = (state: ReadonlyState, command: SingleCommand) =>
  'turn' in command && checkDeployLock(state, command.turn).origin.kind === 'rollback';

/** A deploy lock that has expired is still valid until another client takes it. @throws SwarmError `SWARM_PRECONDITION`. */
export function checkDeployLock(state: ReadonlyState, { stack, id }: DeployLockRef): StackLock {
  const turn = state.row('stack', stack)?.turn;
  if (turn?.id === id) return turn;
  throw precondition(
    `this deployment has lost its turn, because another has taken over or the stack was removed: see 'shoal stack history ${stack}'`,
  );
}

/** @throws SwarmError `SWARM_OUT_OF_SEQUENCE` if the deploy lock cannot be taken now, `SWARM_PRECONDITION` if it was lost. */
export function changeDeployLock(state: ReadonlyState, command: CommandOf<'stack_turn'>): Decision {
  const { atMs } = command;
  const { stack, id } = command.turn;
  const { turn: held, ...row } = rowOf(state, stack);
  if (command.action === 'take') {
    checkVersion(row, isDeployLockHeld(held, atMs) ? -1 : command.version);
    const abandoned = [...state.rows('stack')]
      .filter((one) => one.name !== stack && !one.releases.at(-1)?.services.length)
      .filter(({ turn }) => !isDeployLockHeld(turn, atMs))
      .sort((a, b) => compareText(a.name, b.name))
      .map(({ name }) => change(state, 'stack', name, undefined));
    if (state.size('stack') - abandoned.length >= STACKS_MAX)
      throw exhausted('stack', `the swarm has ${STACKS_MAX} stacks, and no room for more`);
    const turn = {
      id,
      origin: signed(command.origin, command),
      startedAtMs: atMs,
      renewedAtMs: atMs,
      ...(command.vips && { vips: command.vips }),
    };
    const { dependsOn } = command;
    const after = { ...row, turn, ...(dependsOn && { dependsOn }) };
    return { id, changes: [...abandoned, putRow(state, after)] };
  }
  const turn = { ...checkDeployLock(state, command.turn), renewedAtMs: atMs };
  const { result } = command;
  const releases = row.releases.map((one) =>
    result && one.turnId === id ? withResult(one, result) : one,
  );
  const after = { ...row, releases, ...(command.action === 'renew' && { turn }) };
  return { id, changes: [putRow(state, after)] };
}

/** A client that does not wait knows nothing of a failed update, and must not erase it. */
function withResult(release: Release, result: ReleaseResult): Release {
  const isKept = hasReleaseFailed(release) && !(hasReleaseFailed(result) && result.cause);
  return isKept ? release : { ...release, ...result };
}

/** Adds what a command means for the releases of its service's stack. */
export function withReleases(
  state: ReadonlyState,
  decision: Decision,
  command: SingleCommand,
): Decision {
  // Only the move of the ingress network changes several services, and neither their specs nor their updates.
  const changed = decision.changes.find((one) => one.table === 'service');
  if (changed === undefined || clusterLevel(state) < RELEASES_LEVEL) return decision;
  const { before, after } = changed;
  const isWrite = ['service_create', 'service_update', 'service_remove'].includes(command.kind);
  // An update can move a service from one stack to another.
  const rows = [...new Set([stackOf(before), stackOf(after)])].flatMap((stack) => {
    if (stack === undefined) return [];
    const [old, now] = [before, after].map((one) => (stackOf(one) === stack ? one : undefined));
    const row = rowOf(state, stack);
    if (isWrite) return recordChange(state, row, old, now, command) ?? [];
    return (old && now && recordFailure(state, row, old, now)) ?? [];
  });
  return { ...decision, changes: [...decision.changes, ...rows] };
}

/** Returns `undefined` for a repeated spec, unless that resumes a paused update. */
function toChange(
  before: ServiceObject | undefined,
  after: ServiceObject | undefined,
): ReleaseChange | undefined {
  const service = (after ?? before)?.spec.name ?? '';
  if (before === undefined || after === undefined)
    return { service, action: after ? 'added' : 'removed', fields: [] };
  const fields = listChangedSettings({ spec: before.spec }, { spec: after.spec });
  if (fields.length > 0) return { service, action: 'changed', fields };
  const isRetry = before.updateStatus?.state.endsWith('paused');
  return isRetry ? { service, action: 'retried', fields } : undefined;
}

const hasSpec = ({ services }: Release, wanted: ServiceSpec) =>
  services.some(
    ({ spec }) => spec.name === wanted.name && isSameSpec({ ...spec, mode: wanted.mode }, wanted),
  );

/** An update keeps the service's previous spec if it overtakes one whose version has not proved itself. */
function markOvertaken(row: StackRow, before?: ServiceObject, after?: ServiceObject): StackRow {
  if (!before || !after?.previousSpec || isSameSpec(after.previousSpec, before.spec)) return row;
  const releases = row.releases.map((one) =>
    one.outcome === 'deployed' && hasSpec(one, before.spec)
      ? { ...one, outcome: 'unconfirmed' as const }
      : one,
  );
  return { ...row, releases };
}

const toEntry = ({ spec }: ServiceObject) => ({ spec, chars: JSON.stringify(spec).length });

function recordChange(
  state: ReadonlyState,
  row: StackRow,
  before: ServiceObject | undefined,
  after: ServiceObject | undefined,
  command: SingleCommand,
): StoreChange | undefined {
  const { atMs } = command;
  const turn = 'turn' in command && command.turn.stack === row.name ? row.turn : undefined;
  const made = toChange(before, after);
  const origin = turn?.origin ?? signed({ kind: 'other' }, command);
  const last = row.releases.at(-1);
  const isOpen =
    last !== undefined &&
    last.turnId === turn?.id &&
    last.origin.by === origin.by &&
    (turn !== undefined || Math.abs(atMs - last.changedAtMs) < GROUP_MS) &&
    last.changes.every(({ service }) => service !== made?.service);
  const isMinor = made?.action === 'changed' && made.fields.every((one) => MINOR_FIELDS.has(one));
  if (made === undefined || (isMinor && turn === undefined && !isOpen)) return undefined;

  const marked = made.action === 'changed' && !isMinor ? markOvertaken(row, before, after) : row;
  const releases = isOpen ? row.releases : withNewRelease(state, marked, turn, atMs);
  const open = releases.at(-1) as Release;
  const services = [
    ...open.services.filter(({ spec }) => spec.name !== made.service),
    ...(after ? [toEntry(after)] : []),
  ];
  // `docker stack rm` removes only the services. A deployment may prune the last one before it creates the next.
  if (services.length === 0 && turn === undefined)
    return state.row('stack', row.name) && change(state, 'stack', row.name, undefined);
  const filled = { ...open, origin, services, changes: [...open.changes, made], changedAtMs: atMs };
  return putRow(state, withinLimits(state, row, releases.with(-1, filled)));
}

/** Appends a release of the present services. Those that an older version has deployed first get one of their own. */
function withNewRelease(
  state: ReadonlyState,
  { name, releases }: StackRow,
  turn: StackLock | undefined,
  atMs: number,
): readonly Release[] {
  const present = listServices(state, name);
  const services = present.map(toEntry);
  const create = (earlier: readonly Release[], timeMs: number): Release => ({
    number: (earlier.at(-1)?.number ?? 0) + 1,
    atMs: timeMs,
    changedAtMs: timeMs,
    origin: { kind: 'other' },
    outcome: 'deployed',
    changes: [],
    services,
  });
  const foundAtMs = present.reduce((latest, one) => Math.max(latest, one.updatedAtMs), 0);
  const earlier = releases.length === 0 && present.length > 0 ? [create([], foundAtMs)] : releases;
  // The outcome holds if the client never reports another.
  const lockFields = turn && ({ turnId: turn.id, outcome: 'interrupted' } as const);
  return [...earlier, { ...create(earlier, atMs), ...lockFields }];
}

function withinLimits(state: ReadonlyState, row: StackRow, all: readonly Release[]): StackRow {
  let room = SWARM_CHARS_MAX + row.chars;
  for (const { chars } of state.rows('stack')) room -= chars;
  // The newest release may still fail, so the last good one before it comes next.
  const good = all.slice(0, -1).findLast(isGoodRelease) ?? [];
  const ranked = new Set(all.slice(-1).concat(good, all.toReversed()));
  const releases: Release[] = [];
  let chars = 0;
  for (const release of [...ranked].slice(0, RELEASES_MAX)) {
    const size = release.services.reduce((sum, one) => sum + one.chars, 0);
    if (releases.length > 0 && chars + size > Math.min(STACK_CHARS_MAX, room)) break;
    releases.push(release);
    chars += size;
  }
  return { ...row, releases: releases.sort((a, b) => a.number - b.number), chars };
}

/** A paused or undone update fails the release that brought its spec, and the later ones that have that spec too. */
function recordFailure(
  state: ReadonlyState,
  row: StackRow,
  before: ServiceObject,
  { updateStatus: status }: ServiceObject,
): StoreChange | undefined {
  // A pause for a node whose agent is down ends by itself, and says nothing about the release.
  const stateOf = (one: ServiceObject['updateStatus']) =>
    one?.state === 'paused' && one.awaitedNodes ? 'updating' : one?.state;
  if (status === undefined || stateOf(status) === 'updating') return undefined;
  if (status.state === stateOf(before.updateStatus)) return undefined;
  if (status.state !== 'rollback_started' && !status.state.endsWith('paused')) return undefined;
  const { name, task } = before.spec;
  const error = findTaskError(state, before);
  // The updater also pauses when a task that is meant to end does so at once.
  const mayEnd = (task.restart?.condition ?? 'any') !== 'any';
  if (status.state === 'paused' && mayEnd && error === undefined) return undefined;
  const first = row.releases.findLastIndex(({ changes }) =>
    changes.some(({ service }) => service === name),
  );
  const isFailed = (one: Release, at: number) => at >= first && hasSpec(one, before.spec);
  if (!row.releases.some(isFailed)) return undefined;
  const result: ReleaseResult = {
    outcome: status.state === 'rollback_started' ? 'rolled-back' : 'failed',
    cause: `${name}: ${error ?? status.message}`.slice(0, CAUSE_CHARS_MAX),
  };
  const releases = row.releases.map((one, at) => (isFailed(one, at) ? { ...one, ...result } : one));
  return putRow(state, { ...row, releases });
}

function findTaskError(state: ReadonlyState, { id, specVersion }: ServiceObject) {
  return state
    .pick('task', state.tasksOfService(id))
    .filter((task) => task.specVersion === specVersion && task.status.error !== undefined)
    .sort((a, b) => b.version - a.version || compareText(a.id, b.id))[0]?.status.error;
}

export function describeStack(state: ReadonlyState, stack: string, nowMs: number): StackHistory {
  const { version, releases, turn: last } = rowOf(state, stack);
  const turn = isDeployLockHeld(last, nowMs) ? last : undefined;
  const isUpdating = ({ service }: ReleaseChange) => {
    const status = state.row('service', state.serviceByName(service) ?? '')?.updateStatus;
    return status?.state === 'updating' || (status?.hold ?? status?.awaitedNodes) !== undefined;
  };
  return {
    stack,
    isKept: clusterLevel(state) >= RELEASES_LEVEL,
    version,
    nowMs,
    ...(turn && { turn: { origin: turn.origin, startedAtMs: turn.startedAtMs } }),
    releases: releases.map(({ services, turnId, changedAtMs: _, ...facts }, at) => ({
      ...facts,
      isInProgress:
        (turn !== undefined && turnId === turn.id) ||
        (at === releases.length - 1 &&
          facts.outcome === 'deployed' &&
          facts.changes.some(isUpdating)),
      images: Object.fromEntries(
        services.map(({ spec }) => [spec.name, spec.task.container.image]),
      ),
    })),
  };
}
