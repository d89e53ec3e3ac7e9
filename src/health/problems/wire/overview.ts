/** The answers of `GET /shoal/v1/overview` and `/shoal/v1/problems`. Their texts may hold users' control characters. */

import type { FleetSite } from '../../../model/fleets/fleet.ts';
import type { ProblemCode, ProblemObjectKind, Severity } from '../../../model/problem-codes.ts';
import type { ServiceMode, UpdateState } from '../../../model/service-model.ts';
import type { NodeAvailability, NodeState } from '../../../model/swarm-model.ts';
import type { BehindReplica } from '../../../model/updates/behind.ts';
import type { UplinkStatus } from '../../../model/uplinks.ts';
import type { PortCounters, ServiceRequests } from './node-report.ts';

export interface Problem {
  readonly code: ProblemCode;
  readonly severity: Severity;
  /** A port is named `tcp/80`, a path `node1-node2`, a fault by its id, a site `site=berlin`. */
  readonly object: { readonly kind: ProblemObjectKind; readonly name: string };
  /** This sentence says what is wrong, and names the object. */
  readonly summary: string;
  /** The problem began at this Unix time. */
  readonly sinceMs: number;
  /** No record has the start, so `sinceMs` is when the problem was first seen. It may be older. */
  readonly isFirstSeen: boolean;
  /** These sentences give observations, and the effects that the problem has on other objects. */
  readonly evidence: readonly string[];
  readonly remedy: string;
  /** These nodes have the problem, or one of its effects. */
  readonly nodes: readonly string[];
  /** Problems of these codes follow from this one, and are listed only as its evidence. */
  readonly effects: readonly ProblemCode[];
  /** These objects have the effects. It is absent if there are none. */
  readonly affected?: readonly Problem['object'][];
  /** This problem is probably a symptom of that one, which comes earlier in the list and has the remedy. */
  readonly causedBy?: Pick<Problem, 'code' | 'object'>;
}

export interface ProblemList {
  /** The worst come first, and causes before other problems of their severity. */
  readonly problems: readonly Problem[];
  /** A manager answers for the whole swarm. Any other node tells only what it knows itself. */
  readonly scope: 'swarm' | 'node';
  /** The name of the node that answers. */
  readonly node: string;
  /** The facts were gathered at this Unix time. Ages are counted from it. */
  readonly atMs: number;
  /** No quorum has confirmed the states of nodes, services and tasks, which are this old. */
  readonly staleMs?: number;
  /** The swarm is so large that only this many nodes were asked for their own problems and counters. */
  readonly sampled?: number;
  /** These nodes were expected to answer and did not, so their own problems and counters are missing. */
  readonly unanswered: readonly string[];
}

export interface Overview extends ProblemList {
  /** The lists are empty unless the answering node is `active`. They are sorted by name, and ports by number. */
  readonly state: 'inactive' | 'pending' | 'active' | 'error' | 'locked';
  readonly nodes: readonly NodeOverview[];
  readonly services: readonly ServiceOverview[];
  /** The counters are sums over the nodes that answered. */
  readonly ports: readonly PortOverview[];
  /** `addresses` is absent if no service or route has a floating address. */
  readonly addresses?: readonly AddressOverview[];
  /** `routes` is absent on a worker, and if no service has a host name. */
  readonly routes?: readonly RouteOverview[];
  /** `networkRoutes` is absent if no network has a route. */
  readonly networkRoutes?: readonly NetworkRouteOverview[];
  /** `fleets` is absent on a worker, and if there is none. */
  readonly fleets?: readonly FleetOverview[];
}

export interface FleetOverview {
  readonly name: string;
  /** The release that most sites run. */
  readonly release?: number;
  /** Exceptions come first. Without a login, a site is named by its stack or its nodes, and has no detail. */
  readonly sites: readonly FleetSite[];
}

export interface NodeOverview {
  readonly id: string;
  readonly name: string;
  /** A worker does not know which manager leads. */
  readonly role: 'leader' | 'manager' | 'worker';
  /** Without a quorum this is what gossip says, because the managers' state no longer changes. */
  readonly state: NodeState;
  readonly availability: NodeAvailability;
  readonly address: string;
  readonly version?: string;
  /** Workers ask no node, and managers no metered one. */
  readonly answer: 'full' | 'none' | 'not_asked';
  /** All nodes of its site are down, and a fleet runs there. */
  readonly isSiteOffline?: true;
  /** The managers no longer serve its release, so it counts as down. */
  readonly isOutdated?: true;
  /** It is down because it has left the swarm, and stays listed until `node rm`. */
  readonly hasLeft?: true;
  /** This many tasks run on it. A worker knows only its own. */
  readonly tasks?: number;
  /** Absent unless the node lists uplinks. A worker knows only its own. */
  readonly uplinks?: readonly UplinkStatus[];
  /** These lead from this node to the others. Both lists are empty unless the node has answered. */
  readonly paths: readonly PathOverview[];
  readonly ports: readonly PortCounters[];
  /** The node's counters were read at this Unix time, which may be before the overview's. */
  readonly countedAtMs?: number;
}

