import type { Rows } from '../../data-process/rows.ts';
import type { OwnerState } from '../../dataplane/overlay/index.ts';
import type { Records } from '../../gossip/index.ts';

const CHECK_INTERVAL_MS = 250;
/** Entries that gossip has not confirmed after 30 s are dropped, unless their owner's agent is restarting too. */
const CHECKS_MAX = 120;

type Entries = (readonly [key: string, value: Uint8Array])[];

/** The members and endpoint records from which tables are derived. */
export interface GossipView {
  members(): readonly { readonly id: string; readonly state: OwnerState }[];
  readonly records: Pick<Records, 'topics' | 'entriesOf'> & {
    entries(topic: string): readonly { readonly owner: string }[];
  };
}

export interface InheritedViewOptions {
  readonly gossip: GossipView & { readonly records: Pick<Records, 'version' | 'mayReceive'> };
  /** The previous agent wrote these rows. */
  readonly rows: Rows;
  /** Returns false for nodes that the managers have removed or marked down. */
  isExpected(nodeId: string): boolean;
  onMembers(): void;
  onRecords(topic: string, owners: readonly string[]): void;
}

/**
 * Gossip's view, completed by that of the previous agent. A starting agent hears from other nodes one by one; until
 * then their endpoints stay in its tables, names and backends.
 */
export class InheritedView implements GossipView {
  readonly records: GossipView['records'];
  readonly #options: InheritedViewOptions;
  readonly #members: Map<string, OwnerState>;
  /** The keys are the topic and then the owner. */
  readonly #entries = new Map<string, Map<string, Entries>>();
  readonly #timer: NodeJS.Timeout;
  #checks = 0;

  constructor(options: InheritedViewOptions) {
    const { records } = options.gossip;
    this.#options = options;
    this.#members = new Map(options.rows.of('members'));
    for (const [id, text] of options.rows.of('records')) {
      const [topic = '', owner = '', ...key] = id.split(' ');
      const owners = this.#entries.getOrInsertComputed(topic, () => new Map<string, Entries>());
      owners.getOrInsertComputed(owner, (): Entries => []).push([key.join(' '), Buffer.from(text)]);
    }
    this.records = {
      topics: () => records.topics(),
      entries: (topic) => [
        ...records.entries(topic),
        ...Array.from(this.#entries.get(topic)?.keys() ?? [], (owner) => ({ owner })),
      ],
      entriesOf: (topic, owner) => {
        const inherited = this.#entries.get(topic)?.get(owner);
        return inherited && !this.#isKnown(topic, owner)
          ? inherited
          : records.entriesOf(topic, owner);
      },
    };
    this.#timer = setInterval(() => this.check(), CHECK_INTERVAL_MS).unref();
  }

  members(): ReturnType<GossipView['members']> {
    const members = this.#options.gossip.members();
    if (this.#members.size === 0) return members;
    for (const { id } of members) this.#members.delete(id);
    return [...members, ...Array.from(this.#members, ([id, state]) => ({ id, state }))];
  }

  /** Drops what gossip has replaced, and what has expired. */
  check(): void {
    const { gossip, isExpected, onMembers, onRecords } = this.#options;
    this.#checks += 1;
    const states = new Map(gossip.members().map(({ id, state }) => [id, state]));
    const isExpired = (id: string) =>
      !isExpected(id) || (this.#checks >= CHECKS_MAX && states.get(id) !== 'restarting');
    const members = this.#members
      .keys()
      .filter((id) => states.has(id) || isExpired(id))
      .toArray();
    for (const id of members) this.#members.delete(id);
    if (members.length > 0) onMembers();
    for (const [topic, entries] of this.#entries) {
      const owners = entries
        .keys()
        .filter((id) => this.#isKnown(topic, id) || isExpired(id))
        .toArray();
      for (const owner of owners) entries.delete(owner);
      if (entries.size === 0) this.#entries.delete(topic);
      if (owners.length > 0) onRecords(topic, owners);
    }
    if (this.#members.size + this.#entries.size === 0) this.close();
  }

  /** Whether gossip has the state of each of these nodes, and their records of all subscribed topics. */
  isComplete(nodeIds: readonly string[]): boolean {
    const { gossip } = this.#options;
    const members = new Set(gossip.members().map(({ id }) => id));
    const topics = gossip.records.topics();
    return nodeIds.every(
      (id) => members.has(id) && topics.every((topic) => this.#isKnown(topic, id)),
    );
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #isKnown(topic: string, owner: string): boolean {
    const { records } = this.#options.gossip;
    return records.version(topic, owner) !== undefined || !records.mayReceive(topic, owner);
  }
}
