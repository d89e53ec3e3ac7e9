import { printableLines } from '../base/printable.ts';
import type { AgentClient } from './client/agent-client.ts';
import type { Json, SwarmJson } from './client/docker-json.ts';
import type { ShoalCommand } from './command-tree.ts';
import { readText } from './compose/read-text.ts';
import { parseDuration } from './compose/units.ts';
import { usage } from './error.ts';
import { addOptions, createAgentClient, type FlagValues, flagOfKey } from './flags.ts';
import { poll, waitingFor } from './stack/wait.ts';

const PEM_BYTES_MAX = 1 << 20;
const ROTATION_MS_MAX = 300_000;

const parseCount = (text: string, flag: string) => {
  if (/^-?\d{1,15}$/.test(text)) return Number(text);
  throw usage(`${flag} must be a whole number, not '${text}'`);
};

/** Each of these flags sets one field in a section of the swarm's spec. */
const SETTINGS = {
  taskHistoryLimit: ['Orchestration', 'TaskHistoryRetentionLimit', parseCount],
  dispatcherHeartbeat: ['Dispatcher', 'HeartbeatPeriod', parseDuration],
  certExpiry: ['CAConfig', 'NodeCertExpiry', parseDuration],
  maxSnapshots: ['Raft', 'KeepOldSnapshots', parseCount],
  snapshotInterval: ['Raft', 'SnapshotInterval', parseCount],
} as const;
const SETTING_KEYS = Object.keys(SETTINGS) as (keyof typeof SETTINGS)[];

const CERT_EXPIRY_FLAG = [
  '--cert-expiry <duration>',
  'validity of node certificates, such as 2160h',
] as const;

export const SETTING_FLAGS = [
  [
    '--autolock',
    "encrypt the managers' state with an unlock key, required after each restart; --autolock=false disables it",
  ],
  [
    '--task-history-limit <n>',
    'task history limit: tasks to keep per replica, including finished ones',
  ],
  ['--dispatcher-heartbeat <duration>', 'node heartbeat interval'],
  CERT_EXPIRY_FLAG,
  ['--max-snapshots <n>', 'older raft snapshots to keep'],
  ['--snapshot-interval <n>', 'log entries between raft snapshots'],
] as const;
type SettingFlags = FlagValues<typeof SETTING_FLAGS>;

export const hasSettings = (flags: SettingFlags) =>
  flags.autolock !== undefined || SETTING_KEYS.some((key) => flags[key] !== undefined);

export function withSettings(spec: Json, flags: SettingFlags): Json {
  const after = { ...spec };
  for (const key of SETTING_KEYS) {
    const [section, field, parse] = SETTINGS[key];
    const text = flags[key];
    if (text === undefined) continue;
    after[section] = { ...(after[section] as Json), [field]: parse(text, flagOfKey(key)) };
  }
  if (flags.autolock !== undefined)
    after['EncryptionConfig'] = { AutoLockManagers: flags.autolock };
  return after;
}

/** Replaces the swarm's spec. @param rotate Names what the managers replace, such as `rotateWorkerToken`. */
export async function changeSwarm(
  client: AgentClient,
  change: (spec: SwarmJson['Spec']) => Json,
  rotate?: string,
): Promise<void> {
  const { Version, Spec } = await client.get('/swarm');
  const path = `/swarm/update?version=${Version.Index}${rotate ? `&${rotate}=true` : ''}`;
  await client.call('POST', path, change(Spec));
}

const CA_FLAGS = [
  ['--rotate', 'replace the root CA, all node certificates and the join tokens'],
  [
    '--ca-cert <file>',
    "new root certificate as PEM, or '-' for standard input (default: a generated one)",
  ],
  ['--ca-key <file>', "private key of --ca-cert, or '-' for standard input"],
  CERT_EXPIRY_FLAG,
  ['-d, --detach', 'do not wait for the nodes to renew their certificates'],
  ['-q, --quiet', 'print nothing during and after a rotation'],
] as const;
type CaFlags = FlagValues<typeof CA_FLAGS>;

async function rotateCa(client: AgentClient, flags: CaFlags): Promise<void> {
  if ((flags.caCert === undefined) !== (flags.caKey === undefined))
    throw usage('pass --ca-cert and --ca-key together');
  const [SigningCACert, SigningCAKey] = [flags.caCert, flags.caKey].map(
    (file) => file && readText(file, PEM_BYTES_MAX, false),
  );
  if (SigningCACert === '' || SigningCAKey === '')
    throw usage('--ca-cert and --ca-key must name PEM files that are not empty');
  await changeSwarm(client, (spec) => {
    const ForceRotate = (spec.CAConfig?.ForceRotate ?? 0) + 1;
    const root = SigningCACert ? { SigningCACert, SigningCAKey } : { ForceRotate };
    return withSettings({ ...spec, CAConfig: { ...spec.CAConfig, ...root } }, flags);
  });
  if (flags.detach) return;
  const waiting = {
    ...waitingFor(ROTATION_MS_MAX, flags.quiet),
    remedy: "the rotation continues until each node is up or removed: see 'shoal status'",
  };
  await poll(waiting, async () => {
    if (!(await client.get('/swarm')).RootRotationInProgress) return { text: '', result: true };
    const away = (await client.get('/nodes')).filter(({ Status }) => Status.State !== 'ready');
    const names = away.map(({ ID, Description }) => Description?.Hostname ?? ID).join(', ');
    const text = 'waiting for all nodes to renew their certificates';
    return { text: names === '' ? text : `${text}; not ready: ${names}` };
  });
}

async function ca(flags: CaFlags): Promise<void> {
  const client = createAgentClient(flags);
  if (flags.rotate) await rotateCa(client, flags);
  else if ((flags.caCert ?? flags.caKey ?? flags.certExpiry) !== undefined)
    throw usage('--ca-cert, --ca-key and --cert-expiry need --rotate');
  if (flags.rotate && (flags.detach || flags.quiet)) return;
  console.log(printableLines((await client.get('/swarm')).TLSInfo?.TrustRoot?.trim() ?? ''));
}

export function addCaCommand(swarm: ShoalCommand): void {
  addOptions(swarm.command('ca'), CA_FLAGS)
    .acceptsDash('text-input', '--ca-cert', '--ca-key')
    .description("Print or replace the swarm's root certificate")
    .agentAction(ca);
}
