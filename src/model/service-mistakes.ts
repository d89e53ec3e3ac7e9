/** Finds the labels of a service that would have no effect, also the valid ones for which the service has no use. */
import { nearestWord } from '../base/nearest-word.ts';
import { findHoldingMount } from './backup/inner-paths.ts';
import { readCheck } from './check-labels.ts';
import { isHostImage } from './host-image.ts';
import { IMPORT_PENDING_LABEL } from './import-pin.ts';
import { describeMistakes, type LabelMistake, listLabelMistakes, quote } from './label-problems.ts';
import { invalidLabels, LABELS, type Label, type LabelName, readLabel } from './labels.ts';
import { isDisposable, listLastingMounts } from './lasting-data.ts';
import { isPinnable, selectsTarget } from './pins.ts';
import { NAMESPACE_LABEL, type ServiceSpec, usesHostNetwork } from './service-model.ts';
import type { Labels } from './swarm-model.ts';
import { canonicalSource } from './task-socket.ts';

interface Lack {
  readonly kind: 'idle' | 'defeated';
  /** Follows the label's name. */
  readonly text: string;
}

/** Returns what the service lacks for the label to have an effect. */
type Need = (spec: ServiceSpec) => Lack | undefined | false;

const idle = (text: string): Lack => ({ kind: 'idle', text });
const defeated = (text: string): Lack => ({ kind: 'defeated', text });

const hasPorts = ({ endpoint }: ServiceSpec) => (endpoint?.ports?.length ?? 0) > 0;
const hasHost = ({ labels }: ServiceSpec) => 'shoal.http.host' in labels;
const listMounts = ({ task }: ServiceSpec) => task.container.mounts ?? [];
const containerLabelsOf = ({ task }: ServiceSpec) => task.container.labels ?? {};
const listIngressPorts = ({ endpoint }: ServiceSpec) =>
  (endpoint?.ports ?? []).filter(({ publishMode }) => publishMode !== 'host');

const label =
  (name: LabelName, value?: string): Need =>
  ({ labels }) =>
    !(value === undefined ? name in labels : readLabel(name, labels) === value) &&
    idle(
      `has no effect without ${name}${value === undefined ? '' : `=${value}`}: set that, or remove the label`,
    );

const NO_PORT = 'has no effect, because the service publishes no port';
const ON_HOST = defeated(
  "has no effect on the network host: use an overlay network, or the host's firewall",
);

/** On the host's network a task listens by itself, and no flow to its `mode=host` ports passes Shoal. */
const bypassesShoal = (spec: ServiceSpec) =>
  usesHostNetwork(spec.task) && listIngressPorts(spec).length === 0 && ON_HOST;

const port: Need = (spec) =>
  bypassesShoal(spec) || (!hasPorts(spec) && idle(`${NO_PORT}: publish one, or remove the label`));

const portLimit: Need = (spec) =>
  !hasPorts(spec) && hasHost(spec)
    ? defeated('has no effect on a host name: set it on the HTTP proxy')
    : port(spec);

const policy: Need = ({ labels, task }) =>
  usesHostNetwork(task) && readLabel('shoal.policy', labels) !== 'off' && ON_HOST;

/** Returns the target of the mount that a path probably means. */
function findMeantTarget(spec: ServiceSpec, path: string): string | undefined {
  const mounts = listMounts(spec);
  const named = mounts.find(
    ({ source, target }) => source === path || selectsTarget([target], path),
  );
  const targets = mounts.map(({ target }) => target);
  return named?.target ?? nearestWord(path, targets);
}

function describeUnmatched(spec: ServiceSpec, path: string, wanted: string): string {
  const meant = findMeantTarget(spec, path);
  const question = meant === undefined || meant === path ? '' : `; did you mean ${quote(meant)}?`;
  return `has ${quote(path)}, which matches no mount: name ${wanted}${question}`;
}

export const selectsMount = (spec: ServiceSpec, path: string): boolean =>
  path === '/' || listMounts(spec).some(({ target }) => selectsTarget([path], target));

/**
 * Backups also save each `VOLUME` of the image, which only a node knows. So these labels may name a path that resembles no
 * mount. If that is a mistake, the data is still saved with the usual care.
 */
const mountTargets =
  (name: 'shoal.backup.exclude' | 'shoal.backup.in-place'): Need =>
  (spec) => {
    const mayHaveMore =
      !isHostImage(spec.task.container.image) && listLastingMounts(spec, 1).length > 0;
    const path = readLabel(name, spec.labels)?.find(
      (one) => !selectsMount(spec, one) && !(mayHaveMore && !findMeantTarget(spec, one)),
    );
    return path !== undefined && idle(describeUnmatched(spec, path, "a mount's target"));
  };

