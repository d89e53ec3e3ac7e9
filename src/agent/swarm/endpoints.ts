import { decodeEndpointRecord, type EndpointRecord } from '../../dataplane/overlay/index.ts';
import type { GossipView } from './inherited-view.ts';
import type { OwnEndpoint, OwnRecords } from './own-records.ts';

/** Gives the endpoints that the tables are derived from to readers outside the data path. It does nothing until asked. */
export class Endpoints {
  /** `follower` is called after each change of the tables, and must not reject. A new task waits for its result. */
  follower: (() => Promise<void>) | undefined;
  readonly #view: GossipView;
  readonly #own: Pick<OwnRecords, 'list'>;
  readonly #decoded = new WeakMap<Uint8Array, EndpointRecord | undefined>();
  #followed = Promise.resolve();

  constructor(view: GossipView, own: Pick<OwnRecords, 'list'>) {
    this.#view = view;
    this.#own = own;
  }

  /** Returns this node's endpoints by the ids of their attachments. */
  own(): [string, OwnEndpoint][] {
    return this.#own.list();
  }

  /** Returns the endpoints of all nodes on a network, except those of dead nodes, whose addresses may be in use again. */
  on(networkId: string): EndpointRecord[] {
    const { records } = this.#view;
    const owners = new Set(records.entries(networkId).map(({ owner }) => owner));
    for (const { id, state } of this.#view.members()) if (state === 'dead') owners.delete(id);
    return [...owners].flatMap((owner) =>
      [...records.entriesOf(networkId, owner)].flatMap(([, value]) => this.#decode(value) ?? []),
    );
  }

  changed(): void {
    if (this.follower !== undefined) this.#followed = this.follower();
  }

  /** Resolves when the follower has applied the latest change. */
  followed(): Promise<void> {
    return this.#followed;
  }

  #decode(value: Uint8Array): EndpointRecord | undefined {
    if (!this.#decoded.has(value)) this.#decoded.set(value, decodeEndpointRecord(value));
    return this.#decoded.get(value);
  }
}
