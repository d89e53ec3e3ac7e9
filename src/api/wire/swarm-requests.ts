import * as z from 'zod';
import { lowerKeywords } from '../../model/labels.ts';
import type { ClusterSpec, ExternalCa, NodeSpec } from '../../model/swarm-model.ts';
import { DEFAULT_CLUSTER_SPEC, DEFAULT_SUBNET_SIZE } from '../../model/swarm-model.ts';
import type { Rotation } from '../../model/swarm-requests.ts';
import { badRequest } from './errors.ts';
import {
  flag,
  isCidr,
  labels,
  listOf,
  optionalCount,
  optionalObject,
  read,
  text,
} from './fields.ts';
import type { InitRequest, JoinRequest } from './records.ts';
import { durationMsOf } from './time.ts';

const DEFAULT_LISTEN_ADDRESS = '0.0.0.0:2377';
const DEFAULT_DATA_PATH_PORT = 4789;
const DATA_PATH_PORT_MIN = 1024;
const DATA_PATH_PORT_MAX = 49_151;
const EXTERNAL_CAS_MAX = 64;

const availability = text.pipe(
  z
    .enum(['', 'active', 'pause', 'drain'], {
      error: (issue) => `invalid Availability: "${String(issue.input)}"`,
    })
    .transform((value) => (value === '' ? 'active' : value)),
);
const role = z.enum(['worker', 'manager'], {
  error: (issue) => `invalid Role: "${String(issue.input ?? '')}"`,
});

const externalCa = z.object({ Protocol: text, URL: text, Options: labels, CACert: text }).transform(
  (ca): ExternalCa => ({
    protocol: ca.Protocol === '' ? 'cfssl' : ca.Protocol,
    url: ca.URL,
    options: ca.Options,
    caCertPem: ca.CACert,
  }),
);

const clusterSpec = z.object({
  Name: text,
  Labels: labels.transform(lowerKeywords),
  Orchestration: optionalObject({ TaskHistoryRetentionLimit: optionalCount }),
  Raft: optionalObject({
    SnapshotInterval: optionalCount,
    KeepOldSnapshots: optionalCount,
    LogEntriesForSlowFollowers: optionalCount,
    ElectionTick: optionalCount,
    HeartbeatTick: optionalCount,
  }),
  Dispatcher: optionalObject({ HeartbeatPeriod: optionalCount }),
  CAConfig: optionalObject({
    NodeCertExpiry: optionalCount,
    ForceRotate: optionalCount,
    ExternalCAs: listOf(externalCa, EXTERNAL_CAS_MAX),
    SigningCACert: text,
    SigningCAKey: text,
  }),
  EncryptionConfig: optionalObject({ AutoLockManagers: flag }),
});

/** Keeps the value in `base` for absent fields and for most that are zero, as Docker does. */
function clusterSpecOf(body: z.output<typeof clusterSpec>, base: ClusterSpec): ClusterSpec {
  const { Raft: raft, Orchestration: orchestration, CAConfig: ca, Dispatcher: dispatcher } = body;
  const period = dispatcher?.HeartbeatPeriod;
  if (period && durationMsOf(period) === 0)
    throw badRequest(
      `the heartbeat period of ${period}ns is too short: use at least 1ms, such as 5s`,
    );
  const expiry = ca?.NodeCertExpiry;
  return {
    name: body.Name === '' ? base.name : body.Name,
    labels: body.Labels,
    taskHistoryRetentionLimit:
      orchestration?.TaskHistoryRetentionLimit ?? base.taskHistoryRetentionLimit,
    raft: {
      snapshotInterval: raft?.SnapshotInterval || base.raft.snapshotInterval,
      keepOldSnapshots: raft?.KeepOldSnapshots ?? base.raft.keepOldSnapshots,
      logEntriesForSlowFollowers:
        raft?.LogEntriesForSlowFollowers ?? base.raft.logEntriesForSlowFollowers,
      electionTick: raft?.ElectionTick || base.raft.electionTick,
      heartbeatTick: raft?.HeartbeatTick || base.raft.heartbeatTick,
    },
    dispatcherHeartbeatMs: period ? durationMsOf(period) : base.dispatcherHeartbeatMs,
    nodeCertExpiryMs: expiry ? durationMsOf(expiry) : base.nodeCertExpiryMs,
    ca: {
      forceRotate: ca?.ForceRotate ?? base.ca?.forceRotate ?? 0,
      externalCas: ca?.ExternalCAs ?? base.ca?.externalCas ?? [],
    },
    autolock: body.EncryptionConfig?.AutoLockManagers ?? base.autolock,
  };
}

const entryBody = z.object({ ListenAddr: text, AdvertiseAddr: text, DataPathAddr: text });

