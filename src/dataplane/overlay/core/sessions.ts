import { finishHash, mixHash } from '../../core/hash.ts';
import { type EndpointPolicyIdentity, SESSIONS_MAX } from '../../core/policy.ts';
import type { PolicyFlowKey } from './policy-flow-key.ts';

/** A key can be in this many slots. A new one replaces the oldest of them. */
const WAYS = 8;
const KEY_WORDS = 4;

export type SessionKey = Pick<
  PolicyFlowKey,
  'peerHigh' | 'peerLow' | 'protocol' | 'port' | 'peerPort'
>;
export type SessionPeer = Pick<EndpointPolicyIdentity, 'identity' | 'group'>;

/** A set-associative table of what local ports exchange with their peers. A session is the index of its slot. */
export class Sessions {
  /** The time of the last verdict or renewal. */
  readonly checkedMs = new Float64Array(SESSIONS_MAX);
  readonly generation = new Int32Array(SESSIONS_MAX);
  /** The local endpoint has sent first. */
  readonly isOutgoing = new Uint8Array(SESSIONS_MAX);
  /** The last SYN was one of Shoal's own probes. */
  readonly isProbe = new Uint8Array(SESSIONS_MAX);
  readonly peer = new Array<SessionPeer | undefined>(SESSIONS_MAX).fill(undefined);
  /** The first word is the index of the port plus 1, and 0 in a free slot. */
  readonly #keys = new Int32Array(SESSIONS_MAX * KEY_WORDS);
  readonly #seed: number;

  constructor(seed: number) {
    this.#seed = seed | 0;
  }

  /** @returns -1 if there is none. */
  find(port: number, key: SessionKey): number {
    const keys = this.#keys;
    const high = (key.protocol << 16) | key.peerHigh;
    const ports = (key.port << 16) | key.peerPort;
    const first = this.#findSet(port, key);
    for (let slot = first; slot < first + WAYS; slot++) {
      const at = slot * KEY_WORDS;
      if (
        keys[at + 3] === ports &&
        keys[at + 2] === key.peerLow &&
        keys[at + 1] === high &&
        keys[at] === port + 1
      )
        return slot;
    }
    return -1;
  }

  /** Adds a key that the table lacks. The caller sets the session's fields. */
  add(port: number, key: SessionKey): number {
    const keys = this.#keys;
    const first = this.#findSet(port, key);
    let slot = first;
    for (let other = first + 1; other < first + WAYS && keys[slot * KEY_WORDS] !== 0; other++) {
      const isOlder = (this.checkedMs[other] as number) < (this.checkedMs[slot] as number);
      if (isOlder || keys[other * KEY_WORDS] === 0) slot = other;
    }
    const at = slot * KEY_WORDS;
    keys[at] = port + 1;
    keys[at + 1] = (key.protocol << 16) | key.peerHigh;
    keys[at + 2] = key.peerLow;
    keys[at + 3] = (key.port << 16) | key.peerPort;
    return slot;
  }

  delete(session: number): void {
    this.#keys[session * KEY_WORDS] = 0;
    this.peer[session] = undefined;
  }

  /** Returns the index of the session's port, or -1 for a free slot. */
  portOf(session: number): number {
    return (this.#keys[session * KEY_WORDS] as number) - 1;
  }

  keyOf(session: number): SessionKey {
    const [, high = 0, peerLow = 0, ports = 0] = this.#keys.subarray(session * KEY_WORDS);
    const [port, peerPort] = [ports >>> 16, ports & 0xffff];
    return { peerHigh: high & 0xffff, peerLow, protocol: high >>> 16, port, peerPort };
  }

  #findSet(port: number, key: SessionKey): number {
    const hash = mixHash(mixHash(this.#seed ^ port, key.peerLow), (key.port << 16) | key.peerPort);
    return finishHash(hash ^ key.protocol) & (SESSIONS_MAX - WAYS);
  }
}
