/** A leader and a follower without Raft: every decision is committed immediately. */
import assert from 'node:assert/strict';
import type { Command } from '../../../../src/control/store/core/command.ts';
import {
  StoreMachine,
  type StoreMachineConfig,
} from '../../../../src/control/store/core/machine.ts';
import { Proposer } from '../../../../src/control/store/core/proposer.ts';

export const bytesOf = (machine: Pick<StoreMachine, 'capture'>) =>
  Buffer.concat([...machine.capture()]);

const onFatal = (error: Error) => assert.fail(error);

export class LocalStore {
  readonly leader = new StoreMachine({ onFatal });
  /** The follower, which knows only the bytes of the entries. */
  readonly machine: StoreMachine;
  readonly log: Uint8Array[] = [];
  readonly faults: unknown[] = [];
  proposer = this.newProposer();
  #atMs = 1_000_000;

  constructor(config: Partial<StoreMachineConfig> = {}) {
    this.machine = new StoreMachine({ onFatal, ...config });
  }

  newProposer(term = 1): Proposer {
    return new Proposer(this.leader, {
      term,
      id: `${this.log.length}`,
      onFault: (error) => this.faults.push(error),
    });
  }

  /** Decides requests, each a deduplication ID and a command, without committing them. */
  decide(...requests: readonly (readonly [string, object])[]) {
    const toCommand = (body: object): Command =>
      JSON.parse(JSON.stringify({ atMs: ++this.#atMs, ...body }));
    return [
      ...this.proposer.propose(
        requests.map(([dedupe, body]) => ({ dedupe, command: toCommand(body) })),
      ),
    ];
  }

  /** Returns whether the last entry took effect. */
  commit(entries: readonly Uint8Array[], term = 1): boolean {
    let isApplied = false;
    for (const data of entries) {
      const index = this.log.push(data);
      isApplied = this.leader.apply({ index, term, data });
      assert.equal(this.machine.apply({ index, term, data: data.slice() }), isApplied);
    }
    return isApplied;
  }

  give(...requests: readonly (readonly [string, object])[]) {
    return this.decide(...requests).flatMap((proposal) => {
      assert.ok(this.commit(proposal.entries));
      return proposal.results;
    });
  }

  restore(data: Uint8Array): void {
    this.leader.restore(data);
    this.machine.restore(data);
    this.proposer = this.newProposer();
  }
}
