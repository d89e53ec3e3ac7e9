import { existsSync, readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { availableParallelism, hostname, totalmem } from 'node:os';
import * as z from 'zod';
import { BIND_WANTED, type BindTo, parseBindTo } from '../../base/address-ranges.ts';
import { withoutUndefined } from '../../base/collections.ts';
import { parseEditedJson } from '../../base/edited-json.ts';
import { AgentError, errorMessage } from '../../base/error.ts';
import { parseHostPort } from '../../base/host-port.ts';
import { usableCpus } from '../../base/io/cpus.ts';
import { groupIdOf } from '../../base/io/groups.ts';
import type { ListenAddress } from '../../base/ip-address.ts';
import { nearestWord } from '../../base/nearest-word.ts';
import { splitPair } from '../../base/split-pair.ts';
import { proxyThreads } from '../../dataplane/services/proxy/index.ts';
import { CLASSIC_STRATEGIES, type ClassicStrategy, parseDiscovery } from '../../model/classic.ts';
import { isEgressSubnet, SUBNET_WANTED } from '../../model/egress-subnet.ts';
import { chooseKernelFlows, KERNEL_FLOWS } from '../../model/kernel-flows.ts';
import { labelRefusal } from '../../model/label-problems.ts';
import { LINK_PROFILES } from '../../model/labels.ts';
import { countLanes, LANES_MAX } from '../../model/lanes.ts';
import type { GenericResource } from '../../model/swarm-model.ts';
import { isUplinkName, UPLINKS_MAX } from '../../model/uplinks.ts';
import { parseGenericResources } from './generic-resources.ts';

/** `key` names the invalid flag, or key of the config file. */
export class ConfigError extends AgentError<{ code: 'CONFIG_INVALID'; key: string }> {}

/** Read if it exists and `--config` is not given. */
export const CONFIG_FILE_DEFAULT = '/etc/shoal/agent.json';

const staticVtep = z.strictObject({
  vni: z.number().int().min(1).max(0xff_ffff),
  address: z.union([z.ipv4(), z.ipv6()], 'must be an IP address'),
  port: z.number().int().min(1).max(65_535).default(4789),
  macs: z
    .array(z.string().regex(/^([0-9a-f]{2}:){5}[0-9a-f]{2}$/i, 'must be a MAC address'))
    .max(4096)
    .default([]),
  flood: z.boolean().default(true),
});

/** Flags give numbers as text, and files may quote them. */
function numeric(number: z.ZodNumber) {
  const isNumeral = (value: unknown) =>
    typeof value === 'string' && value.trim() !== '' && !Number.isNaN(Number(value));
  return z.preprocess((value) => (isNumeral(value) ? Number(value) : value), number);
}

const whole = (min: number, max: number) => numeric(z.number().int().min(min).max(max));

/** A path, or a URL as in `DOCKER_HOST`. */
const socketPath = z
  .string()
  .transform((text) => text.replace(/^unix:\/\//, ''))
  .pipe(z.string().min(1).max(100));
const SOCKET_WANTED = 'must be a path or a unix:// URL';
const isPath = (text: string) => !/^[a-z]+:\/\//.test(text);

const UPLINKS_WANTED = `must list up to ${UPLINKS_MAX} different interfaces in order of preference, such as eth0,wwan0`;
/** An array, or a string with commas or spaces between the names; or `none`. */
const uplinkNames = z
  .union([z.string(), z.array(z.string())], UPLINKS_WANTED)
  .transform((list) =>
    String(list)
      .split(/[\s,]+/)
      .filter(Boolean),
  )
  .transform((names) => (names.join() === 'none' ? [] : names))
  .refine(
    (names) =>
      names.length <= UPLINKS_MAX &&
      new Set(names).size === names.length &&
      names.every((name) => isUplinkName(name) && name !== 'lo' && isIP(name) === 0),
    UPLINKS_WANTED,
  );

/** Flags and the config file use the same keys: `--data-dir D` equals `"data-dir": "D"`. */
const schema = z.strictObject({
  'data-dir': z.string().min(1).default('/var/lib/shoal'),
  socket: socketPath.refine(isPath, SOCKET_WANTED).default('/run/shoal/docker.sock'),
  'socket-group': z
    .union([z.string(), z.number()], 'must be the name or id of a group')
    .transform(String)
    .refine((name) => groupIdOf(name) !== undefined, 'no such group: create it, or choose another')
    .optional(),
  hostname: z.string().min(1).max(253).default(hostname),
  'log-level': z.enum(['trace', 'debug', 'info', 'warn', 'error', 'silent']).default('info'),
  'log-file': z.string().min(1).optional(),
  /** Socket path or `none`; absent: detected. */
  'engine-socket': socketPath.refine(isPath, SOCKET_WANTED).optional(),
  /** External connectivity of tasks. */
  outside: z.enum(['auto', 'none']).default('auto'),
  /** Subnet of the egress bridge; absent: one that is not in use. */
  'outside-subnet': z.string().refine(isEgressSubnet, `must be ${SUBNET_WANTED}`).optional(),
  'data-path-driver': z.enum(['auto', 'kernel', 'native', 'portable']).default('auto'),
  'kernel-flows': whole(KERNEL_FLOWS.min, KERNEL_FLOWS.max).default(
    // The second figure is the limit of the agent's cgroup.
    () => chooseKernelFlows(Math.min(totalmem(), process.constrainedMemory() || totalmem())),
  ),
  'encryption-threads': whole(1, LANES_MAX).default(() =>
    countLanes(usableCpus(), Math.min(totalmem(), process.constrainedMemory() || Infinity)),
  ),
  'ingress-driver': z.enum(['auto', 'native', 'portable']).default('auto'),
  'ingress-threads': whole(1, 16).default(() => proxyThreads(availableParallelism())),
  /** Listen addresses of published ports, unless the service has a label `shoal.bind`; absent: all. */
  'ingress-bind': z.string().min(1).optional(),
  'metrics-address': z.string().default('127.0.0.1:9477'),
  'tls-address': z.string().default('none'),
  /** PEM files; absent: the swarm's CA issues and verifies certificates. */
  'tls-cert': z.string().min(1).optional(),
  'tls-key': z.string().min(1).optional(),
  'tls-ca': z.string().min(1).optional(),
  'allow-faults': z.boolean().default(false),
  'tcp-address': z.string().default('none'),
  'tcp-insecure': z.boolean().default(false),
  'classic-address': z.string().default('none'),
  /** Lets the classic endpoint listen without TLS. */
  'classic-plain': z.boolean().default(false),
  'classic-strategy': z.enum(CLASSIC_STRATEGIES).default('spread'),
  /** `token://…`: shows only nodes of this group. */
  'classic-discovery': z.string().min(1).optional(),
  'gossip-port': whole(1, 65_535).default(7946),
  'gossip-profile': z.enum(['lan', 'wan', 'local']).default('lan'),
  'link-profile': z.enum(LINK_PROFILES).default('lan'),
  /** Absent or empty: the host's routing applies. */
  uplinks: uplinkNames.optional(),
  'metered-uplinks': uplinkNames.optional(),
  'transfer-bytes-per-second': numeric(z.number().int().min(4096)).optional(),
  'pull-proxy-port': whole(1, 65_535).optional(),
  /** Traffic relayed between other nodes; absent: 100, or 0 with the link profile `wan`. */
  'relay-limit-mbit': numeric(z.number().min(0).max(100_000)).optional(),
  'busy-poll-micros': whole(0, 10_000).default(50),
  'source-ports': whole(1, 64).default(4),
  'receive-buffer-bytes': whole(65_536, 1 << 30).default(16 << 20),
  label: z
    .array(z.string().regex(/^[^=\s]+=.*$/, 'must be KEY=VALUE'))
    .max(256)
    .default([]),
  'generic-resource': z.array(z.string().max(255)).max(256).default([]),
  'cdi-spec-dir': z
    .array(z.string().startsWith('/', 'must be an absolute path'))
    .max(16)
    .default(['/etc/cdi', '/var/run/cdi']),
  /** VTEPs that are not agents, such as switches or Linux hosts. Config file only. */
  'static-vteps': z.array(staticVtep).max(1024).default([]),
});

export const CONFIG_KEYS: readonly string[] = Object.keys(schema.shape);

type Parsed = z.output<typeof schema>;

export interface ApiTls {
  readonly address: ListenAddress;
  /** PEM files; absent: the swarm's CA. */
  readonly files?: { readonly cert: string; readonly key: string; readonly ca: string };
}

export interface ClassicConfig {
  readonly address: ListenAddress;
  /** `tls` is absent if the endpoint has no TLS. */
  readonly tls?: Pick<ApiTls, 'files'>;
  readonly strategy: ClassicStrategy;
  /** Token of the discovery group to show; absent: all nodes. */
  readonly discovery?: string;
}

export type AgentConfig = Readonly<ReturnType<typeof fromKeys>>;

export function invalidConfig(key: string, message: string): ConfigError {
  return new ConfigError({ code: 'CONFIG_INVALID', key }, message);
}

function readConfigFile(path: string, explicit: boolean): Record<string, unknown> {
  if (!existsSync(path)) {
    if (explicit)
      throw invalidConfig(
        'config',
        `config file ${path} does not exist: create it, or correct --config`,
      );
    return {};
  }
  const parsed = parseEditedJson(readConfigBytes(path));
  if ('error' in parsed) {
    const line = parsed.line === undefined ? '' : `, line ${parsed.line}`;
    throw invalidConfig('config', `config file ${path}${line}: ${parsed.error}`);
  }
  const { value } = parsed;
  // A file that a failed write has emptied must not silently select the defaults.
  if (value === undefined)
    throw invalidConfig('config', `config file ${path} is empty: write {} for the defaults`);
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw invalidConfig('config', `config file ${path} must contain a JSON object`);
  return value as Record<string, unknown>;
}

function readConfigBytes(path: string): Uint8Array {
  try {
    return readFileSync(path);
  } catch (error) {
    throw invalidConfig('config', `config file ${path} cannot be read: ${errorMessage(error)}`);
  }
}

function parseListenAddress(key: string, text: string): ListenAddress | undefined {
  if (text === 'none') return undefined;
  const parsed = parseHostPort(text, '127.0.0.1');
  if (parsed === undefined)
    throw invalidConfig(key, `${key} must be host:port or none, not '${text}'`);
  return { host: parsed.address, port: parsed.port };
}

/**
 * Reads the config file and validates all settings. Flags override the file.
 *
 * @param flags By name, without leading dashes.
 * @throws ConfigError
 */
export function loadConfig(flags: Readonly<Record<string, unknown>>): AgentConfig {
  const { config, ...rest } = flags;
  const path = typeof config === 'string' ? config : CONFIG_FILE_DEFAULT;
  return parseConfig(readConfigFile(path, config !== undefined), rest, path);
}

/**
 * Validates the keys of a file, and the flags that override them.
 *
 * @throws ConfigError
 */
export function parseConfig(
  file: Readonly<Record<string, unknown>>,
  flags: Readonly<Record<string, unknown>>,
  path = CONFIG_FILE_DEFAULT,
): AgentConfig {
  const given = withoutUndefined(flags);
  const settings = { ...file, ...given };
  const locate = (key: string, inFile = key) =>
    Object.hasOwn(given, key) ? `--${key}` : `'${shorten(inFile)}' in ${path}`;
  const parsed = schema.safeParse(settings, { error: describeRequirement });
  if (!parsed.success) {
    const [issue] = parsed.error.issues as [z.core.$ZodIssue];
    const steps = [
      ...issue.path,
      ...(issue.code === 'unrecognized_keys' ? issue.keys.slice(0, 1) : []),
    ];
    const key = String(steps[0]);
    const where = locate(key, steps.join('.'));
    throw invalidConfig(key, `${where}: ${describeProblem(issue, settings)}`);
  }
  const loaded = fromKeys(parsed.data, path);
  const problem = labelRefusal('agent', loaded.labels);
  if (problem !== undefined) throw invalidConfig('label', problem);
  for (const [key, value] of parsed.data.label.map((text) => splitPair(text, '')))
    if (loaded.labels[key] !== value)
      throw invalidConfig('label', `label ${shorten(key)} has two values: remove one of them`);
  return loaded;
}

const TYPE_NAMES: Readonly<Record<string, string>> = {
  string: 'a string',
  number: 'a number',
  int: 'a whole number',
  boolean: 'true or false',
  array: 'a list',
  object: 'an object',
};
const SIZE_UNITS: Readonly<Record<string, string>> = { string: ' characters', array: ' entries' };

/** Replaces zod's messages, which a check's own message overrides. */
function describeRequirement(issue: z.core.$ZodRawIssue): string | undefined {
  switch (issue.code) {
    case 'invalid_type':
      return `must be ${TYPE_NAMES[issue.expected] ?? issue.expected}`;
    case 'invalid_value':
      return `must be one of ${issue.values.join(', ')}`;
    case 'too_small':
      return issue.origin === 'string'
        ? 'must be at least one character'
        : `must be at least ${issue.minimum}`;
    case 'too_big':
      return `must be at most ${issue.maximum}${SIZE_UNITS[issue.origin] ?? ''}`;
    default:
      return undefined;
  }
}

function describeProblem(issue: z.core.$ZodIssue, settings: object): string {
  if (issue.code === 'unrecognized_keys') {
    const isNested = issue.path.length > 0;
    const known = Object.keys((isNested ? staticVtep : schema).shape);
    const nearest = nearestWord(issue.keys[0] ?? '', known);
    if (nearest !== undefined) return `unknown key: did you mean '${nearest}'?`;
    return `unknown key: use ${isNested ? known.join(', ') : "the flag names of 'shoal agent --help'"}`;
  }
  // All other messages are requirements, which the wrong value follows.
  if (issue.code === 'custom' && issue.path[0] === 'socket-group') return issue.message;
  const value = issue.path.reduce<unknown>(
    (parent, step) => (parent as Record<PropertyKey, unknown>)[step],
    settings,
  );
  if (value === undefined) return `is missing: it ${issue.message}`;
  return `${issue.message}, not ${shorten(JSON.stringify(value))}`;
}

const shorten = (text: string) => (text.length > 120 ? `${text.slice(0, 120)}…` : text);

function fromKeys(keys: Parsed, configFile: string) {
  return {
    /** The settings from which the other fields are derived. */
    keys,
    /** The default one need not exist. */
    configFile,
    dataDir: keys['data-dir'],
    socket: keys.socket,
    socketGroup: keys['socket-group'],
    hostname: keys.hostname,
    logLevel: keys['log-level'],
    logFile: keys['log-file'] === '-' ? undefined : keys['log-file'],
    engineSocket: keys['engine-socket'],
    outside: keys.outside,
    outsideSubnet: keys['outside-subnet'],
    dataPathDriver: keys['data-path-driver'],
    kernelFlows: keys['kernel-flows'],
    ingressDriver: keys['ingress-driver'],
    encryptionThreads: keys['encryption-threads'],
    ingressThreads: keys['ingress-threads'],
    ingressBind: bindOf(keys['ingress-bind']),
    metricsAddress: parseListenAddress('metrics-address', keys['metrics-address']),
    tls: tlsOf(keys),
    /** This address has no TLS, so it gives every client root access to this host. */
    tcpAddress: tcpOf(keys),
    /** Allows unencrypted APIs on interfaces other than loopback. */
    tcpInsecure: keys['tcp-insecure'],
    classic: classicOf(keys),
    gossipPort: keys['gossip-port'],
    gossipProfile: keys['gossip-profile'],
    linkProfile: keys['link-profile'],
    uplinks: keys.uplinks ?? [],
    meteredUplinks: meteredUplinksOf(keys),
    /** Limit of logs, exec, copies and image pulls together. */
    transfers: transfersOf(keys),
    relayBytesPerSecond:
      ((keys['relay-limit-mbit'] ?? (keys['link-profile'] === 'wan' ? 0 : 100)) * 1e6) / 8,
    relaysWhenMetered: keys['relay-limit-mbit'] !== undefined,
    busyPollMicros: keys['busy-poll-micros'],
    sourcePorts: keys['source-ports'],
    receiveBufferBytes: keys['receive-buffer-bytes'],
    labels: Object.fromEntries(keys.label.map((text) => splitPair(text, ''))),
    genericResources: genericResourcesOf(keys),
    cdiFolders: keys['cdi-spec-dir'],
    staticVteps: keys['static-vteps'],
  };
}

function meteredUplinksOf(keys: Parsed): readonly string[] {
  const { uplinks = [], 'metered-uplinks': metered = [] } = keys;
  const unlisted = metered.find((name) => !uplinks.includes(name));
  if (unlisted !== undefined)
    throw invalidConfig(
      'metered-uplinks',
      `metered-uplinks names '${unlisted}', which is not in uplinks: add it there, or use link-profile wan for a node with one link`,
    );
  if (metered.length > 0 && keys['link-profile'] === 'wan')
    throw invalidConfig(
      'metered-uplinks',
      'link-profile wan makes every uplink metered: remove it, or remove metered-uplinks',
    );
  return metered;
}

function transfersOf(keys: Parsed) {
  const { 'transfer-bytes-per-second': bytesPerSecond, 'pull-proxy-port': pullProxyPort } = keys;
  if (bytesPerSecond !== undefined) return { bytesPerSecond, pullProxyPort };
  if (pullProxyPort === undefined) return undefined;
  throw invalidConfig('pull-proxy-port', '--pull-proxy-port requires --transfer-bytes-per-second');
}

function bindOf(text: string | undefined): BindTo | undefined {
  if (text === undefined) return undefined;
  const bind = parseBindTo(text.trim());
  if (bind === undefined)
    throw invalidConfig('ingress-bind', `ingress-bind must be ${BIND_WANTED}, not '${text}'`);
  return bind;
}

function genericResourcesOf(keys: Parsed): readonly GenericResource[] {
  const resources = parseGenericResources(keys['generic-resource']);
  if (typeof resources === 'string')
    throw invalidConfig('generic-resource', `generic-resource: ${resources}`);
  return resources;
}

function tlsOf(keys: Parsed): ApiTls | undefined {
  const address = parseListenAddress('tls-address', keys['tls-address']);
  const isClassic = keys['classic-address'] !== 'none' && !keys['classic-plain'];
  const given = [keys['tls-cert'], keys['tls-key'], keys['tls-ca']];
  if (address === undefined && !isClassic && given.some((file) => file !== undefined))
    throw invalidConfig('tls-address', '--tls-cert requires --tls-address');
  const tls = tlsFilesOf(keys);
  return address && { address, ...tls };
}

function tlsFilesOf(keys: Parsed): Pick<ApiTls, 'files'> {
  const { 'tls-cert': cert, 'tls-key': key, 'tls-ca': ca } = keys;
  if (cert !== undefined && key !== undefined && ca !== undefined)
    return { files: { cert, key, ca } };
  if (cert !== undefined || key !== undefined || ca !== undefined)
    throw invalidConfig('tls-cert', '--tls-cert, --tls-key and --tls-ca must be given together');
  return {};
}

function classicOf(keys: Parsed): ClassicConfig | undefined {
  const key = 'classic-address';
  const address = parseListenAddress(key, keys[key]);
  const url = keys['classic-discovery'];
  const discovery = url === undefined ? undefined : parseDiscovery(url);
  if (typeof discovery === 'string') throw invalidConfig('classic-discovery', discovery);
  if (address === undefined) return undefined;
  const isPlain = keys['classic-plain'];
  if (isPlain) refuseInsecure(key, address, keys['tcp-insecure'], 'omit --classic-plain');
  return {
    address,
    ...(isPlain ? {} : { tls: tlsFilesOf(keys) }),
    strategy: keys['classic-strategy'],
    ...(discovery && { discovery: discovery.token }),
  };
}

function tcpOf(keys: Parsed): ListenAddress | undefined {
  const address = parseListenAddress('tcp-address', keys['tcp-address']);
  if (address !== undefined)
    refuseInsecure('tcp-address', address, keys['tcp-insecure'], 'use --tls-address');
  return address;
}

/**
 * Requires `--tcp-insecure` for an API without TLS that is not bound to loopback.
 *
 * @param instead Alternative to suggest in the error.
 * @throws ConfigError
 */
export function refuseInsecure(
  key: string,
  { host, port }: ListenAddress,
  isInsecure: boolean,
  instead: string,
): void {
  if (isInsecure || isLoopback(host)) return;
  throw invalidConfig(
    key,
    `an API without TLS on ${host}:${port} gives every client root access to this host: ${instead}, or add --tcp-insecure`,
  );
}

const isLoopback = (host: string) =>
  host === 'localhost' || host === '::1' || /^127\.\d+\.\d+\.\d+$/.test(host);