export interface PathOverview {
  /** Nodes are given by id. */
  readonly to: string;
  /** A path that is both relayed and lossy is `lossy`, and has `via`. */
  readonly state: 'direct' | 'relayed' | 'lossy' | 'cut' | 'unknown';
  /** The relay, or `tcp` for the tunnel on the gossip port. */
  readonly via?: string;
  readonly rttMs?: number;
  /** This share of recent probes had no answer. */
  readonly loss?: number;
}

export interface ServiceOverview {
  readonly id: string;
  readonly name: string;
  /** A worker does not know the mode, and counts only its own tasks. */
  readonly mode?: ServiceMode['kind'];
  /** Tasks on nodes that are down do not count. */
  readonly running: number;
  readonly desired: number;
  /** Jobs have it, and services with tasks that have ended as their restart policy allows. */
  readonly completed?: number;
  /** A job is complete when `total` tasks are. It has failed when the restart policy starts no other. Between runs it is scheduled. */
  readonly job?: {
    readonly state: 'running' | 'complete' | 'failed' | 'scheduled';
    readonly total: number;
  };
  readonly update?: UpdateState;
  /** These replicas still run an outdated version. Absent if there are none, and on a worker. */
  readonly behind?: readonly Pick<BehindReplica, 'node' | 'slot' | 'reason'>[];
  /** It belongs to a fleet, and all nodes of its site are down. Its tasks may still serve there. */
  readonly isSiteOffline?: true;
  /** A task still runs on a drained node, while its successor is prepared on another. */
  readonly isMoving?: true;
  /** The last update failed, and its failure action has restored the previous spec. */
  readonly isRolledBack?: true;
  /** The service has just changed, or a task has not yet run for the time of `--update-monitor`. */
  readonly isMonitored?: true;
  /** The service has just changed, and most of its clients fail, but not yet for long enough to be a problem. */
  readonly isLosingClients?: true;
  /** A task listens on none of the target ports. It may still be starting. */
  readonly isDeaf?: true;
  /** No node serves these published ports, which are named as in problems. Absent if there are none. */
  readonly closedPorts?: readonly string[];
  /** `requests` is absent unless the service has had recent requests by a host name. */
  readonly requests?: RequestOverview;
}

/** The counts are sums over the nodes that answered. */
export interface RequestOverview extends Omit<ServiceRequests, 'service' | 'latency'> {
  readonly perSecond: number;
  /** The quantiles of latency are estimated from buckets, and absent if no request was answered. */
  readonly p50Ms?: number;
  readonly p99Ms?: number;
}

export interface PortOverview extends PortCounters {
  readonly targetPort?: number;
}

/** The fields are those of `GET /shoal/v1/https/routes`. */
export interface RouteOverview {
  readonly host: string;
  readonly path: string;
  readonly service: string;
  readonly scheme: 'http' | 'https';
  readonly state: 'served' | 'changing' | 'uncertified' | 'unserved';
  /** The name's certificate expires at this Unix time. */
  readonly notAfterMs?: number;
}

/** Nodes and services are given by name. */
export interface AddressOverview {
  readonly address: string;
  readonly mode: 'link' | 'routed';
  readonly services: readonly string[];
  /** Routes of these networks use it as their source address. Absent if there are none. */
  readonly networks?: readonly string[];
  readonly holders: readonly string[];
  /** These nodes could take the address. A worker knows only of itself. */
  readonly standbys: readonly string[];
  /** These nodes have handed the address over, and still carry its open connections. */
  readonly formerHolders: readonly string[];
}

/** Networks and nodes are given by name. */
export interface NetworkRouteOverview {
  readonly network: string;
  readonly prefix: string;
  /** The floating source address. */
  readonly address?: string;
  /** `unavailable` also if only some nodes lack a gateway. `degraded`: a gateway has failed, and another works. */
  readonly state: 'available' | 'degraded' | 'unavailable' | 'unknown';
  readonly gateways: readonly {
    readonly node: string;
    readonly state: string;
    /** At least one node sends its traffic through this gateway. */
    readonly isSelected: boolean;
  }[];
}