/** A node replaces a mounted socket by that of the role, but leaves the sockets in these directories as they are. */
const SOCKET_DIRECTORIES = ['/', '/run', '/run/shoal', '/run/podman'];

function socketRole(spec: ServiceSpec): Lack | undefined {
  const role = readLabel('shoal.docker-socket', spec.labels);
  if (role === 'engine') return undefined;
  if (role === 'deployer' && !spec.labels[NAMESPACE_LABEL])
    return defeated('=deployer needs a service of a stack: deploy it with a stack, or use viewer');
  const sources = listMounts(spec).flatMap(({ type, source }) => (type === 'bind' && source) || []);
  // Only a node knows the paths of its sockets, and expands templates.
  if (sources.some((path) => /sock[^/]*\/?$|\{\{/i.test(path))) return undefined;
  const directory = sources.find((path) => SOCKET_DIRECTORIES.includes(canonicalSource(path)));
  return directory === undefined
    ? idle('has no effect without a mount of /var/run/docker.sock: add one, or remove the label')
    : defeated(
        `does not restrict the sockets in ${quote(directory)}: mount /var/run/docker.sock instead`,
      );
}

const forEach = (names: readonly LabelName[], need: Need) =>
  Object.fromEntries(names.map((name) => [name, need]));

/** The store checks the labels that depend on other objects, such as `shoal.vip`, `shoal.address` and `shoal.http.host`. */
const NEEDS: { readonly [Name in LabelName]?: Need } = {
  'shoal.allow-from': (spec) =>
    bypassesShoal(spec) ||
    (!hasPorts(spec) &&
      !hasHost(spec) &&
      idle(`${NO_PORT} and has no host name: to restrict other tasks, use shoal.accept`)),
  'shoal.bind': port,
  ...forEach(['shoal.rate', 'shoal.connections-max'], portLimit),
  'shoal.client-address': (spec) =>
    port(spec) ||
    (readLabel('shoal.client-address', spec.labels) !== 'snat' &&
      listIngressPorts(spec).length === 0 &&
      idle(
        'needs a port in ingress mode for the PROXY protocol: publish one, or remove the label',
      )),
  'shoal.address.mode': label('shoal.address'),
  ...forEach(['shoal.accept', 'shoal.reach', 'shoal.policy'], policy),
  'shoal.docker-socket': socketRole,

  'shoal.http.auth': (spec) =>
    !hasHost(spec) && hasPorts(spec)
      ? defeated('protects only host names: set shoal.http.host, and remove the published ports')
      : label('shoal.http.host')(spec),
  'shoal.http.port': (spec) => !('shoal.check' in spec.labels) && label('shoal.http.host')(spec),
  ...forEach(
    [
      ...(['shoal.http.protocol', 'shoal.http.port-by-name', 'shoal.http.path'] as const),
      ...(['shoal.http.redirect', 'shoal.http.trusted-proxies', 'shoal.http.certificate'] as const),
    ],
    label('shoal.http.host'),
  ),

  'shoal.balance.weights': ({ labels }) =>
    readLabel('shoal.balance', labels) === 'rr' &&
    idle('has no effect on the algorithm rr: set shoal.balance=wrr'),
  'shoal.affinity.lifetime': label('shoal.affinity', 'client-ip'),
  'shoal.locality.overflow': label('shoal.locality', 'prefer-local'),

  'shoal.check'(spec) {
    const kind = readLabel('shoal.check', spec.labels);
    // An invalid setting is a mistake of its own.
    const hasPort =
      readCheck(spec.labels, listIngressPorts(spec)) !== undefined ||
      invalidLabels(spec.labels).some((name) => name.startsWith('shoal.check.'));
    return (
      !hasPort && defeated(`=${kind} needs shoal.check.port: the service publishes no TCP port`)
    );
  },
  ...forEach(['shoal.check.path', 'shoal.check.status'], label('shoal.check', 'http')),
  ...forEach(
    [
      ...(['shoal.check.port', 'shoal.check.interval', 'shoal.check.timeout'] as const),
      ...(['shoal.check.fall', 'shoal.check.rise'] as const),
    ],
    label('shoal.check'),
  ),

  'shoal.schedule': ({ mode }) =>
    !mode.kind.endsWith('-job') &&
    defeated(
      "needs a job: create the service with '--mode replicated-job' or global-job, or set 'deploy.mode' in a compose file",
    ),
  ...forEach(
    ['shoal.schedule.timezone', 'shoal.schedule.overlap', 'shoal.schedule.deadline'],
    label('shoal.schedule'),
  ),

  'shoal.volumes.shared-with': (spec) =>
    listMounts(spec).length === 0 &&
    idle('has no effect, because the service has no mount: add one, or remove the label'),
  'shoal.backup.dump': (spec) =>
    !isPinnable(spec) &&
    (listLastingMounts(spec, 1).length === 0 || isDisposable(spec.labels)) &&
    defeated(
      'has no effect, because only replicas with lasting data are backed up: mount a named volume, and remove the label shoal.volumes=free',
    ),
  'shoal.backup.exclude': mountTargets('shoal.backup.exclude'),
  'shoal.backup.in-place': mountTargets('shoal.backup.in-place'),
  'shoal.backup.files'(spec) {
    const path = readLabel('shoal.backup.files', spec.labels)?.find(
      (one) => !selectsMount(spec, one) && findHoldingMount(spec, one) === undefined,
    );
    const wanted = "a mount's target, or a path in a writable one that is not excluded";
    return path !== undefined && defeated(describeUnmatched(spec, path, wanted));
  },

  'shoal.gpus.kind': (spec) =>
    !('shoal.gpus' in containerLabelsOf(spec)) &&
    idle('has no effect without shoal.gpus: set that, or remove the label'),
  'shoal.relabel'(spec) {
    const path = readLabel('shoal.relabel', containerLabelsOf(spec))
      ?.keys()
      .find(
        (one) => !listMounts(spec).some(({ type, target }) => type === 'bind' && target === one),
      );
    return path !== undefined && idle(describeUnmatched(spec, path, "a bind mount's target"));
  },
};

function listUnmetNeeds(spec: ServiceSpec): LabelMistake[] {
  return (Object.keys(NEEDS) as LabelName[]).flatMap((key) => {
    const { scopes, syntax, default: usual }: Label = LABELS[key];
    const scope = scopes.includes('service') ? 'service' : 'container';
    const value = (scope === 'service' ? spec.labels : containerLabelsOf(spec))[key];
    // A label that states the default asks for nothing.
    if (value === undefined || value.trim() === usual || syntax.parse(value.trim()) === undefined)
      return [];
    const lack = NEEDS[key]?.(spec);
    if (!lack) return [];
    const describe = () => `label ${key}${lack.text.startsWith('=') ? '' : ' '}${lack.text}`;
    return { kind: lack.kind, scope, key, value, describe };
  });
}

/** A misplaced label loses nothing if it repeats one that is in the right place. */
function listPlacedMistakes(scope: 'service' | 'container', labels: Labels, others: Labels) {
  return listLabelMistakes(scope, labels).filter(
    ({ kind, key, value }) =>
      kind !== 'unread' ||
      others[key] !== value ||
      !(LABELS as Record<string, Label | undefined>)[key]?.scopes?.includes(
        scope === 'service' ? 'container' : 'service',
      ),
  );
}

function listWritingMistakes(spec: ServiceSpec): LabelMistake[] {
  const ofContainer = containerLabelsOf(spec);
  return [
    ...listPlacedMistakes('service', spec.labels, ofContainer),
    ...listPlacedMistakes('container', ofContainer, spec.labels),
    ...listMounts(spec).flatMap(({ volume }) => listLabelMistakes('volume', volume?.labels ?? {})),
  ];
}

export const listServiceMistakes = (spec: ServiceSpec): LabelMistake[] => [
  ...listWritingMistakes(spec),
  // Until its cutover, an imported service lacks its ports, and during a rehearsal also its volumes.
  ...(IMPORT_PENDING_LABEL in spec.labels ? [] : listUnmetNeeds(spec)),
];

/**
 * Returns why a service is refused for its labels; `undefined` if it is not.
 *
 * @param stored Specs whose mistakes may stay. A label of theirs may also become idle, so that a port can always be closed.
 */
export function serviceLabelRefusal(
  spec: ServiceSpec,
  stored: readonly ServiceSpec[] = [],
): string | undefined {
  const mistakes = listServiceMistakes(spec);
  if (mistakes.length === 0) return undefined;
  const identify = ({ kind, scope, key, value }: LabelMistake) =>
    JSON.stringify([kind, scope, key, value]);
  const known = new Set(
    stored.flatMap((one) => [...listWritingMistakes(one), ...listUnmetNeeds(one)]).map(identify),
  );
  const isUnchanged = ({ scope, key, value }: LabelMistake) =>
    stored.some(
      (one) => (scope === 'service' ? one.labels : containerLabelsOf(one))[key] === value,
    );
  return describeMistakes(
    mistakes.filter((one) => !(one.kind === 'idle' ? isUnchanged(one) : known.has(identify(one)))),
  );
}

/** Returns whether the service has the label, but nothing to which it applies. */
export const isIdle = (name: LabelName, spec: ServiceSpec): boolean =>
  listUnmetNeeds(spec).some(({ key, kind }) => key === name && kind === 'idle');
