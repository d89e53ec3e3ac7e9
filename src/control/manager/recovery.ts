import { createHash, randomBytes } from 'node:crypto';
import * as z from 'zod';
import { formatHostPort } from '../../base/host-port.ts';
import { newId } from '../../base/io/ids.ts';
import { parseJson } from '../../base/json.ts';
import type { Logger } from '../../base/logger.ts';
import { MigratingStore } from '../../migrate/store.ts';
import { convertSnapshot } from '../../migrate/store-snapshot.ts';
import { ENCRYPTED_SNAPSHOT, ROTATION_ADVICE } from '../../model/snapshot-file.ts';
import { invalidRequest, SwarmError } from '../../model/swarm-error.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import { savedEra } from '../dispatch/index.ts';
import { type NodeIdentity, parseCaState, publicTrust } from '../identity/index.ts';
import { forceMembership, type KeyStore, type Membership, readSnapshot } from '../raft/index.ts';
import {
  clusterOf,
  editSnapshot,
  inspectSnapshot,
  ONLY_ROW,
  type StoreMachine,
  secretsOf,
} from '../store/index.ts';
import { formatMemberContext } from '../wire/member-context.ts';
import type { NodeRegistration } from '../wire/model.ts';
import { keepAttachments } from './keep-attachments.ts';
import { keepRevocations } from './keep-revocations.ts';
import type { Manager } from './manager.ts';
import { issueOwnIdentity, nodeCreation } from './manager-ca.ts';
import {
  type MemberFile,
  newRaftId,
  openStorage,
  readMember,
  writeMember,
} from './manager-disk.ts';
import type { ManagerGroup, ManagerOptions } from './manager-group.ts';

/** Longest first line of a snapshot file. */
const HEAD_BYTES_MAX = 4_096;
const DEMOTE_ATTEMPTS_MAX = 5;

const headSchema = z.object({
  format: z.literal('shoal-snapshot'),
  schema: z.literal(1),
  clusterId: z.string(),
  /** Version of the store. */
  version: z.int().min(0),
  /** See `AssignmentsSource.era`. */
  era: z.int().min(0),
  index: z.int().min(0),
  term: z.int().min(0),
  createdAtMs: z.number(),
  sizeBytes: z.int().min(0),
  sha256: z.string().length(64),
});

/** First line of a snapshot file, as JSON. The encoded state follows. */
export type SnapshotHead = z.infer<typeof headSchema>;

/** The complete state as one file. Contains all secrets of the swarm, unencrypted. */
export function saveSnapshotFile(manager: Manager): Uint8Array {
  const { replica, member } = manager.group;
  const { appliedIndex: index, term } = replica.status;
  return encodeSnapshotFile(replica.store, { era: member.era, index, term });
}

/**
 * The same from the files of a manager that cannot start, for lack of its identity or `member.json`. As in
 * `forceNewGroup`, all entries of the log count as committed.
 *
 * @throws RaftStorageError, RaftError, ControlError, SwarmError if the store itself cannot be read.
 */
export async function salvageSnapshotFile(
  dataDir: string,
  vault: KeyStore,
  log: Logger,
): Promise<Uint8Array> {
  const storage = await openStorage(dataDir, vault, log);
  try {
    const { snapshot, entries, hardState } = storage.restart;
    const machine = new MigratingStore({ onFatal: () => {} });
    const { meta, data } = await readSnapshot(storage, snapshot);
    machine.restore(data);
    for (const entry of entries)
      if (entry.kind === 'command' && entry.index > meta.index) machine.apply(entry);
    const index = Math.max(meta.index, entries.at(-1)?.index ?? 0);
    return encodeSnapshotFile(machine, {
      era: await storedEra(dataDir),
      index,
      term: hardState.term,
    });
  } finally {
    await storage.close();
  }
}

/** The latest era that this node's files know; damaged ones know none. */
export async function storedEra(dataDir: string): Promise<number> {
  const member = await readMember(dataDir).catch(() => undefined);
  return Math.max(member?.era ?? 0, await savedEra(dataDir));
}

/** The time orders recoveries that know nothing of each other, such as two restores of one snapshot. */
const nextEra = (...known: number[]) => Math.max(Date.now(), Math.max(...known) + 1);

