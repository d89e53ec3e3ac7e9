import {
  chmodSync,
  createReadStream,
  createWriteStream,
  existsSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { resolve } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { errorCode } from '../base/error.ts';
import { printableLines } from '../base/printable.ts';
import type { describeSnapshot } from '../control/index.ts';
import { SNAPSHOT_FILE_BYTES_MAX } from '../model/snapshot-file.ts';
import { isOnThisHost } from './client/address.ts';
import type { AgentClient } from './client/agent-client.ts';
import type { ShoalCommand } from './command-tree.ts';
import { inputName, readBytes } from './compose/read-text.ts';
import { CliError, specError, usage } from './error.ts';
import { createAgentClient, type SocketFlags } from './flags.ts';
import { formatTable, printJson } from './output.ts';
import { checkReplaceable, pipeArchive, printBeside } from './output-file.ts';

/** A restore restarts the manager before it answers. */
const TIMEOUT_MS = 120_000;
const PROGRESS_BYTES = 1 << 20;
const PASSWORD_HELP = "file with the password of a backup's snapshot, or '-' for standard input";

type SnapshotFlags = SocketFlags<'force' | 'json', 'passwordFile'>;

/** Contents of a snapshot file, as reported by the agent. */
export type SnapshotInfo = ReturnType<typeof describeSnapshot>;

/** Returns the size in bytes. */
async function download(sink: Writable, flags: SnapshotFlags): Promise<number> {
  let size = 0;
  let shown = 0;
  await createAgentClient(flags, TIMEOUT_MS).download('/shoal/v1/snapshot', sink, (bytes) => {
    size = bytes;
    if (bytes - shown < PROGRESS_BYTES) return;
    shown = bytes;
    console.error(`snapshot: ${Math.floor(bytes / PROGRESS_BYTES)} MiB`);
  });
  return size;
}

/** Buffers the snapshot, so that a failed download never sends a partial backup down the pipe. */
async function saveToStdout(flags: SnapshotFlags): Promise<number> {
  const chunks: Buffer[] = [];
  const sink = new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(chunk);
      done();
    },
  });
  const size = await download(sink, flags);
  for (const chunk of chunks) await pipeArchive('the snapshot', chunk);
  return size;
}

/** Writes to a temporary file, which replaces `path` when complete. */
async function saveToFile(path: string, flags: SnapshotFlags): Promise<number> {
  checkReplaceable(path);
  if (existsSync(path) && flags.force !== true)
    throw usage(`${path} exists: use --force to overwrite it`);
  const partial = `${path}.partial`;
  try {
    rmSync(partial, { force: true });
    // The file reaches the disk before the rename: a snapshot must survive a power failure.
    const sink = createWriteStream(partial, { fd: openSync(partial, 'wx', 0o600), flush: true });
    const size = await download(sink, flags);
    chmodSync(partial, 0o600);
    renameSync(partial, path);
    return size;
  } catch (error) {
    rmSync(partial, { force: true });
    throw error;
  }
}

async function save(file: string, flags: SnapshotFlags): Promise<void> {
  const target = file === '-' ? 'standard output' : resolve(file);
  const size = await (file === '-' ? saveToStdout(flags) : saveToFile(target, flags));
  printBeside(
    [file],
    `${target}: ${size} bytes; contains all secrets of the swarm unencrypted: store it safely`,
  );
}

/** The absolute path of a regular file, or the contents of a pipe, which are buffered because a restore sends them twice. */
type SnapshotSource = string | Buffer;

/** Reads a snapshot that a backup has encrypted. */
type Decrypt = (file: string, passwordFile: string) => Promise<Buffer>;

async function openSnapshot(
  file: string,
  { passwordFile }: SnapshotFlags,
  decrypt: Decrypt,
): Promise<SnapshotSource> {
  if (passwordFile !== undefined) return decrypt(file, passwordFile);
  if (file !== '-') {
    const path = resolve(file);
    if (!existsSync(path)) throw usage(`no such file: ${path}`);
    if (statSync(path).isFile()) return path;
  }
  const bytes = readBytes(file, SNAPSHOT_FILE_BYTES_MAX, false);
  if (bytes.length > 0) return bytes;
  throw specError(inputName(file), "is empty: give the output of 'shoal snapshot save'");
}

/** An agent on this host reads a regular file itself, which saves a copy. */
async function send(client: AgentClient, verb: 'inspect' | 'restore', source: SnapshotSource) {
  const route = `/shoal/v1/snapshot/${verb}`;
  const isPath = typeof source === 'string';
  if (isPath && isOnThisHost(client.socketPath))
    return client.call('POST', route, { path: source });
  const body = isPath ? createReadStream(source) : Readable.from(source);
  const answer = await client.upload(`${route}?upload=true`, body);
  if (answer !== undefined) return answer;
  const detail = { code: 'CLI_UNREACHABLE', socket: client.socketPath } as const;
  throw new CliError(detail, "the agent's response was truncated: see 'shoal status'");
}

const inspectAt = (client: AgentClient, source: SnapshotSource) =>
  send(client, 'inspect', source) as Promise<SnapshotInfo>;

const listOf = (names: readonly string[]) => (names.length === 0 ? 'none' : names.join(', '));

