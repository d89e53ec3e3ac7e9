import * as z from 'zod';
import { specError } from '../error.js';
import { formatPath } from './locations.js';

/**
 * Schema of the compose specification after interpolation. Keys that start with `x-` are ignored; other unknown keys
 * are errors.
 */
const text = z.string();
/** Text that YAML may parse as a number or boolean. */
const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String);
const list = z.array(scalar);
const textOrList = z.union([scalar.transform((one) => [one]), list]);
/** `KEY: value` or `KEY=value`; `null` without a value. */
const mapping = z.union([
  z.record(z.string(), scalar.nullable()),
  list.transform((lines) =>
    Object.fromEntries(
      lines.map((line) => {
        const at = line.indexOf('=');
        return at < 0 ? [line, null] : [line.slice(0, at), line.slice(at + 1)];
      }),
    ),
  ),
]);
const number = z
  .custom<string | number>(
    (one) => typeof one !== 'object' && /^(\d+\.?\d*|\.\d+)$/.test(String(one)),
    'must be a number',
  )
  .transform(Number);
const whole = z
  .custom<string | number>(
    (one) => typeof one !== 'object' && /^-?\d+$/.test(String(one)),
    'must be a whole number',
  )
  .transform(Number);
/** With the spellings of YAML 1.1, in any letter case. */
const flag = scalar.pipe(
  z.stringbool({
    truthy: ['true', 'yes', 'y', 'on'],
    falsy: ['false', 'no', 'n', 'off'],
    error: 'must be true or false',
  }),
);
/** Text is octal. */
const fileMode = z.union([
  z.int(),
  z
    .string()
    .regex(/^(0o)?[0-7]+$/, 'must be an octal number, such as 0440')
    .transform((one) => Number.parseInt(one.replace('0o', ''), 8)),
]);

/** A strict object that drops `x-…` keys. */
function object<Shape extends z.ZodRawShape>(shape: Shape) {
  const own = z.strictObject(shape);
  const withoutExtensions = (value: unknown) =>
    typeof value === 'object' && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).filter(([key]) => !key.startsWith('x-')))
      : value;
  return z.preprocess(withoutExtensions, own);
}

const updateSchema = object({
  parallelism: whole.optional(),
  delay: text.optional(),
  failure_action: text.optional(),
  monitor: text.optional(),
  max_failure_ratio: number.optional(),
  order: text.optional(),
});

const deploySchema = object({
  mode: text.optional(),
  replicas: whole.optional(),
  endpoint_mode: text.optional(),
  labels: mapping.optional(),
  update_config: updateSchema.optional(),
  rollback_config: updateSchema.optional(),
  restart_policy: object({
    condition: text.optional(),
    delay: text.optional(),
    max_attempts: whole.optional(),
    window: text.optional(),
  }).optional(),
  placement: object({
    constraints: list.optional(),
    preferences: z.array(object({ spread: text })).optional(),
    max_replicas_per_node: whole.optional(),
  }).optional(),
  resources: object({
    limits: object({
      cpus: number.optional(),
      memory: scalar.optional(),
      pids: whole.optional(),
    }).optional(),
    reservations: object({
      cpus: number.optional(),
      memory: scalar.optional(),
      generic_resources: z
        .array(object({ discrete_resource_spec: object({ kind: text, value: number }) }))
        .optional(),
      devices: z.unknown().optional(),
    }).optional(),
  }).optional(),
});

const portSchema = z.union([
  scalar,
  object({
    name: text.optional(),
    target: whole,
    published: scalar.optional(),
    protocol: text.optional(),
    mode: text.optional(),
    host_ip: text.optional(),
    app_protocol: text.optional(),
  }),
]);

const volumeSchema = z.union([
  text,
  object({
    type: text,
    source: text.optional(),
    target: text,
    read_only: flag.optional(),
    consistency: text.optional(),
    bind: object({
      propagation: text.optional(),
      create_host_path: flag.optional(),
      selinux: text.optional(),
    }).optional(),
    volume: object({ nocopy: flag.optional(), subpath: text.optional() }).optional(),
    tmpfs: object({ size: scalar.optional(), mode: fileMode.optional() }).optional(),
  }),
]);

