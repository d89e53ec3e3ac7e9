import * as z from 'zod';
import type {
  ConfigReference,
  ContainerSpec,
  FileTarget,
  Mount,
  SecretReference,
} from '../../model/service-model.js';
import type { ConfigId, SecretId } from '../../model/swarm-model.js';
import { badRequest } from './errors.js';
import {
  count,
  flag,
  nonEmptyList,
  nonEmptyMap,
  nonZero,
  nonZeroDuration,
  oneOf,
  optionalDuration,
  optionalFlag,
  optionalText,
  text,
  textList,
  trueOrAbsent,
  whole,
  withoutAbsent,
} from './fields.js';

const MOUNT_TYPES = ['bind', 'volume', 'tmpfs', 'npipe', 'cluster', 'image'] as const;
const PROPAGATIONS = ['rprivate', 'private', 'rshared', 'shared', 'rslave', 'slave'] as const;

const mount = z.object({
  Type: oneOf(MOUNT_TYPES, (given) => `invalid MountType: "${given}"`),
  Source: optionalText,
  Target: text,
  ReadOnly: trueOrAbsent,
  Consistency: optionalText,
  BindOptions: z
    .object({
      Propagation: oneOf(PROPAGATIONS, (given) => `invalid MountPropagation: "${given}"`),
      NonRecursive: trueOrAbsent,
      CreateMountpoint: trueOrAbsent,
      ReadOnlyNonRecursive: trueOrAbsent,
      ReadOnlyForceRecursive: trueOrAbsent,
    })
    .nullish(),
  VolumeOptions: z
    .object({
      NoCopy: trueOrAbsent,
      Labels: nonEmptyMap,
      Subpath: optionalText,
      DriverConfig: z.object({ Name: optionalText, Options: nonEmptyMap }).nullish(),
    })
    .nullish(),
  TmpfsOptions: z
    .object({ SizeBytes: nonZero, Mode: nonZero, Options: nonEmptyList(z.array(z.string())) })
    .nullish(),
});

function mountOf(body: z.output<typeof mount>): Mount {
  const { BindOptions: bind, VolumeOptions: volume, TmpfsOptions: tmpfs } = body;
  return withoutAbsent({
    type: body.Type ?? ('bind' as const),
    source: body.Source,
    target: body.Target,
    readOnly: body.ReadOnly,
    consistency: body.Consistency,
    bind:
      bind &&
      withoutAbsent({
        propagation: bind.Propagation,
        nonRecursive: bind.NonRecursive,
        createMountpoint: bind.CreateMountpoint,
        readOnlyNonRecursive: bind.ReadOnlyNonRecursive,
        readOnlyForceRecursive: bind.ReadOnlyForceRecursive,
      }),
    volume:
      volume &&
      withoutAbsent({
        noCopy: volume.NoCopy,
        labels: volume.Labels,
        subpath: volume.Subpath,
        driver:
          volume.DriverConfig &&
          withoutAbsent({
            name: volume.DriverConfig.Name,
            options: volume.DriverConfig.Options,
          }),
      }),
    tmpfs:
      tmpfs &&
      withoutAbsent({
        sizeBytes: tmpfs.SizeBytes,
        mode: tmpfs.Mode,
        options: tmpfs.Options,
      }),
  });
}

const health = z.object({
  Test: textList,
  Interval: nonZeroDuration,
  Timeout: nonZeroDuration,
  StartPeriod: nonZeroDuration,
  StartInterval: nonZeroDuration,
  Retries: nonZero,
});

const fileTarget = z
  .object({ Name: text, UID: text, GID: text, Mode: count.nullish() })
  .transform(
    ({ Name, UID, GID, Mode }): FileTarget => ({ name: Name, uid: UID, gid: GID, mode: Mode ?? 0 }),
  )
  .nullish();

const secretReference = z.object({ File: fileTarget, SecretID: text, SecretName: text }).transform(
  ({ File, SecretID, SecretName }): SecretReference => ({
    secretId: SecretID as SecretId,
    secretName: SecretName,
    ...(File != null && { file: File }),
  }),
);

