import { PREDEFINED_NETWORKS } from '../../base/service-model.js';
import { specError } from '../error.js';
import type { ConvertContext, Json } from './convert.js';
import type { ComposeFile, ComposeService, ComposeUpdate } from './model.js';
import { IMAGE_LABEL, labelsOf, nameInSwarm, stackLabels } from './names.js';
import { BIND_LABEL, convertPorts, type PublishedPorts } from './ports.js';
import { parseBytes, parseDuration } from './units.js';
import { convertTmpfs, convertVolume } from './volumes.js';
import { splitWords } from './words.js';

const FILE_MODE = 0o444;

/** Services without networks use the stack's `default` network. */
export function networksOf({
  networks = {},
  network_mode: mode,
}: ComposeService): NonNullable<ComposeService['networks']> {
  return Object.keys(networks).length > 0 || mode === 'none' ? networks : { default: null };
}

/** Converts a service of the file to a spec of Docker's API. */
export class ServiceConverter {
  readonly #name: string;
  readonly #service: ComposeService;
  readonly #file: ComposeFile;
  readonly #context: ConvertContext;

  constructor(name: string, file: ComposeFile, context: ConvertContext) {
    const service = file.services[name];
    if (service === undefined) throw specError('services', `no service '${name}' is defined`);
    this.#name = name;
    this.#service = service;
    this.#file = file;
    this.#context = context;
  }

