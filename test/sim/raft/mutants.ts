import type { Edit } from '../../support/mutate.ts';
import type { DiskConfig } from './disk.ts';

/** A faulty version of the core or the disk that the simulation must detect. */
export interface Mutant {
  readonly name: string;
  readonly edits: readonly Edit[];
  readonly fault?: DiskConfig['fault'];
  /** Seeds within which all checks detect it; about five times the number needed. */
  readonly seeds: number;
  /** The same for checks from outside only. Undefined if that takes too long. */
  readonly outsideSeeds?: number;
}

const edit = (file: string, find: string, put: string): readonly Edit[] => [{ file, find, put }];

export const MUTANTS: readonly Mutant[] = [
  { name: 'the vote is not durable', edits: [], fault: 'forgets_vote', seeds: 10 },
  { name: 'the term is not durable', edits: [], fault: 'forgets_term', seeds: 10 },
  {
    name: 'writes are reported as durable before the flush',
    edits: [],
    fault: 'early',
    seeds: 10,
    outsideSeeds: 20,
  },
  {
    name: 'replies do not wait for the disk',
    edits: edit(
      'roles.ts',
      'this.state.writes.sendAfter(this.#addressed(to, body, this.state.term));',
      'this.send(to, body);',
    ),
    seeds: 10,
    outsideSeeds: 60,
  },
  {
    name: 'entries of earlier terms are committed by counting replicas',
    edits: edit('roles.ts', ' || log.termAt(index) !== term', ''),
    seeds: 20,
  },
  {
    name: 'a leader counts itself before its write is durable',
    edits: edit(
      'leadership.ts',
      'voter === config.id ? writes.stableIndex',
      'voter === config.id ? this.#state.log.lastIndex',
    ),
    seeds: 60,
    outsideSeeds: 60,
  },
  {
    name: 'a conflicting entry does not truncate the log',
    edits: edit(
      'log.ts',
      'return entries.find((entry) => !this.has(entry));',
      'return entries.find((entry) => entry.index > this.lastIndex);',
    ),
    seeds: 20,
    outsideSeeds: 20,
  },
  {
    name: 'an append is accepted without checking the previous entry',
    edits: edit(
      'inbox.ts',
      'else if (state.log.has(prev))',
      'else if (prev.index <= state.log.lastIndex)',
    ),
    seeds: 60,
    outsideSeeds: 60,
  },
  {
    name: 'a read is answered without a heartbeat round',
    edits: edit(
      'leadership.ts',
      'this.rounds.round : this.#progressOf(voter).readRound',
      'this.rounds.round : this.rounds.round',
    ),
    seeds: 150,
  },
  {
    name: 'a read is answered before an entry of the term is committed',
    edits: edit('leadership.ts', 'if (ready && this.rounds.start', 'if (this.rounds.start'),
    seeds: 60,
    outsideSeeds: 60,
  },
  {
    name: 'members are changed before an entry of the term is committed',
    edits: edit(
      'raft.ts',
      '!this.#roles.leaderReady || members.index > commitIndex',
      'members.index > commitIndex',
    ),
    seeds: 20,
  },
  {
    name: 'members are changed while another change is uncommitted',
    edits: edit('raft.ts', ' || members.index > commitIndex', ''),
    seeds: 20,
  },
  {
    name: 'a leader steps down before its removal is committed',
    edits: edit('roles.ts', ' || members.index > index', ''),
    seeds: 25,
  },
  {
    name: 'a leader stays after its removal is committed',
    edits: edit('roles.ts', 'members.index > index', 'members.index >= index'),
    seeds: 25,
  },
  {
    name: 'a vote is granted to a shorter log',
    edits: edit(
      'inbox.ts',
      'const granted = this.#canVoteFor(message) && this.#isUpToDate(message);',
      'const granted = this.#canVoteFor(message);',
    ),
    seeds: 20,
  },
  {
    name: 'half of the voters are a quorum',
    edits: edit('quorum.ts', 'Math.floor(voters / 2) + 1', 'Math.ceil(voters / 2)'),
    seeds: 20,
    outsideSeeds: 60,
  },
  {
    name: 'a truncated entry counts as durable when it is appended again',
    edits: edit(
      'pending-writes.ts',
      'for (const inflight of this.#inflights)\n      inflight.stableIndex = Math.min(inflight.stableIndex, index - 1);',
      '',
    ),
    seeds: 120,
  },
  {
    name: 'a pre-vote is granted to a shorter log',
    edits: edit(
      'inbox.ts',
      '|| this.#canVoteFor(message)) && this.#isUpToDate(message);',
      '|| this.#canVoteFor(message));',
    ),
    seeds: 20,
  },
  {
    name: 'votes and pre-votes ignore the log',
    edits: [
      {
        file: 'inbox.ts',
        find: 'const granted = this.#canVoteFor(message) && this.#isUpToDate(message);',
        put: 'const granted = this.#canVoteFor(message);',
      },
      {
        file: 'inbox.ts',
        find: '|| this.#canVoteFor(message)) && this.#isUpToDate(message);',
        put: '|| this.#canVoteFor(message));',
      },
    ],
    seeds: 20,
    outsideSeeds: 60,
  },
  {
    name: 'an outdated snapshot is restored',
    edits: [
      ...edit(
        'inbox.ts',
        'return meta.index > commitIndex && !log.has(meta);',
        'return meta.index > 0 && commitIndex + log.lastIndex > 0;',
      ),
      ...edit(
        'raft.ts',
        "assert(meta.index > this.#state.commitIndex, 'the state machine never goes back');",
        '',
      ),
    ],
    seeds: 20,
    outsideSeeds: 20,
  },
  {
    name: 'committed entries are applied before they are durable',
    edits: edit('raft.ts', 'Math.min(commitIndex, writes.stableIndex)', 'commitIndex'),
    seeds: 10,
  },
];
