import { createReadStream, createWriteStream, existsSync, rmSync, statSync } from 'node:fs';
import { open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pipeline, type Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { PRIVATE_FILE_MODE, syncFolder } from '../../../base/io/durable-files.ts';
import { peek } from '../../../base/io/peek.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { usage } from '../../../cli/error.ts';
import { exitCodeOfSignal } from '../../../cli/foreground.ts';
import { checkReplaceable, checkWritable } from '../../../cli/output-file.ts';
import { ARCHIVE_HEAD_BYTES, parseArchiveHead, type SwarmVolumes } from '../../../model/volumes.ts';
import {
  type Choice,
  checkVolumeName,
  chooseVolumeNode,
  findOnNode,
  locate,
  nameReplica,
  refusal,
  resolveReplica,
} from './inventory.ts';
import { describeSize, type ImportFlags, RemoteVolume } from './transfer.ts';

const GZIP_MAGIC = Buffer.of(0x1f, 0x8b);

export async function exportVolume(
  client: AgentClient,
  all: SwarmVolumes,
  [reference, file]: readonly [string, string],
  flags: Choice & { readonly force?: boolean },
): Promise<void> {
  const [name, options] = resolveReplica(all, reference, flags);
  if (file !== '-') checkOutput(file, options.force === true);
  const { node, volume } = locate(all, name, options);
  const source = new RemoteVolume(client, node, volume);
  const summary = await source.summarize();
  if (file === '-') await source.export(summary, process.stdout);
  else await writeWhole(file, (sink) => source.export(summary, sink));
  console.error(`Exported ${name} from ${node.hostname}: ${describeSize(summary)}.`);
}

function checkOutput(file: string, mayOverwrite: boolean): void {
  checkWritable(file);
  checkReplaceable(file);
  if (existsSync(file) && !mayOverwrite)
    throw usage(`'${file}' exists: name another file, or pass --force`);
}

/** The file gets its name only when it is complete and on the disk. */
async function writeWhole(
  file: string,
  write: (sink: ReturnType<typeof createWriteStream>) => Promise<void>,
): Promise<void> {
  const partial = `${file}.${process.pid}.partial`;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.once(signal, () => {
      rmSync(partial, { force: true });
      process.exit(exitCodeOfSignal(signal));
    });
  const handle = await open(partial, 'wx', PRIVATE_FILE_MODE);
  try {
    await write(createWriteStream(partial));
    await handle.sync();
    await rename(partial, file);
    await syncFolder(dirname(file));
  } finally {
    await handle.close();
    await rm(partial, { force: true });
  }
}

export async function importVolume(
  client: AgentClient,
  all: SwarmVolumes,
  [reference, file]: readonly [string, string],
  flags: Choice & ImportFlags,
): Promise<void> {
  const [name, options] = resolveReplica(all, reference, flags);
  checkVolumeName(name);
  const [only, other] = all.nodes;
  const node = chooseVolumeNode(all, name, options) ?? (other === undefined ? only : undefined);
  if (node === undefined)
    throw usage(`no node has a volume ${name} yet: pass --node to choose where to create it`);
  const input = openInput(file);
  try {
    const { start, whole } = await readArchive(input);
    const runtime =
      options.runtime ??
      findOnNode(node, name, options)?.runtime ??
      parseArchiveHead(start)?.runtime ??
      node.runtimes[0] ??
      'engine';
    const result = await new RemoteVolume(client, node, { name, runtime }).import(whole, options);
    const check = result.isVerified ? 'verified' : 'not verified';
    console.log(`Imported ${name} on ${node.hostname}: ${describeSize(result)}, ${check}.`);
    if (result.kept) console.log(`The data that was there is now volume ${result.kept}.`);
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException;
    throw code.startsWith('Z_') ? refusal(`the gzip archive is damaged: ${message}`) : error;
  } finally {
    input.destroy();
  }
  const pins = all.pins.filter(({ data }) => data.includes(name));
  // The import is the user's choice of data for the replicas of that node.
  const here = pins.filter(({ nodeId }) => nodeId === node.id);
  const changes = here.map(({ service, slot, nodeId }) => ({ service, slot, nodeId, only: name }));
  if (changes.length > 0) await client.call('POST', '/shoal/v1/pins', changes);
  else
    for (const pin of pins)
      console.log(
        `${nameReplica(pin)} is pinned to ${pin.hostname}: 'shoal volume pin ${nameReplica(pin)} ${node.hostname}' gives it this data.`,
      );
}

function openInput(file: string): Readable {
  if (file === '-') return process.stdin;
  if (statSync(file, { throwIfNoEntry: false })?.isDirectory() !== false)
    throw usage(`'${file}' is not a file: use an archive from 'shoal volume export'`);
  return createReadStream(file);
}

async function readArchive(input: Readable): ReturnType<typeof peek> {
  const raw = await peek(input, ARCHIVE_HEAD_BYTES);
  if (!raw.start.subarray(0, GZIP_MAGIC.length).equals(GZIP_MAGIC)) return raw;
  // The reader of the last stream gets the errors of both.
  return peek(
    pipeline(raw.whole, createGunzip(), () => {}),
    ARCHIVE_HEAD_BYTES,
  );
}
