/** These rules evaluate whether replicas stay with their data. */

import { exactly, type RuleContext, serviceRule } from '../../../health/problems/core/rule.ts';
import { formatSpan, shellName } from '../../../health/problems/core/words.ts';
import { adviseOnLostMember, hasMajority } from '../../../model/cluster-state.ts';
import type { DataWait } from '../../../model/data-identity.ts';
import { readLabel } from '../../../model/labels.ts';
import { isVolumeName, listData, toMounting } from '../../../model/pins.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import {
  isTerminal,
  NAMESPACE_LABEL,
  slotName,
  type TaskObject,
} from '../../../model/service-model.ts';
import { hasCause, readDataWait } from '../../../model/task-causes.ts';
import { isWanted } from '../../../model/task-predicates.ts';
import { type DataWaitCode, readReason } from '../../../model/task-reasons.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';
import { findCluster } from './cluster-rules.ts';
import { listCopies } from './data-copies.ts';
import { adviseOnReturn, describeLeftData, findLeftData } from './left-data.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    /** The volumes of all nodes. A manager asks for them while a replica waits for its data, or may have left some. */
    readonly volumes?: SwarmVolumes | undefined;
  }
}

/** A node is not ready for a moment after each election. */
const DURATION_MS_MIN = 5_000;

type Waiting = {
  serviceId: string;
  context: RuleContext;
  first: TaskObject;
  others: TaskObject[];
  wait: DataWait | undefined;
  node: string | undefined;
  hasBackup: boolean;
};

const createProblem = defineProblems({
  volume_waiting({ serviceId, context, first, others, wait, node = 'NODE', hasBackup }: Waiting) {
    const describe = (task: TaskObject) =>
      `${slotName(task)} ${context.quote(task.status.error ?? '')}`;
    const shown = wait && context.isPublic ? { reason: wait.reason, volume: 'VOLUME' } : wait;
    const restore = hasBackup ? `'shoal backup restore ${slotName(first)}'` : undefined;
    // The repository can have backups that the managers do not know, as after a switch back to it.
    const hint =
      !hasBackup && context.backups?.settings
        ? `; if 'shoal backup ls --all' lists ${slotName(first)}, 'shoal backup restore ${slotName(first)}' restores it`
        : '';
    const ofCluster = adviseOnMember(context, first, wait);
    return {
      text: describe(first),
      evidence: [...describeCopies(context, first, wait), ...others.map(describe)],
      remedy:
        ofCluster ??
        (shown
          ? adviseOnData(first, shown, node, restore, hint)
          : (adviseOnResources(context, first) ??
            advise(
              nameOwner(first),
              readDataWait(first.status),
              nameInactiveNode(context, first),
              restore,
              hint,
            ))),
      explains: [`service ${serviceId}`],
    };
  },
  volume_unnamed: (f: { name: string }) => ({
    text: `${f.name} has a volume whose name was empty in its compose file, and loses that data whenever its task is replaced`,
    remedy:
      "before any update, run 'shoal stack deploy STACK' with the unchanged file, which prints the command that saves the data",
  }),
  volume_left: (f: {
    name: string;
    slot: number;
    where: string;
    node: string;
    volume: string;
  }) => ({
    text: `${f.name} was pinned where it ran, and ${f.where}`,
    remedy: `${adviseOnReturn(f.name, f.slot, f.node)}; if it is obsolete, run 'shoal volume rm --node ${f.node} ${f.volume}'`,
  }),
  'volume_waiting/writer': (f: { serviceId: string; text: string; node: string }) => ({
    text: f.text,
    remedy: `start or reconnect that node; once you know that it is off, 'shoal node update --availability drain ${f.node}' moves the replica`,
    explains: [`service ${f.serviceId}`],
  }),
});

export const waitsForData = (task: TaskObject) =>
  isWanted(task) && readDataWait(task.status) !== undefined;

/** The problem stands beside that of the node, because it has a remedy of its own. */
export const waitingReplicas = serviceRule(({ id, tasks }, context) => {
  const waiting = tasks.filter(waitsForData).sort((a, b) => a.slot - b.slot);
  const [first] = waiting;
  const serves = (task: TaskObject) => task.status.state === 'running' && !task.status.error;
  const severity = tasks.some(serves) ? 'warning' : 'failure';
  if (first === undefined) return findWaitingWriter(id, tasks, context, severity);
  // A task on a node that is down still has the time of its last report.
  const node = context.nodeById.get(first.nodeId ?? '');
  const wait = node?.state === 'down' ? undefined : first.status.data?.wait;
  const away = wait === undefined ? node : undefined;
  const sinceMs = away === undefined ? first.status.atMs : away.unreachableSinceMs;
  const others = waiting.slice(1);
  const hasBackup = (context.backups?.items ?? []).some(
    ({ item, success }) => success && item === slotName(first),
  );
  return {
    ...createProblem('volume_waiting', {
      serviceId: id,
      context,
      first,
      others,
      wait,
      node: node?.name,
      hasBackup,
    }),
    severity,
    since: exactly(context, sinceMs),
    durationMsMin: away === undefined ? DURATION_MS_MIN : 0,
  };
});