function encodeSnapshotFile(
  store: Pick<StoreMachine, 'state' | 'capture'>,
  position: Pick<SnapshotHead, 'era' | 'index' | 'term'>,
): Uint8Array {
  const data = Buffer.concat([...store.capture()]);
  const head: SnapshotHead = {
    format: 'shoal-snapshot',
    schema: 1,
    clusterId: store.state.row('cluster', ONLY_ROW)?.id ?? '',
    version: store.state.version,
    ...position,
    createdAtMs: Date.now(),
    sizeBytes: data.length,
    sha256: createHash('sha256').update(data).digest('hex'),
  };
  return Buffer.concat([Buffer.from(`${JSON.stringify(head)}\n`), data]);
}

export interface SnapshotFile {
  readonly head: SnapshotHead;
  /** In today's schema, whichever release has written the file. */
  readonly data: Uint8Array;
}

/** @throws SwarmError `SWARM_INVALID` if the file is no snapshot, incomplete or damaged. */
export function parseSnapshotFile(bytes: Uint8Array): SnapshotFile {
  const end = bytes.subarray(0, HEAD_BYTES_MAX).indexOf(0x0a);
  const line = Buffer.from(bytes.subarray(0, Math.max(0, end))).toString();
  if (line.startsWith(ENCRYPTED_SNAPSHOT))
    throw invalidRequest(
      "the snapshot is encrypted: give the backup's password with --password-file",
    );
  const head = headSchema.safeParse(parseJson(line)).data;
  if (head === undefined)
    throw invalidRequest('not a snapshot file: create one with shoal snapshot save');
  const data = bytes.subarray(end + 1);
  if (data.length !== head.sizeBytes)
    throw invalidRequest(
      `the snapshot is incomplete: ${data.length} of ${head.sizeBytes} bytes; copy it again, or use another snapshot`,
    );
  if (createHash('sha256').update(data).digest('hex') !== head.sha256)
    throw invalidRequest(
      'the snapshot is damaged: checksum mismatch; copy it again, or use another snapshot',
    );
  return { head, data: convertSnapshot(data) };
}

/**
 * Returns the snapshot file to restore, without the access that `manager` knows to have ended, and notes for the operator.
 *
 * @param manager The manager that runs on this node, if any.
 */
export function prepareRestore(
  bytes: Uint8Array,
  manager: Manager | undefined,
): { readonly bytes: Uint8Array; readonly notes: readonly string[] } {
  const { head, data } = parseSnapshotFile(bytes);
  const unchanged = { bytes, notes: [ROTATION_ADVICE] };
  if (manager?.cluster().id !== head.clusterId) return unchanged;
  const { group } = manager;
  const { state } = group.replica;
  const { era, index, term } = head;
  const isAhead = group.member.era === era && state.version >= head.version;
  if (group.member.era === era && !isAhead) return unchanged;
  const current = {
    nodeId: group.nodeId,
    state,
    history: manager.wholeHistory(),
    isAhead,
    atMs: group.nowMs(),
  };
  const edited = editSnapshot(data, (draft) => {
    if (isAhead) keepAttachments(draft, state);
    return keepRevocations(draft, current);
  });
  return {
    bytes: encodeSnapshotFile(edited, { era, index, term }),
    notes: [...edited.result, ...(isAhead && !manager.isCutOff ? [] : [ROTATION_ADVICE])],
  };
}

/** Returns the swarm's settings in a snapshot, and its unlock key. */
export function readSnapshotSettings({ data }: SnapshotFile) {
  const { state } = inspectSnapshot(data);
  return { cluster: clusterOf(state), unlockKey: secretsOf(state).unlockKey };
}

/** Summary of a snapshot file without secrets, for display. */
export function describeSnapshot({ head, data }: SnapshotFile) {
  const { state, rows } = inspectSnapshot(data);
  return {
    ...head,
    createdAt: new Date(head.createdAtMs).toISOString(),
    cluster: state.row('cluster', ONLY_ROW)?.spec.name,
    objects: rows,
    nodes: [...state.rows('node')].map(({ id, spec, description, manager }) => ({
      id,
      hostname: description.hostname,
      role: spec.role,
      ...(manager && { manager: manager.address }),
    })),
    networks: [...state.rows('network')].map(({ id, spec, vni }) => ({ id, name: spec.name, vni })),
    secrets: [...state.rows('secret')].map(({ spec }) => spec.name),
    configs: [...state.rows('config')].map(({ spec }) => spec.name),
  };
}

export interface RecoveryOptions extends Pick<ManagerOptions, 'dataDir' | 'log' | 'advertise'> {
  readonly vault: KeyStore;
  readonly nodeId: NodeId;
}

