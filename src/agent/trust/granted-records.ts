import { syncRows } from '../../base/collections.ts';
import type { Assignments } from '../../control/index.ts';
import type { Gossip, Records } from '../../gossip/index.ts';
import type { GrantList } from '../../model/endpoint-grants.ts';
import { TRUST_GRACE_MS } from '../../model/trust.ts';
import { UnverifiedSwarm } from '../../previous/unverified-swarm.ts';
import { type GrantVerdict, GrantVerifier } from './grant-verifier.ts';
import { RecordKeys } from './record-keys.ts';
import type { Suspicions } from './suspicions.ts';

type Facts = Pick<Assignments, 'era' | 'cluster' | 'nodes' | 'grantLists'>;

export interface GrantedRecordsOptions {
  readonly self: string;
  readonly seed: Uint8Array;
  readonly gossip: Pick<Gossip, 'records' | 'members' | 'setAuthenticator'>;
  readonly suspicions: Suspicions;
  /** The verdicts on the records of these owners may have changed. */
  onChange(topic: string, owners: readonly string[]): void;
  /** Writes the assignments to disk. A new grant list alone does not, so that idle nodes write nothing. */
  save(): void;
}

/** Makes gossip authenticate the owners of records, and hides the endpoints that the managers have not granted. */
export class GrantedRecords {
  /** Gossip's records as all readers of endpoints must see them. */
  readonly records: Records;
  readonly #options: GrantedRecordsOptions;
  readonly #keys: RecordKeys;
  readonly #verifier = new GrantVerifier();
  readonly #lists = new Map<string, GrantList>();
  readonly #unverified = new UnverifiedSwarm(() => {
    this.#options.gossip.setAuthenticator(this.#keys);
    this.#recheck();
  });
  readonly #suspected = new WeakSet<Uint8Array>();
  #facts: Facts | undefined;
  #keyTimer: NodeJS.Timeout | undefined;

  constructor(options: GrantedRecordsOptions) {
    const { gossip, seed, suspicions } = options;
    this.#options = options;
    this.#keys = new RecordKeys(seed, {
      isRequired: () => this.isEnforced,
      onForged: (owner) => suspicions.raise('record_signature', owner, () => true),
    });
    this.records = {
      ...gossip.records,
      entries: (topic) =>
        gossip.records.entries(topic).flatMap((entry) => {
          const value = this.#admit(entry.owner, entry.key, entry.value);
          return value ? { ...entry, value } : [];
        }),
      entriesOf: (topic, owner) =>
        gossip.records.entriesOf(topic, owner).flatMap(([key, claimed]) => {
          const value = this.#admit(owner, key, claimed);
          return value ? [[key, value] as const] : [];
        }),
    };
    gossip.setAuthenticator(this.#keys);
  }

  get isEnforced(): boolean {
    return !this.#unverified.isExempt;
  }

  /** Call it with the first assignments before gossip admits any peer, and then with each change. */
  update(facts: Facts): void {
    const before = this.#facts;
    const { cluster, nodes, grantLists } = facts;
    this.#facts = facts;
    if (nodes !== before?.nodes) this.#keys.setNodes(nodes);
    this.#unverified.update(cluster.grantKeys);
    if (cluster.grantKeys?.join() !== before?.cluster.grantKeys?.join())
      this.#replaceKeys(before?.cluster.grantKeys ?? [], cluster.grantKeys ?? []);
    if (grantLists === before?.grantLists) return;
    const changes = syncRows(this.#lists, [...(grantLists ?? [])]);
    this.#recheck(changes.map(({ id }) => id));
  }

  close(): void {
    clearTimeout(this.#keyTimer);
    this.#unverified.close();
    this.#options.suspicions.close();
  }

  /** A CA rotation can end before the last node's new grants have spread, so a retired key has a grace period. */
  #replaceKeys(before: readonly string[], after: readonly string[]): void {
    const accept = (keys: readonly string[]) => {
      this.#verifier.setKeys(keys);
      this.#recheck();
    };
    clearTimeout(this.#keyTimer);
    accept([...after, ...before]);
    if (before.some((key) => !after.includes(key)))
      this.#keyTimer = setTimeout(() => accept(after), TRUST_GRACE_MS).unref();
  }

  #recheck(owners: readonly string[] = this.#facts?.nodes.map(({ id }) => id) ?? []): void {
    const { gossip, onChange } = this.#options;
    if (owners.length > 0) for (const topic of gossip.records.topics()) onChange(topic, owners);
  }

  #admit(owner: string, key: string, value: Uint8Array): Uint8Array | undefined {
    const { gossip, suspicions, save } = this.#options;
    const verdict = this.#check(owner, key, value);
    if (typeof verdict !== 'string') return verdict;
    if (this.#suspected.has(value)) return undefined;
    this.#suspected.add(value);
    if (verdict === 'endpoint_withdrawn') save();
    // A dead node cannot delete its records, and an honest one does so promptly.
    const isUpheld = () =>
      gossip.members().some(({ id, state }) => id === owner && state === 'alive') &&
      gossip.records
        .topics()
        .flatMap((topic) => gossip.records.entriesOf(topic, owner))
        .some((entry) => this.#check(owner, ...entry) === verdict);
    // A node that has missed a CA rotation rejects genuine grants until it learns the new key.
    const isExcused = () => this.#check(owner, key, value) !== verdict && !isUpheld();
    suspicions.raise(verdict, owner, isUpheld, isExcused);
    return undefined;
  }

  #check(owner: string, key: string, value: Uint8Array): GrantVerdict {
    if (owner === this.#options.self || !this.isEnforced) return value;
    const facts = { id: owner, era: this.#facts?.era ?? 0, list: this.#lists.get(owner) };
    return this.#verifier.check(facts, key, value);
  }
}
