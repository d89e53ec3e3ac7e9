import { withoutUndefined } from '../../base/collections.ts';
import { isHostImage } from '../../model/host-image.ts';
import { RELABEL_LABEL } from '../../model/relabel.ts';
import { IMAGE_LABEL, PREDEFINED_NETWORKS } from '../../model/service-model.ts';
import type { Json } from '../client/docker-json.ts';
import { specError } from '../error.ts';
import type { Budget } from './budget.ts';
import { convertDevices } from './devices.ts';
import type { ComposeFile, ComposeService, ComposeUpdate } from './model.ts';
import { type ConvertContext, labelsOf, nameInSwarm, stackLabels } from './names.ts';
import { BIND_LABEL, convertPorts, findExposedHttpPort } from './ports.ts';
import { convertResources } from './resources.ts';
import { convertSecurity } from './security.ts';
import { BLOB_NAMES, convertFileReference, convertMode, fieldsIfAny } from './spec-parts.ts';
import { parseBytes, parseDuration } from './units.ts';
import { checkTargets, convertTmpfs, convertVolume } from './volumes.ts';
import { splitWords } from './words.ts';

const HEALTH_KINDS = ['CMD', 'CMD-SHELL', 'NONE'];
/** Compose also accepts these values of `restart` as a `restart_policy.condition`. */
const RESTART_CONDITIONS: ReadonlyMap<string | undefined, string> = new Map([
  ['no', 'none'],
  ['false', 'none'],
  ['always', 'any'],
  ['unless-stopped', 'any'],
]);
const SHARED_MEMORY = '/dev/shm';

interface ServiceContext extends ConvertContext {
  readonly budget: Budget;
  /** Another service waits for its completion. */
  readonly runsOnce: boolean;
  /** A service that is built has this image unless the file names one. */
  readonly builtImage: string | undefined;
}

/** The `network_mode` that applies: `networks` take precedence, and a swarm has no other modes. */
function networkModeOf({ networks = {}, network_mode: mode }: ComposeService) {
  return Object.keys(networks).length === 0 && (mode === 'host' || mode === 'none')
    ? mode
    : undefined;
}

/** Services without networks use the stack's `default` network. */
export function convertNetworks(service: ComposeService): NonNullable<ComposeService['networks']> {
  const { networks = {} } = service;
  return Object.keys(networks).length > 0 || networkModeOf(service) ? networks : { default: null };
}

/** Converts one service of a compose file to a Docker API service spec. */
export class ServiceConverter {
  readonly #name: string;
  readonly #service: ComposeService;
  readonly #file: ComposeFile;
  readonly #context: ServiceContext;

  constructor(name: string, file: ComposeFile, context: ServiceContext) {
    this.#name = name;
    this.#service = file.services[name]!;
    this.#file = file;
    this.#context = context;
  }

