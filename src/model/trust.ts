/** A node is trusted only with its own work (ADR 98). This file has what all checks of a node's claims share. */

import type { TaskObject } from './service-model.ts';

/** Nodes learn of a stricter rule at different moments, so each accepts the previous form for this long. */
export const TRUST_GRACE_MS = 30_000;

/** The kinds of rejected claims. A key is a metric's label value, and its text is followed by the names of nodes. */
export const CLAIMS = {
  record_signature: 'gossip records that were forged in the name of',
  endpoint_grant: 'endpoints that the managers did not grant to',
  endpoint_withdrawn: 'endpoints that the managers have withdrawn from',
  membership: 'false reports about the state or address of other nodes from',
  node_address: 'a floating address as the node address of',
  error_counts: 'reports of 5xx responses that no other proxy could reproduce from',
  address_signature: 'claims of a floating address that were forged in the name of',
  address_grant: 'claims of a floating address with a priority that the managers did not grant to',
  acknowledgement: 'acknowledgements that were forged in the name of',
  service_name: "a service's DNS name for a container or guest of the untrusted",
  task_status: "reports about the state or volumes of other nodes' tasks from",
  task_health: "reports about the health of other nodes' tasks from",
  task_evidence: "requests for the readiness evidence of other nodes' tasks from",
  image_request: 'requests for the images of services that cannot run on',
} as const;

export type ClaimKind = keyof typeof CLAIMS;

/** A task never changes its node. An unknown or unassigned one proves no lie, because a manager's state can lag. */
export const isForeignTask = (task: Pick<TaskObject, 'nodeId'> | undefined, nodeId: string) =>
  task?.nodeId !== undefined && task.nodeId !== nodeId;
