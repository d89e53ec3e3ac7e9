/** What the tasks of a deployer may have. */
import { canonicalCapability } from '../../../model/capabilities.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { isVolumeName } from '../../../model/pins.ts';
import type {
  ContainerSpec,
  FileTarget,
  Mount,
  NetworkTarget,
  Resources,
  ServiceSpec,
  TaskSpec,
} from '../../../model/service-model.ts';
import type { SecretSpec } from '../../../model/swarm-model.ts';
import { isAmbiguousVolume } from '../../../model/volumes.ts';
import { labelViolations } from './labels.ts';
import {
  type DeployerScope,
  eachItem,
  fieldRules,
  freeFields,
  keyRule,
  refuseField,
  type ScopeViolation,
  stackOf,
  violation,
} from './scope.ts';

/** Docker and podman give these to every container, so a service that drops all may add them again. */
const DEFAULT_CAPABILITIES =
  /^(?:CHOWN|DAC_OVERRIDE|FOWNER|FSETID|KILL|NET_BIND_SERVICE|SET(?:FCAP|GID|PCAP|UID)|SYS_CHROOT)$/;
/** These settings belong to the task's own namespaces. */
const SYSCTLS =
  /^net\.(?:core\.somaxconn|ipv6\.conf\.(?:all|default|lo)\.disable_ipv6|ipv4\.(?:ip_local_port_range|ip_unprivileged_port_start|ping_group_range|tcp_(?:keepalive_(?:time|intvl|probes)|fin_timeout|tw_reuse|syncookies|max_syn_backlog)))$/;
const ULIMITS = /^(?:nofile|nproc|memlock|stack|core)$/;
const LOG_DRIVERS = /^(?:json-file|local|none|)$/;
const LOG_OPTIONS = /^(?:max-size|max-file|compress|mode|max-buffer-size|tag|labels|env)$/;
const TMPFS_OPTION = /^(?:exec|noexec|nosuid|nodev|ro|rw|(?:uid|gid|mode|size)=\d+[kmg]?)$/;
/** Many compose files mount these to get the host's time zone. Every user of the host can read them. */
const TIME_ZONE_FILES = ['/etc/localtime', '/etc/timezone'];
/** The API stores these values for the security options that are not set. */
const PLAIN_PRIVILEGES = ['null', 'true', 'false', '{"Mode":"default"}'];
/** The deployer cannot choose these values. Any other template could stand for any text. */
export const FIXED_FIELDS =
  /\{\{ ?\.(?:Task\.(?:Slot|ID)|Node\.(?:ID|Hostname)|Service\.ID) ?\}\}/g;

/** Returns the rule of a network, secret or config that a task refers to. */
export function objectViolations(
  scope: DeployerScope,
  kind: 'network' | 'secret' | 'config',
  { name, labels }: Pick<SecretSpec, 'name' | 'labels'>,
  field: string,
): ScopeViolation[] {
  if (scope.isOwn(stackOf(labels))) return [];
  return violation(
    `the ${kind} ${name} in ${field}, which is outside its stacks`,
    `${kind}=${name}`,
  );
}

export function networkRule(scope: DeployerScope) {
  return fieldRules<NetworkTarget>({
    target(id, field) {
      const local = { name: id, labels: {} };
      const network = scope.swarm.networks.find((one) => one.id === id)?.spec ?? local;
      return id === 'none' ? [] : objectViolations(scope, 'network', network, field);
    },
    // `dns-names.ts` compares them with the names of other services.
    aliases: 'free',
    driverOptions: (options, field) => (Object.keys(options).length ? refuseField(0, field) : []),
  });
}