  convert(): Json {
    const { image, deploy, scale } = this.#service;
    if (image === undefined || image === '') throw specError(this.#at(''), 'image is required');
    const placement = deploy?.placement;
    const published = this.#published();
    const spread = placement?.preferences ?? [];
    const update = this.#update(deploy?.update_config, 'update_config');
    const rollback = this.#update(deploy?.rollback_config, 'rollback_config');
    return {
      Name: `${this.#context.stack}_${this.#name}`,
      Labels: {
        ...(published?.bind !== undefined && { [BIND_LABEL]: published.bind }),
        ...stackLabels(this.#context.stack, deploy?.labels),
        [IMAGE_LABEL]: image,
      },
      TaskTemplate: {
        ContainerSpec: this.#container(image),
        Resources: this.#resources(),
        ...this.#restart(),
        Placement: {
          ...(placement?.constraints !== undefined && { Constraints: placement.constraints }),
          ...(spread.length > 0 && {
            Preferences: spread.map((one) => ({ Spread: { SpreadDescriptor: one.spread } })),
          }),
          ...(placement?.max_replicas_per_node !== undefined && {
            MaxReplicas: placement.max_replicas_per_node,
          }),
        },
        Networks: this.#networks(),
        ...this.#logDriver(),
        ForceUpdate: 0,
      },
      Mode: this.#mode(deploy?.mode ?? 'replicated', deploy?.replicas ?? scale),
      ...(update && { UpdateConfig: update }),
      ...(rollback && { RollbackConfig: rollback }),
      EndpointSpec: {
        ...(deploy?.endpoint_mode !== undefined && { Mode: deploy.endpoint_mode }),
        ...(published && { Ports: published.ports }),
      },
    };
  }

  #at(key: string): string {
    return key === '' ? `services.${this.#name}` : `services.${this.#name}.${key}`;
  }

  #duration(key: string, value: string | undefined): number | undefined {
    return value === undefined ? undefined : parseDuration(value, this.#at(key));
  }

  #splitArguments(key: string, value: string | readonly string[] | null | undefined) {
    if (value === undefined || value === null) return undefined;
    return typeof value === 'string' ? splitWords(value, this.#at(key)) : value;
  }

  #container(image: string): Json {
    const service = this.#service;
    const command = this.#splitArguments('entrypoint', service.entrypoint);
    const args = this.#splitArguments('command', service.command);
    const env = this.#environment();
    const mounts = this.#mounts();
    const grace = this.#duration('stop_grace_period', service.stop_grace_period);
    const health = this.#health();
    const hosts = (service.extra_hosts ?? []).map((one, at) => this.#host(one, at));
    const dns = {
      ...(service.dns !== undefined && { Nameservers: service.dns }),
      ...(service.dns_search !== undefined && { Search: service.dns_search }),
      ...(service.dns_opt !== undefined && { Options: service.dns_opt }),
    };
    const ulimits = Object.entries(service.ulimits ?? {}).map(([name, limit]) => ({
      Name: name,
      Soft: typeof limit === 'number' ? limit : limit.soft,
      Hard: typeof limit === 'number' ? limit : limit.hard,
    }));
    return {
      Image: image,
      Labels: stackLabels(this.#context.stack, service.labels),
      ...(command && { Command: command }),
      ...(args && { Args: args }),
      ...(service.hostname !== undefined && { Hostname: service.hostname }),
      ...(env.length > 0 && { Env: env }),
      ...(service.working_dir !== undefined && { Dir: service.working_dir }),
      ...(service.user !== undefined && { User: service.user }),
      ...(service.group_add !== undefined && { Groups: service.group_add }),
      ...(service.init !== undefined && { Init: service.init }),
      ...(service.stop_signal !== undefined && { StopSignal: service.stop_signal }),
      ...(service.tty === true && { TTY: true }),
      ...(service.stdin_open === true && { OpenStdin: true }),
      ...(service.read_only === true && { ReadOnly: true }),
      ...(mounts.length > 0 && { Mounts: mounts }),
      ...(grace !== undefined && { StopGracePeriod: grace }),
      ...(health && { Healthcheck: health }),
      ...(hosts.length > 0 && { Hosts: hosts }),
      ...(Object.keys(dns).length > 0 && { DNSConfig: dns }),
      ...this.#references('secrets'),
      ...this.#references('configs'),
      ...(service.isolation !== undefined && { Isolation: service.isolation }),
      ...(service.sysctls !== undefined && { Sysctls: labelsOf(service.sysctls) }),
      ...(service.cap_add !== undefined && { CapabilityAdd: service.cap_add }),
      ...(service.cap_drop !== undefined && { CapabilityDrop: service.cap_drop }),
      ...(ulimits.length > 0 && { Ulimits: ulimits }),
      ...(service.oom_score_adj !== undefined && { OomScoreAdj: service.oom_score_adj }),
    };
  }

  /** Converts `name:address` or `name=address` to a line of `/etc/hosts`. */
  #host(entry: string, at: number): string {
    const match = /^(?<name>[^:=]+)[:=](?<address>.+)$/.exec(entry)?.groups;
    if (match === undefined)
      throw specError(this.#at(`extra_hosts[${at}]`), `'${entry}' must be NAME:ADDRESS`);
    return `${match['address']?.replace(/^\[(.*)\]$/, '$1')} ${match['name']}`;
  }

  /** Sorted like docker's. A bare name unsets the image's variable. */
  #environment(): readonly string[] {
    return Object.entries(this.#service.environment ?? {})
      .map(([key, value]) => (value === null ? key : `${key}=${value}`))
      .toSorted();
  }

  #mounts(): readonly Json[] {
    const { volumes = [], tmpfs = [] } = this.#service;
    const context = { ...this.#context, definitions: this.#file.volumes };
    return [
      ...volumes.map((volume, at) => convertVolume(volume, context, this.#at(`volumes[${at}]`))),
      ...tmpfs.map((entry, at) => convertTmpfs(entry, this.#at(`tmpfs[${at}]`))),
    ];
  }

  #health(): Json | undefined {
    const { healthcheck } = this.#service;
    if (healthcheck === undefined) return undefined;
    if (healthcheck.disable === true) return { Test: ['NONE'] };
    const { test } = healthcheck;
    const times = {
      Interval: this.#duration('healthcheck.interval', healthcheck.interval),
      Timeout: this.#duration('healthcheck.timeout', healthcheck.timeout),
      StartPeriod: this.#duration('healthcheck.start_period', healthcheck.start_period),
      StartInterval: this.#duration('healthcheck.start_interval', healthcheck.start_interval),
    };
    return {
      ...(test !== undefined && { Test: typeof test === 'string' ? ['CMD-SHELL', test] : test }),
      ...Object.fromEntries(Object.entries(times).filter(([, value]) => value !== undefined)),
      ...(healthcheck.retries !== undefined && { Retries: healthcheck.retries }),
    };
  }

  #references(kind: 'secrets' | 'configs'): Json {
    const references = this.#service[kind];
    if (references === undefined) return {};
    const [label, nameKey] =
      kind === 'secrets' ? ['Secrets', 'SecretName'] : ['Configs', 'ConfigName'];
    const all = references.map((reference, at) => {
      const long = typeof reference === 'string' ? { source: reference } : reference;
      const where = this.#at(`${kind}[${at}]`);
      if (!Object.hasOwn(this.#file[kind], long.source))
        throw specError(where, `no ${kind.slice(0, -1)} '${long.source}' is defined`);
      const blob = this.#file[kind][long.source];
      return {
        File: {
          Name: long.target ?? (kind === 'secrets' ? long.source : `/${long.source}`),
          UID: long.uid ?? '0',
          GID: long.gid ?? '0',
          Mode: long.mode ?? FILE_MODE,
        },
        [nameKey]: nameInSwarm(this.#context.stack, long.source, blob),
      };
    });
    const byName = (one: Json) => String(one[nameKey]);
    return { [label]: all.toSorted((a, b) => (byName(a) < byName(b) ? -1 : 1)) };
  }

  #resources(): Json {
    const { limits, reservations } = this.#service.deploy?.resources ?? {};
    const pids = limits?.pids ?? this.#service.pids_limit;
    const generic = (reservations?.generic_resources ?? []).map(
      ({ discrete_resource_spec: { kind, value } }) => ({
        DiscreteResourceSpec: { Kind: kind, Value: value },
      }),
    );
    const amounts = (
      some:
        | { readonly cpus?: number | undefined; readonly memory?: string | undefined }
        | undefined,
      key: string,
    ) => ({
      ...(some?.cpus !== undefined && { NanoCPUs: Math.round(some.cpus * 1e9) }),
      ...(some?.memory !== undefined && {
        MemoryBytes: parseBytes(some.memory, this.#at(`deploy.resources.${key}.memory`)),
      }),
    });
    const most = { ...amounts(limits, 'limits'), ...(pids !== undefined && { Pids: pids }) };
    const least = {
      ...amounts(reservations, 'reservations'),
      ...(generic.length > 0 && { GenericResources: generic }),
    };
    const swap = this.#swapBytes(most.MemoryBytes);
    return {
      ...(Object.keys(most).length > 0 && { Limits: most }),
      ...(Object.keys(least).length > 0 && { Reservations: least }),
      ...(swap !== undefined && { SwapBytes: swap }),
      ...(this.#service.mem_swappiness !== undefined && {
        MemorySwappiness: this.#service.mem_swappiness,
      }),
    };
  }

  /** `memswap_limit` counts memory and swap, the API only swap; -1 is unlimited in both. */
  #swapBytes(memoryBytes: number | undefined): number | undefined {
    const { memswap_limit: limit = '0' } = this.#service;
    const where = this.#at('memswap_limit');
    const totalBytes = limit === '-1' ? -1 : parseBytes(limit, where);
    if (totalBytes === 0) return undefined;
    if (!memoryBytes) {
      this.#context.warn(`${where} is ignored: set deploy.resources.limits.memory`);
      return undefined;
    }
    if (totalBytes === -1) return -1;
    if (totalBytes < memoryBytes)
      throw specError(where, 'counts memory and swap together: use at least the memory limit');
    return totalBytes - memoryBytes;
  }

  #restart(): Json {
    const policy = this.#service.deploy?.restart_policy;
    if (policy === undefined) return this.#shortRestart();
    const delay = this.#duration('deploy.restart_policy.delay', policy.delay);
    const window = this.#duration('deploy.restart_policy.window', policy.window);
    return {
      RestartPolicy: {
        ...(policy.condition !== undefined && { Condition: policy.condition }),
        ...(delay !== undefined && { Delay: delay }),
        ...(policy.max_attempts !== undefined && { MaxAttempts: policy.max_attempts }),
        ...(window !== undefined && { Window: window }),
      },
    };
  }

  /** Translates `restart`, which applies without `deploy.restart_policy`. */
  #shortRestart(): Json {
    const { restart = '' } = this.#service;
    if (restart === '') return {};
    if (restart === 'no' || restart === 'false') return { RestartPolicy: { Condition: 'none' } };
    if (restart === 'always' || restart === 'unless-stopped')
      return { RestartPolicy: { Condition: 'any' } };
    const [match, attempts] = /^on-failure(?::(\d{1,9}))?$/.exec(restart) ?? [];
    if (match === undefined)
      throw specError(
        this.#at('restart'),
        `invalid policy '${restart}': use no, always, unless-stopped or on-failure[:N]`,
      );
    return {
      RestartPolicy: {
        Condition: 'on-failure',
        ...(attempts && { MaxAttempts: Number(attempts) }),
      },
    };
  }

  #networks(): readonly Json[] {
    return Object.entries(networksOf(this.#service))
      .map(([key, network]) => {
        if (key !== 'default' && !Object.hasOwn(this.#file.networks, key))
          throw specError(this.#at('networks'), `no network '${key}' is defined under networks`);
        const target = nameInSwarm(this.#context.stack, key, this.#file.networks[key]);
        // On overlays the service is also resolvable by its name in the file, without the stack prefix.
        const shortName = PREDEFINED_NETWORKS.has(target) ? [] : [this.#name];
        return {
          Target: target,
          Aliases: [...new Set([...(network?.aliases ?? []), ...shortName])],
          ...(network?.driver_opts !== undefined && { DriverOpts: labelsOf(network.driver_opts) }),
        };
      })
      .toSorted((a, b) => (a.Target < b.Target ? -1 : 1));
  }

  #logDriver(): Json {
    const { logging } = this.#service;
    if (logging === undefined) return {};
    return { LogDriver: { Name: logging.driver ?? '', Options: labelsOf(logging.options) } };
  }

  #mode(mode: string, replicas: number | undefined): Json {
    const where = this.#at('deploy.mode');
    if (replicas !== undefined && mode.startsWith('global'))
      throw specError(where, `replicas cannot be used with mode ${mode}`);
    switch (mode) {
      case 'replicated':
        return { Replicated: { Replicas: replicas ?? 1 } };
      case 'global':
        return { Global: {} };
      case 'replicated-job':
        return { ReplicatedJob: { MaxConcurrent: replicas ?? 1, TotalCompletions: replicas ?? 1 } };
      case 'global-job':
        return { GlobalJob: {} };
      default:
        throw specError(
          where,
          `invalid mode '${mode}': use replicated, global, replicated-job or global-job`,
        );
    }
  }

  #update(config: ComposeUpdate | undefined, key: string): Json | undefined {
    if (config === undefined) return undefined;
    const delay = this.#duration(`deploy.${key}.delay`, config.delay);
    const monitor = this.#duration(`deploy.${key}.monitor`, config.monitor);
    return {
      Parallelism: config.parallelism ?? 1,
      ...(delay !== undefined && { Delay: delay }),
      ...(config.failure_action !== undefined && { FailureAction: config.failure_action }),
      ...(monitor !== undefined && { Monitor: monitor }),
      MaxFailureRatio: config.max_failure_ratio ?? 0,
      ...(config.order !== undefined && { Order: config.order }),
    };
  }

  #published(): PublishedPorts | undefined {
    const { ports, deploy } = this.#service;
    if (ports === undefined) return undefined;
    const where = this.#at('ports');
    const label = deploy?.labels?.[BIND_LABEL] ?? undefined;
    const published = convertPorts(ports, label, where);
    if (label === undefined && published.bind !== undefined)
      this.#context.warn(
        `${where}: published only on ${published.bind} of each node, by the label ${BIND_LABEL}`,
      );
    return published;
  }
}
