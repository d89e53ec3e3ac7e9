import { spawnSync } from 'node:child_process';
import { setMaxListeners } from 'node:events';
import { createWriteStream } from 'node:fs';
import { Writable } from 'node:stream';
import { parseJson } from '../../../base/json.ts';
import { printable } from '../../../base/printable.ts';
import { AgentClient } from '../../../cli/client/agent-client.ts';
import { parseBytes, parseDuration } from '../../../cli/compose/units.ts';
import { EXIT_FAILURE, EXIT_OK, specError, usage } from '../../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { stopOnSignals } from '../../../cli/foreground.ts';
import { isReaderGone } from '../../../cli/standard-streams.ts';
import { CaptureFile } from '../core/capture-file.ts';
import {
  BATCH_BYTES_MAX,
  CAPTURE_MS_MAX,
  type CaptureBatch,
  type CaptureRequest,
  captureBatch,
  FILTER_INSTRUCTIONS_MAX,
  SNAP_BYTES_MAX,
} from '../index.ts';
import {
  fetchNodes,
  isManager,
  onEach,
  STEP_MS_MAX,
  type SwarmMember,
  selectProbedNodes,
} from './nodes.ts';

const tell = (text: string) => console.error(printable(text));

/** Splits a node's stream into batches, and reads on when `receive` has finished. */
function batchReader(receive: (batch: CaptureBatch) => Promise<void>): Writable {
  let rest = Buffer.alloc(0);
  const read = async (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    for (let end = rest.indexOf('\n'); end >= 0; end = rest.indexOf('\n')) {
      const { data } = captureBatch.safeParse(parseJson(rest.toString('utf8', 0, end)));
      if (data === undefined)
        throw new Error('malformed batch of packets: use the same version of shoal on all nodes');
      rest = rest.subarray(end + 1);
      await receive(data);
    }
    if (rest.length > BATCH_BYTES_MAX)
      throw new Error('batch of packets too large: use the same version of shoal on all nodes');
  };
  return new Writable({ write: (chunk, _, done) => void read(chunk).then(() => done(), done) });
}

function nodesOf(all: SwarmMember[], list: string | undefined): SwarmMember[] {
  if (list !== undefined) return selectProbedNodes(all, list);
  const mayAsk = isManager(all);
  const nodes = all.filter(
    ({ isSelf, state, isMetered }) => isSelf || (mayAsk && state !== 'down' && !isMetered),
  );
  const others = all.filter((node) => !nodes.includes(node)).map(({ hostname }) => hostname);
  if (!mayAsk) tell('A worker captures only its own endpoints; a manager captures on all nodes.');
  else if (others.length > 0)
    tell(`Skipped because they are down or metered: ${others.join(', ')}.`);
  return nodes;
}

