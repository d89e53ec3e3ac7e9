import { compareText } from '../../../base/collections.ts';
import { ACCESS_LEVEL, PUBLIC_KEY_LEVEL } from '../../../model/access.ts';
import { ALERT_LEVEL } from '../../../model/alerts/state.ts';
import { levelOfConfiguration, levelOfEvent } from '../../../model/backup/state.ts';
import { CLUSTERS_LEVEL } from '../../../model/clusters.ts';
import { IDENTITY_LEVEL, INTENT_LEVEL } from '../../../model/data-identity.ts';
import { EXPOSURE_LEVEL, FINGERPRINT_LEVEL } from '../../../model/exposure.ts';
import { levelOf } from '../../../model/feature-level.ts';
import { STABLE_VIP_LEVEL } from '../../../model/fixed-vips.ts';
import { RECORD_LEVEL } from '../../../model/history.ts';
import { type LevelNeed, swarmLevelNeed } from '../../../model/label-levels.ts';
import { NETWORK_ROUTES_LEVEL } from '../../../model/network-routes.ts';
import { levelOfServing, READINESS_LEVEL } from '../../../model/readiness.ts';
import { DEPENDS_ON_LEVEL, RELEASES_LEVEL } from '../../../model/releases.ts';
import { REQUESTED_MAC_LEVEL } from '../../../model/requested-mac.ts';
import { SPANS_LEVEL } from '../../../model/run-spans.ts';
import type { ServiceSpec, UpdateStatus } from '../../../model/service-model.ts';
import { SHARES_LEVEL } from '../../../model/shared-storage.ts';
import { SITES_LEVEL } from '../../../model/sites.ts';
import type { SwarmError } from '../../../model/swarm-error.ts';
import type { NodeDescription, NodeObject } from '../../../model/swarm-model.ts';
import { containerUsesFullSyntax, TEMPLATES_LEVEL } from '../../../model/template-level.ts';
import { TRUST_LEVEL } from '../../../model/trust.ts';
import {
  HOLD_LEVEL,
  hasHostName,
  KEPT_ORDER_LEVEL,
  START_FIRST_LEVEL,
} from '../../../model/update-config.ts';
import { SWITCHOVER_LEVEL } from '../../../model/updates/switchover.ts';
import { VERDICT_LEVEL } from '../../../model/updates/verdict.ts';
import { REVOCATION_LEVEL } from '../../wire/certificate-model.ts';
import type { CommandBody, Transaction } from './command.ts';
import { type CommandOf, change, clusterOf, type Decision } from './decision.ts';
import { precondition, unsupported } from './refuse.ts';
import { ONLY_ROW, type ReadonlyState, type StoreChange } from './state.ts';
import { addTypedFacts } from './typed-facts.ts';

/** A rule that changes the result of an existing command applies only from a new level on. */
export function clusterLevel(state: ReadonlyState): number {
  return levelOf(state.row('cluster', ONLY_ROW));
}

type LevelRule<Body> = number | ((command: Body) => number);

/**
 * The lowest level at which all managers understand each command. A new kind does not compile without its row, and a
 * new field or value needs a function in its command's row.
 */