/** A single writer on shared storage has no pin, but waits for its node too. */
function findWaitingWriter(
  serviceId: string,
  tasks: readonly TaskObject[],
  context: RuleContext,
  severity: 'warning' | 'failure',
) {
  const task = tasks.find((one) => isWanted(one) && hasCause(one.status, 'writerNodeDown'));
  const node = context.nodeById.get(task?.nodeId ?? '');
  if (task === undefined || node === undefined) return undefined;
  const text = `${slotName(task)} waits for node ${node.name}, which is down and may still write to its data`;
  return {
    ...createProblem('volume_waiting/writer', { serviceId, text, node: shellName(node) }),
    severity,
    since: exactly(context, node.unreachableSinceMs),
  };
}

const LOSSES: readonly (DataWaitCode | DataWait['reason'] | undefined)[] = [
  ...(['dataNodeDown', 'dataNodeRemoved', 'dataNodeLeft'] as const),
  ...(['missing', 'emptied', 'foreign', 'older', 'damaged'] as const),
];

/** The other members have the writes since the last backup, so a restore would discard them. */
function adviseOnMember(context: RuleContext, task: TaskObject, wait: DataWait | undefined) {
  const cause = wait?.reason ?? readDataWait(task.status);
  const cluster = findCluster(context, task.serviceId);
  if (!LOSSES.includes(cause) || !hasMajority(cluster)) return undefined;
  const replace = adviseOnLostMember(slotName(task));
  return cause === 'dataNodeDown'
    ? `start or reconnect that node; if it is permanently lost, ${replace}`
    : replace;
}

const COPIES_SHOWN_MAX = 8;

function describeCopies(
  { volumes, isPublic, atMs }: RuleContext,
  task: TaskObject,
  wait?: DataWait,
) {
  if (
    volumes === undefined ||
    isPublic ||
    wait?.reason === 'writer' ||
    wait?.reason === 'unmounted'
  )
    return [];
  const mounted = listData(toMounting(task), task.slot).filter(isVolumeName);
  const replaced = wait?.reason === 'swapped' ? (wait.other ?? []) : [];
  // A wait names only the first volume that is wrong, and `volume pin` chooses all of them.
  const names = [...new Set([wait?.volume ?? [], mounted, replaced].flat())];
  const copies = listCopies(volumes, names);
  const lost = wait ? names.filter((name) => copies.every(({ volume }) => volume !== name)) : [];
  const lines = copies.map(({ volume, node, state, usedAtMs }) => {
    const what = {
      empty: 'is empty',
      superseded: 'is an old copy',
      present: 'has data',
      unknown: 'is unknown',
    };
    const age =
      usedAtMs === undefined ? '' : `, last used ${formatSpan(Math.max(0, atMs - usedAtMs))} ago`;
    return `${volume} on ${node} ${what[state]}${age}`;
  });
  const losses = lost.map((name) => `no node has a volume ${name}`);
  return [...losses, ...lines].slice(0, COPIES_SHOWN_MAX);
}

/**
 * @param restore The command that restores the replica, if it has a backup.
 * @param hint Ends the advice on lost data, if it may have one.
 */
function adviseOnData(
  task: TaskObject,
  { reason, volume, other, sharer }: DataWait,
  node: string,
  restore: string | undefined,
  hint: string,
) {
  const pin = (to: string) => `'shoal volume pin ${slotName(task)} ${to}'`;
  const accept = `${pin(node)} starts the replica with the data on ${node}`;
  switch (reason) {
    case 'writer':
      return `stop the other writer; if both may write, run 'shoal service update --label-add shoal.volumes.shared-with=${sharer ?? 'NAME'} ${task.serviceName}'`;
    case 'restoring':
      return "wait for the restore; if it was interrupted, repeat 'shoal backup restore SERVICE'";
    case 'unmounted':
      return `mount that disk on ${node}; if it is gone for good, ${accept}${restore ? `, and ${restore} restores its backup` : ''}`;
    case 'unknown':
      return `start the container engine of ${node}, or read its agent's log`;
    case 'swapped':
      return `mount volume ${other ?? 'NAME'} again; ${pin(node)} starts the replica on volume ${volume} instead`;
    case 'superseded':
      return `run ${pin(other ?? 'NODE')} to continue with the newer copy; ${accept}`;
    default:
      return `run ${pin('NODE')} if another node has the data, or ${restore ?? `'shoal volume import --replace ${volume} FILE'`} for a backup; ${accept}${hint}`;
  }
}

