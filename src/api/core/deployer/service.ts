/** What a deployer's services may have and claim. */
import { isHostImage } from '../../../model/host-image.ts';
import { familiarImageName } from '../../../model/image-name.ts';
import { isBuiltImage } from '../../../model/images.ts';
import { readLabel } from '../../../model/labels.ts';
import type {
  PortConfig,
  ServiceObject,
  ServiceSpec,
  UpdateConfig,
} from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { dnsNameViolations } from './dns-names.ts';
import { labelViolations } from './labels.ts';
import { identityViolations } from './objects.ts';
import {
  type DeployerScope,
  eachItem,
  fieldRules,
  freeFields,
  type ScopeViolation,
  stackOf,
  violation,
} from './scope.ts';
import { networkRule, objectViolations, taskRule } from './task.ts';

/** Lower ports are the host's own, and include those of the HTTP proxy. */
const FREE_PORT_FIRST = 1024;
/** The default ports of the API, the managers and the metrics. */
const AGENT_PORTS = [2375, 2376, 2377, 9477];

const updateRule = fieldRules<UpdateConfig>(
  freeFields('parallelism', 'delayMs', 'failureAction', 'monitorMs', 'maxFailureRatio', 'order'),
);

/** @param stored The spec that an update replaces. Its claims stay valid when another stack comes to share them. */
export function serviceViolations(scope: DeployerScope, spec: ServiceSpec, stored?: ServiceSpec) {
  const others = scope.swarm.services.flatMap((one) =>
    scope.isOwn(stackOf(one.spec.labels)) ? [] : one.spec,
  );
  const fields = fieldRules<ServiceSpec>({
    name: 'free',
    labels: labelViolations(scope, stackOf(spec.labels)),
    task: taskRule(scope, spec),
    mode: () => [],
    update: updateRule,
    rollback: updateRule,
    networks: eachItem(networkRule(scope)),
    endpoint: fieldRules({ mode: 'free', ports: eachItem(portRule(scope)) }),
  });
  return [
    ...identityViolations(scope, spec, stored),
    ...fields(spec, ''),
    ...hostNameViolations(spec, stored, others),
    ...labelSecretViolations(scope, spec),
    ...dnsNameViolations(scope, spec, stored, others),
  ];
}

/** What a service's tasks get from its spec and its labels. */
export function taskViolations(
  scope: DeployerScope,
  spec: Pick<ServiceSpec, 'name' | 'labels' | 'task'>,
): ScopeViolation[] {
  return [
    ...labelViolations(scope, stackOf(spec.labels))(spec.labels, 'labels'),
    ...taskRule(scope, spec)(spec.task, 'task'),
  ];
}

/** The specs that may run again if an update fails: the service returns to the last one whose own update has ended. */
export function listFallbackSpecs({ spec, previousSpec = spec, updateStatus }: ServiceObject) {
  const isUnfinished = updateStatus?.state === 'updating' || updateStatus?.state === 'paused';
  return isUnfinished ? [spec, previousSpec] : [spec];
}

function portRule({ swarm }: DeployerScope) {
  const ofNodes = swarm.nodes.flatMap(({ gossipPort, manager }) => [
    gossipPort,
    Number(manager?.address.split(':').pop()),
  ]);
  const reserved = new Set([...AGENT_PORTS, swarm.cluster.dataPathPort, ...ofNodes]);
  return ({ publishMode, publishedPort: port = 0 }: PortConfig, field: string) => {
    if (publishMode === 'host') return violation(`the mode host in ${field}`, `host-port=${port}`);
    const isFree = port === 0 || (port >= FREE_PORT_FIRST && !reserved.has(port));
    return isFree ? [] : violation(`port ${port} in ${field}`, `port=${port}`);
  };
}

const listHostNames = (labels: Labels) => [
  ...(readLabel('shoal.http.host', labels) ?? []),
  ...(readLabel('shoal.http.redirect', labels)?.keys() ?? []),
];

/** The paths of a name share its cookies and its certificate, and a name takes precedence over its wildcard. */
function hostNameViolations(
  { labels }: ServiceSpec,
  stored: ServiceSpec | undefined,
  others: readonly ServiceSpec[],
): ScopeViolation[] {
  const path = readLabel('shoal.http.path', labels);
  const isSamePath = stored !== undefined && readLabel('shoal.http.path', stored.labels) === path;
  const kept = new Set(isSamePath ? listHostNames(stored.labels) : []);
  const taken = new Set(others.flatMap((one) => listHostNames(one.labels)));
  return listHostNames(labels).flatMap((host) => {
    const wildcard = host.replace(/^[^.]*/, '*');
    if (kept.has(host) || !(host === wildcard || taken.has(host) || taken.has(wildcard))) return [];
    const why = host === wildcard ? 'is a wildcard' : 'a service outside its stacks has';
    return violation(`the host name ${host} in labels, which ${why}`, `hostname=${host}`);
  });
}

/** Both secrets that a name can mean count, because the stack's own may be removed before a rollback. */
function labelSecretViolations(scope: DeployerScope, { labels }: ServiceSpec): ScopeViolation[] {
  return (['shoal.http.auth', 'shoal.http.certificate'] as const).flatMap((label) => {
    const names = label in labels ? [readLabel(label, labels) ?? []].flat() : [];
    const meant = names.flatMap((name) => [name, `${stackOf(labels)}_${name}`]);
    return scope.swarm.secrets
      .filter(({ spec }) => meant.includes(spec.name))
      .flatMap(({ spec }) => objectViolations(scope, 'secret', spec, label));
  });
}

const repositoryOf = (image: string) =>
  familiarImageName(image.split('@')[0] ?? '').replace(/:[^:/]*$/, '');

export const isSameRepository = (one: string, other: string) =>
  repositoryOf(one) === repositoryOf(other);

/**
 * A node starts any image that it has or that another node has, also one of another stack. So an image that is new to the
 * deployer's stacks is a scope violation, unless the deployer can get it without the swarm.
 */
export function imageViolations(scope: DeployerScope, image: string) {
  const specs = [
    ...scope.swarm.services.flatMap(({ spec, previousSpec }) => [spec, previousSpec ?? spec]),
    ...scope.swarm.stacks.flatMap(({ releases }) => releases.flatMap((one) => one.services)),
  ].map((one) => ('spec' in one ? one.spec : one));
  const isKept = ({ labels, task }: ServiceSpec) =>
    task.container.image === image && scope.isOwn(stackOf(labels));
  if (isHostImage(image) || specs.some(isKept)) return { violations: [], isProvable: true };
  // Nodes find a copy by its digest, which the deployer's own registry could confirm for any name.
  const [, digest] = image.split('@');
  const isProvable = !specs.some(
    ({ labels, task: { container } }) =>
      container.image.endsWith(`@${digest}`) &&
      !scope.isOwn(stackOf(labels)) &&
      !isSameRepository(container.image, image),
  );
  const why = isBuiltImage(image)
    ? 'it has not sent to this manager'
    : 'no registry gives to it (check the name and the tag; a private image needs --with-registry-auth)';
  const violations = violation(`the image ${image}, which ${why}`, `image=${repositoryOf(image)}`);
  return { violations, isProvable };
}