const LEVELS: { readonly [Body in CommandBody as Body['kind']]: LevelRule<Body> } = {
  cluster_create: 1,
  cluster_update: 1,
  // `levelRefusal` asks the managers' levels instead.
  cluster_level: 1,
  state_check: 2,
  trust_enforce: TRUST_LEVEL,
  request_record: RECORD_LEVEL,
  ca_rotation_start: 1,
  ca_rotation_finish: 1,
  gossip_keys_rotate: 1,
  gossip_keys_replace: 5,
  encryption_update: 5,
  encryption_advance: 5,
  node_create: 1,
  node_update: 1,
  node_observe: 1,
  nodes_forget_state: 1,
  node_leave: 1,
  node_role: 1,
  node_remove: 1,
  network_create: 1,
  network_remove: 1,
  network_routes: NETWORK_ROUTES_LEVEL,
  gateway_attach: NETWORK_ROUTES_LEVEL,
  ingress_create: 1,
  ingress_move: 3,
  ingress_attach: 1,
  proxy_attach: 8,
  attachment_create: ({ request }) => (request?.mac === undefined ? 1 : REQUESTED_MAC_LEVEL),
  attachment_remove: 1,
  secret_create: 1,
  secret_update: 1,
  secret_remove: 1,
  config_create: 1,
  config_update: 1,
  config_remove: 1,
  service_create: serviceLevel,
  service_update: (command) =>
    Math.max(
      command.isForced ? SWITCHOVER_LEVEL : 1,
      command.dropsPrevious ? VERDICT_LEVEL : 1,
      serviceLevel(command),
    ),
  service_remove: 1,
  stack_turn: (command) =>
    Math.max(
      'dependsOn' in command ? DEPENDS_ON_LEVEL : RELEASES_LEVEL,
      'vips' in command ? STABLE_VIP_LEVEL : RELEASES_LEVEL,
      'origin' in command && command.origin.fleetRelease ? SITES_LEVEL : RELEASES_LEVEL,
    ),
  service_purge: 1,
  service_status: ({ updateStatus }) =>
    Math.max(
      updateStatus?.hold || updateStatus?.awaitedNodes ? HOLD_LEVEL : 1,
      verdictLevel(updateStatus),
    ),
  service_rollback: ({ updateStatus }) => verdictLevel(updateStatus),
  service_continue: VERDICT_LEVEL,
  service_share: INTENT_LEVEL,
  service_ports: READINESS_LEVEL,
  job_due: ({ isNext }) => (isNext ? SPANS_LEVEL : 7),
  job_rewind: SPANS_LEVEL,
  job_run: 7,
  job_end: 7,
  task_create: ({ task }) =>
    task?.switchover ||
    task?.like ||
    task?.skips ||
    task?.standsInFor ||
    task?.hasServed ||
    task?.status?.causes
      ? SWITCHOVER_LEVEL
      : levelOfServing(task?.predecessor),
  task_assign: 1,
  task_desired: 1,
  task_ruling: VERDICT_LEVEL,
  task_hold: CLUSTERS_LEVEL,
  task_switchover: SWITCHOVER_LEVEL,
  task_status: ({ reports = [] }) =>
    reports.reduce(
      (level, { status }) =>
        Math.max(
          level,
          status.data ? IDENTITY_LEVEL : 1,
          levelOfServing(status.serving),
          status.overdue || status.outage ? VERDICT_LEVEL : 1,
          status.suspensions || status.switchover || status.causes ? SWITCHOVER_LEVEL : 1,
        ),
      1,
    ),
  task_remove: 1,
  task_move: 6,
  volume_pin: ({ volumes, sharedWith, keepsTasks }) =>
    keepsTasks ? SHARES_LEVEL : volumes || sharedWith ? IDENTITY_LEVEL : 7,
  acme_account: ({ account }) => (account?.held ? ACCESS_LEVEL : 8),
  certificate_put: ({ state }) => (state?.replaced ? REVOCATION_LEVEL : 8),
  certificate_request: 8,
  alert_configure: ALERT_LEVEL,
  alert_record: ALERT_LEVEL,
  backup_configure: ({ configuration }) => levelOfConfiguration(configuration),
  backup_event: ({ event }) => levelOfEvent(event),
  credential_create: ({ credential }) =>
    credential?.publicKey || credential?.hasShell ? PUBLIC_KEY_LEVEL : ACCESS_LEVEL,
  credential_key: PUBLIC_KEY_LEVEL,
  credential_revoke: ACCESS_LEVEL,
  exposure_record: ({ fingerprintKey, add }) =>
    fingerprintKey || add?.some(({ part }) => part) ? FINGERPRINT_LEVEL : EXPOSURE_LEVEL,
};

function requiredLevel(command: CommandBody): number {
  if ('turn' in command && command.kind !== 'stack_turn') return RELEASES_LEVEL;
  const rule = LEVELS[command.kind] as LevelRule<CommandBody>;
  return typeof rule === 'number' ? rule : rule(command);
}

function verdictLevel(status: UpdateStatus | undefined): number {
  if (status?.verdict?.finding?.taskCauses) return SWITCHOVER_LEVEL;
  return status?.verdict || status?.isUnchecked ? VERDICT_LEVEL : 1;
}

function serviceLevel({ spec }: { readonly spec?: ServiceSpec | undefined }): number {
  if (spec?.task.placement?.needsLabels) return SWITCHOVER_LEVEL;
  if (spec && containerUsesFullSyntax(spec.task.container)) return TEMPLATES_LEVEL;
  return spec?.task.placement?.constraints?.some(needsLinearMatcher) ? 4 : 1;
}

/** Below level 4 a leader backtracks: it ignores all constraints beside one with many repetitions, and hangs at many alternatives. */
function needsLinearMatcher(constraint: string): boolean {
  const plain = constraint.replace('(?i)', '').replace(/\\./g, '');
  const count = (tokens: RegExp) => plain.match(tokens)?.length ?? 0;
  if (!plain.includes('*') && !plain.trimEnd().endsWith('/')) return false;
  return count(/[*+?]/g) > 3 || count(/\)[*+?]/g) > 0 || count(/\(/g) > 8;
}