const configReference = z
  .object({ File: fileTarget, Runtime: z.object({}).nullish(), ConfigID: text, ConfigName: text })
  .transform(({ File, Runtime, ConfigID, ConfigName }, context): ConfigReference => {
    const wrong =
      File == null && Runtime == null
        ? 'either File or Runtime should be set'
        : File != null && Runtime != null && 'cannot specify both File and Runtime';
    if (wrong !== false) context.addIssue({ code: 'custom', message: `invalid Config: ${wrong}` });
    return {
      configId: ConfigID as ConfigId,
      configName: ConfigName,
      ...(File != null && { file: File }),
      ...(Runtime != null && { runtime: true }),
    };
  });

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
  const { CredentialSpec: credential, Seccomp: seccomp, AppArmor: appArmor } = body;
  if (credential != null) checkCredentialSpec(credential);
  return {
    CredentialSpec: credential ?? null,
    SELinuxContext: body.SELinuxContext ?? null,
    ...(seccomp != null && {
      Seccomp: withoutAbsent({ Mode: seccomp.Mode ?? 'default', Profile: seccomp.Profile }),
    }),
    ...(appArmor != null && { AppArmor: { Mode: appArmor.Mode ?? 'default' } }),
    NoNewPrivileges: body.NoNewPrivileges,
  };
}

function checkCredentialSpec(source: Readonly<Record<'Config' | 'File' | 'Registry', string>>) {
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

const ulimit = z
  .object({ Name: text, Hard: whole.nullish(), Soft: whole.nullish() })
  .transform(({ Name, Hard, Soft }) => ({ name: Name, hard: Hard ?? 0, soft: Soft ?? 0 }));

export const containerBody = z.object({
  Image: text,
  Labels: nonEmptyMap,
  Command: textList,
  Args: textList,
  Hostname: optionalText,
  Env: textList,
  Dir: optionalText,
  User: optionalText,
  Groups: textList,
  Privileges: privileges.nullish(),
  Init: optionalFlag,
  StopSignal: optionalText,
  TTY: trueOrAbsent,
  OpenStdin: trueOrAbsent,
  ReadOnly: trueOrAbsent,
  Mounts: nonEmptyList(mount),
  StopGracePeriod: optionalDuration,
  Healthcheck: health.nullish(),
  Hosts: textList,
  DNSConfig: z.object({ Nameservers: textList, Search: textList, Options: textList }).nullish(),
  Secrets: nonEmptyList(secretReference),
  Configs: nonEmptyList(configReference),
  Isolation: optionalText,
  Sysctls: nonEmptyMap,
  CapabilityAdd: textList,
  CapabilityDrop: textList,
  Ulimits: nonEmptyList(ulimit),
  OomScoreAdj: nonZero,
});

export function containerSpecOf(body: z.output<typeof containerBody>): ContainerSpec {
  const { DNSConfig: dns, Healthcheck: test, Privileges, Isolation } = body;
  return withoutAbsent({
    image: body.Image,
    labels: body.Labels,
    command: body.Command,
    args: body.Args,
    hostname: body.Hostname,
    env: body.Env,
    dir: body.Dir,
    user: body.User,
    groups: body.Groups,
    privileges: Privileges && privilegesOf(Privileges),
    init: body.Init,
    stopSignal: body.StopSignal,
    tty: body.TTY,
    openStdin: body.OpenStdin,
    readOnly: body.ReadOnly,
    mounts: body.Mounts?.map(mountOf),
    stopGracePeriodMs: body.StopGracePeriod,
    health:
      test &&
      withoutAbsent({
        test: test.Test,
        intervalMs: test.Interval,
        timeoutMs: test.Timeout,
        startPeriodMs: test.StartPeriod,
        startIntervalMs: test.StartInterval,
        retries: test.Retries,
      }),
    hosts: body.Hosts,
    dns:
      dns &&
      withoutAbsent({
        nameservers: dns.Nameservers,
        search: dns.Search,
        options: dns.Options,
      }),
    secrets: body.Secrets,
    configs: body.Configs,
    // Added to responses, not stored.
    isolation: Isolation === 'default' ? undefined : Isolation,
    sysctls: body.Sysctls,
    capabilityAdd: body.CapabilityAdd,
    capabilityDrop: body.CapabilityDrop,
    ulimits: body.Ulimits,
    oomScoreAdj: body.OomScoreAdj,
  });
}
