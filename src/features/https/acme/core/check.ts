import { compareFields } from '../../../../base/compare-fields.ts';
import type { NameCheck } from '../../../../control/wire/certificate-model.ts';

/** The answer of one address to a request for a challenge. `unroutable`: the leader has no route for its family. */
export interface NameProbe {
  readonly address: string;
  readonly result: 'reached' | 'foreign' | 'silent' | 'unroutable';
  readonly detail: string;
}

export type NameCheckResult = Pick<NameCheck, 'verdict' | 'detail'>;

/** The issuer may choose any address, and prefers IPv6, so the worst answer decides. */
export function evaluateProbes(probes: readonly NameProbe[]): NameCheckResult {
  if (probes.length === 0) return { verdict: 'unresolved', detail: 'it has no A or AAAA record' };
  const find = (result: NameProbe['result']) => probes.find((probe) => probe.result === result);
  const worst = find('foreign') ?? find('silent') ?? find('reached') ?? find('unroutable');
  if (worst === undefined || worst.result === 'reached') return { verdict: 'reached', detail: '' };
  const { address, result, detail } = worst;
  return {
    verdict: result === 'foreign' ? 'foreign' : 'silent',
    detail: `its ${address.includes(':') ? 'AAAA' : 'A'} record ${address} ${detail}`,
  };
}

const isSameResult = compareFields<NameCheckResult>({ verdict: 'value', detail: 'value' });

/** Returns `before` if nothing changed. Consecutive failures keep the first `sinceMs`, so they cannot extend the grace period. */
export function recordCheck(
  before: NameCheck | undefined,
  found: NameCheckResult,
  nowMs: number,
): NameCheck {
  if (before !== undefined && isSameResult(before, found)) return before;
  const isFailure = ({ verdict }: NameCheckResult) =>
    verdict !== 'reached' && verdict !== 'no-proxy';
  return {
    ...found,
    sinceMs: before !== undefined && isFailure(before) && isFailure(found) ? before.sinceMs : nowMs,
    hasPassed: found.verdict === 'reached' || before?.hasPassed === true,
  };
}