/** The contents of a snapshot as text. */
export function formatSnapshot(snapshot: SnapshotInfo): string {
  const { clusterId, cluster, version, index, term, createdAt, sizeBytes } = snapshot;
  // The table `secrets` has the swarm's own keys, and `secret` those of users.
  const counts = Object.entries(snapshot.objects).filter(
    ([name, count]) => count > 0 && name !== 'secrets',
  );
  const lines = [
    `Swarm:    ${clusterId}${cluster === undefined ? '' : ` (${cluster})`}`,
    `Taken:    ${createdAt}, at version ${version} (index ${index}, term ${term})`,
    `Size:     ${sizeBytes} bytes`,
    `Objects:  ${counts.map(([name, count]) => `${name} ${count}`).join(', ')}`,
    `Networks: ${listOf(snapshot.networks.map(({ name }) => name))}`,
    `Secrets:  ${listOf(snapshot.secrets)}`,
    `Configs:  ${listOf(snapshot.configs)}`,
    '',
    formatTable(
      ['NODE', 'HOSTNAME', 'ROLE', 'MANAGER ADDRESS'],
      snapshot.nodes.map(({ id, hostname, role, manager }) => [id, hostname, role, manager ?? '-']),
    ),
  ];
  return lines.join('\n');
}

/** After a disaster there may be no agent yet. */
async function inspectHere(source: SnapshotSource): Promise<SnapshotInfo> {
  const { describeSnapshot, parseSnapshotFile } = await import('../control/index.ts');
  const bytes =
    typeof source === 'string' ? readBytes(source, SNAPSHOT_FILE_BYTES_MAX, false) : source;
  return describeSnapshot(parseSnapshotFile(bytes));
}

async function inspect(file: string, flags: SnapshotFlags, decrypt: Decrypt): Promise<void> {
  const client = createAgentClient(flags, TIMEOUT_MS);
  const source = await openSnapshot(file, flags, decrypt);
  const described = await inspectAt(client, source).catch((error) => {
    if (errorCode(error) !== 'CLI_UNREACHABLE') throw error;
    return inspectHere(source);
  });
  if (flags.json) printJson(described);
  else console.log(formatSnapshot(described));
}

/** The effects of a restore, printed before it starts. */
export function explainRestore(snapshot: SnapshotInfo): string {
  return [
    formatSnapshot(snapshot),
    '',
    'Restoring this snapshot makes this node the only manager of that swarm:',
    '  - changes made after the snapshot are lost, and the swarm state of this node is replaced;',
    '  - the other managers in the snapshot become workers; promote them again afterwards;',
    '  - nodes reconnect if this node has the address of a manager they know; others must join again;',
    '  - removed nodes, revoked credentials, and old tokens and keys return, unless this node is a running manager of that swarm;',
    '  - unless this node is one of its managers, stop all of them permanently: otherwise two swarms with the same id run.',
  ].join('\n');
}

async function restore(file: string, flags: SnapshotFlags, decrypt: Decrypt): Promise<void> {
  const client = createAgentClient(flags, TIMEOUT_MS);
  const source = await openSnapshot(file, flags, decrypt);
  const described = await inspectAt(client, source);
  console.error(explainRestore(described));
  if (flags.force !== true) throw usage('nothing changed: use --force to restore the snapshot');
  const done = (await send(client, 'restore', source)) as {
    readonly nodeId?: string;
    readonly notes: readonly string[];
  };
  for (const note of done.notes) console.error(`note: ${printableLines(note)}`);
  if (flags.json) printJson(done);
  else
    console.log(
      `restored: node ${done.nodeId ?? '-'} is now the manager of swarm ${described.clusterId}`,
    );
}

export function addSnapshotCommands(program: ShoalCommand, decrypt: Decrypt): void {
  const snapshot = program
    .command('snapshot')
    .description('Save and restore the state of the swarm');
  snapshot
    .command('save')
    .argument('<file>', "file to write, or '-' for standard output")
    .acceptsDash('binary-output', '<file>')
    .description('Save the state of the swarm to a file (on a running manager)')
    .option('--force', 'overwrite an existing file')
    .notes('The file contains all secrets unencrypted; only its owner can read it.')
    .examples(
      'shoal snapshot save /var/backups/swarm.snapshot',
      'shoal snapshot save --force swarm.snapshot',
      'shoal snapshot save - | gpg --encrypt --recipient ops > swarm.snapshot.gpg',
    )
    .agentAction(save);
  snapshot
    .command('inspect')
    .argument('<file>', "snapshot file, or '-' for standard input")
    .acceptsDash('binary-input', '<file>')
    .description('Show the contents of a snapshot file, without secret values')
    .option('--password-file <file>', PASSWORD_HELP)
    .acceptsDash('text-input', '--password-file')
    .option('--json', 'print JSON')
    .examples(
      'shoal snapshot inspect swarm.snapshot',
      'shoal snapshot inspect swarm.snapshot --json',
    )
    .agentAction((file, flags) => inspect(file, flags, decrypt));
  snapshot
    .command('restore')
    .argument('<file>', "snapshot file, or '-' for standard input")
    .acceptsDash('binary-input', '<file>')
    .description('Restore a snapshot, with this node as the only manager')
    .option('--force', 'restore instead of only showing the effects')
    .option('--password-file <file>', PASSWORD_HELP)
    .acceptsDash('text-input', '--password-file')
    .option('--json', 'print JSON')
    .notes('Without --force the command only shows the effects of the restore.')
    .examples(
      'shoal snapshot restore swarm.snapshot',
      'shoal snapshot restore swarm.snapshot --force',
      'gpg --decrypt swarm.snapshot.gpg | shoal snapshot restore - --force',
    )
    .agentAction((file, flags) => restore(file, flags, decrypt));
}
