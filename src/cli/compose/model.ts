import * as z from 'zod';
import { splitPair } from '../../base/split-pair.ts';
import { specError } from '../error.ts';
import { IGNORED_KEYS } from './ignored-keys.ts';
import { formatPath } from './locations.ts';
import { isTree, type Tree } from './merge.ts';
import { DECIMAL } from './units.ts';

/** An issue of zod carries only a message. The error of a union lists the forms that its variants want. */
const WANTED_FORMS = new Map<string, string>();

function mustBe(form: string): string {
  const message = `must be ${form}`;
  WANTED_FORMS.set(message, form);
  return message;
}

/**
 * Checks entries up to the first wrong one. zod's own lists and records collect the errors of all entries, which fills
 * the memory for a long wrong list.
 */
function checkEach<Key extends string | number, Value>(
  entries: Iterable<readonly [Key, unknown]>,
  schema: z.ZodType<Value>,
  context: z.RefinementCtx,
): (readonly [Key, Value])[] {
  const checked: (readonly [Key, Value])[] = [];
  for (const [key, entry] of entries) {
    const parsed = schema.safeParse(entry);
    if (!parsed.success) {
      const { path, message } = deepest(parsed.error.issues, [key]);
      context.issues.push({ code: 'custom', input: entry, path: [...path], message });
      break;
    }
    checked.push([key, parsed.data]);
  }
  return checked;
}

const listOf = <Value>(schema: z.ZodType<Value>) =>
  z
    .custom<readonly unknown[]>(Array.isArray, mustBe('a list'))
    .transform((all, context) => checkEach(all.entries(), schema, context).map(([, one]) => one));

const mapOf = <Value>(schema: z.ZodType<Value>) =>
  z
    .custom<Tree>(isTree, mustBe('a mapping'))
    .transform((all, context) =>
      Object.fromEntries(checkEach(Object.entries(all), schema, context)),
    );

/**
 * Schema of the compose specification after interpolation. Keys that start with `x-` are ignored; other unknown keys
 * are errors.
 */
const text = z.string();
const duration = z.custom<string>(
  (one) => typeof one === 'string',
  mustBe('a duration with a unit, such as 10s'),
);
/** Text that YAML may parse as a number or boolean. */
const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String);
const list = listOf(scalar);
const textOrList = z.union([scalar.transform((one) => [one]), list]);
/** `KEY: value` or `KEY=value`; `null` without a value. */
const mapping = z.union([
  mapOf(scalar.nullable()),
  list.transform((lines) => Object.fromEntries(lines.map((line) => splitPair(line, null)))),
]);
const numeric = (pattern: RegExp, form: string) =>
  z
    .custom((one) => typeof one !== 'object' && pattern.test(String(one)), mustBe(form))
    .transform(Number);
const number = numeric(DECIMAL, 'a number');
const whole = numeric(/^-?\d+$/, 'a whole number');
/** Accepts the spellings of YAML 1.1, in any letter case. */
const flag = scalar.pipe(
  z.stringbool({
    truthy: ['true', 'yes', 'y', 'on'],
    falsy: ['false', 'no', 'n', 'off'],
    error: mustBe('true or false'),
  }),
);
/** A mode that is given as text is octal. */
const fileMode = z.union([
  z.int(),
  z
    .string()
    .regex(/^(0o)?[0-7]+$/, mustBe('an octal number, such as 0440'))
    .transform((one) => Number.parseInt(one.replace('0o', ''), 8)),
]);

/**
 * An empty string is a value of these keys: it clears a command, is a check that always passes, or is refused later
 * because no default is safe. `names.ts` handles an empty `name`, which a deployment must know about.
 */
const KEEPS_EMPTY = new Set(['command', 'entrypoint', 'test', 'content', 'count', 'name']);

/**
 * Docker's Go structs cannot tell an empty string from an absent one, and files rely on that with `${VARIABLE:-}`. This
 * holds for optional text, which in Docker includes `cpus`. Docker refuses other empty numbers, flags and durations.
 */