const fileReferenceSchema = z.union([
  text,
  object({
    source: text,
    target: text.optional(),
    uid: scalar.optional(),
    gid: scalar.optional(),
    mode: fileMode.optional(),
  }),
]);

const healthSchema = object({
  disable: flag.optional(),
  test: z.union([text, list]).optional(),
  interval: text.optional(),
  timeout: text.optional(),
  start_period: text.optional(),
  start_interval: text.optional(),
  retries: whole.optional(),
});

const dependsSchema = z.union([
  list.transform((names) =>
    Object.fromEntries(names.map((name) => [name, { condition: 'service_started' as const }])),
  ),
  z.record(
    z.string(),
    object({
      condition: z.enum(['service_started', 'service_healthy', 'service_completed_successfully']),
      restart: flag.optional(),
      required: flag.optional(),
    }),
  ),
]);

const serviceNetworksSchema = z.union([
  list.transform((names) => Object.fromEntries(names.map((name) => [name, null]))),
  z.record(
    z.string(),
    object({
      aliases: list.optional(),
      driver_opts: mapping.optional(),
      ipv4_address: text.optional(),
      ipv6_address: text.optional(),
      link_local_ips: list.optional(),
      mac_address: text.optional(),
      priority: number.optional(),
    }).nullable(),
  ),
]);

/** Service keys that are ignored with a warning, and what to use instead. */
const IGNORED: Readonly<Record<string, string>> = {
  annotations: 'not supported for services',
  attach: 'not supported for services',
  blkio_config: 'not supported for services',
  build: 'images are not built: push the image and set image',
  cgroup: 'not supported for services',
  cgroup_parent: 'the swarm manages cgroups',
  container_name: 'the swarm names tasks',
  cpu_count: 'use deploy.resources',
  cpu_percent: 'use deploy.resources',
  cpu_period: 'use deploy.resources',
  cpu_quota: 'use deploy.resources.limits.cpus',
  cpu_rt_period: 'use deploy.resources',
  cpu_rt_runtime: 'use deploy.resources',
  cpu_shares: 'use deploy.resources',
  cpus: 'use deploy.resources.limits.cpus',
  cpuset: 'use deploy.resources',
  credential_spec: 'not supported for services',
  develop: 'not supported for services',
  device_cgroup_rules: 'not supported for services',
  devices: 'devices are not supported for services',
  domainname: 'use hostname',
  expose: 'all ports are open between services on the same network',
  external_links: 'use a common network',
  gpus: 'not supported for services',
  ipc: 'each task has its own namespaces',
  label_file: 'not supported for services',
  links: 'services on the same network resolve each other by name',
  mac_address: 'the swarm assigns addresses',
  mem_limit: 'use deploy.resources.limits.memory',
  mem_reservation: 'use deploy.resources.reservations.memory',
  oom_kill_disable: 'not supported for services',
  pid: 'each task has its own namespaces',
  platform: 'not supported for services',
  post_start: 'not supported for services',
  pre_stop: 'not supported for services',
  privileged: 'use cap_add',
  pull_policy: 'not supported for services',
  runtime: 'not supported for services',
  security_opt: 'not supported for services',
  shm_size: 'use a tmpfs volume at /dev/shm',
  storage_opt: 'not supported for services',
  userns_mode: 'not supported for services',
  uts: 'not supported for services',
  volumes_from: 'not supported for services',
};

