import { parseDurationMs } from '../../base/duration.ts';
import { usage } from '../../cli/error.ts';
import { parseDurationFlag, type SocketFlags } from '../../cli/flags.ts';
import { PORT_DEFAULT } from '../core/metrics.ts';
import { LIFE_MS_MAX, PORT_MIN, TRIAL_MS_MAX } from '../wire/protocol.ts';
import { parseQuantity } from './quantities.ts';

const BITS_PER_SECOND_MIN = 100_000;

export interface BenchFlags
  extends SocketFlags<
    'details' | 'failover' | 'yes',
    'nodes' | 'network' | 'bandwidth' | 'parallel' | 'port' | 'publish' | 'html' | 'compare'
  > {
  readonly seconds: string;
  readonly timeLimit: string;
  readonly json?: string | true;
  readonly expect?: readonly string[];
}

export type BenchSettings = ReturnType<typeof readSettings>;

/** @throws CliError CLI_USAGE */
export function readSettings(flags: BenchFlags) {
  const { bandwidth, timeLimit, seconds, publish } = flags;
  const bitsPerSecond = bandwidth === undefined ? 0 : (parseQuantity(bandwidth, 'bit/s') ?? 0);
  if (bandwidth !== undefined && bitsPerSecond < BITS_PER_SECOND_MIN)
    throw usage(
      `--bandwidth must be a rate of at least 100kbit, such as 1Gbit, not '${bandwidth}'`,
    );
  const lifeMs = parseDurationFlag('--time-limit', timeLimit, '1s', `${LIFE_MS_MAX / 3_600_000}h`);
  const durationMs = Math.round(parseDurationMs(seconds) ?? 1000 * Number(seconds));
  if (!(durationMs >= 50 && durationMs <= TRIAL_MS_MAX))
    throw usage(`--seconds must be a number from 0.05 to 60, not '${seconds}'`);
  return {
    durationMs,
    lifeMs,
    bitsPerSecond,
    parallel: wholeNumber('--parallel', flags.parallel ?? '1', 1, 50),
    port: wholeNumber('--port', flags.port ?? PORT_DEFAULT, PORT_MIN, 65_535),
    publish: publish === undefined ? 0 : wholeNumber('--publish', publish, 1, 65_535),
    nodes: flags.nodes
      ?.split(',')
      .map((name) => name.trim())
      .filter(Boolean),
    network: flags.network,
    failover: flags.failover === true,
  };
}

function wholeNumber(flag: string, text: string, min: number, max: number): number {
  if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
  throw usage(`${flag} must be a whole number from ${min} to ${max}, not '${text}'`);
}
