import type {
  LogEntry,
  LogIndex,
  Membership,
  RaftId,
  RaftMessage,
  RaftPersist,
  RaftReady,
  RaftRestart,
  RaftStatus,
  SnapshotMeta,
  Term,
} from '../../../src/control/raft/core/types.ts';
import { decodeMembers } from '../../../src/control/raft/wire/members.ts';
import type { Coverage } from './coverage.ts';
import type { Disk } from './disk.ts';
import { LogImage } from './log-image.ts';
import { chainOf, hashOfEntry, nameOf } from './machine.ts';
import { Violation } from './violation.ts';

interface Committed {
  readonly term: Term;
  readonly hash: number;
  /** Digest of the log up to here. */
  readonly chain: number;
}

type VoteRequest = Extract<RaftMessage, { readonly kind: 'pre_vote' | 'vote' }>;

/** State of one member, kept over restarts. */
interface Account {
  readonly id: RaftId;
  readonly disk: Disk;
  /** Current process; undefined while the member is down. */
  status: RaftStatus | undefined;
  /** The core's log, durable or not. */
  log: LogImage;
  /** Steps since the last `Ready` that advanced the commit index, with the value before each. */
  advances: { readonly status: RaftStatus; readonly before: RaftStatus | undefined }[];
  /** Highest term in a message that requires the term to be durable. */
  promisedTerm: Term;
  readonly votes: Map<Term, RaftId>;
  persistId: number;
  /** End of the log at the last `Ready`. */
  end: { readonly index: LogIndex; readonly term: Term };
}

/**
 * Checks raft's invariants on every step of every member, and throws at the first violation. Without `internals` it
 * checks only what is visible from outside: leaders, logs and applied entries.
 */
export class Checker {
  readonly #internals: boolean;
  readonly #coverage: Coverage;
  readonly #accounts = new Map<RaftId, Account>();
  readonly #leaders = new Map<Term, RaftId>();
  /** Last entry of each commit; its term is that of the leader. */
  readonly #commitments: { readonly index: LogIndex; readonly term: Term }[] = [];
  /** Last vote request by kind, candidate and term. */
  readonly #voteRequests = new Map<string, VoteRequest>();
  /** Terms whose leader was seen with all committed entries. */
  readonly #complete = new Set<Term>();
  /** By index and term: the entry, and the term of its predecessor. */
  readonly #entries = new Map<LogIndex, Map<Term, { hash: number; previous: Term }>>();
  readonly committed: Committed[] = [{ term: 0, hash: 0, chain: 0 }];
  /** Highest commit index of any member. */
  commitIndex: LogIndex = 0;
  /** Index of the last committed membership change. */
  members: Membership;
  /** All nodes that were ever a member in any log, committed or not. */
  readonly everMembers = new Set<RaftId>();
  /** Called after a membership change was committed. */
  onMembers: ((before: Membership, after: Membership) => void) | undefined;
  elections = 0;

  constructor(internals: boolean, coverage: Coverage, members: Membership) {
    this.#internals = internals;
    this.#coverage = coverage;
    this.members = members;
  }

