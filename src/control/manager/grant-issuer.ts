import { createHash, hkdfSync } from 'node:crypto';
import { rawPublicKeyOf, type Signer, signerOf } from '../../base/io/ed25519.ts';
import {
  endpointStatement,
  type GrantedEndpoint,
  type GrantTerms,
  grantStatement,
  localIdOf,
} from '../../model/endpoint-grants.ts';
import { awaitsUpgradedManagers } from '../../previous/unverified-managers.ts';
import {
  describeEndpoint,
  GrantLists,
  ONLY_ROW,
  optionalTermsOf,
  type ReadonlyState,
  type StoreChange,
} from '../store/index.ts';
import type { KeyedAttachment } from '../wire/model.ts';

const SEED_BYTES = 32;

export const digestEndpoint = (owner: string, key: string, endpoint: GrantedEndpoint): string =>
  createHash('sha256')
    .update(endpointStatement(owner, key, endpoint))
    .digest('base64url');

export interface GrantSource {
  readonly state: ReadonlyState;
  era(): number;
  /** The private keys of the trusted root CAs: two during a rotation. */
  rootKeyPems(): readonly string[];
}

/** Signs grants. They are derived from the store, and Ed25519 is deterministic, so all managers issue identical ones. */
export class GrantIssuer {
  /** In base64. Both fields are absent until the swarm exists, and while `awaitsUpgradedManagers`. */
  publicKeys: readonly string[] | undefined;
  lists: GrantLists | undefined;
  readonly #source: GrantSource;
  readonly #digests = new WeakMap<KeyedAttachment, string>();
  #granted = new WeakMap<KeyedAttachment, KeyedAttachment>();
  #signers: readonly Signer[] = [];
  #rootKeys = '';

  constructor(source: GrantSource) {
    this.#source = source;
    this.changed(undefined);
  }

  /**
   * @param changes `undefined` if they are unknown, as after a Raft snapshot.
   * @returns Whether the keys have changed, so that all grants must be sent again.
   */
  changed(changes: readonly StoreChange[] | undefined): boolean {
    const { state, rootKeyPems } = this.#source;
    const cluster = state.row('cluster', ONLY_ROW);
    if (
      cluster === undefined ||
      (!this.lists && awaitsUpgradedManagers(cluster, state.rows('node')))
    )
      return false;
    if (changes && this.lists) for (const change of changes) this.lists.note(change);
    else this.lists = new GrantLists(state, (row) => this.#termsOf(row));
    const pems = rootKeyPems();
    if (pems.join() === this.#rootKeys) return false;
    const seeds = pems.map((pem) =>
      Buffer.from(hkdfSync('sha256', pem, cluster.id, 'shoal grant key 1', SEED_BYTES)),
    );
    this.#rootKeys = pems.join();
    this.#signers = seeds.map(signerOf);
    this.publicKeys = seeds.map((seed) => rawPublicKeyOf(seed).toString('base64'));
    this.#granted = new WeakMap();
    return true;
  }

  /** Returns the same object while the grant is unchanged, because assignments are compared by reference. */
  withGrant(row: KeyedAttachment): KeyedAttachment {
    if (this.publicKeys === undefined) return row;
    const { digest, ...terms } = this.#termsOf(row);
    const known = this.#granted.get(row);
    if (known !== undefined && known.grant?.hostname === terms.hostname) return known;
    const unsigned = { era: this.#source.era(), serial: row.version, ...terms };
    const statement = Buffer.from(grantStatement(digest, unsigned));
    const signatures = this.#signers.map((sign) => sign(statement).toString('base64'));
    const granted = { ...row, grant: { ...unsigned, signatures } };
    this.#granted.set(row, granted);
    return granted;
  }

  #termsOf(row: KeyedAttachment): GrantTerms {
    const { state } = this.#source;
    const digest = this.#digests.getOrInsertComputed(row, () =>
      digestEndpoint(row.nodeId, localIdOf(row), describeEndpoint(state, row)),
    );
    return { digest, ...optionalTermsOf(state, row) };
  }
}