  convert(): Json {
    const { deploy, scale, logging } = this.#service;
    const image = this.#service.image || this.#context.builtImage;
    if (image === undefined) throw specError(this.#at(''), 'image or build is required');
    const placement = deploy?.placement;
    const published = this.#published();
    const spread = placement?.preferences?.map((one) => ({
      Spread: { SpreadDescriptor: one.spread },
    }));
    const exposed = findExposedHttpPort(this.#service);
    const mode = deploy?.mode ?? 'replicated';
    const update = this.#update(this.#updateConfig(mode), 'update_config');
    if (scale !== undefined && scale !== (deploy?.replicas ?? scale))
      this.#ignore('scale', 'deploy.replicas applies');
    const rollback = this.#update(deploy?.rollback_config, 'rollback_config');
    return {
      Name: `${this.#context.stack}_${this.#name}`,
      Labels: {
        ...(published?.bind !== undefined && { [BIND_LABEL]: published.bind }),
        ...(exposed !== undefined && { 'shoal.http.exposed': `${exposed}` }),
        ...stackLabels(this.#context.stack, deploy?.labels),
        [IMAGE_LABEL]: image,
      },
      TaskTemplate: {
        ContainerSpec: this.#container(image),
        Resources: convertResources(this.#service, this.#at(''), this.#context.warn),
        ...this.#restart(),
        Placement: withoutUndefined({
          Constraints: placement?.constraints,
          Preferences: spread?.length ? spread : undefined,
          MaxReplicas: placement?.max_replicas_per_node,
        }),
        Networks: this.#networks(),
        ...(logging && {
          LogDriver: { Name: logging.driver ?? '', Options: labelsOf(logging.options) },
        }),
        ForceUpdate: 0,
      },
      Mode: convertMode(mode, deploy?.replicas ?? scale, this.#at('deploy.mode')),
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

  #ignore(key: string, reason: string): void {
    this.#context.warn(`${this.#at(key)} is ignored: ${reason}`, 'ignored_like_docker');
  }

  #duration(key: string, value: string | undefined): number | undefined {
    return value === undefined ? undefined : parseDuration(value, this.#at(key));
  }

  #splitArguments(key: 'entrypoint' | 'command') {
    const value = this.#service[key];
    return typeof value === 'string' ? splitWords(value, this.#at(key)) : value;
  }

  /** In a service spec an empty list means the image's value, but `Command` replaces both entrypoint and command. */
  #commandLine(): Json {
    const entrypoint = this.#splitArguments('entrypoint');
    const args = this.#splitArguments('command');
    if (entrypoint?.length === 0) {
      if (args?.length) return { Command: args };
      this.#ignore('entrypoint', "a service can drop the image's entrypoint only with a command");
    }
    if (args?.length === 0 && !entrypoint?.length)
      this.#ignore('command', "a service can drop the image's command only with an entrypoint");
    return {
      ...(!!entrypoint?.length && { Command: entrypoint }),
      ...(!!args?.length && { Args: args }),
    };
  }

  #container(image: string): Json {
    const service = this.#service;
    const security = service.security_opt ?? [];
    const privileges = convertSecurity(security, this.#at('security_opt'), this.#context);
    const env = this.#environment();
    const relabelled: string[] = [];
    const mounts = this.#mounts(image, relabelled);
    const grace = this.#duration('stop_grace_period', service.stop_grace_period);
    const health = this.#health();
    const hosts = (service.extra_hosts ?? []).map((one, at) => this.#host(one, at));
    const dns = fieldsIfAny({
      Nameservers: service.dns,
      Search: service.dns_search,
      Options: service.dns_opt,
    });
    const ulimits = Object.entries(service.ulimits ?? {}).map(([name, limit]) => ({
      Name: name,
      Soft: typeof limit === 'number' ? limit : limit.soft,
      Hard: typeof limit === 'number' ? limit : limit.hard,
    }));
    return {
      Image: image,
      Labels: {
        ...convertDevices(service, this.#at(''), this.#context.warn),
        ...(relabelled.length > 0 && { [RELABEL_LABEL]: relabelled.join(',') }),
        ...stackLabels(this.#context.stack, service.labels),
      },
      ...this.#commandLine(),
      ...(service.hostname !== undefined && { Hostname: service.hostname }),
      ...(env.length > 0 && { Env: env }),
      ...(service.working_dir !== undefined && { Dir: service.working_dir }),
      ...(service.user !== undefined && { User: service.user }),
      ...(service.group_add !== undefined && { Groups: service.group_add }),
      ...(privileges && { Privileges: privileges }),
      ...(service.init !== undefined && { Init: service.init }),
      ...(service.stop_signal !== undefined && { StopSignal: service.stop_signal }),
      ...(service.tty === true && { TTY: true }),
      ...(service.stdin_open === true && { OpenStdin: true }),
      ...(service.read_only === true && { ReadOnly: true }),
      ...(mounts.length > 0 && { Mounts: mounts }),
      ...(grace !== undefined && { StopGracePeriod: grace }),
      ...(health && { Healthcheck: health }),
      ...(hosts.length > 0 && { Hosts: hosts }),
      ...(dns && { DNSConfig: dns }),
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

  #mounts(image: string, relabelled: string[]): readonly Json[] {
    const { volumes = [], tmpfs = [] } = this.#service;
    const context = {
      ...this.#context,
      relabelled,
      definitions: this.#file.volumes,
      isContainer: !isHostImage(image),
      hasDevices: this.#service.privileged === true || !!this.#service.devices?.length,
    };
    // Each mount of a volume has a copy of its definition.
    const mounts = [
      ...volumes.map((volume, at) => {
        const where = this.#at(`volumes[${at}]`);
        return context.budget.spendOn(where, convertVolume(volume, context, where));
      }),
      ...tmpfs.map((entry, at) => convertTmpfs(entry, this.#at(`tmpfs[${at}]`))),
    ];
    checkTargets(mounts, context.isContainer, (at) =>
      this.#at(at < volumes.length ? `volumes[${at}]` : `tmpfs[${at - volumes.length}]`),
    );
    const SizeBytes = parseBytes(this.#service.shm_size || '0', this.#at('shm_size'));
    if (SizeBytes === 0) return mounts;
    if (!mounts.some(({ Target }) => Target === SHARED_MEMORY || Target === `${SHARED_MEMORY}/`))
      return [...mounts, { Type: 'tmpfs', Target: SHARED_MEMORY, TmpfsOptions: { SizeBytes } }];
    this.#ignore('shm_size', `the service has its own mount at ${SHARED_MEMORY}`);
    return mounts;
  }

  #health(): Json | undefined {
    const { healthcheck } = this.#service;
    if (healthcheck === undefined) return undefined;
    if (healthcheck.disable === true) return { Test: ['NONE'] };
    const { test } = healthcheck;
    if (Array.isArray(test) && !HEALTH_KINDS.includes(test[0] ?? 'NONE'))
      throw specError(
        this.#at('healthcheck.test'),
        'a list must start with CMD, CMD-SHELL or NONE: put CMD before the program',
      );
    return withoutUndefined({
      Test: typeof test === 'string' ? ['CMD-SHELL', test] : test,
      Interval: this.#duration('healthcheck.interval', healthcheck.interval),
      Timeout: this.#duration('healthcheck.timeout', healthcheck.timeout),
      StartPeriod: this.#duration('healthcheck.start_period', healthcheck.start_period),
      StartInterval: this.#duration('healthcheck.start_interval', healthcheck.start_interval),
      Retries: healthcheck.retries,
    });
  }

  #references(kind: 'secrets' | 'configs'): Json {
    const references = this.#service[kind];
    if (references === undefined) return {};
    const { singular: noun, list, name: nameKey } = BLOB_NAMES[kind];
    const all = references.map((reference, at) => {
      const long = typeof reference === 'string' ? { source: reference } : reference;
      const where = this.#at(`${kind}[${at}]`);
      if (!Object.hasOwn(this.#file[kind], long.source))
        throw specError(
          where,
          `no ${noun} '${long.source}' is defined: correct the name, or define it at the top level of the file`,
        );
      const blob = this.#file[kind][long.source];
      return convertFileReference(noun, nameInSwarm(this.#context.stack, long.source, blob), long);
    });
    const byName = (one: Json) => String(one[nameKey]);
    return { [list]: all.toSorted((a, b) => (byName(a) < byName(b) ? -1 : 1)) };
  }

  #restart(): Json {
    const given = this.#restartPolicy();
    if (!this.#context.runsOnce) return given === undefined ? {} : { RestartPolicy: given };
    // In Compose, `restart` is `no` by default.
    if (given === undefined) return { RestartPolicy: { Condition: 'none' } };
    const { Condition = 'on-failure' } = given;
    if (Condition === 'any')
      this.#context.warn(
        `${this.#at('')} is restarted only after a failure: another service waits for its completion`,
        'ambiguous_value',
      );
    return {
      RestartPolicy: { ...given, Condition: Condition === 'any' ? 'on-failure' : Condition },
    };
  }

  #restartPolicy(): Json | undefined {
    const { restart, deploy } = this.#service;
    const policy = deploy?.restart_policy;
    if (policy === undefined) return restart ? this.#shortRestart(restart) : undefined;
    if (restart) this.#ignore('restart', 'deploy.restart_policy applies');
    return withoutUndefined({
      Condition: RESTART_CONDITIONS.get(policy.condition) ?? policy.condition,
      Delay: this.#duration('deploy.restart_policy.delay', policy.delay),
      MaxAttempts: policy.max_attempts,
      Window: this.#duration('deploy.restart_policy.window', policy.window),
    });
  }

  #shortRestart(restart: string): Json {
    const Condition = RESTART_CONDITIONS.get(restart);
    if (Condition !== undefined) return { Condition };
    const [match, attempts] = /^on-failure(?::(\d{1,9}))?$/.exec(restart) ?? [];
    if (match === undefined)
      throw specError(
        this.#at('restart'),
        `invalid policy '${restart}': use no, always, unless-stopped or on-failure[:N]`,
      );
    return { Condition: 'on-failure', ...(attempts && { MaxAttempts: Number(attempts) }) };
  }

  /** The orchestrator takes a task that completes at once for a failed update; a rollback would run the old one again. */
  #updateConfig(mode: string): ComposeUpdate | undefined {
    const config = this.#service.deploy?.update_config;
    if (!this.#context.runsOnce || mode.endsWith('-job')) return config;
    if ((config?.failure_action ?? 'continue') !== 'continue')
      this.#ignore('deploy.update_config.failure_action', 'the service runs once');
    return { ...config, failure_action: 'continue' };
  }

  #networks(): readonly Json[] {
    const mode = networkModeOf(this.#service);
    if (mode !== undefined) return [{ Target: mode, Aliases: [] }];
    if (this.#service.network_mode)
      this.#ignore('network_mode', "a service has either networks, or the mode 'host' or 'none'");
    return Object.entries(convertNetworks(this.#service))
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

  #update(config: ComposeUpdate | undefined, key: string): Json | undefined {
    if (config === undefined) return undefined;
    return fieldsIfAny({
      Parallelism: config.parallelism ?? 1,
      Delay: this.#duration(`deploy.${key}.delay`, config.delay),
      FailureAction: config.failure_action,
      Monitor: this.#duration(`deploy.${key}.monitor`, config.monitor),
      MaxFailureRatio: config.max_failure_ratio ?? 0,
      Order: config.order,
    });
  }

  #published() {
    const { ports, deploy } = this.#service;
    if (ports === undefined) return undefined;
    const mode = networkModeOf(this.#service);
    if (ports.length > 0 && mode !== undefined) {
      const effect = mode === 'host' ? 'listen on the ports of their node' : 'have no network';
      this.#ignore('ports', `with network_mode '${mode}', tasks ${effect}`);
      return undefined;
    }
    const where = this.#at('ports');
    const label = deploy?.labels?.[BIND_LABEL] ?? undefined;
    const published = convertPorts(ports, label, where, this.#context);
    if (label === undefined && published.bind !== undefined)
      this.#context.warn(
        `${where}: published only on ${published.bind} of each node, by the label ${BIND_LABEL}`,
        'ambiguous_value',
      );
    return published;
  }
}
