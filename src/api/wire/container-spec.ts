import * as z from 'zod';
import type {
  ConfigReference,
  ContainerSpec,
  FileTarget,
  HealthConfig,
  Mount,
  SecretReference,
} from '../../model/service-model.ts';
import type { ConfigId, SecretId } from '../../model/swarm-model.ts';
import {
  DURATION,
  DURATION_POINTER,
  defaultingTo,
  FLAG,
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
import { badRequest } from './errors.ts';
import {
  count,
  flag,
  oneOf,
  optionalFlag,
  optionalText,
  text,
  whole,
  withoutAbsent,
} from './fields.ts';

const MOUNT_TYPES = ['bind', 'volume', 'tmpfs', 'npipe', 'cluster', 'image'] as const;
const PROPAGATIONS = ['rprivate', 'private', 'rshared', 'shared', 'rslave', 'slave'] as const;

const bindOptions = struct<NonNullable<Mount['bind']>>()({
  propagation: [
    'Propagation',
    { ...STRING, schema: oneOf(PROPAGATIONS, (given) => `invalid MountPropagation: "${given}"`) },
  ],
  nonRecursive: ['NonRecursive', FLAG],
  createMountpoint: ['CreateMountpoint', FLAG],
  readOnlyNonRecursive: ['ReadOnlyNonRecursive', FLAG],
  readOnlyForceRecursive: ['ReadOnlyForceRecursive', FLAG],
});

type VolumeOptions = NonNullable<Mount['volume']>;
const volumeDriver = struct<NonNullable<VolumeOptions['driver']>>()({
  name: ['Name', STRING],
  options: ['Options', STRING_MAP],
});
const volumeOptions = struct<VolumeOptions>()({
  noCopy: ['NoCopy', FLAG],
  labels: ['Labels', STRING_MAP],
  subpath: ['Subpath', STRING],
  driver: ['DriverConfig', pointerTo(volumeDriver)],
});

const tmpfsOptions = struct<NonNullable<Mount['tmpfs']>>()({
  sizeBytes: ['SizeBytes', NUMBER],
  mode: ['Mode', NUMBER],
  options: ['Options', sliceOf(verbatim<readonly string[]>(z.array(z.string())))],
});

const mountType = oneOf(MOUNT_TYPES, (given) => `invalid MountType: "${given}"`);
const mount = struct<Mount>()({
  type: ['Type', defaultingTo('bind', mountType)],
  source: ['Source', STRING],
  target: ['Target', REQUIRED_STRING],
  readOnly: ['ReadOnly', FLAG],
  consistency: ['Consistency', STRING],
  bind: ['BindOptions', pointerTo(bindOptions)],
  volume: ['VolumeOptions', pointerTo(volumeOptions)],
  tmpfs: ['TmpfsOptions', pointerTo(tmpfsOptions)],
});

const health = struct<HealthConfig>()({
  test: ['Test', STRINGS],
  intervalMs: ['Interval', DURATION],
  timeoutMs: ['Timeout', DURATION],
  startPeriodMs: ['StartPeriod', DURATION],
  startIntervalMs: ['StartInterval', DURATION],
  retries: ['Retries', NUMBER],
});

const file = pointerTo(
  struct<FileTarget>()({
    name: ['Name', verbatim(text)],
    uid: ['UID', verbatim(text)],
    gid: ['GID', verbatim(text)],
    mode: ['Mode', defaultingTo(0, count.nullish())],
  }),
);

const secretMembers = struct<SecretReference>()({
  file: ['File', { ...file, write: (target?: FileTarget) => file.write(target) ?? null }],
  secretId: ['SecretID', verbatim(text.transform((id) => id as SecretId))],
  secretName: ['SecretName', verbatim(text)],
});

// Stored references have their id and name first, unlike Docker's JSON.
const secretReference = {
  ...secretMembers,
  schema: secretMembers.schema.transform(({ secretId, secretName, ...rest }) => ({
    secretId,
    secretName,
    ...rest,
  })),
};

/** Docker's JSON has an empty object for `true`. */
const presence = {
  schema: z
    .object({})
    .nullish()
    .transform((value) => (value ? true : undefined)),
  write: (isPresent?: boolean) => (isPresent ? {} : undefined),
};
const configMembers = struct<ConfigReference>()({
  file: ['File', file],
  runtime: ['Runtime', presence],
  configId: ['ConfigID', verbatim(text.transform((id) => id as ConfigId))],
  configName: ['ConfigName', verbatim(text)],
});
const configReference = {
  ...configMembers,
  schema: configMembers.schema
    .transform(({ configId, configName, ...rest }) => ({ configId, configName, ...rest }))
    .refine(
      (one) => one.file || one.runtime,
      'invalid Config: either File or Runtime should be set',
    )
    .refine(
      (one) => !(one.file && one.runtime),
      'invalid Config: cannot specify both File and Runtime',
    ),
};

const SECCOMP_MODES = ['default', 'unconfined', 'custom'] as const;
const APPARMOR_MODES = ['default', 'disabled'] as const;

/** Stored in Docker's JSON format, with known fields in Docker's order. */
const privileges = z.object({
  CredentialSpec: z.object({ Config: text, File: text, Registry: text }).nullish(),
  SELinuxContext: z
    .object({ Disable: flag, User: text, Role: text, Type: text, Level: text })
    .nullish(),
  Seccomp: z
    .object({
      Mode: oneOf(SECCOMP_MODES, (given) => `invalid seccomp mode: "${given}"`),
      Profile: optionalText,
    })
    .nullish(),
  AppArmor: z
    .object({ Mode: oneOf(APPARMOR_MODES, (given) => `invalid AppArmor mode: "${given}"`) })
    .nullish(),
  NoNewPrivileges: flag,
});

function privilegesOf(body: z.output<typeof privileges>): NonNullable<ContainerSpec['privileges']> {
  const { Seccomp: seccomp, AppArmor: appArmor } = body;
  return {
    CredentialSpec: body.CredentialSpec ?? null,
    SELinuxContext: body.SELinuxContext ?? null,
    ...(seccomp != null && {
      Seccomp: withoutAbsent({ Mode: seccomp.Mode ?? 'default', Profile: seccomp.Profile }),
    }),
    ...(appArmor != null && { AppArmor: { Mode: appArmor.Mode ?? 'default' } }),
    NoNewPrivileges: body.NoNewPrivileges,
  };
}

export function checkCredentialSource({ privileges }: ContainerSpec): void {
  const source = privileges?.['CredentialSpec'] as
    | Readonly<Record<string, string>>
    | null
    | undefined;
  if (source == null) return;
  const given = (['Config', 'File', 'Registry'] as const)
    .filter((name) => source[name] !== '')
    .map((name) => `"${name.toLowerCase()}"`);
  const [last = ''] = given.slice(-1);
  if (given.length === 1) return;
  const what =
    given.length === 0
      ? 'must either provide "file", "registry", or "config" for credential spec'
      : `cannot specify both ${given.slice(0, -1).join(', ')}${given.length > 2 ? ',' : ''} and ${last} credential specs`;
  throw badRequest(`invalid CredentialSpec: ${what}`);
}

const dns = struct<NonNullable<ContainerSpec['dns']>>()({
  nameservers: ['Nameservers', STRINGS],
  search: ['Search', STRINGS],
  options: ['Options', STRINGS],
});

const ulimit = struct<NonNullable<ContainerSpec['ulimits']>[number]>()({
  name: ['Name', verbatim(text)],
  hard: ['Hard', defaultingTo(0, whole.nullish())],
  soft: ['Soft', defaultingTo(0, whole.nullish())],
});

/** `default` is added to responses, and not stored. */
const isolation = {
  schema: optionalText.transform((value) => (value === 'default' ? undefined : value)),
  write: (value?: string) => value ?? 'default',
};

/** `ContainerSpec` of a service or task. */
export const containerCodec = struct<ContainerSpec>()({
  image: ['Image', REQUIRED_STRING],
  labels: ['Labels', STRING_MAP],
  command: ['Command', STRINGS],
  args: ['Args', STRINGS],
  hostname: ['Hostname', STRING],
  env: ['Env', STRINGS],
  dir: ['Dir', STRING],
  user: ['User', STRING],
  groups: ['Groups', STRINGS],
  privileges: ['Privileges', pointerTo(verbatim(privileges.transform(privilegesOf)))],
  init: ['Init', verbatim(optionalFlag)],
  stopSignal: ['StopSignal', STRING],
  tty: ['TTY', FLAG],
  openStdin: ['OpenStdin', FLAG],
  readOnly: ['ReadOnly', FLAG],
  mounts: ['Mounts', sliceOf(mount)],
  stopGracePeriodMs: ['StopGracePeriod', DURATION_POINTER],
  health: ['Healthcheck', pointerTo(health)],
  hosts: ['Hosts', STRINGS],
  dns: ['DNSConfig', pointerTo(dns)],
  secrets: ['Secrets', sliceOf(secretReference)],
  configs: ['Configs', sliceOf(configReference)],
  isolation: ['Isolation', isolation],
  sysctls: ['Sysctls', STRING_MAP],
  capabilityAdd: ['CapabilityAdd', STRINGS],
  capabilityDrop: ['CapabilityDrop', STRINGS],
  ulimits: ['Ulimits', sliceOf(ulimit)],
  oomScoreAdj: ['OomScoreAdj', NUMBER],
});