function isAbsentIfEmpty(key: string, schema: z.core.$ZodType): boolean {
  if (schema instanceof z.ZodOptional && schema.unwrap() === duration) return false;
  const accepts = (value: unknown) => z.safeParse(schema, value).success;
  return !KEEPS_EMPTY.has(key) && accepts(undefined) && (key === 'cpus' || accepts(''));
}

/** A strict object that drops `x-…` keys, and optional text that is empty. */
function object<Shape extends z.ZodRawShape>(shape: Shape) {
  const own = z.strictObject(shape);
  const isDropped = (key: string, value: unknown) =>
    key.startsWith('x-') ||
    (value === '' && Object.hasOwn(shape, key) && isAbsentIfEmpty(key, shape[key]!));
  const normalize = (value: unknown) =>
    isTree(value)
      ? Object.fromEntries(Object.entries(value).filter(([key, one]) => !isDropped(key, one)))
      : value;
  return z.preprocess(normalize, own);
}

const updateSchema = object({
  parallelism: whole.optional(),
  delay: duration.optional(),
  failure_action: text.optional(),
  monitor: duration.optional(),
  max_failure_ratio: number.optional(),
  order: text.optional(),
});

const deviceRequestsSchema = listOf(
  object({
    driver: text.optional(),
    count: scalar.optional(),
    device_ids: list.optional(),
    capabilities: list.optional(),
    options: mapping.optional(),
  }),
);

const deploySchema = object({
  mode: text.optional(),
  replicas: whole.optional(),
  endpoint_mode: text.optional(),
  labels: mapping.optional(),
  update_config: updateSchema.optional(),
  rollback_config: updateSchema.optional(),
  restart_policy: object({
    condition: text.optional(),
    delay: duration.optional(),
    max_attempts: whole.optional(),
    window: duration.optional(),
  }).optional(),
  placement: object({
    constraints: list.optional(),
    preferences: listOf(object({ spread: text })).optional(),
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
      generic_resources: listOf(
        object({ discrete_resource_spec: object({ kind: text, value: number }) }),
      ).optional(),
      devices: deviceRequestsSchema.nullish(),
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
      recursive: z.enum(['enabled', 'disabled', 'writable', 'readonly']).optional(),
      selinux: text.optional(),
    }).optional(),
    volume: object({
      nocopy: flag.optional(),
      subpath: text.optional(),
      labels: mapping.optional(),
    }).optional(),
    image: object({ subpath: text.optional() }).optional(),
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
  interval: duration.optional(),
  timeout: duration.optional(),
  start_period: duration.optional(),
  start_interval: duration.optional(),
  retries: whole.optional(),
});

const dependsSchema = z.union([
  list.transform((names) =>
    Object.fromEntries(names.map((name) => [name, { condition: 'service_started' as const }])),
  ),
  mapOf(
    object({
      condition: z.enum(['service_started', 'service_healthy', 'service_completed_successfully']),
      restart: flag.optional(),
      required: flag.optional(),
    }),
  ),
]);

const serviceNetworksSchema = z.union([
  list.transform((names) => Object.fromEntries(names.map((name) => [name, null]))),
  mapOf(
    object({
      aliases: list.optional(),
      driver_opts: mapping.optional(),
      ipv4_address: text.optional(),
      ipv6_address: text.optional(),
      link_local_ips: list.optional(),
      mac_address: text.optional(),
      interface_name: text.optional(),
      priority: scalar.optional(),
      gw_priority: scalar.optional(),
    }).nullable(),
  ),
]);

const ulimitsSchema = mapOf(z.union([whole, object({ soft: whole, hard: whole })]));

const hostsSchema = z.union([
  list.transform((entries) => entries.filter((entry) => entry !== '')),
  mapOf(textOrList).transform((hosts) =>
    Object.entries(hosts).flatMap(([name, all]) => all.map((address) => `${name}:${address}`)),
  ),
]);

