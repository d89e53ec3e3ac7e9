/** The parts of a service's spec beside its container. */
import * as z from 'zod';
import type {
  EndpointSpec,
  NetworkTarget,
  Placement,
  Platform,
  PortConfig,
  Resources,
  RestartPolicy,
  TaskSpec,
  UpdateConfig,
} from '../../model/service-model.ts';
import type { GenericResource, NetworkId } from '../../model/swarm-model.ts';
import {
  DURATION,
  DURATION_POINTER,
  defaultingTo,
  NUMBER,
  pointerTo,
  REQUIRED_STRING,
  STRING,
  STRING_MAP,
  STRINGS,
  sliceOf,
  struct,
  verbatim,
} from './codec.ts';
import { nonEmptyList, nonZero, oneOf, optionalWhole, text, whole } from './fields.ts';
import { goText, list, number } from './go-json.ts';

/** Zero is written, but not stored. */
const zeroIfAbsent = (value?: number) => value ?? 0;

export const networksCodec = sliceOf(
  struct<NetworkTarget>()({
    target: ['Target', { ...REQUIRED_STRING, schema: text.transform((id) => id as NetworkId) }],
    aliases: ['Aliases', STRINGS],
    driverOptions: ['DriverOpts', STRING_MAP],
  }),
);

export const logDriverCodec = pointerTo(
  struct<NonNullable<TaskSpec['logDriver']>>()({
    name: ['Name', REQUIRED_STRING],
    options: ['Options', STRING_MAP],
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

export const genericResourceJson = ({ kind, name, value }: GenericResource) =>
  kind === 'named'
    ? { NamedResourceSpec: { Kind: goText(name), Value: goText(value) } }
    : { DiscreteResourceSpec: { Kind: goText(name), Value: number(value) } };

const amounts = { nanoCpus: ['NanoCPUs', NUMBER], memoryBytes: ['MemoryBytes', NUMBER] } as const;
const limits = struct<NonNullable<Resources['limits']>>()({ ...amounts, pids: ['Pids', NUMBER] });
const reservations = struct<NonNullable<Resources['reservations']>>()({
  ...amounts,
  generic: ['GenericResources', sliceOf({ schema: genericResource, write: genericResourceJson })],
});

export const resourcesCodec = pointerTo(
  struct<Resources>()({
    limits: ['Limits', pointerTo(limits)],
    reservations: ['Reservations', pointerTo(reservations)],
    swapBytes: ['SwapBytes', verbatim(optionalWhole)],
    memorySwappiness: ['MemorySwappiness', verbatim(optionalWhole)],
  }),
);

const condition = oneOf(
  ['none', 'on-failure', 'any'],
  (given) => `invalid RestartCondition: "${given}": use none, on-failure or any`,
);
export const restartCodec = pointerTo(
  struct<RestartPolicy>()({
    condition: ['Condition', defaultingTo('any', condition)],
    delayMs: ['Delay', DURATION_POINTER],
    maxAttempts: ['MaxAttempts', { schema: nonZero, write: zeroIfAbsent }],
    windowMs: ['Window', DURATION_POINTER],
  }),
);

const preferences = {
  schema: nonEmptyList(
    z.object({ Spread: z.object({ SpreadDescriptor: text }).nullish() }),
  ).transform((all) => list(all?.flatMap(({ Spread }) => Spread?.SpreadDescriptor ?? []))),
  write: (keys?: readonly string[]) =>
    list(keys)?.map((SpreadDescriptor) => ({ Spread: { SpreadDescriptor } })),
};
const platform = struct<Platform>()({ architecture: ['Architecture', STRING], os: ['OS', STRING] });
export const placementCodec = pointerTo(
  struct<Omit<Placement, 'needsLabels'>>()({
    constraints: ['Constraints', STRINGS],
    spreadOver: ['Preferences', preferences],
    maxReplicas: ['MaxReplicas', NUMBER],
    platforms: ['Platforms', sliceOf(platform)],
  }),
);

const failureAction = oneOf(
  ['pause', 'continue', 'rollback'],
  (given) => `unrecognized update failure action ${given}`,
);
const order = oneOf(['stop-first', 'start-first'], (given) => `unrecognized update order ${given}`);
const ratio = z
  .number()
  .nullish()
  .transform((value) => value || undefined);
export const updateCodec = pointerTo(
  struct<UpdateConfig>()({
    parallelism: ['Parallelism', defaultingTo(0, optionalWhole)],
    delayMs: ['Delay', DURATION],
    failureAction: ['FailureAction', verbatim(failureAction)],
    monitorMs: ['Monitor', DURATION],
    maxFailureRatio: ['MaxFailureRatio', { schema: ratio, write: zeroIfAbsent }],
    order: ['Order', verbatim(order)],
  }),
);

const PORT_MAX = 65_535;
const port = whole
  .refine((value) => value >= 0 && value <= PORT_MAX, `expected a port from 0 to ${PORT_MAX}`)
  .nullish()
  .transform((value) => value || undefined);

const protocol = oneOf(['tcp', 'udp', 'sctp'], (given) => `invalid Protocol: "${given}"`);
const publishMode = oneOf(['ingress', 'host'], (given) => `invalid PublishMode: "${given}"`);
export const portsCodec = sliceOf(
  struct<PortConfig>()({
    name: ['Name', STRING],
    protocol: ['Protocol', defaultingTo('tcp', protocol)],
    targetPort: ['TargetPort', { ...NUMBER, schema: port.transform(zeroIfAbsent) }],
    publishedPort: ['PublishedPort', { ...NUMBER, schema: port }],
    publishMode: ['PublishMode', defaultingTo('ingress', publishMode)],
  }),
);

const endpointMode = oneOf(['vip', 'dnsrr'], (given) => `invalid resolution mode: "${given}"`);
export const endpointCodec = pointerTo(
  struct<EndpointSpec>()({
    mode: ['Mode', defaultingTo('vip', endpointMode)],
    ports: ['Ports', portsCodec],
  }),
);
