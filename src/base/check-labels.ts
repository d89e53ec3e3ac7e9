import { parseDurationMs } from './duration.js';
import { LabelReader } from './label-reader.js';

const STATUS_RANGES_MAX = 16;
const PATH_CHARS_MAX = 1024;
const INTERVAL_MS = { min: 100, max: 3_600_000 };
const TIMEOUT_MS = { min: 10, max: 60_000 };
const CONSECUTIVE_MAX = 100;

/** Active checks of a service's tasks by their nodes, in addition to container health checks. */
export interface CheckConfig {
  readonly kind: 'tcp' | 'http';
  /** Port of the task. */
  readonly port: number;
  readonly path: string;
  /** Ranges of successful HTTP status codes. */
  readonly status: readonly (readonly [number, number])[];
  readonly intervalMs: number;
  readonly timeoutMs: number;
  /** Consecutive successes that re-admit a task to load balancing. */
  readonly rise: number;
  /** Consecutive failures that remove a task from load balancing. */
  readonly fall: number;
}

interface TargetPort {
  readonly protocol: string;
  readonly targetPort: number;
}

/**
 * Reads `shoal.check` and `shoal.check.*`.
 *
 * @returns No check if none is configured or a label is invalid. Managers reject invalid labels.
 */
export function readCheck(
  labels: Readonly<Record<string, string>>,
  ports: readonly TargetPort[],
): { readonly check: CheckConfig | undefined; readonly problems: readonly string[] } {
  const reader = new LabelReader(labels, 'is not valid');
  const kind = reader.read<CheckConfig['kind'] | ''>('shoal.check', '', parseKind, 'tcp or http');
  const published = ports.find(({ protocol }) => protocol === 'tcp')?.targetPort ?? 0;
  const port = reader.read('shoal.check.port', published, upTo(65_535), 'a port number');
  const check = {
    port,
    path: reader.read(
      'shoal.check.path',
      '/',
      parsePath,
      'a path that starts with /, such as /healthz',
    ),
    status: reader.read(
      'shoal.check.status',
      [[200, 399]],
      parseStatus,
      'status codes, such as 200,300-399',
    ),
    intervalMs: reader.read(
      'shoal.check.interval',
      5000,
      within(INTERVAL_MS),
      'a duration from 100ms to 1h',
    ),
    timeoutMs: reader.read(
      'shoal.check.timeout',
      2000,
      within(TIMEOUT_MS),
      'a duration from 10ms to 1m',
    ),
    rise: reader.read(
      'shoal.check.rise',
      2,
      upTo(CONSECUTIVE_MAX),
      `a number from 1 to ${CONSECUTIVE_MAX}`,
    ),
    fall: reader.read(
      'shoal.check.fall',
      3,
      upTo(CONSECUTIVE_MAX),
      `a number from 1 to ${CONSECUTIVE_MAX}`,
    ),
  };
  const { problems } = reader;
  if (kind !== '' && port === 0)
    problems.push(
      `label shoal.check=${kind} needs shoal.check.port: the service publishes no TCP port`,
    );
  return { check: kind === '' || problems.length > 0 ? undefined : { kind, ...check }, problems };
}

function parseKind(text: string): CheckConfig['kind'] | undefined {
  return text === 'tcp' || text === 'http' ? text : undefined;
}

function upTo(max: number): (text: string) => number | undefined {
  return (text) => (/^[1-9]\d{0,4}$/.test(text) && Number(text) <= max ? Number(text) : undefined);
}

function within({ min, max }: { readonly min: number; readonly max: number }) {
  return (text: string): number | undefined => {
    const durationMs = parseDurationMs(text);
    return durationMs !== undefined && durationMs >= min && durationMs <= max
      ? durationMs
      : undefined;
  };
}

function parsePath(text: string): string | undefined {
  return text.length <= PATH_CHARS_MAX && /^\/[\x21-\x7e]*$/.test(text) ? text : undefined;
}

function parseStatus(text: string): CheckConfig['status'] | undefined {
  const ranges: (readonly [number, number])[] = [];
  for (const part of text.split(',')) {
    const match = /^\s*([1-5]\d\d)(?:-([1-5]\d\d))?\s*$/.exec(part);
    const [from, to] = [Number(match?.[1]), Number(match?.[2] ?? match?.[1])];
    if (match === null || from > to || ranges.length === STATUS_RANGES_MAX) return undefined;
    ranges.push([from, to]);
  }
  return ranges;
}
