import { spawnSync } from 'node:child_process';
import { parseBytes, parseDuration } from '../../../../cli/compose/units.js';
import { usage } from '../../../../cli/error.js';
import type { SocketFlags } from '../../../../cli/flags.js';
import {
  CAPTURE_MS_MAX,
  type CaptureRequest,
  FILTER_INSTRUCTIONS_MAX,
  SNAP_BYTES_MAX,
} from '../index.js';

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
  if (flags.out === '-' && process.stdout.isTTY)
    throw usage('a capture is binary: pipe it into a program, or give a file');
  const snapBytes = wholeNumber('--snap-length', flags.snapLength, SNAP_BYTES_MAX);
  const request: CaptureRequest = {
    network: flags.network,
    endpoints: flags.endpoint ?? [],
    filter: flags.filter === undefined ? undefined : compileFilter(flags.filter),
    snapBytes,
    durationMs,
  };
  return {
    request,
    limits: {
      snapBytes,
      packets: wholeNumber('--count', flags.count, PACKETS_MAX),
      bytes: parseBytes(flags.maxSize, '--max-size'),
    },
    path: flags.out ?? `shoal-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}.pcapng`,
  };
}

function compileFilter(expression: string): CaptureRequest['filter'] {
  const { error, status, stdout, stderr } = spawnSync(
    'tcpdump',
    ['-ddd', '-y', 'EN10MB', '--', expression],
    { encoding: 'utf8' },
  );
  if (error !== undefined)
    throw usage('--filter needs tcpdump on this host: install it, or use --endpoint');
  if (status !== 0)
    throw usage(`--filter '${expression}' is invalid (${stderr.trim()}): see 'man pcap-filter'`);
  // The first line is the number of instructions.
  const lines = stdout.trim().split('\n').slice(1);
  if (lines.length > FILTER_INSTRUCTIONS_MAX) throw usage('--filter is too long: simplify it');
  return lines.map((line) => line.split(' ').map(Number) as [number, number, number, number]);
}
