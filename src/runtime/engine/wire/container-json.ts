import { withoutUndefined as compact } from '../../../base/collections.ts';
import {
  isInterfaceSysctl,
  isNetworkSysctl,
  type Sysctls,
  UNPRIVILEGED_SYSCTLS,
} from '../../../model/network-sysctls.ts';
import {
  NAME_SERVER_ADDRESS,
  resolverOptions,
  SECOND_NAME_SERVER_ADDRESS,
} from '../../../model/resolv-conf.ts';
import type {
  ContainerSpec,
  HealthConfig,
  Mount,
  Resources,
} from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../core/runtime.ts';

/** Task of a container, and the agent that manages it: a host may run several agents. */
export const TASK_LABEL = 'com.docker.shoal.task';
export const OWNER_LABEL = 'com.docker.shoal.owner';
/** Marks a sandbox, which is hidden from users. */
export const SANDBOX_LABEL = 'com.docker.shoal.sandbox';
/**
 * Lets tools on the bare engine attribute a sandbox's traffic. It differs from Docker's label, because scripts expect a
 * filter by that one to return only the task's container.
 */
const SERVICE_LABEL = 'com.docker.shoal.service';

export const SANDBOX_PREFIX = 'shoal-sandbox.';
export const sandboxName = (id: string) => SANDBOX_PREFIX + id;

type Json = Readonly<Record<string, unknown>>;

/** A secret, config or name file: its file on the host and its path in the container. */
export interface TaskFile {
  readonly source: string;
  readonly target: string;
  readonly isWritable?: boolean;
}

const NS_PER_MS = 1e6;

/**
 * Body of `POST /containers/create` for the container of a task. A new field needs a row in `api-versions.ts`.
 *
 * @param sandbox Name or id; `undefined` on the host's own network.
 */
export function containerJson(
  task: RuntimeTask,
  owner: string,
  sandbox: string | undefined,
  files: readonly TaskFile[],
): Json {
  const { container: spec, resources } = task;
  // Docker rejects a host name, hosts and DNS settings on a container that joins a sandbox.
  const isHost = sandbox === undefined;
  return compact({
    Image: spec.image,
    Entrypoint: spec.command,
    Cmd: spec.args,
    Env: spec.env,
    WorkingDir: spec.dir,
    User: spec.user,
    Tty: spec.tty,
    OpenStdin: spec.openStdin,
    StopSignal: spec.stopSignal,
    Labels: { ...task.labels, [TASK_LABEL]: task.id, [OWNER_LABEL]: owner },
    Healthcheck: healthJson(spec.health),
    Hostname: isHost ? spec.hostname : undefined,
    HostConfig: compact({
      NetworkMode: isHost ? 'host' : `container:${sandbox}`,
      ...(isHost ? namesJson(task, undefined) : {}),
      Sysctls: sysctls(spec, (name) => isHost || !isNetworkSysctl(name)),
      ...limitsJson(resources),
      Mounts: [
        ...(spec.mounts ?? []).filter((one) => !hasTmpfsOptions(one)).map(mountJson),
        ...files.map(fileJson),
      ],
      ...tmpfsJson(spec.mounts?.filter(hasTmpfsOptions) ?? []),
      ...devicesJson(task),
      GroupAdd: spec.groups,
      CapAdd: spec.capabilityAdd,
      CapDrop: spec.capabilityDrop,
      Init: spec.init,
      ReadonlyRootfs: spec.readOnly,
      Isolation: spec.isolation,
      OomScoreAdj: spec.oomScoreAdj,
      SecurityOpt: securityOptions(spec.privileges),
      Ulimits: spec.ulimits?.map(({ name, hard, soft }) => ({
        Name: name,
        Hard: hard,
        Soft: soft,
      })),
      LogConfig:
        task.logDriver === undefined
          ? undefined
          : { Type: task.logDriver.name, Config: task.logDriver.options ?? {} },
    }),
  });
}

