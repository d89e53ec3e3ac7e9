import * as z from 'zod';
import { lowerKeywords } from '../../model/labels.js';
import type {
  EndpointSpec,
  NetworkTarget,
  Placement,
  PortConfig,
  Resources,
  RestartPolicy,
  ServiceMode,
  ServiceSpec,
  TaskSpec,
  UpdateConfig,
} from '../../model/service-model.js';
import type { GenericResource, NetworkId } from '../../model/swarm-model.js';
import { containerBody, containerSpecOf } from './container-requests.js';
import { badRequest } from './errors.js';
import {
  labels,
  nonEmptyList,
  nonEmptyMap,
  nonZero,
  nonZeroDuration,
  oneOf,
  optionalDuration,
  optionalText,
  optionalWhole,
  read,
  text,
  textList,
  whole,
  withoutAbsent,
} from './fields.js';

const networkTarget = z
  .object({ Target: text, Aliases: textList, DriverOpts: nonEmptyMap })
  .transform(
    ({ Target, Aliases, DriverOpts }): NetworkTarget =>
      withoutAbsent({
        target: Target as NetworkId,
        aliases: Aliases,
        driverOptions: DriverOpts,
      }),
  );

const genericResource = z
  .object({
    NamedResourceSpec: z.object({ Kind: text, Value: text }).nullish(),
    DiscreteResourceSpec: z.object({ Kind: text, Value: optionalWhole }).nullish(),
  })
  .transform(({ NamedResourceSpec: named, DiscreteResourceSpec: discrete }, context) => {
    if (discrete != null)
      return { kind: 'discrete', name: discrete.Kind, value: discrete.Value ?? 0 } as const;
    if (named != null) return { kind: 'named', name: named.Kind, value: named.Value } as const;
    context.addIssue({ code: 'custom', message: 'expected a named or a discrete resource' });
    return z.NEVER;
  });

const resourcesBody = z.object({
  Limits: z.object({ NanoCPUs: nonZero, MemoryBytes: nonZero, Pids: nonZero }).nullish(),
  Reservations: z
    .object({
      NanoCPUs: nonZero,
      MemoryBytes: nonZero,
      GenericResources: nonEmptyList(genericResource),
    })
    .nullish(),
  SwapBytes: optionalWhole,
  MemorySwappiness: optionalWhole,
});

function resourcesOf(body: z.output<typeof resourcesBody>): Resources {
  const { Limits: limits, Reservations: reservations, SwapBytes: swapBytes } = body;
  if (swapBytes !== undefined && limits?.MemoryBytes === undefined)
    throw badRequest('memory swap provided, but no memory-limit was set');
  return withoutAbsent({
    limits:
      limits &&
      withoutAbsent({
        nanoCpus: limits.NanoCPUs,
        memoryBytes: limits.MemoryBytes,
        pids: limits.Pids,
      }),
    reservations:
      reservations &&
      withoutAbsent({
        nanoCpus: reservations.NanoCPUs,
        memoryBytes: reservations.MemoryBytes,
        generic: reservations.GenericResources as readonly GenericResource[] | undefined,
      }),
    swapBytes,
    memorySwappiness: body.MemorySwappiness,
  });
}

const restartBody = z
  .object({
    Condition: oneOf(
      ['none', 'on-failure', 'any'],
      (given) => `invalid RestartCondition: "${given}"`,
    ),
    Delay: optionalDuration,
    MaxAttempts: nonZero,
    Window: optionalDuration,
  })
  .transform(
    ({ Condition, Delay, MaxAttempts, Window }): RestartPolicy =>
      withoutAbsent({
        condition: Condition ?? ('any' as const),
        delayMs: Delay,
        maxAttempts: MaxAttempts,
        windowMs: Window,
      }),
  );

const placementBody = z
  .object({
    Constraints: textList,
    Preferences: nonEmptyList(z.object({ Spread: z.object({ SpreadDescriptor: text }).nullish() })),
    MaxReplicas: nonZero,
    Platforms: nonEmptyList(
      z
        .object({ Architecture: optionalText, OS: optionalText })
        .transform(({ Architecture, OS }) => withoutAbsent({ architecture: Architecture, os: OS })),
    ),
  })
  .transform(({ Constraints, Preferences, MaxReplicas, Platforms }): Placement => {
    const spreadOver = Preferences?.flatMap(({ Spread }) => Spread?.SpreadDescriptor ?? []);
    return withoutAbsent({
      constraints: Constraints,
      spreadOver: spreadOver?.length === 0 ? undefined : spreadOver,
      maxReplicas: MaxReplicas,
      platforms: Platforms,
    });
  });

const updateBody = z
  .object({
    Parallelism: optionalWhole,
    Delay: nonZeroDuration,
    FailureAction: oneOf(
      ['pause', 'continue', 'rollback'],
      (given) => `unrecognized update failure action ${given}`,
    ),
    Monitor: nonZeroDuration,
    MaxFailureRatio: z.number().nullish(),
    Order: oneOf(['stop-first', 'start-first'], (given) => `unrecognized update order ${given}`),
  })
  .transform(
    (body): UpdateConfig =>
      withoutAbsent({
        parallelism: body.Parallelism ?? 0,
        delayMs: body.Delay,
        failureAction: body.FailureAction ?? ('pause' as const),
        monitorMs: body.Monitor,
        maxFailureRatio: body.MaxFailureRatio || undefined,
        order: body.Order ?? ('stop-first' as const),
      }),
  );

