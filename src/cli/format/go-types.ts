import { isUtf8 } from 'node:buffer';
import { printable, printableLines } from '../../base/printable.ts';
import {
  dataText,
  type TemplateFields,
  templateText,
  type Value,
} from '../../base/template/value.ts';
import type { Json } from '../client/docker-json.ts';
import { formatGoDuration, formatGoTime } from './units.ts';

// Docker runs the template of `inspect` on Go's structs, and not on their JSON. So a field that the JSON omits has a zero
// value, fields have an order, and times and durations print as Go prints them. These types restore that.

export type GoType = (json: unknown) => Value;

/** The way through a buffer replaces lone surrogates, which `encodeTemplateOutput` would write as raw bytes. */
const text: GoType = (json) => {
  const value = String(json ?? '');
  return dataText(value, printableLines(Buffer.from(value).toString()));
};
const number: GoType = (json) => Number(json ?? 0);
const flag: GoType = (json) => json === true;

const pointer =
  (type: GoType): GoType =>
  (json) =>
    json === undefined || json === null ? null : type(json);

const list =
  (type: GoType): GoType =>
  (json) => ({ kind: 'list', items: ((json ?? []) as unknown[]).map(type), json: json ?? null });

const map =
  (type: GoType): GoType =>
  (json) => {
    const entries = Object.entries(json ?? {}).sort(([a], [b]) => (a < b ? -1 : 1));
    return {
      kind: 'map',
      entries: new Map(entries.map(([key, item]) => [key, type(item)])),
      json: json ?? null,
    };
  };

/** Fields that only the JSON has follow the declared ones. */
const struct =
  (types: Readonly<Record<string, GoType>>) =>
  (json: unknown): TemplateFields => {
    const object = (json ?? {}) as Json;
    const others = Object.keys(object).filter((key) => !Object.hasOwn(types, key));
    const entries = [...Object.entries(types), ...others.map((key) => [key, untyped] as const)];
    return {
      kind: 'struct',
      entries: new Map(entries.map(([key, type]) => [key, type(object[key])])),
      json: object,
    };
  };

const optional = (types: Readonly<Record<string, GoType>>) => pointer(struct(types));

function untyped(json: unknown): Value {
  if (typeof json === 'string') return text(json);
  if (typeof json !== 'object' || json === null) return json as Value;
  return (Array.isArray(json) ? list(untyped) : map(untyped))(json);
}

const duration: GoType = (json) => {
  const ns = Number(json ?? 0);
  const methods = {
    String: () => formatGoDuration(ns),
    Nanoseconds: () => ns,
    Milliseconds: () => Math.trunc(ns / 1e6),
    Seconds: () => ns / 1e9,
    Minutes: () => ns / 60e9,
    Hours: () => ns / 3600e9,
  };
  return { kind: 'named', value: ns, text: formatGoDuration(ns), json: ns, methods };
};

const time: GoType = (json) => {
  const iso = String(json ?? '0001-01-01T00:00:00Z');
  const methods = {
    String: () => formatGoTime(iso),
    Format: (layout: Value) => formatGoTime(iso, templateText(layout)),
    Unix: () => Math.floor(Date.parse(iso) / 1000),
    UnixMilli: () => Date.parse(iso),
    UTC: (): Value => value,
  };
  const value: Value = { kind: 'named', value: iso, text: formatGoTime(iso), json: iso, methods };
  return value;
};

const version: GoType = (json) => {
  const index = Number((json as Json | undefined)?.['Index'] ?? 0);
  return { kind: 'named', value: index, text: `${index}`, json, methods: { Index: () => index } };
};

const fileMode: GoType = (json) => {
  const mode = Number(json ?? 0);
  const bits = [...'rwxrwxrwx'].map((letter, at) => (mode & (0o400 >> at) ? letter : '-'));
  return { kind: 'named', value: mode, text: `-${bits.join('')}`, json: mode };
};

/**
 * Returns the content of a config as text. For a pipe the text is exact: a byte that is not UTF-8 becomes a lone
 * surrogate, which `encodeTemplateOutput` turns into that byte again.
 */