const buildSchema = z.preprocess(
  (build) => (isTree(build) || Array.isArray(build) ? build : { context: build }),
  object({
    context: scalar.default('.'),
    dockerfile: text.optional(),
    dockerfile_inline: text.optional(),
    additional_contexts: mapping.optional(),
    args: mapping.optional(),
    cache_from: list.optional(),
    cache_to: list.optional(),
    entitlements: list.optional(),
    extra_hosts: hostsSchema.optional(),
    isolation: text.optional(),
    labels: mapping.optional(),
    network: text.optional(),
    no_cache: flag.optional(),
    no_cache_filter: textOrList.optional(),
    platforms: list.optional(),
    privileged: flag.optional(),
    provenance: z.union([flag, text]).optional(),
    pull: flag.optional(),
    sbom: z.union([flag, text]).optional(),
    secrets: listOf(fileReferenceSchema).optional(),
    shm_size: scalar.optional(),
    ssh: mapping.optional(),
    tags: list.optional(),
    target: scalar.optional(),
    ulimits: ulimitsSchema.optional(),
  }),
);

const requiredFile = (path: string) => ({ path, required: true, format: undefined });
const envFileSchema = object({
  path: text,
  required: flag.default(true),
  format: z.literal('raw').optional(),
});
const envFilesSchema = z.union([
  textOrList.transform((paths) => paths.map(requiredFile)),
  listOf(z.union([text.transform(requiredFile), envFileSchema])),
]);

export const serviceSchema = object({
  image: text.optional(),
  command: z.union([text, list]).nullable().optional(),
  entrypoint: z.union([text, list]).nullable().optional(),
  environment: mapping.optional(),
  env_file: envFilesSchema.optional(),
  labels: mapping.optional(),
  deploy: deploySchema.nullable().optional(),
  ports: listOf(portSchema).optional(),
  networks: serviceNetworksSchema.optional(),
  network_mode: text.optional(),
  volumes: listOf(volumeSchema).optional(),
  tmpfs: textOrList.optional(),
  secrets: listOf(fileReferenceSchema).optional(),
  configs: listOf(fileReferenceSchema).optional(),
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
  stop_grace_period: duration.optional(),
  cap_add: list.optional(),
  cap_drop: list.optional(),
  sysctls: mapping.optional(),
  ulimits: ulimitsSchema.optional(),
  extra_hosts: hostsSchema.optional(),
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
  label_file: textOrList.optional(),
  security_opt: list.nullish(),
  cpus: scalar.nullish(),
  mem_limit: scalar.nullish(),
  mem_reservation: scalar.nullish(),
  shm_size: scalar.nullish(),
  devices: listOf(
    z.union([
      text,
      object({ source: text, target: text.optional(), permissions: text.optional() }),
    ]),
  ).nullish(),
  privileged: flag.nullish(),
  gpus: z
    .union([scalar.transform((count): ComposeDeviceRequest[] => [{ count }]), deviceRequestsSchema])
    .nullish(),
  ...(Object.fromEntries(IGNORED_KEYS.map((key) => [key, z.unknown().optional()])) as object),
  // These two are checked only if the service is built.
  build: z.unknown().optional(),
  platform: z.unknown().optional(),
});

/** Networks, volumes, secrets and configs have these keys. */
const definition = {
  name: text.optional(),
  driver: text.optional(),
  driver_opts: mapping.optional(),
  external: z.union([flag, object({ name: text })]).optional(),
  labels: mapping.optional(),
};

export const composeNetworkSchema = object({
  ...definition,
  attachable: flag.optional(),
  internal: flag.optional(),
  enable_ipv6: flag.optional(),
  enable_ipv4: flag.optional(),
  ipam: object({
    driver: text.optional(),
    config: listOf(
      object({
        subnet: text.optional(),
        gateway: text.optional(),
        ip_range: text.optional(),
        aux_addresses: mapping.optional(),
      }),
    ).optional(),
    options: mapping.optional(),
  }).optional(),
}).nullable();