const PORT_MAX = 65_535;
const port = whole
  .refine((value) => value >= 0 && value <= PORT_MAX, `expected a port from 0 to ${PORT_MAX}`)
  .nullish()
  .transform((value) => value || undefined);

const portBody = z
  .object({
    Name: optionalText,
    Protocol: oneOf(['tcp', 'udp', 'sctp'], (given) => `invalid Protocol: "${given}"`),
    TargetPort: port,
    PublishedPort: port,
    PublishMode: oneOf(['ingress', 'host'], (given) => `invalid PublishMode: "${given}"`),
  })
  .transform(
    (body): PortConfig =>
      withoutAbsent({
        name: body.Name,
        protocol: body.Protocol ?? ('tcp' as const),
        targetPort: body.TargetPort ?? 0,
        publishedPort: body.PublishedPort,
        publishMode: body.PublishMode ?? ('ingress' as const),
      }),
  );

const endpointBody = z
  .object({
    Mode: oneOf(['vip', 'dnsrr'], (given) => `invalid resolution mode: "${given}"`),
    Ports: nonEmptyList(portBody),
  })
  .transform(
    ({ Mode, Ports }): EndpointSpec =>
      withoutAbsent({ mode: Mode ?? ('vip' as const), ports: Ports }),
  );

const modeBody = z.object({
  Replicated: z.object({ Replicas: optionalWhole }).nullish(),
  Global: z.object({}).nullish(),
  ReplicatedJob: z
    .object({ MaxConcurrent: optionalWhole, TotalCompletions: optionalWhole })
    .nullish(),
  GlobalJob: z.object({}).nullish(),
});

function modeOf(body: z.output<typeof modeBody> | null | undefined): ServiceMode {
  const {
    Replicated: replicated,
    Global: global,
    ReplicatedJob: job,
    GlobalJob: globalJob,
  } = body ?? {};
  if ([replicated, global, job, globalJob].filter((mode) => mode != null).length > 1)
    throw badRequest('must specify only one service mode');
  if (global != null) return { kind: 'global' };
  if (globalJob != null) return { kind: 'global-job' };
  if (job != null) {
    const maxConcurrent = job.MaxConcurrent ?? 1;
    const totalCompletions = job.TotalCompletions ?? maxConcurrent;
    return { kind: 'replicated-job', maxConcurrent, totalCompletions };
  }
  return { kind: 'replicated', replicas: replicated?.Replicas ?? 1 };
}

const taskBody = z.object({
  ContainerSpec: containerBody.nullish(),
  Resources: resourcesBody.nullish(),
  RestartPolicy: restartBody.nullish(),
  Placement: placementBody.nullish(),
  Networks: nonEmptyList(networkTarget),
  LogDriver: z.object({ Name: text, Options: nonEmptyMap }).nullish(),
  ForceUpdate: nonZero,
  Runtime: optionalText,
});

const serviceBody = z.object({
  Name: text,
  Labels: labels.transform(lowerKeywords),
  TaskTemplate: taskBody.nullish(),
  Mode: modeBody.nullish(),
  UpdateConfig: updateBody.nullish(),
  RollbackConfig: updateBody.nullish(),
  Networks: nonEmptyList(networkTarget),
  EndpointSpec: endpointBody.nullish(),
});

function taskSpecOf(
  body: z.output<typeof taskBody>,
  networks: readonly NetworkTarget[] | undefined,
): TaskSpec {
  const { ContainerSpec: container, Resources: resources, LogDriver: log } = body;
  if (body.Runtime !== undefined && body.Runtime !== 'container')
    throw badRequest('unsupported runtime');
  if (container == null) throw badRequest('mismatched Runtime and *Spec fields');
  return withoutAbsent({
    container: containerSpecOf(container),
    resources: resources && resourcesOf(resources),
    restart: body.RestartPolicy,
    placement: body.Placement,
    // Old clients send them outside the task template.
    networks: body.Networks ?? networks,
    logDriver: log && withoutAbsent({ name: log.Name, options: log.Options }),
    forceUpdate: body.ForceUpdate,
  });
}

/** Network targets are as given by the user: ids, names or prefixes of ids. */
export function readServiceSpec(body: unknown): ServiceSpec {
  const service = read(serviceBody, body);
  if (service.TaskTemplate == null) throw badRequest('mismatched Runtime and *Spec fields');
  return withoutAbsent({
    name: service.Name,
    labels: service.Labels,
    task: taskSpecOf(service.TaskTemplate, service.Networks),
    mode: modeOf(service.Mode),
    update: service.UpdateConfig,
    rollback: service.RollbackConfig,
    endpoint: service.EndpointSpec,
  });
}
