/**
 * The fields of a task's spec and of a service's entry, from which `service-model.ts` derives their types. The schemas check
 * types only: they read messages of managers, which have validated and limited the contents.
 */
import * as z from 'zod';
import type { NetworkId } from './swarm-model.ts';
import {
  configIdSchema,
  genericResourceSchema,
  networkIdSchema,
  secretIdSchema,
  serviceIdSchema,
} from './value-schemas.ts';

const text = z.string();
const texts = z.array(text).readonly();
const labels = z.record(text, text);
const number = z.number();
const flag = z.boolean();

const portFields = {
  name: text.exactOptional(),
  protocol: z.enum(['tcp', 'udp', 'sctp']),
  targetPort: number,
  publishMode: z.enum(['ingress', 'host']),
};
export const portConfigSchema = z.object({
  ...portFields,
  /** If this is absent or 0, a port from 30000 to 32767 is allocated. */
  publishedPort: number.exactOptional(),
});
export const openPortSchema = z.object({
  ...portFields,
  publishedPort: number,
});

export const fileTargetSchema = z.object({
  /** Absolute, or relative to `/run/secrets` (secrets) or `/` (configs). */
  name: text,
  uid: text,
  gid: text,
  /** Permission bits. */
  mode: number,
});
export const secretReferenceSchema = z.object({
  secretId: secretIdSchema,
  secretName: text,
  file: fileTargetSchema.exactOptional(),
});
export const configReferenceSchema = z.object({
  configId: configIdSchema,
  configName: text,
  file: fileTargetSchema.exactOptional(),
  /** The config is for the container runtime, such as a credential spec, and becomes no file. */
  runtime: flag.exactOptional(),
});

export const mountSchema = z.object({
  type: z.enum(['bind', 'volume', 'tmpfs', 'npipe', 'cluster', 'image']),
  source: text.exactOptional(),
  target: text,
  readOnly: flag.exactOptional(),
  consistency: text.exactOptional(),
  bind: z
    .object({
      propagation: text.exactOptional(),
      nonRecursive: flag.exactOptional(),
      createMountpoint: flag.exactOptional(),
      readOnlyNonRecursive: flag.exactOptional(),
      readOnlyForceRecursive: flag.exactOptional(),
    })
    .exactOptional(),
  volume: z
    .object({
      noCopy: flag.exactOptional(),
      labels: labels.exactOptional(),
      subpath: text.exactOptional(),
      driver: z
        .object({ name: text.exactOptional(), options: labels.exactOptional() })
        .exactOptional(),
    })
    .exactOptional(),
  tmpfs: z
    .object({
      sizeBytes: number.exactOptional(),
      mode: number.exactOptional(),
      options: z.array(texts).exactOptional(),
    })
    .exactOptional(),
});

export const containerSpecSchema = z.object({
  image: text,
  labels: labels.exactOptional(),
  /** Overrides the entrypoint of the image. */
  command: texts.exactOptional(),
  args: texts.exactOptional(),
  hostname: text.exactOptional(),
  env: texts.exactOptional(),
  dir: text.exactOptional(),
  user: text.exactOptional(),
  groups: texts.exactOptional(),
  /** Docker's JSON, passed to the engine unchanged. */
  privileges: z.record(text, z.unknown()).exactOptional(),
  init: flag.exactOptional(),
  stopSignal: text.exactOptional(),
  tty: flag.exactOptional(),
  openStdin: flag.exactOptional(),
  readOnly: flag.exactOptional(),
  mounts: z.array(mountSchema).exactOptional(),
  stopGracePeriodMs: number.exactOptional(),
  health: z
    .object({
      /** `['NONE']`, `['CMD', …]` or `['CMD-SHELL', text]`; absent or empty: that of the image. */
      test: texts.exactOptional(),
      intervalMs: number.exactOptional(),
      timeoutMs: number.exactOptional(),
      startPeriodMs: number.exactOptional(),
      startIntervalMs: number.exactOptional(),
      retries: number.exactOptional(),
    })
    .exactOptional(),
  /** Lines of `/etc/hosts`: address, then names. */
  hosts: texts.exactOptional(),
  dns: z
    .object({
      nameservers: texts.exactOptional(),
      search: texts.exactOptional(),
      options: texts.exactOptional(),
    })
    .exactOptional(),
  secrets: z.array(secretReferenceSchema).exactOptional(),
  configs: z.array(configReferenceSchema).exactOptional(),
  isolation: text.exactOptional(),
  sysctls: labels.exactOptional(),
  capabilityAdd: texts.exactOptional(),
  capabilityDrop: texts.exactOptional(),
  ulimits: z.array(z.object({ name: text, hard: number, soft: number })).exactOptional(),
  oomScoreAdj: number.exactOptional(),
});

