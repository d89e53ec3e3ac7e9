/** What features and tools see of the node that they run on. */

import type { AttachRequest, LocalAttachment, LocalSwarm } from '../../api/index.ts';
import type { Assignments, Manager, ManagerSession, NodeIdentity } from '../../control/index.ts';
import type { DataClient } from '../../data-process/client.ts';
import type { NameTotals } from '../../data-process/name-servers.ts';
import type { Gossip } from '../../gossip/index.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { OwnLinks } from '../host/own-links.ts';
import type { Attachments } from '../network/attachments.ts';
import type { NodeDataplane } from '../network/dataplane.ts';
import type { HostClient } from '../network/host-client.ts';
import type { NodeIngress } from '../network/ingress.ts';
import type { NodeAcknowledgements } from '../peers/acknowledgements.ts';
import type { PeerClient } from '../peers/peer-client.ts';
import type { EvidenceExchange } from '../readiness/evidence-exchange.ts';
import type { EgressTasks } from '../tasks/egress-tasks.ts';
import type { NodeTasks } from '../tasks/node-tasks.ts';
import type { NodeChecks } from '../tasks/task-checks.ts';
import type { GrantedRecords } from '../trust/granted-records.ts';
import type { RejectedClaims } from '../trust/rejected-claims.ts';
import type { NodeUplinks } from '../uplinks/node-uplinks.ts';
import type { EncryptionReport } from './encryption-report.ts';
import type { Endpoints } from './endpoints.ts';
import type { FloodWarnings } from './flood-warnings.ts';
import type { LocalRoutes } from './local-routes.ts';
import type { Underlay } from './networks.ts';
import type { NodePaths } from './node-paths.ts';
import type { RecordStats } from './table-publisher.ts';
import type { TemporaryObjects } from './temporary-objects.ts';
import type { Timeline } from './timeline.ts';

/** The parts of a node that is in a swarm. A function that needs only a few of them takes a `SwarmView`. */
export interface SwarmParts {
  readonly assignments: Assignments;
  /** The identity with the newest certificate. */
  readonly identity: NodeIdentity;
  /** The manager on this node, if any. */
  readonly manager: Manager | undefined;
  readonly session: ManagerSession;
  readonly gossip: Gossip;
  /** Requests to other nodes. */
  readonly peers: PeerClient;
  readonly data: DataClient;
  readonly dataplane: NodeDataplane;
  readonly underlay: Underlay;
  readonly paths: NodePaths;
  readonly attachments: Pick<Attachments, 'list' | 'detach' | 'addAssigned' | 'removeAssigned'>;
  readonly endpoints: Endpoints;
  readonly ingress: NodeIngress;
  readonly host: HostClient;
  /** `undefined` until attachments are restored. */
  readonly tasks: NodeTasks | undefined;
  readonly egressTasks: Pick<EgressTasks, 'namespaces'>;
  readonly floods: Pick<FloodWarnings, 'problems'>;
  readonly encryption: Pick<EncryptionReport, 'obstacles'>;
  readonly claims: RejectedClaims;
  /** Read endpoint records here: those in `gossip` include the ones that the managers have not granted. */
  readonly granted: Pick<GrantedRecords, 'records' | 'isEnforced'>;
  readonly routes: LocalRoutes;
  /** Absent unless the agent option `uplinks` is set. */
  readonly uplinks?: Pick<NodeUplinks, 'report' | 'isRemote' | 'checkTcp'> | undefined;
  readonly ownLinks: Pick<OwnLinks, 'list'>;
  readonly acknowledgements: Pick<NodeAcknowledgements, 'stats'>;
  readonly checks: Pick<NodeChecks, 'stats'>;
  readonly evidence: EvidenceExchange;
  readonly timeline: Timeline;
  readonly features: readonly FeatureReports[];
  /** Resolves when names resolve in the namespace and peers can reach it. */
  attach(request: AttachRequest): Promise<LocalAttachment>;
  /** Resolves when new endpoints on these networks can resolve names and reach their peers. */
  usable(networkIds: readonly string[]): Promise<void>;
  /** Resolves when the data process has applied the rows that were set. */
  applyRows(): Promise<void>;
  /** Attachments requested through this node's API; not those of tasks and the ingress network. */
  localAttachments(): readonly LocalAttachment[];
  recordStats(): RecordStats;
  nameStats(): NameTotals;
}

/** What a feature tells the tools about its part of the swarm on this node. Health adds its hooks with `declare module`. */
export interface FeatureReports {
  /** Returns the warnings that `docker info` prints too. */
  warnings?(): readonly DetectedProblem[];
}

/** The assignments, the node's manager, and the named parts. */
export type SwarmView<Part extends keyof SwarmParts = never> = Pick<
  SwarmParts,
  'assignments' | 'manager' | Part
>;

/** This node, in a swarm or not. */
export interface OwnNode {
  readonly active: SwarmParts | undefined;
  /** The node calls these listeners each time that it has become active in a swarm. */
  readonly onActive: Set<(swarm: SwarmParts) => void>;
  /** @throws SwarmError SWARM_INACTIVE, SWARM_STARTING, SWARM_LOCKED */
  requireActive(): SwarmParts;
  /** @throws SwarmError as `requireActive`, and SWARM_NOT_MANAGER */
  readonly manager: Manager;
  /** Calls `listener` with the current manager, if any, and with each later one. */
  onManager(listener: (manager: Manager) => void): void;
  readonly temporary: Pick<TemporaryObjects, 'openRun'>;
  /** Makes a node that is in no swarm the paused, only manager of a snapshot's swarm. */
  initFromSnapshot(bytes: Uint8Array, advertiseAddress: string): Promise<string>;
  /** The part of `docker info` about the swarm. */
  describe(): LocalSwarm;
  health(): { readonly ok: boolean; readonly detail: object };
  /** Why the node's state is `error`. */
  readonly failure:
    | { readonly cause: 'damaged' | 'removed'; readonly problem: DetectedProblem }
    | undefined;
  /** Returns a problem for each manager's state in the data folder that is not in use. */
  unusedState(): DetectedProblem[];
}

/** Unlike `requireActive`, this gives one refusal for all states. @throws SwarmError SWARM_INACTIVE */
export function requireSwarm({ active }: OwnNode): SwarmParts {
  if (active !== undefined) return active;
  throw new SwarmError({ code: 'SWARM_INACTIVE' }, 'this node is not part of a swarm');
}