export const volumeDefinitionSchema = object(definition).nullable();

export const blobSchema = object({
  ...definition,
  file: text.optional(),
  environment: text.optional(),
  content: text.optional(),
  template_driver: text.optional(),
}).nullable();

/** A top-level mapping, which may be absent or have no entries. */
const section = <Entry>(entry: z.ZodType<Entry>) =>
  mapOf(entry)
    .nullish()
    .transform((entries) => entries ?? {});

const composeSchema = object({
  version: scalar.optional(),
  name: text.optional(),
  services: section(serviceSchema),
  networks: section(composeNetworkSchema),
  volumes: section(volumeDefinitionSchema),
  secrets: section(blobSchema),
  configs: section(blobSchema),
  models: z.unknown().optional(),
});

export type ComposeFile = z.output<typeof composeSchema>;
export type ComposeService = z.output<typeof serviceSchema>;
export type ComposeBuild = z.output<typeof buildSchema>;
export type ComposeNetwork = z.output<typeof composeNetworkSchema>;
export type ComposeBlob = z.output<typeof blobSchema>;
export type ComposeVolume = z.output<typeof volumeSchema>;
export type ComposeFileReference = Exclude<z.output<typeof fileReferenceSchema>, string>;
export type ComposePort = z.output<typeof portSchema>;
export type ComposeDeviceRequest = z.output<typeof deviceRequestsSchema>[number];
export type ComposeUpdate = z.output<typeof updateSchema>;

const includesSchema = listOf(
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
export const checkBuild = (build: unknown, where: string) => check(buildSchema, build, [where]);

/** @throws CliError CLI_SPEC */
export const checkIncludes = (include: unknown) =>
  check(includesSchema, include ?? [], ['include']);

const UNKNOWN_KEY = 'unknown key';

function check<Value>(schema: z.ZodType<Value>, tree: unknown, prefix: readonly string[]): Value {
  const parsed = schema.safeParse(tree);
  if (parsed.success) return parsed.data;
  const { path, message } = deepest(parsed.error.issues, prefix);
  throw specError(
    formatPath(path),
    message === UNKNOWN_KEY ? `${message}: ${adviseOnKey(path)}` : message,
  );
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
  const forms = new Set(found.map(({ message }) => WANTED_FORMS.get(message)));
  return {
    path,
    message: forms.has(undefined) ? 'invalid value' : mustBe([...forms].join(' or ')),
  };
}

const TYPE_NAMES: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  boolean: 'a boolean',
  object: 'a mapping',
};

function adviseOnKey(path: readonly PropertyKey[]): string {
  const [section, , key = ''] = path;
  return section === 'services' && path.length === 3 && Object.hasOwn(deploySchema.out.shape, key)
    ? "move it under 'deploy'"
    : 'check its spelling and indentation';
}

function messageOf(issue: z.core.$ZodIssue): string {
  if (issue.code === 'unrecognized_keys') return UNKNOWN_KEY;
  if (issue.code === 'invalid_type') return mustBe(TYPE_NAMES[issue.expected] ?? issue.expected);
  const { message } = issue;
  return message.slice(0, 1).toLowerCase() + message.slice(1);
}

export type BlobSource =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'environment'; readonly name: string }
  | { readonly kind: 'text'; readonly text: string };

/** Says where the content of a secret or config comes from. @throws CliError CLI_SPEC */
export function sourceOf(blob: ComposeBlob, where: string): BlobSource {
  const sources: BlobSource[] = [];
  if (blob?.file !== undefined) sources.push({ kind: 'file', path: blob.file });
  if (blob?.environment !== undefined)
    sources.push({ kind: 'environment', name: blob.environment });
  if (blob?.content !== undefined) sources.push({ kind: 'text', text: blob.content });
  const [source] = sources;
  if (source === undefined || sources.length > 1)
    throw specError(where, 'exactly one of file, environment, content or external is required');
  return source;
}