/**
 * Adapts the request for a container that joins a sandbox to podman, which does not pass the sandbox's host name on, and
 * writes its own default sysctls into the shared namespace at each start.
 */
export function podmanJson(json: Json, hostname: string, asked: Sysctls | undefined): Json {
  const all = { ...UNPRIVILEGED_SYSCTLS, ...asked };
  return {
    ...json,
    Hostname: hostname,
    HostConfig: { ...(json['HostConfig'] as Json), Sysctls: all },
  };
}

/**
 * Body of `POST /containers/create` for the sandbox of a task.
 *
 * @param hostname The container inherits it, and its line in `/etc/hosts`.
 * @param hasSeccomp The sandbox's program takes no input and makes one system call, so it needs no filter, which runc
 * would compile at each start (ADR 73).
 */
export function sandboxJson(
  task: RuntimeTask,
  owner: string,
  image: string,
  hostname: string,
  hasSeccomp = false,
): Json {
  return compact({
    Image: image,
    // Identifies the process in /proc even if its PID is reused.
    Cmd: [task.id],
    Hostname: hostname,
    Labels: compact({
      [SANDBOX_LABEL]: task.id,
      [OWNER_LABEL]: owner,
      [SERVICE_LABEL]: task.labels['com.docker.swarm.service.name'],
    }),
    HostConfig: compact({
      NetworkMode: 'none',
      ...namesJson(task, hostname),
      Sysctls: sysctls(task.container, (name) => isNetworkSysctl(name) && !isInterfaceSysctl(name)),
      ReadonlyRootfs: true,
      CapDrop: ['ALL'],
      SecurityOpt: ['no-new-privileges', ...(hasSeccomp ? [] : ['seccomp=unconfined'])],
      LogConfig: { Type: 'none', Config: {} },
    }),
  });
}

/**
 * With any `ndots`, Docker's resolver forwards no name without a dot. The C library's default for `attempts` keeps the
 * host's options out.
 */
export const forwardingDnsOptions = (requested: readonly string[]) => [
  'attempts:2',
  ...requested.filter((one) => !one.startsWith('ndots:')),
];

/** Makes Docker's resolver forward to Shoal's if the sandbox is ever connected to a bridge: see `task-bridges.ts`. */
export const withForwardingDns = (sandbox: Json): Json => ({
  ...sandbox,
  HostConfig: {
    ...(sandbox['HostConfig'] as Json),
    Dns: [SECOND_NAME_SERVER_ADDRESS],
    DnsOptions: forwardingDnsOptions([]),
  },
});

/**
 * Options for the engine's own `/etc/hosts` and `/etc/resolv.conf`. A task uses those files on the host's network, and
 * where the engine cannot see the agent's.
 *
 * @param hostname The engine adds it to `/etc/hosts` only on its own networks; `undefined`: the host's.
 */
function namesJson({ container, network, hosts }: RuntimeTask, hostname: string | undefined): Json {
  const { dns } = container;
  // The resolver forwards to the requested servers.
  const hasResolver = network === 'resolver';
  return {
    Dns: hasResolver ? [NAME_SERVER_ADDRESS] : dns?.nameservers,
    DnsSearch: dns?.search,
    DnsOptions: hasResolver ? resolverOptions(dns?.options ?? []) : dns?.options,
    ExtraHosts: [
      ...(container.hosts ?? []).flatMap(hostEntries),
      ...hosts.flatMap(({ address, name }) =>
        (name === '' ? ownNames(hostname) : [name]).map((one) => `${one}:${address}`),
      ),
    ],
  };
}

/** Fields of `HostConfig` that a task's sandbox gets, as `docker inspect` of its container shows them. */
export const requestedOfSandbox = ({ dns, hosts, sysctls }: ContainerSpec): Json =>
  compact({
    Dns: dns?.nameservers,
    DnsSearch: dns?.search,
    DnsOptions: dns?.options,
    ExtraHosts: hosts?.flatMap(hostEntries),
    Sysctls: sysctls,
  });

