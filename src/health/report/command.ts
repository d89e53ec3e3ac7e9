import { lstatSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { hostname } from 'node:os';
import { gzipSync } from 'node:zlib';
import { locateAgent } from '../../agent/host/locations.ts';
import { readJournalTail } from '../../agent/host/log-tail.ts';
import { compareText } from '../../base/collections.ts';
import { errorCode } from '../../base/error.ts';
import { FULL_VERSION } from '../../base/io/build-info.ts';
import { packTar } from '../../base/io/tar.ts';
import { printable } from '../../base/printable.ts';
import { chooseAddress } from '../../cli/client/address.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { CliError, partial, usage } from '../../cli/error.ts';
import { addOptions, type FlagValues, parseDurationFlag } from '../../cli/flags.ts';
import { checkWritable, pipeArchive, printBeside } from '../../cli/output-file.ts';
import { formatBytes } from '../../cli/terminal/units.ts';
import { counted, listWords } from '../problems/index.ts';
import { redactLog } from './core/redact.ts';
import { type Gathered, gatherReport } from './gather.ts';

const REPORT_FLAGS = [
  [
    '--out <file>',
    "file to create, or '-' for standard output (default: shoal-report-TIME.tar.gz)",
  ],
  ['--timeout <duration>', 'time limit, after which a partial report is written', '1m'],
] as const;
type ReportFlags = FlagValues<typeof REPORT_FLAGS>;

const REPORT_BYTES_MAX = 128 << 20;
const CONTENTS = `It contains names, images, addresses and the keys of labels. It contains no
secrets, contents of configs, environments, commands, tokens, keys or output of
tasks. Errors of tasks are reduced to their kind.`;

function writeIndex({ answered, unanswered, missing, isWholeSwarm }: Gathered, now: Date): string {
  const section = (title: string, entries: ReadonlyMap<string, string>) =>
    entries.size === 0
      ? []
      : ['', title, ...Array.from(entries, ([name, why]) => printable(`  ${name}: ${why}`)).sort()];
  const scope = isWholeSwarm ? 'the swarm' : 'one node';
  return [
    `This is a report on ${scope}, written by shoal ${FULL_VERSION} at ${now.toISOString()}.`,
    CONTENTS,
    '',
    `Nodes that answered: ${printable(answered.toSorted().join(', ')) || 'none'}`,
    ...section('Nodes that did not answer:', unanswered),
    ...section('Files that are missing:', missing),
    '',
  ].join('\n');
}

/** An agent that does not start is worth a report too, and the service's log says why. */
async function gatherWithoutAgent(socket: string, error: unknown): Promise<Gathered> {
  const isUnreachable = errorCode(error) === 'CLI_UNREACHABLE';
  const log =
    isUnreachable && locateAgent({}).socket === socket ? await readJournalTail() : undefined;
  if (log === undefined) throw error;
  return {
    files: new Map([['log.jsonl', Buffer.from(redactLog(log))]]),
    unanswered: new Map([[hostname(), (error as CliError).message]]),
    missing: new Map(),
    answered: [],
    isWholeSwarm: false,
  };
}

async function writeNewFile(path: string, bytes: Uint8Array): Promise<void> {
  const file = await open(path, 'wx', 0o600);
  try {
    await file.writeFile(bytes);
  } catch (error) {
    await rm(path, { force: true });
    throw error;
  } finally {
    await file.close();
  }
}

function checkOutput(path: string): void {
  if (path === '-') return;
  checkWritable(path);
  if (lstatSync(path, { throwIfNoEntry: false }) !== undefined)
    throw usage(`${path} exists: remove it, or give another --out`);
}

async function report(flags: ReportFlags): Promise<void> {
  const timeoutMs = parseDurationFlag('--timeout', flags.timeout, '1s', '1h');
  const now = new Date();
  const folder = `shoal-report-${now.toISOString().slice(0, 19).replaceAll(/[-:]/g, '')}Z`;
  const { out = `${folder}.tar.gz` } = flags;
  checkOutput(out);
  const socket = chooseAddress(flags.socket, process.env);
  const gathered = await gatherReport(socket, { timeoutMs, bytesMax: REPORT_BYTES_MAX }).catch(
    (error) => gatherWithoutAgent(socket, error),
  );
  const { files, answered, unanswered, missing, isWholeSwarm } = gathered;
  if (files.size === 0)
    throw new CliError({ code: 'CLI_UNREACHABLE', socket }, [...unanswered.values()].join('; '));
  const tarFiles = [
    ['README.txt', Buffer.from(writeIndex(gathered, now))] as const,
    ...[...files].sort(([a], [b]) => compareText(a, b)),
  ].map(([name, content]) => ({ name: `${folder}/${name}`, mode: 0o600, content }));
  const archive = gzipSync(await packTar(tarFiles, now.getTime()));
  if (out === '-') await pipeArchive('the report', archive);
  else await writeNewFile(out, archive);
  const asked = counted(answered.length + unanswered.size, 'node');
  const lines = [
    `Wrote ${out === '-' ? 'the report' : out} (${formatBytes(archive.length)}), from ${answered.length} of ${asked}.`,
    missing.size > 0 && `Its README.txt says why it lacks ${counted(missing.size, 'file')}.`,
    !isWholeSwarm && 'A report on the whole swarm needs a manager.',
    'It has no secrets, but names and addresses: read it before you publish it.',
  ].flatMap((line) => (line === false ? [] : printable(line)));
  printBeside([out], lines.join('\n'));
  if (unanswered.size > 0)
    throw partial([`no response came from ${listWords([...unanswered.keys()])}`]);
}

export function addReportCommand(program: ShoalCommand): void {
  addOptions(program.command('report'), REPORT_FLAGS)
    .acceptsDash('binary-output', '--out')
    .description('Write an archive for a bug report, from all nodes and without secrets')
    .notes(CONTENTS)
    .examples('shoal report', 'shoal report --out outage.tar.gz --timeout 5m')
    .agentAction(report);
}