export const serviceSchema = object({
  image: text.optional(),
  command: z.union([text, list]).nullable().optional(),
  entrypoint: z.union([text, list]).nullable().optional(),
  environment: mapping.optional(),
  env_file: z
    .union([
      textOrList.transform((paths) =>
        paths.map((path) => ({ path, required: true, format: undefined })),
      ),
      z.array(
        z.union([
          text.transform((path) => ({ path, required: true, format: undefined })),
          object({ path: text, required: flag.default(true), format: z.literal('raw').optional() }),
        ]),
      ),
    ])
    .optional(),
  labels: mapping.optional(),
  deploy: deploySchema.nullable().optional(),
  ports: z.array(portSchema).optional(),
  networks: serviceNetworksSchema.optional(),
  network_mode: text.optional(),
  volumes: z.array(volumeSchema).optional(),
  tmpfs: textOrList.optional(),
  secrets: z.array(fileReferenceSchema).optional(),
  configs: z.array(fileReferenceSchema).optional(),
  depends_on: dependsSchema.optional(),
  healthcheck: healthSchema.optional(),
  hostname: text.optional(),
  user: scalar.optional(),
  group_add: list.optional(),
  working_dir: text.optional(),
  init: flag.optional(),
  tty: flag.optional(),
  stdin_open: flag.optional(),
  read_only: flag.optional(),
  stop_signal: text.optional(),
  stop_grace_period: text.optional(),
  cap_add: list.optional(),
  cap_drop: list.optional(),
  sysctls: mapping.optional(),
  ulimits: z.record(z.string(), z.union([whole, object({ soft: whole, hard: whole })])).optional(),
  extra_hosts: z
    .union([
      list,
      z
        .record(z.string(), textOrList)
        .transform((hosts) =>
          Object.entries(hosts).flatMap(([name, all]) =>
            all.map((address) => `${name}:${address}`),
          ),
        ),
    ])
    .optional(),
  dns: textOrList.optional(),
  dns_search: textOrList.optional(),
  dns_opt: list.optional(),
  logging: object({ driver: text.optional(), options: mapping.optional() }).optional(),
  isolation: text.optional(),
  oom_score_adj: whole.optional(),
  scale: whole.optional(),
  profiles: list.optional(),
  mem_swappiness: whole.optional(),
  memswap_limit: scalar.optional(),
  pids_limit: whole.optional(),
  restart: scalar.optional(),
  extends: z.unknown().optional(),
  ...(Object.fromEntries(
    Object.keys(IGNORED).map((key) => [key, z.unknown().optional()]),
  ) as object),
});

/** Keys of the service that have no effect, each with what to use instead. */
export function ignoredKeys(service: ComposeService): readonly (readonly [string, string])[] {
  const found = Object.entries(IGNORED).filter(([key]) => Object.hasOwn(service, key));
  const { network_mode: mode = 'none', networks = {}, deploy } = service;
  if (mode !== 'none')
    found.push([
      'network_mode',
      mode === 'host' ? "use an external network with the name 'host'" : 'use networks',
    ]);
  if (deploy?.resources?.reservations?.devices !== undefined)
    found.push(['deploy.resources.reservations.devices', 'use generic_resources']);
  for (const [name, network] of Object.entries(networks))
    for (const key of Object.keys(network ?? {}))
      if (key !== 'aliases' && key !== 'driver_opts')
        found.push([`networks.${name}.${key}`, 'the swarm assigns addresses and interfaces']);
  return found;
}

const externalSchema = z.union([flag, object({ name: text })]).optional();

export const networkSchema = object({
  name: text.optional(),
  driver: text.optional(),
  driver_opts: mapping.optional(),
  attachable: flag.optional(),
  internal: flag.optional(),
  enable_ipv6: flag.optional(),
  enable_ipv4: flag.optional(),
  external: externalSchema,
  labels: mapping.optional(),
  ipam: object({
    driver: text.optional(),
    config: z
      .array(
        object({
          subnet: text.optional(),
          gateway: text.optional(),
          ip_range: text.optional(),
          aux_addresses: mapping.optional(),
        }),
      )
      .optional(),
    options: mapping.optional(),
  }).optional(),
}).nullable();

export const volumeDefinitionSchema = object({
  name: text.optional(),
  driver: text.optional(),
  driver_opts: mapping.optional(),
  external: externalSchema,
  labels: mapping.optional(),
}).nullable();