/** `web.example.org` also resolves as `web`, as in Docker. */
export function ownNames(hostname: string | undefined): string[] {
  if (hostname === undefined) return [];
  const [short = hostname] = hostname.split('.');
  return short === hostname ? [hostname] : [hostname, short];
}

/** Converts `10.0.0.5 db database` to one entry per name. */
function hostEntries(line: string): string[] {
  const [address = '', ...names] = line.trim().split(/\s+/);
  return names.map((name) => `${name}:${address}`);
}

function sysctls(spec: ContainerSpec, isIncluded: (name: string) => boolean): Json | undefined {
  const kept = Object.entries(spec.sysctls ?? {}).filter(([name]) => isIncluded(name));
  return kept.length === 0 ? undefined : Object.fromEntries(kept);
}

function devicesJson({ devices = [], cdiDevices = [], isPrivileged }: RuntimeTask): Json {
  const mappings = devices.map(({ source, target, permissions }) => ({
    PathOnHost: source,
    PathInContainer: target,
    CgroupPermissions: permissions,
  }));
  return {
    ...(mappings.length > 0 && { Devices: mappings }),
    ...(cdiDevices.length > 0 && { DeviceRequests: [{ Driver: 'cdi', DeviceIDs: cdiDevices }] }),
    ...(isPrivileged && { Privileged: true }),
  };
}

/** Reservations only guide the scheduler: as under Docker, the container does not get them. */
function limitsJson({ limits, swapBytes, memorySwappiness }: Resources = {}): Json {
  const { memoryBytes = 0, nanoCpus, pids } = limits ?? {};
  return {
    ...(memoryBytes > 0 && { Memory: memoryBytes, MemorySwap: memorySwap(memoryBytes, swapBytes) }),
    NanoCpus: nanoCpus,
    PidsLimit: pids,
    MemorySwappiness: memorySwappiness,
  };
}

/** The engine limits the sum of memory and swap; -1: unlimited, `undefined`: twice the memory. */
function memorySwap(memoryBytes: number, swapBytes: number | undefined): number | undefined {
  if (swapBytes === undefined) return undefined;
  return swapBytes < 0 ? -1 : memoryBytes + swapBytes;
}

function healthJson(health: HealthConfig | undefined): Json | undefined {
  if (health === undefined) return undefined;
  const ns = (ms: number | undefined) =>
    ms === undefined ? undefined : Math.round(ms * NS_PER_MS);
  return compact({
    Test: health.test,
    Interval: ns(health.intervalMs),
    Timeout: ns(health.timeoutMs),
    StartPeriod: ns(health.startPeriodMs),
    StartInterval: ns(health.startIntervalMs),
    Retries: health.retries,
  });
}

const hasTmpfsOptions = ({ type, tmpfs }: Mount) =>
  type === 'tmpfs' && tmpfs?.options !== undefined;

/** `Tmpfs` takes all options of mount(8); `Mounts` takes only `exec` and `noexec`, and only from API 1.46. */
function tmpfsJson(mounts: readonly Mount[]): Json {
  const entries = mounts.map(
    ({ target, readOnly, tmpfs: { sizeBytes, mode, options = [] } = {} }) => {
      const all = options.map((one) => one.join('='));
      if (sizeBytes !== undefined) all.push(`size=${sizeBytes}`);
      if (mode !== undefined) all.push(`mode=${mode.toString(8)}`);
      if (readOnly) all.push('ro');
      return [target, all.join(',')];
    },
  );
  return entries.length === 0 ? {} : { Tmpfs: Object.fromEntries(entries) };
}

