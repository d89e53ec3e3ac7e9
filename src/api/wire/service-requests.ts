import * as z from 'zod';
import { lowerKeywords } from '../../model/labels.ts';
import type {
  NetworkTarget,
  ServiceMode,
  ServiceSpec,
  TaskSpec,
} from '../../model/service-model.ts';
import { withDockerOrder } from '../../model/update-config.ts';
import { checkCredentialSource, containerCodec } from './container-spec.ts';
import { badRequest } from './errors.ts';
import {
  labels,
  nonZero,
  optionalText,
  optionalWhole,
  read,
  text,
  withoutAbsent,
} from './fields.ts';
import {
  endpointCodec,
  logDriverCodec,
  networksCodec,
  placementCodec,
  resourcesCodec,
  restartCodec,
  updateCodec,
} from './spec-parts.ts';

const modeBody = z.object({
  Replicated: z.object({ Replicas: optionalWhole }).nullish(),
  Global: z.object({}).nullish(),
  ReplicatedJob: z
    .object({ MaxConcurrent: optionalWhole, TotalCompletions: optionalWhole })
    .nullish(),
  GlobalJob: z.object({}).nullish(),
});

function modeOf(body: z.output<typeof modeBody> | null | undefined): ServiceMode {
  const { Replicated, Global, ReplicatedJob: job, GlobalJob } = body ?? {};
  if ([Replicated, Global, job, GlobalJob].filter((mode) => mode != null).length > 1)
    throw badRequest('must specify only one service mode');
  if (Global != null) return { kind: 'global' };
  if (GlobalJob != null) return { kind: 'global-job' };
  if (job == null) return { kind: 'replicated', replicas: Replicated?.Replicas ?? 1 };
  const maxConcurrent = job.MaxConcurrent ?? 1;
  const totalCompletions = job.TotalCompletions ?? maxConcurrent;
  return { kind: 'replicated-job', maxConcurrent, totalCompletions };
}

const taskBody = z.object({
  ContainerSpec: containerCodec.schema.nullish(),
  Resources: resourcesCodec.schema,
  RestartPolicy: restartCodec.schema,
  Placement: placementCodec.schema,
  Networks: networksCodec.schema,
  LogDriver: logDriverCodec.schema,
  ForceUpdate: nonZero,
  Runtime: optionalText,
});

const serviceBody = z.object({
  Name: text,
  Labels: labels.transform(lowerKeywords),
  TaskTemplate: taskBody.nullish(),
  Mode: modeBody.nullish(),
  UpdateConfig: updateCodec.schema,
  RollbackConfig: updateCodec.schema,
  Networks: networksCodec.schema,
  EndpointSpec: endpointCodec.schema,
});

function taskSpecOf(
  body: z.output<typeof taskBody>,
  networks: readonly NetworkTarget[] | undefined,
): TaskSpec {
  const { ContainerSpec: container, Resources: resources } = body;
  if (body.Runtime !== undefined && body.Runtime !== 'container')
    throw badRequest('unsupported runtime');
  if (container == null) throw badRequest('mismatched Runtime and *Spec fields');
  checkCredentialSource(container);
  if (resources?.swapBytes !== undefined && resources.limits?.memoryBytes === undefined)
    throw badRequest('memory swap provided, but no memory-limit was set');
  return withoutAbsent({
    container,
    resources,
    restart: body.RestartPolicy,
    placement: body.Placement,
    // Old clients send them outside the task template.
    networks: body.Networks ?? networks,
    logDriver: body.LogDriver,
    forceUpdate: body.ForceUpdate,
  });
}

/** Network targets are as given by the user: ids, names or prefixes of ids. */
export function readServiceSpec(body: unknown): ServiceSpec {
  const service = read(serviceBody, body);
  if (service.TaskTemplate == null) throw badRequest('mismatched Runtime and *Spec fields');
  const spec: ServiceSpec = withoutAbsent({
    name: service.Name,
    labels: service.Labels,
    task: taskSpecOf(service.TaskTemplate, service.Networks),
    mode: modeOf(service.Mode),
    update: service.UpdateConfig,
    rollback: service.RollbackConfig,
    endpoint: service.EndpointSpec,
  });
  return withDockerOrder(spec);
}