export function decodeContent(base64: string, isTerminal: boolean): string {
  const bytes = Buffer.from(base64, 'base64');
  if (isTerminal) return printableLines(bytes.toString());
  if (isUtf8(bytes)) return bytes.toString();
  return [...bytes].map((byte) => String.fromCharCode(byte < 128 ? byte : 0xdc00 + byte)).join('');
}

export function encodeTemplateOutput(output: string): Buffer {
  const parts = output.split(/([\udc80-\udcff]+)/u);
  return Buffer.concat(parts.map((part, at) => Buffer.from(part, at % 2 ? 'latin1' : 'utf8')));
}

const bytes =
  (decode: (base64: string) => string): GoType =>
  (json) => ({
    kind: 'list',
    items: [...Buffer.from(String(json ?? ''), 'base64')],
    text: decode(String(json ?? '')),
    json: json ?? null,
  });

const textStruct = (...names: string[]) =>
  struct(Object.fromEntries(names.map((name) => [name, text])));
const texts = list(text);
const labels = map(text);
const stored = { ID: text, Version: version, CreatedAt: time, UpdatedAt: time };
const named = { Name: text, Labels: labels };
const driver = optional({ Name: text, Options: labels });
const platform = struct({ Architecture: text, OS: text });
const file = optional({ Name: text, UID: text, GID: text, Mode: fileMode });
const amounts = { NanoCPUs: number, MemoryBytes: number };
const resources = struct({
  ...amounts,
  GenericResources: list(
    struct({
      NamedResourceSpec: optional({ Kind: text, Value: text }),
      DiscreteResourceSpec: optional({ Kind: text, Value: number }),
    }),
  ),
});

const mount = struct({
  Type: text,
  Source: text,
  Target: text,
  ReadOnly: flag,
  Consistency: text,
  BindOptions: optional({
    Propagation: text,
    NonRecursive: flag,
    CreateMountpoint: flag,
    ReadOnlyNonRecursive: flag,
    ReadOnlyForceRecursive: flag,
  }),
  VolumeOptions: optional({ NoCopy: flag, Labels: labels, Subpath: text, DriverConfig: driver }),
  ImageOptions: optional({ Subpath: text }),
  TmpfsOptions: optional({ SizeBytes: number, Mode: fileMode, Options: list(texts) }),
  ClusterOptions: optional({}),
});

const container = optional({
  Image: text,
  Labels: labels,
  Command: texts,
  Args: texts,
  Hostname: text,
  Env: texts,
  Dir: text,
  User: text,
  Groups: texts,
  Privileges: optional({
    CredentialSpec: optional({ Config: text, File: text, Registry: text }),
    SELinuxContext: optional({ Disable: flag, User: text, Role: text, Type: text, Level: text }),
    Seccomp: optional({ Mode: text }),
    AppArmor: optional({ Mode: text }),
    NoNewPrivileges: flag,
  }),
  Init: pointer(flag),
  StopSignal: text,
  TTY: flag,
  OpenStdin: flag,
  ReadOnly: flag,
  Mounts: list(mount),
  StopGracePeriod: pointer(duration),
  Healthcheck: optional({
    Test: texts,
    Interval: duration,
    Timeout: duration,
    StartPeriod: duration,
    StartInterval: duration,
    Retries: number,
  }),
  Hosts: texts,
  DNSConfig: optional({ Nameservers: texts, Search: texts, Options: texts }),
  Secrets: list(struct({ File: file, SecretID: text, SecretName: text })),
  Configs: list(struct({ File: file, Runtime: optional({}), ConfigID: text, ConfigName: text })),
  Isolation: text,
  Sysctls: labels,
  CapabilityAdd: texts,
  CapabilityDrop: texts,
  Ulimits: list(struct({ Name: text, Hard: number, Soft: number })),
  OomScoreAdj: number,
});

const networks = list(struct({ Target: text, Aliases: texts, DriverOpts: labels }));
const ports = list(
  struct({
    Name: text,
    Protocol: text,
    TargetPort: number,
    PublishedPort: number,
    PublishMode: text,
  }),
);
const endpointSpec = struct({ Mode: text, Ports: ports });
const updateConfig = optional({
  Parallelism: number,
  Delay: duration,
  FailureAction: text,
  Monitor: duration,
  MaxFailureRatio: number,
  Order: text,
});