export const blobSchema = object({
  name: text.optional(),
  file: text.optional(),
  environment: text.optional(),
  content: text.optional(),
  external: externalSchema,
  labels: mapping.optional(),
  driver: text.optional(),
  driver_opts: mapping.optional(),
  template_driver: text.optional(),
}).nullable();

/** A top-level mapping, which may be absent or have no entries. */
const section = <Entry extends z.ZodType>(entry: Entry) =>
  z
    .record(z.string(), entry)
    .nullish()
    .transform((entries) => entries ?? {});

const composeSchema = object({
  version: scalar.optional(),
  name: text.optional(),
  services: section(serviceSchema),
  networks: section(networkSchema),
  volumes: section(volumeDefinitionSchema),
  secrets: section(blobSchema),
  configs: section(blobSchema),
});

export type ComposeFile = z.output<typeof composeSchema>;
export type ComposeService = z.output<typeof serviceSchema>;
export type ComposeNetwork = z.output<typeof networkSchema>;
export type ComposeBlob = z.output<typeof blobSchema>;
export type ComposeVolume = z.output<typeof volumeSchema>;
export type ComposePort = z.output<typeof portSchema>;
export type ComposeUpdate = z.output<typeof updateSchema>;

const includesSchema = z.array(
  z.preprocess(
    (entry) => (typeof entry === 'string' ? { path: entry } : entry),
    object({
      path: textOrList,
      project_directory: text.optional(),
      env_file: textOrList.optional(),
    }),
  ),
);

/** @throws CliError CLI_SPEC with the path of the first error. */
export const checkCompose = (tree: unknown): ComposeFile => check(composeSchema, tree, []);

/** @throws CliError CLI_SPEC */
export const checkIncludes = (include: unknown) =>
  check(includesSchema, include ?? [], ['include']);

function check<Value>(schema: z.ZodType<Value>, tree: unknown, prefix: readonly string[]): Value {
  const parsed = schema.safeParse(tree);
  if (parsed.success) return parsed.data;
  const { path, message } = deepest(parsed.error.issues, prefix);
  throw specError(formatPath(path), message);
}

interface SchemaError {
  readonly path: readonly PropertyKey[];
  readonly message: string;
}

/** The error with the longest path: for a union, that of the variant which matches best. */
function deepest(issues: readonly z.core.$ZodIssue[], prefix: readonly PropertyKey[]): SchemaError {
  let best: SchemaError = { path: prefix, message: 'invalid value' };
  for (const issue of issues) {
    const unknownKey = issue.code === 'unrecognized_keys' ? issue.keys.slice(0, 1) : [];
    const path = [...prefix, ...issue.path, ...unknownKey];
    const found =
      issue.code === 'invalid_union'
        ? closest(issue.errors, path)
        : { path, message: messageOf(issue) };
    if (best.path === prefix || found.path.length > best.path.length) best = found;
  }
  return best;
}

function closest(arms: readonly (readonly z.core.$ZodIssue[])[], path: readonly PropertyKey[]) {
  const found = arms.map((issues) => deepest(issues, path));
  const longest = found.toSorted((a, b) => b.path.length - a.path.length)[0];
  if (longest !== undefined && longest.path.length > path.length) return longest;
  const forms = new Set(found.map(({ message }) => /^must be (.*)/.exec(message)?.[1]));
  return {
    path,
    message: forms.has(undefined) ? 'invalid value' : `must be ${[...forms].join(' or ')}`,
  };
}

const TYPE_NAMES: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  boolean: 'a boolean',
  array: 'a list',
  object: 'a mapping',
  record: 'a mapping',
};

function messageOf(issue: z.core.$ZodIssue): string {
  if (issue.code === 'unrecognized_keys') return 'unknown key: check its spelling and indentation';
  if (issue.code === 'invalid_type')
    return `must be ${TYPE_NAMES[issue.expected] ?? issue.expected}`;
  const { message } = issue;
  return message.slice(0, 1).toLowerCase() + message.slice(1);
}