export async function capture(flags: CaptureFlags): Promise<number> {
  const { request, limits, path } = readCaptureFlags(flags);
  const local = createAgentClient(flags);
  const nodes = nodesOf(await fetchNodes(local), flags.nodes);
  const stop = stopOnSignals('SIGINT', 'SIGTERM', 'SIGHUP');
  setMaxListeners(0, stop.signal);
  const client = new AgentClient(local.socketPath, STEP_MS_MAX, stop.signal);
  const query = new URLSearchParams({ request: JSON.stringify(request) });
  const file = new CaptureFile(limits);
  let output: Writable | undefined;
  let failure: Error | undefined;
  // The first write opens the file, so that a refused capture keeps an existing one.
  const write = async (bytes: Buffer) => {
    output ??=
      path === '-'
        ? process.stdout
        : createWriteStream(path, { mode: 0o600 }).on('error', () => {});
    const error = await new Promise<Error | null | undefined>((done) => output?.write(bytes, done));
    failure ??= error ?? undefined;
  };
  const started = new Set<SwarmMember>();
  const pending = new Set(nodes);
  const answered = (node: SwarmMember) => {
    if (pending.delete(node) && pending.size === 0 && started.size > 0)
      tell(
        `Capturing for ${flags.for} (nodes: ${started.size}, endpoints: ${file.links}). Ctrl-C stops.`,
      );
  };

  const errors = await onEach(nodes, async (node) => {
    const add = file.addNode(node.hostname);
    const reader = batchReader(async (batch) => {
      if (stop.signal.aborted) return;
      add(batch, performance.now());
      for (const warning of batch.warnings) tell(`${node.hostname}: ${warning}`);
      started.add(node);
      await write(file.take(performance.now()));
      if (failure === undefined) answered(node);
      if (file.isFull || failure !== undefined) stop.abort();
    });
    await client.download(`/shoal/v1/nodes/${node.id}/capture?${query}`, reader).catch((error) => {
      if (stop.signal.aborted) return;
      answered(node);
      throw error;
    });
  });
  if (started.size === 0) {
    for (const error of errors.values()) throw error;
    return EXIT_FAILURE;
  }
  await write(file.finish());
  if (isReaderGone(failure)) return EXIT_OK;
  if (failure !== undefined)
    throw specError('', `cannot write the capture (${failure.message}): choose another --out`);
  for (const [{ hostname }, { message }] of errors)
    tell(`Packets of ${hostname} are missing: ${message}`);
  if (file.links === 0) tell('No endpoint was captured: check --network, --nodes and --endpoint.');
  if (file.drops > 0)
    tell(`${file.drops} packets came too fast to be captured: use --filter or --snap-length.`);
  tell(`Wrote ${file.packets} packets to ${path === '-' ? 'standard output' : path}.`);
  return errors.size > 0 || file.links === 0 ? EXIT_FAILURE : EXIT_OK;
}

export interface CaptureFlags
  extends SocketFlags<never, 'out' | 'nodes' | 'filter' | 'count' | 'snapLength'> {
  readonly network: string;
  readonly endpoint?: string[];
  readonly for: string;
  readonly maxSize: string;
}

const PACKETS_MAX = 1e9;

function wholeNumber(flag: string, text: string | undefined, max: number): number {
  if (text === undefined) return max;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= max) return Number(text);
  throw usage(`${flag} must be a number from 1 to ${max}, not '${text}'`);
}

export function readCaptureFlags(flags: CaptureFlags) {
  const durationMs = Math.ceil(parseDuration(flags.for, '--for') / 1e6);
  if (durationMs === 0 || durationMs > CAPTURE_MS_MAX)
    throw usage(`--for must be from 1ms to 1h, not '${flags.for}'`);
  const snapBytes = wholeNumber('--snap-length', flags.snapLength, SNAP_BYTES_MAX);
  const request: CaptureRequest = {
    network: flags.network,
    endpoints: flags.endpoint ?? [],
    filter: flags.filter === undefined ? undefined : compileFilter(flags.filter),
    snapBytes,
    durationMs,
  };
  const packets = wholeNumber('--count', flags.count, PACKETS_MAX);
  const limits = { snapBytes, packets, bytes: parseBytes(flags.maxSize, '--max-size') };
  const path = flags.out ?? `shoal-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}.pcapng`;
  return { request, limits, path };
}

function compileFilter(expression: string): CaptureRequest['filter'] {
  const args = ['-ddd', '-y', 'EN10MB', '--', expression];
  const { error, status, stdout, stderr } = spawnSync('tcpdump', args, { encoding: 'utf8' });
  if (error !== undefined)
    throw usage('--filter needs tcpdump on this host: install it, or use --endpoint');
  if (status !== 0)
    throw usage(`--filter '${expression}' is invalid (${stderr.trim()}): see 'man pcap-filter'`);
  // The first line is the number of instructions.
  const lines = stdout.trim().split('\n').slice(1);
  if (lines.length > FILTER_INSTRUCTIONS_MAX) throw usage('--filter is too long: simplify it');
  return lines.map((line) => line.split(' ').map(Number) as [number, number, number, number]);
}
