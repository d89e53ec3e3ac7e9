import { parseDurationMs } from './duration.js';
import { LabelReader } from './label-reader.js';
import type { Labels } from './swarm-model.js';

/** Labels that control what happens while a node is cut off. Those of the cluster are the defaults of the others. */
export interface SiteLabels {
  /** Time that a node is down before its tasks are replaced; infinite for `never`. */
  readonly replaceAfterMs: number | undefined;
  /** Which task of a slot remains if the node returns after a replacement has started. */
  readonly onReturn: 'keep-replacement' | 'keep-original' | undefined;
  /** Where nodes keep a secret. */
  readonly secretStorage: 'disk' | 'memory' | undefined;
  /** Of the cluster: CIDR blocks that automatic subnets avoid. A rule of the store, so the syntax is fixed. */
  readonly reservedSubnets: readonly string[];
  /** One sentence for each invalid label. */
  readonly problems: readonly string[];
}

/** Timers cannot be longer than 24 days. */
const REPLACE_AFTER_MS_MAX = 480 * 3_600_000;

export function readSiteLabels(labels: Labels): SiteLabels {
  const reader = new LabelReader(labels, 'is not valid');
  const oneOf = <Value extends string>(name: string, safe: Value, other: Value) =>
    reader.read<Value | undefined>(
      name,
      undefined,
      (text) => [safe, other].find((value) => value === text),
      `${safe} or ${other}`,
      safe,
    );
  return {
    replaceAfterMs: reader.read(
      'shoal.replace-after',
      undefined,
      parseReplaceAfter,
      'never, or a duration from 0 to 480h, such as 90s or 10m',
    ),
    onReturn: oneOf('shoal.on-return', 'keep-replacement', 'keep-original'),
    secretStorage: oneOf('shoal.secret-storage', 'memory', 'disk'),
    reservedSubnets: reader.read(
      'shoal.reserved-subnets',
      [],
      parseSubnets,
      'IPv4 subnets such as 10.0.0.0/24,10.8.0.0/16',
    ),
    problems: reader.problems,
  };
}

function parseReplaceAfter(text: string): number | undefined {
  if (text === 'never') return Number.POSITIVE_INFINITY;
  const durationMs = parseDurationMs(text);
  return durationMs !== undefined && durationMs <= REPLACE_AFTER_MS_MAX ? durationMs : undefined;
}

function parseSubnets(text: string): readonly string[] | undefined {
  const subnets = text.split(',').map((one) => one.trim());
  const isValid = (one: string) =>
    /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?=\d)|(?=\/))){4}\/(3[0-2]|[12]?\d)$/.test(one);
  return subnets.every(isValid) ? subnets : undefined;
}