function mountRules(scope: DeployerScope, { name, labels }: Pick<ServiceSpec, 'name' | 'labels'>) {
  /** Returns the text with `?` for each value that depends on the task. */
  const expand = (text: string) =>
    text.replace(/\{\{ ?\.Service\.Name ?\}\}/g, () => name).replace(FIXED_FIELDS, '?');
  // Podman joins the fields of a mount with commas, and parses the result as options.
  const path = (text: string, field: string) =>
    /[,:"\p{Cc}]|\{\{/u.test(expand(text))
      ? violation(`a comma, colon or template in ${field}`)
      : [];
  const source = ({ type, source = '', readOnly, volume, bind }: Mount, field: string) => {
    const what = `the ${type} mount ${source} in ${field}`;
    // On a host that lacks the file, `createMountpoint` would create a directory in its place.
    if (type === 'bind' && readOnly && !bind?.createMountpoint && TIME_ZONE_FILES.includes(source))
      return [];
    if (type === 'bind')
      return violation(what, ...(readOnly ? [`bind-ro=${source}` as const] : []), `bind=${source}`);
    if (type !== 'volume' && type !== 'tmpfs') return violation(what);
    if (source === '') return [];
    // A value before an underscore could complete the name of another stack.
    const sample = expand(source).replace(/\?(?=[^_]{0,255}$)/g, '0');
    if (type === 'tmpfs' || !isVolumeName(sample)) return violation(what);
    // The volume may have outlived another stack. The node compares the labels, if the name begins with this one's stack.
    const isClaimed =
      !isAmbiguousVolume(sample) || sample.startsWith(`${stackOf(volume?.labels) ?? ''}_`);
    if (scope.isOwn(scope.ownerOf(sample)) && isClaimed) return [];
    return violation(`${what}, which may be outside its stacks`, `volume=${sample}`);
  };
  const fields = fieldRules<Mount>({
    ...freeFields('type', 'source', 'readOnly'),
    target: path,
    consistency: path,
    bind: fieldRules({
      propagation: (mode, field) => (mode.endsWith('shared') ? violation(field, 'privileged') : []),
      ...freeFields('nonRecursive', 'createMountpoint', 'readOnlyForceRecursive'),
      readOnlyNonRecursive: (isSet, field) => (isSet ? violation(field, 'privileged') : []),
    }),
    volume: fieldRules({
      noCopy: 'free',
      labels: labelViolations(scope, stackOf(labels)),
      subpath: path,
      // The options of the driver `local` mount any path or device of the host.
      driver: ({ name: driver = '', options = {} }, field) =>
        ['', 'local'].includes(driver) && Object.keys(options).length === 0
          ? []
          : violation(`a driver or options in ${field}`, `volume-driver=${driver || 'local'}`),
    }),
    tmpfs: fieldRules({
      ...freeFields('sizeBytes', 'mode'),
      options: eachItem((one, field) =>
        TMPFS_OPTION.test(one.join('=')) ? [] : violation(`${one[0]} in ${field}`),
      ),
    }),
  });
  const file = fieldRules<FileTarget>({
    name: path,
    ...freeFields('uid', 'gid'),
    // The file is on the host, where a set-user-ID program would make any user root.
    mode: (mode, field) =>
      mode >= 0 && mode <= 0o777 ? [] : violation(`special bits in ${field}`),
  });
  const mount = (one: Mount, field: string) => [...source(one, field), ...fields(one, field)];
  return { mount, file };
}

function containerRule(scope: DeployerScope, service: Pick<ServiceSpec, 'name' | 'labels'>) {
  const { mount, file } = mountRules(scope, service);
  const blob = (kind: 'secret' | 'config') => (id: string, field: string) => {
    const all: readonly { id: string; spec: SecretSpec }[] = scope.swarm[`${kind}s`];
    const spec = all.find((one) => one.id === id)?.spec ?? { name: id, labels: {} };
    return objectViolations(scope, kind, spec, field);
  };
  return fieldRules<ContainerSpec>({
    // `service.ts` checks where any other image comes from.
    image: (image, field) => (isHostImage(image) ? violation(`${image} as ${field}`, 'host') : []),
    labels: labelViolations(scope, stackOf(service.labels)),
    // `dns-names.ts` checks it like an alias.
    hostname: 'free',
    ...freeFields('command', 'args', 'dir', 'user', 'groups'),
    ...freeFields('init', 'stopSignal', 'tty', 'openStdin', 'readOnly', 'stopGracePeriodMs'),
    ...freeFields('hosts', 'capabilityDrop'),
    // Podman copies its own variables that match such a pattern.
    env: eachItem((entry, field) => (/^[^=]*\*$/.test(entry) ? violation(`a * in ${field}`) : [])),
    privileges: (options, field) =>
      Object.entries(options).flatMap(([name, value]) =>
        PLAIN_PRIVILEGES.includes(JSON.stringify(value)) &&
        (value !== true || name === 'NoNewPrivileges')
          ? []
          : violation(`${name} in ${field}`, 'privileged'),
      ),
    mounts: eachItem(mount),
    health: fieldRules(
      freeFields('test', 'intervalMs', 'timeoutMs', 'startPeriodMs', 'startIntervalMs', 'retries'),
    ),
    dns: fieldRules({ nameservers: 'free', search: 'free', options: 'free' }),
    secrets: eachItem(fieldRules({ secretId: blob('secret'), secretName: 'free', file })),
    configs: eachItem(
      fieldRules({ configId: blob('config'), configName: 'free', file, runtime: refuseField }),
    ),
    isolation: refuseField,
    sysctls: keyRule(SYSCTLS, (name) => `sysctl=${name}`),
    capabilityAdd: eachItem((written, field) => {
      const name = canonicalCapability(written);
      return DEFAULT_CAPABILITIES.test(name) ? [] : violation(`${name} in ${field}`, `cap=${name}`);
    }),
    ulimits: eachItem(({ name }, field) =>
      ULIMITS.test(name) ? [] : violation(`${name} in ${field}`, `ulimit=${name}`),
    ),
    oomScoreAdj: (score, field) =>
      score < 0 ? violation(`a negative ${field}`, 'privileged') : [],
  });
}

const resourcesRule = fieldRules<Resources>({
  limits: fieldRules({ nanoCpus: 'free', memoryBytes: 'free', pids: 'free' }),
  reservations: fieldRules({
    ...freeFields('nanoCpus', 'memoryBytes'),
    generic: eachItem(({ name }, field) => violation(`${name} in ${field}`, `device=${name}`)),
  }),
  ...freeFields('swapBytes', 'memorySwappiness'),
});

export function taskRule(scope: DeployerScope, service: Pick<ServiceSpec, 'name' | 'labels'>) {
  return fieldRules<TaskSpec>({
    container: containerRule(scope, service),
    resources: resourcesRule,
    restart: fieldRules(freeFields('condition', 'delayMs', 'maxAttempts', 'windowMs')),
    placement: fieldRules({
      ...freeFields('constraints', 'needsLabels', 'spreadOver', 'maxReplicas'),
      platforms: eachItem(fieldRules({ architecture: 'free', os: 'free' })),
    }),
    networks: eachItem(networkRule(scope)),
    // The engine opens a driver's files and sockets on the host.
    logDriver: ({ name, options = {} }, field) =>
      LOG_DRIVERS.test(name)
        ? keyRule(LOG_OPTIONS, () => `log-driver=${name || 'default'}`)(options, field)
        : violation(`${name} as ${field}`, `log-driver=${name}`),
    forceUpdate: 'free',
    runtime: refuseField,
  });
}
