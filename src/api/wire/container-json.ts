import type {
  ConfigReference,
  ContainerSpec,
  FileTarget,
  HealthConfig,
  Mount,
  SecretReference,
} from '../../model/service-model.js';
import { goFlag, goText, list, map, nanoseconds, number } from './go-json.js';

const mountJson = (mount: Mount) => ({
  Type: mount.type,
  Source: goText(mount.source),
  Target: goText(mount.target),
  ReadOnly: goFlag(mount.readOnly),
  Consistency: goText(mount.consistency),
  BindOptions: mount.bind && {
    Propagation: goText(mount.bind.propagation),
    NonRecursive: goFlag(mount.bind.nonRecursive),
    CreateMountpoint: goFlag(mount.bind.createMountpoint),
    ReadOnlyNonRecursive: goFlag(mount.bind.readOnlyNonRecursive),
    ReadOnlyForceRecursive: goFlag(mount.bind.readOnlyForceRecursive),
  },
  VolumeOptions: mount.volume && {
    NoCopy: goFlag(mount.volume.noCopy),
    Labels: map(mount.volume.labels),
    Subpath: goText(mount.volume.subpath),
    DriverConfig: mount.volume.driver && {
      Name: goText(mount.volume.driver.name),
      Options: map(mount.volume.driver.options),
    },
  },
  TmpfsOptions: mount.tmpfs && {
    SizeBytes: number(mount.tmpfs.sizeBytes),
    Mode: number(mount.tmpfs.mode),
    Options: list(mount.tmpfs.options),
  },
});

const healthJson = (health: HealthConfig) => ({
  Test: list(health.test),
  Interval: number(nanoseconds(health.intervalMs)),
  Timeout: number(nanoseconds(health.timeoutMs)),
  StartPeriod: number(nanoseconds(health.startPeriodMs)),
  StartInterval: number(nanoseconds(health.startIntervalMs)),
  Retries: number(health.retries),
});

const fileJson = ({ name, uid, gid, mode }: FileTarget) => ({
  Name: name,
  UID: uid,
  GID: gid,
  Mode: mode,
});

const secretReferenceJson = ({ file, secretId, secretName }: SecretReference) => ({
  File: file === undefined ? null : fileJson(file),
  SecretID: secretId,
  SecretName: secretName,
});

const configReferenceJson = ({ file, runtime, configId, configName }: ConfigReference) => ({
  File: file && fileJson(file),
  Runtime: runtime === true ? {} : undefined,
  ConfigID: configId,
  ConfigName: configName,
});

/** `ContainerSpec` of a service or task. */
export const containerSpecJson = (spec: ContainerSpec) => ({
  Image: goText(spec.image),
  Labels: map(spec.labels),
  Command: list(spec.command),
  Args: list(spec.args),
  Hostname: goText(spec.hostname),
  Env: list(spec.env),
  Dir: goText(spec.dir),
  User: goText(spec.user),
  Groups: list(spec.groups),
  Privileges: spec.privileges,
  Init: spec.init,
  StopSignal: goText(spec.stopSignal),
  TTY: goFlag(spec.tty),
  OpenStdin: goFlag(spec.openStdin),
  ReadOnly: goFlag(spec.readOnly),
  Mounts: list(spec.mounts)?.map(mountJson),
  StopGracePeriod: nanoseconds(spec.stopGracePeriodMs),
  Healthcheck: spec.health && healthJson(spec.health),
  Hosts: list(spec.hosts),
  DNSConfig: spec.dns && {
    Nameservers: list(spec.dns.nameservers),
    Search: list(spec.dns.search),
    Options: list(spec.dns.options),
  },
  Secrets: list(spec.secrets)?.map(secretReferenceJson),
  Configs: list(spec.configs)?.map(configReferenceJson),
  Isolation: spec.isolation ?? 'default',
  Sysctls: map(spec.sysctls),
  CapabilityAdd: list(spec.capabilityAdd),
  CapabilityDrop: list(spec.capabilityDrop),
  Ulimits: list(spec.ulimits)?.map(({ name, hard, soft }) => ({
    Name: name,
    Hard: hard,
    Soft: soft,
  })),
  OomScoreAdj: number(spec.oomScoreAdj),
});
