/** A credential is revoked by removing its row, so the table has no entry that must be kept for ever. */
import { compareText } from '../../../base/collections.ts';
import { type Credential, hasExpired } from '../../../model/access.ts';
import { type CommandOf, change, type Decision } from './decision.ts';
import { exhausted, invalid, notFound } from './refuse.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

export const CREDENTIALS_MAX = 4_096;

export function dropCredentials(
  state: ReadonlyState,
  isVoid: (credential: Credential) => boolean,
): StoreChange[] {
  const dropped = [...state.rows('credential')].filter(isVoid);
  return dropped.map(({ id }) => change(state, 'credential', id, undefined));
}

/** The proposer's clock may be ahead, so only a full table gives up a credential: the one that expired first. */
function makeRoom(state: ReadonlyState, atMs: number): StoreChange[] {
  if (state.size('credential') < CREDENTIALS_MAX) return [];
  const [first] = [...state.rows('credential')]
    .filter((one) => hasExpired(one, atMs))
    .sort((a, b) => (a.expiresAtMs ?? 0) - (b.expiresAtMs ?? 0) || compareText(a.id, b.id));
  return first ? [change(state, 'credential', first.id, undefined)] : [];
}

export function createCredential(
  state: ReadonlyState,
  { credential, atMs }: CommandOf<'credential_create'>,
): Decision {
  const { id } = credential;
  if (state.row('credential', id) !== undefined) throw invalid(`credential ${id} exists`);
  const expired = makeRoom(state, atMs);
  if (state.size('credential') - expired.length >= CREDENTIALS_MAX)
    throw exhausted('credential', `the swarm has ${CREDENTIALS_MAX} credentials: revoke some`);
  const row = { ...credential, createdAtMs: atMs };
  return { id, changes: [...expired, change(state, 'credential', id, row)] };
}

export function storePublicKey(
  state: ReadonlyState,
  { id, publicKey }: CommandOf<'credential_key'>,
): Decision {
  const row = state.row('credential', id);
  if (row?.kind !== 'ssh') throw notFound('credential', id);
  if (row.publicKey !== undefined) return { id, changes: [] };
  return { id, changes: [change(state, 'credential', id, { ...row, publicKey })] };
}

export function revokeCredential(
  state: ReadonlyState,
  { id }: CommandOf<'credential_revoke'>,
): Decision {
  if (state.row('credential', id) === undefined) throw notFound('credential', id);
  return { id, changes: [change(state, 'credential', id, undefined)] };
}
