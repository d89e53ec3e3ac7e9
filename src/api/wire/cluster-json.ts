import type { ClusterObject, ClusterSpec } from '../../model/swarm-model.ts';
import { DEFAULT_CLUSTER_CA } from '../../model/swarm-model.ts';
import { formatDockerWarning } from '../../model/warnings.ts';
import { list, metaJson, number } from './go-json.ts';
import type { LocalSwarm } from './records.ts';
import { nanosecondsOf } from './time.ts';

/** The cluster in `GET /info`: without join tokens. */
export function clusterInfoJson(cluster: ClusterObject) {
  const { spec } = cluster;
  return {
    ...metaJson(cluster),
    Spec: {
      Name: spec.name,
      Labels: spec.labels,
      Orchestration: { TaskHistoryRetentionLimit: spec.taskHistoryRetentionLimit },
      Raft: {
        SnapshotInterval: spec.raft.snapshotInterval,
        KeepOldSnapshots: spec.raft.keepOldSnapshots,
        LogEntriesForSlowFollowers: spec.raft.logEntriesForSlowFollowers,
        ElectionTick: spec.raft.electionTick,
        HeartbeatTick: spec.raft.heartbeatTick,
      },
      Dispatcher: { HeartbeatPeriod: nanosecondsOf(spec.dispatcherHeartbeatMs) },
      CAConfig: caJson(spec),
      TaskDefaults: {},
      EncryptionConfig: { AutoLockManagers: spec.autolock },
    },
    TLSInfo: {
      TrustRoot: cluster.rootCaPem,
      CertIssuerSubject: cluster.certIssuerSubject,
      CertIssuerPublicKey: cluster.certIssuerPublicKey,
    },
    RootRotationInProgress: cluster.rootRotationInProgress,
    DefaultAddrPool: list(cluster.defaultAddressPool) ?? null,
    SubnetSize: cluster.subnetSize,
    DataPathPort: cluster.dataPathPort,
  };
}

function caJson({ nodeCertExpiryMs, ca }: ClusterSpec) {
  const { forceRotate, externalCas } = ca ?? DEFAULT_CLUSTER_CA;
  return {
    NodeCertExpiry: nanosecondsOf(nodeCertExpiryMs),
    ExternalCAs: list(externalCas)?.map(({ protocol, url, options, caCertPem }) => ({
      Protocol: protocol,
      URL: url,
      Options: options,
      CACert: caCertPem,
    })),
    ForceRotate: number(forceRotate),
  };
}

/** `GET /swarm` */
export function clusterJson(cluster: ClusterObject) {
  return {
    ...clusterInfoJson(cluster),
    JoinTokens: { Worker: cluster.joinTokens.worker, Manager: cluster.joinTokens.manager },
  };
}

const TWO_MANAGERS_WARNING = formatDockerWarning(
  `Running Swarm in a two-manager configuration. This configuration provides
         no fault tolerance, and poses a high risk to lose control over the cluster.
         Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure the
         Swarm for fault-tolerance.`,
  'status_report',
);

export function swarmWarnings(local: LocalSwarm): readonly string[] {
  return local.controlAvailable && local.managers === 2 ? [TWO_MANAGERS_WARNING] : [];
}

/** The `Swarm` section of `GET /info`. */
export function localSwarmJson(local: LocalSwarm) {
  const managers = local.remoteManagers.map(({ nodeId, address }) => ({
    NodeID: nodeId,
    Addr: address,
  }));
  return {
    NodeID: local.nodeId,
    NodeAddr: local.nodeAddress,
    LocalNodeState: local.state,
    ControlAvailable: local.controlAvailable,
    Error: local.error,
    RemoteManagers: list(managers) ?? null,
    Nodes: local.nodes,
    Managers: local.managers,
    Cluster: local.cluster && clusterInfoJson(local.cluster),
    Warnings: list(swarmWarnings(local)),
  };
}

/** The `Swarm` header of `GET /_ping`. */
export function swarmHeaderOf(local: LocalSwarm): string {
  if (local.state !== 'active') return local.state;
  return local.controlAvailable ? 'active/manager' : 'active/worker';
}