function mountJson(mount: Mount): Json {
  const { bind, volume, tmpfs } = mount;
  return compact({
    Type: mount.type,
    Source: mount.source,
    Target: mount.target,
    ReadOnly: mount.readOnly,
    Consistency: mount.consistency,
    BindOptions:
      bind &&
      compact({
        Propagation: bind.propagation,
        NonRecursive: bind.nonRecursive,
        CreateMountpoint: bind.createMountpoint,
        ReadOnlyNonRecursive: bind.readOnlyNonRecursive,
        ReadOnlyForceRecursive: bind.readOnlyForceRecursive,
      }),
    VolumeOptions:
      volume &&
      compact({
        NoCopy: volume.noCopy,
        Labels: volume.labels,
        Subpath: volume.subpath,
        DriverConfig:
          volume.driver && compact({ Name: volume.driver.name, Options: volume.driver.options }),
      }),
    TmpfsOptions: tmpfs && compact({ SizeBytes: tmpfs.sizeBytes, Mode: tmpfs.mode }),
  });
}

export const fileJson = ({ source, target, isWritable }: TaskFile): Json => ({
  Type: 'bind',
  Source: source,
  Target: target,
  ReadOnly: isWritable !== true,
});

/** Converts `Privileges` of a service to `SecurityOpt` of a container. */
function securityOptions(privileges: ContainerSpec['privileges']): string[] | undefined {
  if (privileges === undefined) return undefined;
  const part = (name: string) => (privileges[name] ?? {}) as Readonly<Record<string, unknown>>;
  const options: string[] = [];
  const selinux = part('SELinuxContext');
  if (selinux['Disable'] === true) options.push('label=disable');
  for (const [key, name] of Object.entries({
    User: 'user',
    Role: 'role',
    Type: 'type',
    Level: 'level',
  }))
    if (typeof selinux[key] === 'string' && selinux[key] !== '')
      options.push(`label=${name}:${selinux[key]}`);
  const seccomp = part('Seccomp');
  if (seccomp['Mode'] === 'unconfined') options.push('seccomp=unconfined');
  if (seccomp['Mode'] === 'custom' && typeof seccomp['Profile'] === 'string')
    options.push(`seccomp=${Buffer.from(seccomp['Profile'], 'base64').toString()}`);
  if (part('AppArmor')['Mode'] === 'disabled') options.push('apparmor=unconfined');
  const credential = part('CredentialSpec');
  for (const [key, scheme] of Object.entries({ File: 'file', Registry: 'registry' }))
    if (typeof credential[key] === 'string' && credential[key] !== '')
      options.push(`credentialspec=${scheme}://${credential[key]}`);
  if (privileges['NoNewPrivileges'] === true) options.push('no-new-privileges=true');
  return options.length === 0 ? undefined : options;
}

/** Marks a container that keeps a volume from being pruned. The value is its agent's id. */
export const KEEPER_LABEL = 'com.docker.shoal.volume-keeper';

export const keeperName = (owner: string, volume: string) => `shoal-keeper.${volume}.${owner}`;

export const keeperJson = (
  owner: string,
  image: string,
  volume: string,
  restart: 'always' | 'no' = 'always',
): Json => ({
  Image: image,
  // The first label hides it from users. Without `OWNER_LABEL`, it is not mistaken for part of a task.
  Labels: { [SANDBOX_LABEL]: 'volume-keeper', [KEEPER_LABEL]: owner },
  // The pause program ignores SIGTERM, which would delay the engine's shutdown.
  StopSignal: 'SIGKILL',
  HostConfig: {
    NetworkMode: 'none',
    Mounts: [
      {
        Type: 'volume',
        Source: volume,
        Target: '/volume',
        ReadOnly: true,
        VolumeOptions: { NoCopy: true },
      },
    ],
    RestartPolicy: { Name: restart },
    ReadonlyRootfs: true,
    CapDrop: ['ALL'],
    SecurityOpt: ['no-new-privileges'],
    LogConfig: { Type: 'none', Config: {} },
  },
});
