/** The ring of keys for gossip and encrypted networks. Its first key encrypts, all decrypt, and the last is the next. */
import { assert } from '../../../base/assert.ts';
import type { GossipKeyText } from '../../wire/model.ts';
import { isUp, nextEncryptionStep, unconfirmedNodes } from './confirmations.ts';
import { type CommandOf, change, type Decision, secretsOf } from './decision.ts';
import { ONLY_ROW, type ReadonlyState, type StoreChange } from './state.ts';

/** A node that does not confirm must not keep a removed node's keys valid. */
const CONFIRMATION_MS_MAX = 15_000;
const KEY_IDS = 256;

type Ring = readonly GossipKeyText[];

function endsOf(ring: Ring): { current: GossipKeyText; announced: GossipKeyText } {
  const [current, announced] = [ring[0], ring.at(-1)];
  assert(announced !== undefined && current !== undefined, 'gossip keys exist');
  return { current, announced };
}

/**
 * Keeps three keys: the announced, the current and the previous encryption key. A key is announced
 * one rotation before it encrypts, so that all nodes have it by then.
 */
function rotate(ring: Ring, secret: string): Ring {
  const { current, announced } = endsOf(ring);
  const kept = announced === current ? [current] : [announced, current];
  return [...kept, nextKey(announced, kept, secret)];
}

function nextKey(last: GossipKeyText, kept: Ring, secret: string): GossipKeyText {
  let id = (last.id + 1) % KEY_IDS;
  while (kept.some((key) => key.id === id)) id = (id + 1) % KEY_IDS;
  return { id, secret };
}

export function rotateGossipKeys(
  state: ReadonlyState,
  { secret, atMs }: CommandOf<'gossip_keys_rotate'>,
): Decision {
  const secrets = secretsOf(state);
  const gossipKeys = rotate(secrets.gossipKeys, secret);
  const after = { ...secrets, gossipKeys, gossipKeysRotatedAtMs: atMs };
  return { id: ONLY_ROW, changes: [change(state, 'secrets', ONLY_ROW, after)] };
}

/**
 * Starts to replace the keys after the removal of a node. A replacement in progress starts again, because the node
 * knows its keys too.
 */
export function startKeyReplacement(state: ReadonlyState, atMs: number): StoreChange[] {
  const keyReplacement = { phase: 'due', sinceMs: atMs } as const;
  return [change(state, 'secrets', ONLY_ROW, { ...secretsOf(state), keyReplacement })];
}

export function isKeyStepDue(state: ReadonlyState, nowMs: number): boolean {
  const { keyReplacement } = secretsOf(state);
  if (keyReplacement === undefined) return false;
  return (
    keyReplacement.phase === 'due' ||
    // The clock of a new leader may be behind.
    Math.abs(nowMs - keyReplacement.sinceMs) >= CONFIRMATION_MS_MAX ||
    !unconfirmedNodes(state).some(isUp)
  );
}

/**
 * Replaces the announced key, then encrypts with the new one, then drops the old one. Nodes that are one step apart can
 * read each other.
 */
export function replaceKeys(
  state: ReadonlyState,
  { secret, atMs }: CommandOf<'gossip_keys_replace'>,
): Decision {
  if (!isKeyStepDue(state, atMs)) return { id: ONLY_ROW, changes: [] };
  const { keyReplacement, ...secrets } = secretsOf(state);
  const ring = secrets.gossipKeys;
  const { current, announced } = endsOf(ring);
  const step = (gossipKeys: Ring, phase?: 'announced' | 'used'): Decision => {
    const rest = { ...secrets, gossipKeys, gossipKeysRotatedAtMs: atMs };
    const after = phase ? { ...rest, keyReplacement: { phase, sinceMs: atMs } } : rest;
    return { id: ONLY_ROW, changes: [nextEncryptionStep(state, after)] };
  };
  if (keyReplacement?.phase === 'used') return step([current, announced]);
  if (keyReplacement?.phase === 'announced') return step(rotate(ring, secret), 'used');
  const kept = [current, ...ring.slice(1, -1)];
  return step([...kept, nextKey(announced, kept, secret)], 'announced');
}