const serviceSpec = struct({
  ...named,
  TaskTemplate: struct({
    ContainerSpec: container,
    PluginSpec: pointer(untyped),
    NetworkAttachmentSpec: pointer(untyped),
    Resources: optional({
      Limits: optional({ ...amounts, Pids: number }),
      Reservations: pointer(resources),
    }),
    RestartPolicy: optional({
      Condition: text,
      Delay: pointer(duration),
      MaxAttempts: pointer(number),
      Window: pointer(duration),
    }),
    Placement: optional({
      Constraints: texts,
      Preferences: list(struct({ Spread: optional({ SpreadDescriptor: text }) })),
      MaxReplicas: number,
      Platforms: list(platform),
    }),
    Networks: networks,
    LogDriver: driver,
    ForceUpdate: number,
    Runtime: text,
  }),
  Mode: struct({
    Replicated: optional({ Replicas: pointer(number) }),
    Global: optional({}),
    ReplicatedJob: optional({ MaxConcurrent: pointer(number), TotalCompletions: pointer(number) }),
    GlobalJob: optional({}),
  }),
  UpdateConfig: updateConfig,
  RollbackConfig: updateConfig,
  Networks: networks,
  EndpointSpec: pointer(endpointSpec),
});

export const serviceType: GoType = struct({
  ...stored,
  Spec: serviceSpec,
  PreviousSpec: pointer(serviceSpec),
  Endpoint: struct({
    Spec: endpointSpec,
    Ports: ports,
    VirtualIPs: list(struct({ NetworkID: text, Addr: text })),
  }),
  UpdateStatus: optional({
    State: text,
    StartedAt: pointer(time),
    CompletedAt: pointer(time),
    Message: text,
  }),
  ServiceStatus: optional({ RunningTasks: number, DesiredTasks: number, CompletedTasks: number }),
  JobStatus: optional({ JobIteration: version, LastExecution: time }),
});

const der = bytes((base64) => printable(Buffer.from(base64, 'base64').toString()));

export const nodeType: GoType = struct({
  ...stored,
  Spec: struct({ ...named, Role: text, Availability: text }),
  Description: struct({
    Hostname: text,
    Platform: platform,
    Resources: resources,
    Engine: struct({
      EngineVersion: text,
      Labels: labels,
      Plugins: list(struct({ Type: text, Name: text })),
    }),
    TLSInfo: struct({ TrustRoot: text, CertIssuerSubject: der, CertIssuerPublicKey: der }),
    CSIInfo: list(untyped),
  }),
  Status: struct({ State: text, Message: text, Addr: text }),
  ManagerStatus: optional({ Leader: flag, Reachability: text, Addr: text }),
});

export const blobType = (isTerminal: boolean): GoType =>
  struct({
    ...stored,
    Spec: struct({
      ...named,
      Data: bytes((base64) => decodeContent(base64, isTerminal)),
      Driver: driver,
      Templating: driver,
    }),
  });

const subnet = struct({ Subnet: text, IPRange: text, Gateway: text, AuxiliaryAddresses: labels });
const networkStruct = struct({
  Name: text,
  Id: text,
  Created: time,
  Scope: text,
  Driver: text,
  EnableIPv4: flag,
  EnableIPv6: flag,
  IPAM: struct({ Driver: text, Options: labels, Config: list(subnet) }),
  Internal: flag,
  Attachable: flag,
  Ingress: flag,
  ConfigFrom: struct({ Network: text }),
  ConfigOnly: flag,
  Containers: map(textStruct('Name', 'EndpointID', 'MacAddress', 'IPv4Address', 'IPv6Address')),
  Options: labels,
  Labels: labels,
  Peers: list(struct({ Name: text, IP: text })),
  Services: map(
    struct({
      VIP: text,
      Ports: texts,
      LocalLBIndex: number,
      Tasks: list(struct({ Name: text, EndpointID: text, EndpointIP: text, Info: labels })),
    }),
  ),
});

/** Go's field is `ID` and the JSON's is `Id`; docker accepts both. */
export const networkType: GoType = (json) => ({
  ...networkStruct(json),
  methods: { ID: () => text((json as Json)['Id']) },
});