const membersOf = (raftId: number, { nodeId, advertise }: RecoveryOptions): Membership => [
  {
    id: raftId as Membership[number]['id'],
    voter: true,
    context: formatMemberContext({ nodeId, address: formatHostPort(advertise) }),
  },
];

/** Writes a raft group with this node as its only member. */
export async function seedGroup(place: RecoveryOptions, raftId: number): Promise<void> {
  const storage = await openStorage(place.dataDir, place.vault, place.log);
  await forceMembership(storage, membersOf(raftId, place)).finally(() => storage.close());
}

/**
 * Makes this node the only member of its raft group, keeping its state. Entries that only the lost
 * managers had are lost. The manager must be stopped; after the next start it is the leader.
 */
export async function forceNewGroup(place: RecoveryOptions): Promise<MemberFile> {
  const member: MemberFile = {
    schema: 1,
    raftId: newRaftId(),
    era: nextEra(await storedEra(place.dataDir)),
  };
  await seedGroup(place, member.raftId);
  await writeMember(place.dataDir, member);
  return member;
}

/** Makes this node the only manager, with the state of a snapshot file. The state folder must not exist. */
export async function restoreGroup(
  place: RecoveryOptions,
  { head, data }: SnapshotFile,
  era: number,
): Promise<MemberFile> {
  const member: MemberFile = { schema: 1, raftId: newRaftId(), era: nextEra(era, head.era) };
  await writeMember(place.dataDir, member);
  const storage = await openStorage(place.dataDir, place.vault, place.log);
  const meta = { index: 1, term: 1, members: membersOf(member.raftId, place) };
  try {
    const writer = await storage.receiveSnapshot(meta, data.length);
    if (writer.offsetBytes < data.length) await writer.write(data.subarray(writer.offsetBytes));
    await writer.finish();
    await new Promise<void>((resolve, reject) => {
      const hardState = { term: 1, vote: 0, commitIndex: 1 } as const;
      storage.write({ entries: [], reset: meta, hardState }, (failure) => {
        if (failure === undefined) resolve();
        else reject(failure.kind === 'failed' ? failure.error : invalidRequest('disk full'));
      });
    });
  } finally {
    await storage.close();
  }
  return member;
}

/**
 * Completes a recovery on the only remaining manager: the former managers are no longer in the raft
 * group, so they become workers until they are promoted again.
 */
export async function settleRecovered(
  group: ManagerGroup,
  own: { readonly raftId: number; readonly address: string },
  registration: NodeRegistration,
): Promise<void> {
  const { replica, nodeId: self } = group;
  if (replica.state.row('node', self) === undefined) {
    const { peerId } = group.identity;
    const node = { id: self, role: 'manager', state: 'unknown', peerId, manager: own } as const;
    const trust = await publicTrust(group.ca);
    await group.propose(nodeCreation(node, registration, registration.address, trust));
  } else await group.propose({ kind: 'node_role', nodeId: self, role: 'manager', manager: own });
  for (const { id } of [...replica.state.rows('node')]) if (id !== self) await demote(group, id);
}

/** Retries if the leader's tasks have changed the row meanwhile, as they do for each former manager. */
async function demote(group: ManagerGroup, nodeId: NodeId): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const node = group.replica.state.row('node', nodeId);
    if (node?.spec.role !== 'manager') return;
    const spec = { ...node.spec, role: 'worker' } as const;
    try {
      await group.propose({ kind: 'node_update', nodeId, version: node.version, spec });
    } catch (error) {
      const isRace = error instanceof SwarmError && error.code === 'SWARM_OUT_OF_SEQUENCE';
      if (!isRace || attempt === DEMOTE_ATTEMPTS_MAX) throw error;
    }
  }
}

/**
 * Issues an identity with the snapshot's CA, for a node outside the swarm.
 * @throws SwarmError `SWARM_INVALID` if the snapshot has no cluster.
 */
export async function recoverIdentity(
  { data }: SnapshotFile,
  nowMs: number,
): Promise<NodeIdentity> {
  const { state } = inspectSnapshot(data);
  const cluster = state.row('cluster', ONLY_ROW);
  const ca = parseCaState(state.row('secrets', ONLY_ROW)?.ca);
  if (cluster === undefined || ca === undefined)
    throw invalidRequest('the snapshot contains no swarm state: use another snapshot');
  return issueOwnIdentity(ca, randomBytes(32), {
    nodeId: newId<NodeId>(),
    clusterId: cluster.id,
    atMs: nowMs,
    lifeMs: cluster.spec.nodeCertExpiryMs,
  });
}