/** Returns why a command must stay out of the log: some manager could not apply it, and would stop. */
export function levelRefusal(
  state: ReadonlyState,
  command: CommandBody | Transaction,
): SwarmError | undefined {
  for (const body of command.kind === 'transaction' ? command.commands : [command]) {
    if (body.kind === 'cluster_level') {
      const [obstacle] = levelObstacles(state, body.level);
      if (obstacle !== undefined) return precondition(obstacle);
      continue;
    }
    const refuse = (what: string, level: number) =>
      unsupported(
        `${what} needs feature level ${level}, and the swarm has level ${clusterLevel(state)}: upgrade all managers`,
      );
    if (requiredLevel(body) > clusterLevel(state))
      return refuse('this change', requiredLevel(body));
    for (const need of labelNeeds(state, body))
      if (need !== undefined && need.level > clusterLevel(state))
        return refuse(`label ${need.name}`, need.level);
  }
  return undefined;
}

/** An older manager would store these labels, but ignore them as the leader. */
function labelNeeds(state: ReadonlyState, body: CommandBody): (LevelNeed | undefined)[] {
  if (body.kind === 'node_create') return [swarmLevelNeed('node', body.node?.spec.labels ?? {})];
  if (!('spec' in body) || body.spec === undefined) return [];
  switch (body.kind) {
    case 'service_create':
    case 'service_update': {
      const stored = state.row('service', body.id)?.spec;
      const { labels = {} } = body.spec.task.container;
      return [
        swarmLevelNeed('service', body.spec.labels, stored?.labels),
        swarmLevelNeed('container', labels, stored?.task.container.labels),
      ];
    }
    case 'cluster_update':
      return [
        swarmLevelNeed('swarm', body.spec.labels, state.row('cluster', ONLY_ROW)?.spec.labels),
      ];
    case 'node_update':
      return [
        swarmLevelNeed('node', body.spec.labels, state.row('node', body.nodeId)?.spec.labels),
      ];
    case 'network_create':
      return [swarmLevelNeed('network', body.spec.labels)];
    default:
      return [];
  }
}

/** One sentence for each manager that keeps the swarm below `level`. */
export function levelObstacles(state: ReadonlyState, level: number): string[] {
  if (clusterLevel(state) >= level) return [];
  return managersOf(state).flatMap(({ description, state: nodeState }) => {
    const { hostname, engineVersion } = description;
    if (levelOf(description) < level)
      return `manager ${hostname} runs ${engineVersion}, which supports level ${levelOf(description)}: upgrade it`;
    // The manager may return with an older version.
    return nodeState === 'ready' ? [] : `manager ${hostname} is ${nodeState}: start or demote it`;
  });
}

/** Includes nodes during their promotion or demotion. */
function managersOf(state: ReadonlyState): NodeObject[] {
  return [...state.rows('node')].filter(
    ({ spec, manager }) => spec.role === 'manager' || manager !== undefined,
  );
}

/**
 * Returns the level that the leader proposes next. It skips `START_FIRST_LEVEL` if all managers can, which is how
 * `raiseLevel` knows that no service has been updated under that level's defaults.
 */
export function nextLevel(state: ReadonlyState): number {
  const level = clusterLevel(state) + 1;
  const skips = level === START_FIRST_LEVEL && levelObstacles(state, KEPT_ORDER_LEVEL).length === 0;
  return skips ? KEPT_ORDER_LEVEL : level;
}

/** Keeps the cluster's version, so that a concurrent `swarm update` is not out of sequence. */
export function raiseLevel(state: ReadonlyState, { level }: CommandOf<'cluster_level'>): Decision {
  const cluster = clusterOf(state);
  if (!(level > levelOf(cluster))) return { id: cluster.id, changes: [] };
  for (const { description } of managersOf(state)) checkManagerLevel(description, level);
  const skips = levelOf(cluster) < START_FIRST_LEVEL && level >= KEPT_ORDER_LEVEL;
  return {
    id: cluster.id,
    changes: [
      change(state, 'cluster', ONLY_ROW, { ...cluster, featureLevel: level }),
      ...(skips ? keepUpdateOrders(state) : []),
      ...(levelOf(cluster) < SWITCHOVER_LEVEL && level >= SWITCHOVER_LEVEL
        ? addTypedFacts(state)
        : []),
    ],
  };
}

/** Specs and versions stay as they are, so no task is replaced. A rollback can restore the previous spec's host name. */
function keepUpdateOrders(state: ReadonlyState): StoreChange[] {
  return [...state.rows('service')]
    .filter(
      ({ spec, previousSpec = spec, pendingDelete }) =>
        !pendingDelete && [spec, previousSpec].some(hasHostName),
    )
    .sort((a, b) => compareText(a.id, b.id))
    .map((row) => change(state, 'service', row.id, { ...row, defaultsToStopFirst: true }));
}

/** @throws SwarmError `SWARM_PRECONDITION` if the node cannot be a manager at this level. */
export function checkManagerLevel(
  node: Pick<NodeDescription, 'hostname' | 'featureLevel'>,
  level: number,
): void {
  if (levelOf(node) < level)
    throw precondition(
      `node ${node.hostname} supports feature level ${levelOf(node)}, and managers of this swarm need level ${level}: upgrade it first`,
    );
}
