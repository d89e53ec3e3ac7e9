import type { Json } from '../client/docker-json.ts';
import { convertMode, fieldsIfAny } from '../compose/spec-parts.ts';
import { parseBytes, parseDuration } from '../compose/units.ts';
import { splitWords } from '../compose/words.ts';
import { mappingOf } from '../flags.ts';
import { warn } from '../warn.ts';
import type { ServiceFlags } from './flags.ts';
import {
  fileOf,
  genericResourceOf,
  mountOf,
  numberOf,
  oomScoreOf,
  parseEnvironment,
  parseExtraHost,
  parseNetworkFlag,
  preferenceOf,
  publishOf,
  ulimitOf,
} from './values.ts';

type SpecFlags = Omit<ServiceFlags, 'mode'>;

function duration(value: string | undefined, flag: string): number | undefined {
  return value === undefined ? undefined : parseDuration(value, `--${flag}`);
}

function count(value: string | undefined, flag: string): number | undefined {
  return value === undefined ? undefined : numberOf(value, flag);
}

/**
 * Docker always splits the value into words. The value may also be an unquoted path with spaces, so it is split only
 * if its second word is clearly an argument, as in `sh -c` or `sh /start.sh`.
 */
function entrypointOf(text: string): readonly string[] {
  return /^\S+ +(?:-[-a-z]|\.?\/)/i.test(text) ? splitWords(text, '--entrypoint') : [text];
}

/** The service spec of Docker's API, without the ids of secrets and configs. */
export function serviceSpec(image: string, args: readonly string[], flags: ServiceFlags): Json {
  return {
    ...fieldsIfAny({ Name: flags.name }),
    Labels: mappingOf(flags.label),
    TaskTemplate: fieldsIfAny({
      ContainerSpec: containerSpec(image, args, flags),
      Resources: resourcesOf(flags),
      RestartPolicy: convertRestart(flags),
      Placement: fieldsIfAny({
        Constraints: flags.constraint,
        Preferences: flags.placementPref?.map(preferenceOf),
        MaxReplicas: count(flags.replicasMaxPerNode, 'replicas-max-per-node'),
      }),
      Networks: flags.network?.map(parseNetworkFlag),
      LogDriver: logDriverOf(flags),
    }),
    Mode: modeOf(flags),
    ...fieldsIfAny({
      UpdateConfig: withParallelism(updateOf(flags, 'update')),
      RollbackConfig: withParallelism(updateOf(flags, 'rollback')),
      EndpointSpec: fieldsIfAny({
        Mode: flags.endpointMode,
        Ports: flags.publish?.flatMap(publishOf),
      }),
    }),
  };
}

/** `TaskTemplate.ContainerSpec`. */
export function containerSpec(image: string, args: readonly string[], flags: SpecFlags): Json {
  const env = parseEnvironment(flags.env ?? [], flags.envFile ?? []);
  return fieldsIfAny({
    Image: image,
    Labels: flags.containerLabel && mappingOf(flags.containerLabel),
    Command: flags.entrypoint === undefined ? undefined : entrypointOf(flags.entrypoint),
    Args: args.length > 0 ? args : undefined,
    Hostname: flags.hostname,
    Env: env.length > 0 ? env : undefined,
    Dir: flags.workdir,
    User: flags.user,
    Groups: flags.group,
    Init: flags.init,
    StopSignal: flags.stopSignal,
    TTY: flags.tty,
    ReadOnly: flags.readOnly,
    Mounts: flags.mount?.map(mountOf),
    StopGracePeriod: duration(flags.stopGracePeriod, 'stop-grace-period'),
    Healthcheck: healthOf(flags),
    Hosts: flags.host?.map(parseExtraHost),
    DNSConfig: fieldsIfAny({
      Nameservers: flags.dns,
      Search: flags.dnsSearch,
      Options: flags.dnsOption,
    }),
    Secrets: flags.secret?.map((value) => fileOf(value, 'secret')),
    Configs: flags.config?.map((value) => fileOf(value, 'config')),
    Sysctls: flags.sysctl && mappingOf(flags.sysctl),
    CapabilityAdd: flags.capAdd,
    CapabilityDrop: flags.capDrop,
    Ulimits: flags.ulimit?.map(ulimitOf),
    OomScoreAdj: flags.oomScoreAdj === undefined ? undefined : oomScoreOf(flags.oomScoreAdj),
    Isolation: flags.isolation,
  }) as Json;
}