const quantities = { nanoCpus: number.exactOptional(), memoryBytes: number.exactOptional() };
export const resourcesSchema = z.object({
  limits: z.object({ ...quantities, pids: number.exactOptional() }).exactOptional(),
  reservations: z
    .object({ ...quantities, generic: z.array(genericResourceSchema).exactOptional() })
    .exactOptional(),
  swapBytes: number.exactOptional(),
  memorySwappiness: number.exactOptional(),
});

/** A network id, or the name of a network local to the node. */
export const networkTargetSchema = z.object({
  target: z.custom<NetworkId>((value) => typeof value === 'string'),
  aliases: texts.exactOptional(),
  driverOptions: labels.exactOptional(),
});

export const taskSpecSchema = z.object({
  container: containerSpecSchema,
  resources: resourcesSchema.exactOptional(),
  restart: z
    .object({
      condition: z.enum(['none', 'on-failure', 'any']).exactOptional(),
      delayMs: number.exactOptional(),
      /** If this is absent or 0, attempts are unlimited. */
      maxAttempts: number.exactOptional(),
      /** Window for `maxAttempts`; absent or 0: unlimited. */
      windowMs: number.exactOptional(),
    })
    .exactOptional(),
  placement: z
    .object({
      /** Such as `node.labels.zone==a`. */
      constraints: texts.exactOptional(),
      /** No pattern matches a label that a node lacks. The API sets it, and does not show it. */
      needsLabels: z.literal(true).exactOptional(),
      /** Keys such as `node.labels.rack`, coarsest first: tasks are spread evenly over their values. */
      spreadOver: texts.exactOptional(),
      maxReplicas: number.exactOptional(),
      platforms: z
        .array(z.object({ architecture: text.exactOptional(), os: text.exactOptional() }))
        .exactOptional(),
    })
    .exactOptional(),
  networks: z.array(networkTargetSchema).exactOptional(),
  logDriver: z.object({ name: text, options: labels.exactOptional() }).exactOptional(),
  /** Incremented by the user to replace all tasks. */
  forceUpdate: number.exactOptional(),
  runtime: text.exactOptional(),
});

export const taskNetworkSchema = z.object({
  networkId: networkIdSchema,
  attachmentId: text,
  /** `10.0.1.5/24`. */
  addresses: texts,
  mac: text,
  /** DNS names in addition to the name of the service. */
  aliases: texts,
});

export const virtualIpSchema = z.object({
  networkId: networkIdSchema,
  /** `10.0.1.5/24`; absent in endpoint mode `dnsrr`. */
  address: text.exactOptional(),
});

export const serviceEntrySchema = z.object({
  id: serviceIdSchema,
  version: number,
  name: text,
  labels,
  endpointMode: z.enum(['vip', 'dnsrr']),
  virtualIps: z.array(virtualIpSchema),
  /** Its update waits for a node, so no new task may take over from an old one. */
  awaitsNodes: z.literal(true).exactOptional(),
  /** During a trial of the previous version, exactly the tasks of this spec version are in reserve (ADR 65). */
  reserveVersion: z.int().min(0).exactOptional(),
  /** Equal for the members of one cluster: see `deriveMemberKey`. */
  memberKey: text.exactOptional(),
  /** Ports published in ingress mode. On a node, those that it opens: see `sitePorts`. */
  ports: z.array(openPortSchema),
  /**
   * The ports of a service with `shoal.site`. Managers leave `ports` empty, so that other sites' nodes open none, and the
   * site's nodes fill it in.
   */
  sitePorts: z.array(openPortSchema).exactOptional(),
  /** Networks of the service, with its DNS aliases. */
  networks: z.array(networkTargetSchema),
});