/** A task that waits for a drained or paused node is not assigned to it. */
function nameInactiveNode({ nodeById }: RuleContext, { status: { error } }: TaskObject): string {
  const reason = readReason('dataNodeDrained', error) ?? readReason('dataNodePaused', error);
  const node = reason && nodeById.values().find(({ name }) => name === reason.node);
  return node ? shellName(node) : 'NODE';
}

/** A job without the label waits for the pin of another service's replica. */
const nameOwner = (task: TaskObject) =>
  task.jobIteration !== undefined && readLabel('shoal.volumes', task.serviceLabels) === undefined
    ? 'REPLICA'
    : slotName(task);

/** Names the service that reserves most of what the replica lacks on its node. */
function adviseOnResources({ nodeById, services }: RuleContext, waiting: TaskObject) {
  const { error } = waiting.status;
  if (!hasCause(waiting.status, 'obstacle:resources')) return undefined;
  const node = readReason('dataNodeUnfit', error)?.node;
  const kind = waiting.spec.resources?.reservations?.memoryBytes ? 'memoryBytes' : 'nanoCpus';
  const reserved = ({ spec }: TaskObject) => spec.resources?.reservations?.[kind] ?? 0;
  const [largest] = services
    .flatMap(({ id, tasks }) => (id === waiting.serviceId ? [] : tasks))
    .filter((task) => reserved(task) > 0 && !isTerminal(task.status.state))
    .filter(({ nodeId = '' }) => nodeById.get(nodeId)?.name === node)
    .sort((a, b) => reserved(b) - reserved(a));
  if (largest === undefined) return undefined;
  const name = largest.serviceName;
  return `${name} has the largest reservation on that node: move it, or run 'shoal service update --reserve-cpu 0 --reserve-memory 0 ${name}'; 'shoal volume move ${nameOwner(waiting)} NODE' takes the data to another node`;
}

function advise(
  replica: string,
  wait: DataWaitCode | undefined,
  node: string,
  restore: string | undefined,
  hint: string,
): string {
  const move = `'shoal volume move ${replica} NODE' takes the data to another node`;
  const release = `'shoal volume release ${replica}' starts the replica elsewhere without its data`;
  const pin = `'shoal volume pin ${replica} NODE'`;
  if (wait === 'dataNodeDrained' || wait === 'dataNodePaused')
    return `run 'shoal node update --availability active ${node}'; ${move}`;
  if (wait === 'dataNodeUnfit') return `correct the service or the node; ${move}`;
  if (wait === 'dataUnplaced')
    return "run 'shoal service ps SERVICE' to see why that service has no node";
  if (wait === 'dataSpread')
    return `bring the volumes to one node with 'shoal volume move ${replica} NODE', or choose one with ${pin}`;
  const isGone = wait === 'dataNodeRemoved' || wait === 'dataNodeLeft';
  if (restore !== undefined)
    return isGone
      ? `run ${pin} if a node has the data, or ${restore} for its latest backup`
      : `start or reconnect that node; if it is permanently lost, ${restore} restores the latest backup on another node`;
  if (isGone)
    return `if a node has the data, or gets it from 'shoal volume import --node NODE VOLUME FILE', run ${pin}; ${release}${hint}`;
  return `start or reconnect that node; if it is permanently lost, 'shoal volume import --node NODE VOLUME FILE' of a backup and ${pin} bring the data back, and ${release}${hint}`;
}

/** Finds a stack's named volume that is stored without its name. A deliberately anonymous one lacks the stack's label. */
const hasUnnamedVolume = ({ spec, status }: TaskObject) =>
  status.state === 'running' &&
  spec.container.mounts?.some(({ source, volume }) => !source && volume?.labels?.[NAMESPACE_LABEL]);

export const unnamedVolumes = serviceRule(({ name, tasks }) =>
  tasks.some(hasUnnamedVolume) ? createProblem('volume_unnamed', { name }) : undefined,
);

export const leftVolumes = serviceRule(
  ({ name, tasks, isAdopted }, { isPublic, nodeById, volumes }) => {
    if (!isAdopted) return undefined;
    const left = findLeftData(tasks, volumes).filter(({ nodeId }) => nodeById.has(nodeId));
    const [first] = left;
    const node = nodeById.get(first?.nodeId ?? '');
    if (first === undefined || node === undefined) return undefined;
    const shown = isPublic ? [{ ...first, volume: 'VOLUME' }] : left;
    return createProblem('volume_left', {
      name,
      slot: first.slot,
      where: describeLeftData(shown, (id) => nodeById.get(id)?.name ?? id),
      node: shellName(node),
      volume: isPublic ? 'VOLUME' : first.volume,
    });
  },
);
