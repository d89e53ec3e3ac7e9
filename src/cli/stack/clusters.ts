/** What a deployment tells the user about clusters: those that `shoal.cluster` declares, and those that lack it. */
import { groupBy } from '../../base/collections.ts';
import { declaredClusterKey, deriveMemberKey, formsCluster } from '../../model/cluster-members.ts';
import {
  type DeployedSpec,
  isTogether,
  nameAll,
  warnOfDeclared,
} from '../../model/cluster-warnings.ts';
import { readLabel } from '../../model/labels.ts';
import { listNetworks, type ServiceSpec } from '../../model/service-model.ts';
import { isSharedAndWritable } from '../../model/update-config.ts';
import type { ServiceJson, TaskJson } from '../client/docker-json.ts';
import type { StackService } from '../compose/convert.ts';
import { specError } from '../error.ts';
import { readShownState, readShownVerdict } from './verdict.ts';

function groupByKey(
  all: readonly DeployedSpec[],
  keyOf: (spec: ServiceSpec) => string | undefined,
) {
  const groups = groupBy(all, ({ spec }) => keyOf(spec));
  groups.delete(undefined);
  return [...groups.values()];
}

export function listClusterWarnings(services: readonly DeployedSpec[]): string[] {
  const running = services.filter(
    ({ spec: { mode } }) =>
      mode.kind === 'global' || (mode.kind === 'replicated' && mode.replicas > 0),
  );
  const undeclared = running.filter(({ spec }) => declaredClusterKey(spec) === undefined);
  return [
    ...groupByKey(running, declaredClusterKey).flatMap(warnOfDeclared),
    ...groupByKey(undeclared, deriveMemberKey)
      .filter((members) => members.every(({ restarts }) => restarts) && isLikelyCluster(members))
      .map(
        (members) =>
          `${nameAll(members)} look like members of one cluster, and will all restart at the same time: to update them in turn, give each the label shoal.cluster=NAME under deploy.labels`,
      ),
  ];
}

/** The member key also matches stateless services. Members share a network, and have their own data or name each other. */
function isLikelyCluster(members: readonly DeployedSpec[]): boolean {
  const specs = members.map(({ spec }) => spec);
  if (!formsCluster(specs.length)) return false;
  const countUsers = (list: (spec: ServiceSpec) => readonly string[]) =>
    groupBy(
      specs.flatMap((spec) => [...new Set(list(spec))]),
      (item) => item,
    );
  const networks = countUsers((spec) => listNetworks(spec).map(({ target }) => target));
  if (!networks.values().some(({ length }) => length === specs.length)) return false;
  const listData = ({ task }: ServiceSpec) =>
    (task.container.mounts ?? []).filter(isSharedAndWritable).map(({ source = '' }) => source);
  const data = countUsers(listData);
  const hasOwnData = (spec: ServiceSpec) =>
    listData(spec).some((one) => data.get(one)?.length === 1);
  const namesPeer = (spec: ServiceSpec) => {
    const { command = [], args = [], env = [] } = spec.task.container;
    const words = new Set([...command, ...args, ...env].join(' ').split(/[^\w-]+/));
    const listNames = (peer: ServiceSpec) => [
      peer.name,
      ...listNetworks(peer).flatMap(({ aliases = [] }) => aliases),
    ];
    const own = new Set(listNames(spec));
    return specs.flatMap(listNames).some((name) => !own.has(name) && words.has(name));
  };
  return specs.every(hasOwnData) || specs.every(namesPeer);
}

/** @throws CliError CLI_SPEC if a member depends on one that cannot start before it. */
export function checkClusterOrder(
  services: readonly (Pick<StackService, 'name' | 'where' | 'dependsOn'> & {
    readonly parsed: Pick<ServiceSpec, 'labels'>;
  })[],
): void {
  const keys = new Map(services.map(({ name, parsed }) => [name, declaredClusterKey(parsed)]));
  const together = new Set(
    services.flatMap(({ name, parsed }) => (isTogether(parsed) ? [keys.get(name)] : [])),
  );
  for (const { name, where, dependsOn } of services) {
    const key = keys.get(name);
    const peer = together.has(key) && dependsOn.find(({ service }) => keys.get(service) === key);
    if (peer)
      throw specError(
        `${where}.depends_on`,
        `${peer.service} is in the same cluster, whose members start together: remove this dependency`,
      );
  }
}

/** Returns whether the service's update was paused, untouched, by the failure of another member. */
export const isPausedByCluster = (service: ServiceJson): boolean => {
  const verdict = readShownVerdict(service);
  return verdict?.state === 'paused' && verdict.finding?.cause === 'cluster';
};

export const hasOwnFailure = (service: ServiceJson): boolean =>
  /paused|^rollback/.test(readShownState(service) ?? '') && !isPausedByCluster(service);

/** Returns the end of the error of a member's failed update. */
export function describeSpared({ Spec }: ServiceJson, failed: TaskJson | undefined): string {
  const declared = readLabel('shoal.cluster', Spec.Labels ?? {});
  if (declared?.order !== 'in-turn' || failed === undefined) return '';
  const member = failed.Slot ? `${Spec.Name}.${failed.Slot}` : Spec.Name;
  return `; the update of cluster ${declared.name} stopped at ${member}, and the members after it were not touched`;
}
