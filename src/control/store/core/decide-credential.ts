/** A credential is revoked by removing its row, so the table has no entry that must be kept for ever. */
import { type Credential, hasExpired } from '../../../model/access.js';
import { type CommandOf, change, type Decision } from './decision.js';
import { exhausted, invalid, notFound } from './refuse.js';
import type { ReadonlyState, StoreChange } from './state.js';

export const CREDENTIALS_MAX = 4_096;

export function dropCredentials(
  state: ReadonlyState,
  isVoid: (credential: Credential) => boolean,
): StoreChange[] {
  const dropped = [...state.rows('credential')].filter(isVoid);
  return dropped.map(({ id }) => change(state, 'credential', id, undefined));
}

/** Also removes the credentials that have expired. */
export function createCredential(
  state: ReadonlyState,
  { credential, atMs }: CommandOf<'credential_create'>,
): Decision {
  const { id } = credential;
  if (state.row('credential', id) !== undefined) throw invalid(`credential ${id} exists`);
  const expired = dropCredentials(state, (one) => hasExpired(one, atMs));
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
