import type { Overview } from '../../../src/health/problems/index.ts';
import type { CaseResult } from '../cases.ts';
import type { PeerCounts } from '../programs/calm-peer.ts';
import { STRAY_TARGET } from './stack.ts';

/** A run in which more polls or requests fail was no healthy one, and proves nothing. */
const FAILED_SHARE_MAX = 0.25;

/** Collects what status says and what the clients get, and checks the run. */
export class CalmChecker {
  readonly #say: (text: string) => void;
  readonly #clients = new Map<string, PeerCounts['counts']>();
  readonly #polls = { answered: 0, failed: 0 };
  readonly #seen = { failure: [] as string[], warning: [] as string[], rollback: [] as string[] };
  readonly #failedDeployments: string[] = [];
  #deployments = 0;
  #open = new Set<string>();

  constructor(say: (text: string) => void) {
    this.#say = say;
  }

  /** Says when a failure, a warning or a rollback appears, and when it has gone. */
  notePoll(overview: Overview | undefined): void {
    this.#polls[overview ? 'answered' : 'failed'] += 1;
    if (overview === undefined) {
      this.#say('status has not answered');
      return;
    }
    const found = [
      ...overview.problems.flatMap(({ severity: kind, code, object, summary, evidence }) =>
        kind === 'note'
          ? []
          : { kind, what: `${code} of ${object.name}`, texts: [summary, ...evidence] },
      ),
      ...overview.services.flatMap(({ name, update, isRolledBack }) =>
        isRolledBack || (update && update !== 'updating' && update !== 'completed')
          ? { kind: 'rollback' as const, what: name, texts: [`its update is ${update}`] }
          : [],
      ),
    ].map((one) => ({ ...one, key: `${one.kind.toUpperCase()} ${one.what}` }));
    for (const { key, kind, what, texts } of found.filter(({ key }) => !this.#open.has(key))) {
      this.#seen[kind].push(what);
      this.#say(`${key}: ${texts.join('; ')}`);
    }
    const open = new Set(found.map(({ key }) => key));
    for (const key of this.#open) if (!open.has(key)) this.#say(`gone: ${key}`);
    this.#open = open;
  }

  noteDeployment(change: string, error: string | undefined): void {
    this.#deployments += 1;
    if (error !== undefined) this.#failedDeployments.push(change);
    this.#say(`${change}: ${error === undefined ? 'done' : `FAILED: ${error}`}`);
  }

  noteCounts({ client, counts }: PeerCounts): void {
    this.#clients.set(client, counts);
  }

  /** Leaves out the stray client, which is meant to fail. */
  describeClients(): string {
    const counts = [...this.#sumCounts()].flatMap(([name, count]) =>
      name === STRAY_TARGET ? [] : count,
    );
    const failed = counts.reduce((sum, count) => sum + count.failed, 0);
    return `${failed} of ${counts.reduce((sum, count) => sum + count.answered, failed)} requests failed`;
  }

  results(): CaseResult[] {
    const none = (name: string, all: readonly string[], more: string) => ({
      name,
      isGood: all.length === 0,
      text: `${all.length}${all.length > 0 ? ` (${[...new Set(all)].join(', ')})` : ''}${more}`,
    });
    const isWell = ({ answered, failed }: { answered: number; failed: number }) =>
      failed <= FAILED_SHARE_MAX * (answered + failed);
    const counts = this.#sumCounts();
    const { answered, failed } = this.#polls;
    return [
      none('failures in status', this.#seen.failure, `, and ${this.#seen.warning.length} warnings`),
      none('rollbacks', this.#seen.rollback, ''),
      none('failed deployments', this.#failedDeployments, ` of ${this.#deployments}`),
      {
        name: 'polls',
        isGood: answered > 0 && isWell(this.#polls),
        text: `${answered} answered, ${failed} not`,
      },
      // The outside, the client task and the stray one report.
      { name: 'clients', isGood: this.#clients.size >= 3, text: this.describeClients() },
      ...Array.from(counts, ([name, count]) => ({
        name,
        isGood: name === STRAY_TARGET ? count.answered === 0 : isWell(count),
        text: `${count.failed} of ${count.answered + count.failed} failed`,
      })),
    ];
  }

  #sumCounts() {
    const sums = new Map<string, PeerCounts['counts'][string]>();
    for (const [name, count] of [...this.#clients.values()].flatMap((one) => Object.entries(one))) {
      const sum = sums.getOrInsertComputed(name, () => ({ answered: 0, failed: 0 }));
      sum.answered += count.answered;
      sum.failed += count.failed;
    }
    return sums;
  }
}
