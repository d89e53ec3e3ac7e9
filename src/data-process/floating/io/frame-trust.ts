import { dropOldest } from '../../../base/collections.ts';
import { type Signer, signerOf, verifierOf } from '../../../base/io/ed25519.ts';
import { TokenBucket } from '../../../dataplane/core/token-bucket.ts';
import type { ClaimKind } from '../../../model/trust.ts';
import { type AddressGrants, exceedsGrant, type OwnPosition } from '../core/address-grants.ts';
import type { AddressEntry } from '../wire/messages.ts';

/** Keeps this use of a node's key apart from others. */
const LABEL = Buffer.from('shoal floating addresses 2');
/** Heartbeats repeat, so remembering a few makes signing and verifying free while nothing changes. */
const REMEMBERED_MAX = 64;
/** Nodes hear from the managers at different moments, so only rejections that go on for this long are reported. */
const SETTLE_MS = 5000;
/** Any host on the link can send frames without a valid tag, so only this many of their signatures are verified. */
const UNTAGGED_PER_SECOND = 100;

export interface FrameTrustOptions {
  readonly seed: Uint8Array;
  /** Returns `undefined` until the agent has sent them. */
  grants(): AddressGrants | undefined;
  /** In base64; `undefined` for a node that is not in the swarm. */
  publicKeyOf(node: string): string | undefined;
  nowMs(): number;
  onRejected(kind: ClaimKind, node: string): void;
}

/** Signs this node's frames of the election, and checks the senders and priorities of the others. */
export class FrameTrust {
  readonly #options: FrameTrustOptions;
  readonly #sign: Signer;
  readonly #signatures = new Map<string, Buffer>();
  readonly #verdicts = new Map<string, boolean>();
  readonly #untagged = new TokenBucket(UNTAGGED_PER_SECOND, UNTAGGED_PER_SECOND, 0);
  readonly #firstRejectedMs = new Map<string, number>();

  constructor(options: FrameTrustOptions) {
    this.#options = options;
    this.#sign = signerOf(options.seed);
  }

  sign(frame: Buffer): Buffer {
    return remember(this.#signatures, frame.toString('latin1'), () =>
      this.#sign(Buffer.concat([LABEL, frame])),
    );
  }

  isFrom(node: string, frame: Buffer, signature: Buffer): boolean {
    const key = this.#options.publicKeyOf(node);
    if (key === undefined) return false;
    const isValid = remember(this.#verdicts, verdictKey(frame, signature), () =>
      verify(key, frame, signature),
    );
    if (!isValid) this.#reject('address_signature', node);
    return isValid;
  }

  /**
   * Checks a frame whose tag is under no key of this node's ring, as when one of the two nodes has been off. Only the
   * signature of a listed node counts. A failure is not reported or remembered, because anybody can cause one.
   */
  isSignedBy(node: string, frame: Buffer, signature: Buffer): boolean {
    const key = this.#options.publicKeyOf(node);
    if (key === undefined) return false;
    const known = this.#verdicts.get(verdictKey(frame, signature));
    if (known !== undefined) return known;
    if (!this.#untagged.take(this.#options.nowMs()) || !verify(key, frame, signature)) return false;
    return remember(this.#verdicts, verdictKey(frame, signature), () => true);
  }

  allows(node: string, entry: AddressEntry, own: OwnPosition): boolean {
    const grants = this.#options.grants();
    if (grants === undefined || !exceedsGrant(grants, node, entry, own)) return true;
    this.#reject('address_grant', node);
    return false;
  }

  #reject(kind: ClaimKind, node: string): void {
    const { nowMs, onRejected } = this.#options;
    const key = `${kind} ${node}`;
    const elapsedMs = nowMs() - remember(this.#firstRejectedMs, key, nowMs);
    if (elapsedMs < SETTLE_MS) return;
    this.#firstRejectedMs.set(key, nowMs());
    if (elapsedMs < 2 * SETTLE_MS) onRejected(kind, node);
  }
}

const verdictKey = (frame: Buffer, signature: Buffer) =>
  frame.toString('latin1') + signature.toString('latin1');

function verify(publicKey: string, frame: Buffer, signature: Buffer): boolean {
  return verifierOf(Buffer.from(publicKey, 'base64'))(Buffer.concat([LABEL, frame]), signature);
}

function remember<Value>(cache: Map<string, Value>, key: string, compute: () => Value): Value {
  const value = cache.getOrInsertComputed(key, compute);
  dropOldest(cache, REMEMBERED_MAX);
  return value;
}