export function logDriverOf({ logDriver, logOpt }: SpecFlags): Json | undefined {
  if (logDriver !== undefined) return { Name: logDriver, Options: mappingOf(logOpt) };
  if (logOpt !== undefined)
    warn('--log-opt is ignored without --log-driver', 'ignored_like_docker');
  return undefined;
}

function healthOf(flags: SpecFlags): Json | undefined {
  if (flags.healthcheck === false) return { Test: ['NONE'] };
  return fieldsIfAny({
    Test: flags.healthCmd === undefined ? undefined : ['CMD-SHELL', flags.healthCmd],
    Interval: duration(flags.healthInterval, 'health-interval'),
    Timeout: duration(flags.healthTimeout, 'health-timeout'),
    StartPeriod: duration(flags.healthStartPeriod, 'health-start-period'),
    StartInterval: duration(flags.healthStartInterval, 'health-start-interval'),
    Retries: count(flags.healthRetries, 'health-retries'),
  });
}

function amounts(cpu: string | undefined, memory: string | undefined, flag: string): Json {
  return {
    NanoCPUs: cpu === undefined ? undefined : Math.round(numberOf(cpu, `${flag}-cpu`) * 1e9),
    MemoryBytes: memory === undefined ? undefined : parseBytes(memory, `--${flag}-memory`),
  };
}

export function resourcesOf(flags: SpecFlags): Json | undefined {
  return fieldsIfAny({
    Limits: fieldsIfAny({
      ...amounts(flags.limitCpu, flags.limitMemory, 'limit'),
      Pids: count(flags.limitPids, 'limit-pids'),
    }),
    Reservations: fieldsIfAny({
      ...amounts(flags.reserveCpu, flags.reserveMemory, 'reserve'),
      GenericResources: flags.genericResource?.map(genericResourceOf),
    }),
  });
}

export function convertRestart(flags: SpecFlags): Json | undefined {
  return fieldsIfAny({
    Condition: flags.restartCondition,
    Delay: duration(flags.restartDelay, 'restart-delay'),
    MaxAttempts: count(flags.restartMaxAttempts, 'restart-max-attempts'),
    Window: duration(flags.restartWindow, 'restart-window'),
  });
}

/** The API reads a missing parallelism as 0, which replaces all tasks at once. */
export const withParallelism = (config: Json | undefined): Json | undefined =>
  config && { Parallelism: 1, ...config };

export function updateOf(flags: SpecFlags, kind: 'update' | 'rollback'): Json | undefined {
  return fieldsIfAny({
    Parallelism: count(flags[`${kind}Parallelism`], `${kind}-parallelism`),
    Delay: duration(flags[`${kind}Delay`], `${kind}-delay`),
    FailureAction: flags[`${kind}FailureAction`],
    Monitor: duration(flags[`${kind}Monitor`], `${kind}-monitor`),
    MaxFailureRatio: count(flags[`${kind}MaxFailureRatio`], `${kind}-max-failure-ratio`),
    Order: flags[`${kind}Order`],
  });
}

function modeOf({ mode, replicas, maxConcurrent }: ServiceFlags): Json {
  // As in Docker, a job without a total runs as many tasks as may run concurrently.
  const total = mode === 'replicated-job' ? count(maxConcurrent, 'max-concurrent') : undefined;
  const tasks = count(replicas, 'replicas') ?? total;
  const converted = convertMode(mode, tasks, '--mode', '--replicas');
  const job = converted['ReplicatedJob'];
  if (!job || maxConcurrent === undefined) return converted;
  return { ReplicatedJob: { ...job, MaxConcurrent: numberOf(maxConcurrent, 'max-concurrent') } };
}