const entryOf = (entry: z.output<typeof initBody | typeof joinBody>) => ({
  listenAddress: entry.ListenAddr || DEFAULT_LISTEN_ADDRESS,
  advertiseAddress: entry.AdvertiseAddr,
  dataPathAddress: entry.DataPathAddr,
  availability: entry.Availability,
});

const initBody = entryBody.extend({
  DataPathPort: optionalCount.refine(
    (port) => !port || (port >= DATA_PATH_PORT_MIN && port <= DATA_PATH_PORT_MAX),
    `expected a port from ${DATA_PATH_PORT_MIN} to ${DATA_PATH_PORT_MAX}`,
  ),
  DefaultAddrPool: listOf(
    z.string().refine(isCidr, 'expected an address block in CIDR notation'),
    64,
  ),
  SubnetSize: optionalCount.refine((size) => (size ?? 0) <= 128, 'expected a prefix length'),
  ForceNewCluster: flag,
  AutoLockManagers: flag,
  Availability: availability,
  Spec: clusterSpec.nullish(),
});

export function readInit(body: unknown): InitRequest {
  const init = read(initBody, body);
  const spec =
    init.Spec == null ? DEFAULT_CLUSTER_SPEC : clusterSpecOf(init.Spec, DEFAULT_CLUSTER_SPEC);
  return {
    ...entryOf(init),
    dataPathPort: init.DataPathPort || DEFAULT_DATA_PATH_PORT,
    defaultAddressPool: init.DefaultAddrPool,
    subnetSize: init.SubnetSize || DEFAULT_SUBNET_SIZE,
    forceNewCluster: init.ForceNewCluster,
    autolock: init.AutoLockManagers || spec.autolock,
    spec: { ...spec, autolock: init.AutoLockManagers || spec.autolock },
    ...(init.ForceNewCluster && { given: readGiven(init) }),
  };
}

/** Both CLIs always send the default listen address and subnet size, and `false` for an absent `--autolock`. */
function readGiven(init: z.output<typeof initBody>): NonNullable<InitRequest['given']> {
  return {
    listenAddress: (init.ListenAddr !== DEFAULT_LISTEN_ADDRESS && init.ListenAddr) || undefined,
    dataPathPort: init.DataPathPort || undefined,
    subnetSize: (init.SubnetSize !== DEFAULT_SUBNET_SIZE && init.SubnetSize) || undefined,
    mergeSpec(stored) {
      const spec = init.Spec == null ? stored : clusterSpecOf(init.Spec, stored);
      const autolock = init.AutoLockManagers || spec.autolock || stored.autolock;
      return { ...spec, labels: { ...stored.labels, ...spec.labels }, autolock };
    },
  };
}

const joinBody = entryBody.extend({
  RemoteAddrs: listOf(z.string(), 64),
  JoinToken: text,
  Availability: availability,
});

export function readJoin(body: unknown): JoinRequest {
  const join = read(joinBody, body);
  if (join.RemoteAddrs.length === 0) {
    throw badRequest('at least 1 RemoteAddr is required to join');
  }
  return { ...entryOf(join), remoteAddresses: join.RemoteAddrs, joinToken: join.JoinToken };
}

/**
 * `docker swarm ca --rotate` increments `ForceRotate` or sends a new root CA. The CA's key is returned apart
 * from the spec, which every client can read.
 */
export function readClusterSpec(
  body: unknown,
  base: ClusterSpec,
): { readonly spec: ClusterSpec; readonly root: Pick<Rotation, 'rootCa' | 'givenRoot'> } {
  const wire = read(clusterSpec, body);
  const spec = clusterSpecOf(wire, base);
  const { SigningCACert: certPem = '', SigningCAKey: keyPem = '' } = wire.CAConfig ?? {};
  if (certPem === '' && keyPem !== '')
    throw badRequest('if a signing CA key is provided, the signing CA cert must also be provided');
  const isRaised = (spec.ca?.forceRotate ?? 0) !== (base.ca?.forceRotate ?? 0);
  if (certPem === '') return { spec, root: { rootCa: isRaised } };
  const givenRoot = { certPem, ...(keyPem !== '' && { keyPem }) };
  return { spec, root: { rootCa: true, givenRoot } };
}

const nodeSpecBody = z.object({
  Name: text,
  Labels: labels.transform(lowerKeywords),
  Role: role,
  Availability: availability,
});

export function readNodeSpec(body: unknown): NodeSpec {
  const { Name, Labels, Role, Availability } = read(nodeSpecBody, body);
  return { name: Name, labels: Labels, role: Role, availability: Availability };
}

const UNLOCK_KEY = /^SWMKEY-1-[A-Za-z0-9+/]{1,256}$/;

export function readUnlock(body: unknown): string {
  const { UnlockKey: key } = read(z.object({ UnlockKey: text }), body);
  if (!UNLOCK_KEY.test(key)) throw badRequest('invalid key string');
  return key;
}