  add(id: RaftId, disk: Disk): void {
    this.#accounts.set(id, {
      id,
      disk,
      status: undefined,
      log: disk.durable,
      advances: [],
      promisedTerm: 0,
      votes: new Map(),
      persistId: 0,
      end: { index: 0, term: 0 },
    });
  }

  get appliedIndex(): LogIndex {
    return this.committed.length - 1;
  }

  leaderOf(term: Term): RaftId | 0 {
    return this.#leaders.get(term) ?? 0;
  }

  started(id: RaftId, { hardState, snapshot, entries }: RaftRestart): void {
    const account = this.#account(id);
    const { term, vote } = hardState;
    account.status = undefined;
    account.advances = [];
    account.persistId = 0;
    account.log = new LogImage(snapshot);
    account.log.apply({ entries, reset: undefined, hardState: undefined });
    if (!this.#internals) return;
    const found = Math.max(term, account.log.lastTerm);
    if (found < account.promisedTerm)
      fail(`${nameOf(id)} restarts in term ${found}, but sent messages in ${account.promisedTerm}`);
    const given = account.votes.get(term);
    if (given !== undefined && given !== vote)
      fail(`${nameOf(id)} forgot its vote for ${nameOf(given)} in term ${term}`);
  }

  stopped(id: RaftId): void {
    this.#account(id).status = undefined;
  }

  /** Called after every step. */
  observe(id: RaftId, status: RaftStatus): void {
    const account = this.#account(id);
    const before = account.status;
    account.status = status;
    if (before !== undefined) {
      if (status.term < before.term) fail(`${nameOf(id)}: term decreases to ${status.term}`);
      if (status.commitIndex < before.commitIndex)
        fail(
          `${nameOf(id)}: commit index decreases from ${before.commitIndex} to ${status.commitIndex}`,
        );
    }
    if (status.commitIndex > Math.max(before?.commitIndex ?? 0, this.commitIndex))
      account.advances.push({ status, before });
    if (status.role !== 'leader') return;
    if (this.#leaders.get(status.term) !== id) this.#elected(account, status.term);
  }

  /** Called with every `Ready`, before its effects. */
  readies(id: RaftId, { messages, persist }: RaftReady): void {
    const account = this.#account(id);
    account.end = { index: account.log.lastIndex, term: account.log.lastTerm };
    if (persist !== undefined) this.#persists(account, persist);
    for (const message of messages) this.#expectCovered(account, message);
    for (const message of persist?.messages ?? []) this.#expectCovered(account, message);
    const { status, log } = account;
    if (status === undefined) return;
    if (status.role === 'leader' && !this.#complete.has(status.term)) {
      this.#complete.add(status.term);
      // Leader completeness: later leaders have all committed entries. A paused candidate may read its votes
      // when others are terms ahead; then entries committed in later terms do not count.
      const owed = this.#commitments.findLast(({ term }) => term < status.term);
      if (owed !== undefined && !log.has(owed.index, owed.term))
        fail(`${nameOf(id)} elected without committed entry ${owed.index} of term ${owed.term}`);
    }
    for (const advance of account.advances)
      if (advance.status.commitIndex > this.commitIndex)
        this.#commits(account, advance.status, advance.before);
    account.advances = [];
  }

  #commits({ id, log }: Account, status: RaftStatus, before: RaftStatus | undefined): void {
    const { commitIndex } = status;
    const term = log.termAt(commitIndex);
    if (term === 0) fail(`${nameOf(id)} commits ${commitIndex}, which is not in its log`);
    if (this.#internals) {
      // A leader that removed itself has stepped down already.
      const leader = status.role === 'leader' ? status : before;
      if (leader?.role !== 'leader' || leader.term !== status.term)
        fail(`${nameOf(id)} is the first to commit ${commitIndex}, as ${status.role}`);
      this.#expectQuorum(status, term);
      this.#expectLeadsUntilRemoved(status, log);
    }
    this.commitIndex = commitIndex;
    this.#commitments.push({ index: commitIndex, term });
    for (const other of this.#accounts.values()) {
      const { status: held } = other;
      if (held?.role !== 'leader' || held.term <= term || !this.#complete.has(held.term)) continue;
      if (!other.log.has(commitIndex, term))
        fail(`${nameOf(other.id)} leads term ${held.term} without ${commitIndex} of term ${term}`);
    }
  }

  #persists(account: Account, persist: RaftPersist): void {
    const { id, log } = account;
    if (persist.persistId <= account.persistId) fail(`${nameOf(id)} reuses a persist id`);
    account.persistId = persist.persistId;
    if (this.#internals && account.status?.role === 'leader')
      this.#expectOneChange(account, persist);
    if ((persist.entries[0]?.index ?? Number.MAX_VALUE) <= log.lastIndex)
      this.#coverage.see('log_cut');
    log.apply(persist);
    if ((persist.hardState?.commitIndex ?? 0) > log.lastIndex)
      fail(`${nameOf(id)} stores a commit index beyond its log`);
    for (const entry of persist.entries)
      this.#expectMatching(account, entry, log.termAt(entry.index - 1));
  }

  sends(id: RaftId, message: RaftMessage): void {
    if (message.from !== id) fail(`${nameOf(id)} sends as ${nameOf(message.from)}`);
    const account = this.#account(id);
    const { durable } = account.disk;
    const { term } = message;
    switch (message.kind) {
      case 'pre_vote':
      case 'vote':
        this.#voteRequests.set(`${message.kind}_reply ${id} ${term}`, message);
        return;
      case 'vote_reply':
        if (!message.granted) return;
        this.#votes(account, term, message.to);
        if (this.#internals) this.#expectVote(account, term, message.to);
        return;
      case 'append_reply':
        if (!message.accepted || !this.#internals) return;
        account.promisedTerm = Math.max(account.promisedTerm, term);
        this.#expectTerm(account, term);
        if (durable.hardState.term === term && durable.lastIndex < message.index)
          fail(
            `${nameOf(id)} acknowledges ${message.index}, but only ${durable.lastIndex} is durable`,
          );
        return;
      case 'append':
      case 'heartbeat':
      case 'rest_heartbeat':
      case 'timeout_now':
        if (this.#leaders.get(term) !== id) fail(`${nameOf(id)} acts as leader of term ${term}`);
        if (!this.#internals) return;
        this.#expectVote(account, term, id);
        if (message.kind !== 'timeout_now' && message.commitIndex > this.commitIndex)
          fail(`${nameOf(id)} sends commit index ${message.commitIndex}, which is not committed`);
        return;
      default:
    }
  }

  /** Called for every applied entry. */
  applies(id: RaftId, entry: LogEntry): void {
    const { index, term } = entry;
    const hash = hashOfEntry(entry);
    const known = this.committed[index];
    if (known === undefined) {
      if (index !== this.committed.length) fail(`${nameOf(id)} applies ${index} out of order`);
      const chain = chainOf((this.committed[index - 1] as Committed).chain, entry);
      this.committed.push({ term, hash, chain });
      if (entry.kind === 'members') {
        const before = this.members;
        this.members = membersOf(entry);
        this.onMembers?.(before, this.members);
      }
    } else if (known.term !== term || known.hash !== hash) {
      fail(
        `${nameOf(id)} applies a different entry at ${index}: term ${term} instead of ${known.term}`,
      );
    }
    const { durable } = this.#account(id).disk;
    if (this.#internals && !durable.has(index, term))
      fail(`${nameOf(id)} applies ${index}, which is not durable there`);
  }

  restores(id: RaftId, meta: SnapshotMeta, chain: number): void {
    const known = this.committed[meta.index];
    if (known?.term !== meta.term || known.chain !== chain)
      fail(`${nameOf(id)} restores an unknown state at ${meta.index}`);
  }

  #elected(account: Account, term: Term): void {
    const other = this.#leaders.get(term);
    if (other !== undefined)
      fail(`${nameOf(other)} and ${nameOf(account.id)} are both leader of term ${term}`);
    this.#leaders.set(term, account.id);
    this.#votes(account, term, account.id);
    this.elections += 1;
    this.#coverage.see('election');
  }

  #votes(account: Account, term: Term, candidate: RaftId): void {
    const given = account.votes.get(term);
    if (this.#internals && given !== undefined && given !== candidate)
      fail(
        `${nameOf(account.id)} votes for ${nameOf(given)} and ${nameOf(candidate)} in term ${term}`,
      );
    account.votes.set(term, candidate);
    account.promisedTerm = Math.max(account.promisedTerm, term);
  }

  /** Votes are granted only to candidates with an up-to-date log. */
  #expectCovered({ id, log, end }: Account, message: RaftMessage): void {
    const { kind, to: candidate, term } = message;
    if (kind !== 'pre_vote_reply' && kind !== 'vote_reply') return;
    if (!message.granted || !this.#internals) return;
    const asked = this.#voteRequests.get(`${kind} ${candidate} ${term}`);
    if (asked === undefined)
      fail(`${nameOf(id)} replies without a request of ${nameOf(candidate)}`);
    // The voter's log may have grown after its reply, in the same turn.
    const isBehind = (place: { readonly index: LogIndex; readonly term: Term }) =>
      asked.lastTerm < place.term ||
      (asked.lastTerm === place.term && asked.lastIndex < place.index);
    if (isBehind(end) && isBehind({ index: log.lastIndex, term: log.lastTerm }))
      fail(
        `${nameOf(id)} grants a ${kind} in term ${term} to ${nameOf(candidate)}, whose log is behind`,
      );
  }

  #expectTerm({ id, disk }: Account, term: Term): void {
    // A durable entry of a term makes the term durable too: a restart finds it.
    const { hardState, lastTerm } = disk.durable;
    const durable = Math.max(hardState.term, lastTerm);
    if (durable < term) fail(`${nameOf(id)} sends in term ${term}, but only ${durable} is durable`);
  }

  #expectVote(account: Account, term: Term, candidate: RaftId): void {
    this.#expectTerm(account, term);
    const { hardState } = account.disk.durable;
    if (hardState.term < term || (hardState.term === term && hardState.vote !== candidate))
      fail(`${nameOf(account.id)} sent a vote for ${nameOf(candidate)} that is not durable`);
  }

  /** Commit rule: an entry of the leader's term, durable on a quorum of its membership. */
  #expectQuorum({ id, term, commitIndex, members }: RaftStatus, entryTerm: Term): void {
    if (entryTerm !== term)
      fail(
        `${nameOf(id)} in term ${term} commits ${commitIndex} of term ${entryTerm} by counting replicas`,
      );
    const voters = members.filter(({ voter }) => voter);
    const holders = voters.filter(
      (member) => this.#accounts.get(member.id)?.disk.durable.has(commitIndex, entryTerm) === true,
    );
    if (holders.length * 2 <= voters.length)
      fail(
        `${nameOf(id)} commits ${commitIndex}, durable on ${holders.length} of ${voters.length} voters`,
      );
  }

  /** A commit ends a leadership if, and only if, it includes the leader's removal (thesis, 4.2.2). */
  #expectLeadsUntilRemoved({ id, role, commitIndex }: RaftStatus, log: LogImage): void {
    const change = log.entries.findLast(
      ({ kind, index }) => kind === 'members' && index <= commitIndex,
    );
    const committed = change === undefined ? log.base.members : membersOf(change);
    const isVoter = committed.some((member) => member.id === id && member.voter);
    if (isVoter && role !== 'leader')
      fail(`${nameOf(id)} steps down at ${commitIndex}, before its removal is committed`);
    if (!isVoter && role === 'leader')
      fail(`${nameOf(id)} still leads at ${commitIndex}, after its removal was committed`);
  }

  /** Log matching, by induction: equal index and term imply the same entry and the same preceding term. */
  #expectMatching({ id, disk }: Account, entry: LogEntry, previous: Term): void {
    let terms = this.#entries.get(entry.index);
    if (terms === undefined) {
      terms = new Map();
      this.#entries.set(entry.index, terms);
    }
    const hash = hashOfEntry(entry);
    const known = terms.get(entry.term);
    if (known === undefined) {
      terms.set(entry.term, { hash, previous });
      if (entry.kind === 'members')
        for (const member of membersOf(entry)) this.everMembers.add(member.id);
    } else if (known.hash !== hash || known.previous !== previous)
      fail(`${nameOf(id)} has a different entry at ${entry.index} of term ${entry.term}`);
    const done = this.committed[entry.index];
    if (done === undefined || done.term === entry.term) return;
    if (disk.durable.has(entry.index, done.term))
      fail(`${nameOf(id)} overwrites committed entry ${entry.index}`);
  }

  #expectOneChange({ id, status, log }: Account, { entries }: RaftPersist): void {
    const changes = entries.filter(({ kind, term }) => kind === 'members' && term === status?.term);
    const [change] = changes;
    if (change === undefined || status === undefined) return;
    if (changes.length > 1) fail(`${nameOf(id)} appends two membership changes at once`);
    const open = log.entries.findLast(
      ({ kind, index }) => kind === 'members' && index < change.index,
    );
    if (open !== undefined && open.index > status.commitIndex)
      fail(`${nameOf(id)} changes members at ${change.index} before ${open.index} is committed`);
    const first = log.entries.find(({ term }) => term === status.term);
    const isEstablished =
      log.base.term === status.term || (first?.index ?? Number.MAX_VALUE) <= status.commitIndex;
    if (!isEstablished)
      fail(`${nameOf(id)} changes members before an entry of term ${status.term} is committed`);
  }

  #account(id: RaftId): Account {
    return this.#accounts.get(id) ?? fail(`unknown member ${nameOf(id)}`);
  }
}

function membersOf(entry: LogEntry): Membership {
  return decodeMembers(entry.data) ?? fail('membership does not decode');
}

function fail(what: string): never {
  throw new Violation(what);
}
