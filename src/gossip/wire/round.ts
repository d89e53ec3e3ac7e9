import { codec } from '../../base/codec.ts';
import { DELTA, type Delta } from './record-delta.ts';
import { EXCHANGE_TOPICS_MAX, TOPIC_DIGEST, type TopicDigest } from './record-exchange.ts';

/** This holds the largest tree with the longest names, the largest delta, and the longest facts. */
export const ROUND_MESSAGE_BYTES_MAX = 2 << 20;
export const TREE_MEMBERS_MAX = 8192;
export const ROUND_FACTS_MAX = 256;
export const SILENT_MEMBERS_MAX = 16;
export const NONCE_BYTES = 16;
export const PROOF_BYTES = 16;
const DELTAS_MAX = 1024;

/** A tree is a list of these in preorder, so each subtree is a slice of it. */
export interface TreeMember {
  readonly id: string;
  /** Counts the members of its subtree, including itself. */
  readonly size: number;
  /** The member must say which of the facts hold. Others only take the deltas and pass the request on. */
  readonly isAsked: boolean;
}

export interface SilentMember {
  readonly id: string;
  /** The member refutes this by a request with a higher incarnation. */
  readonly incarnation: number;
}

export interface RoundRequest {
  readonly kind: 'request';
  /** The sender chooses this number, and reports repeat it. Each hop has its own. */
  readonly round: number;
  readonly origin: string;
  readonly incarnation: number;
  readonly silent: readonly SilentMember[];
  readonly deltas: readonly Delta[];
  readonly facts: readonly string[];
  /** The receiver is the root. */
  readonly tree: readonly TreeMember[];
  /** The origin wants a proof of each relayed answer. */
  readonly nonce?: Uint8Array;
}

/**
 * A member has `answered`, its link has `failed`, or it was `silent` for too long. The members below the last two kinds
 * are `unreached`. The order is that of the numbers on the wire: append only.
 */
const VERDICTS = ['answered', 'failed', 'silent', 'unreached'] as const;

export interface RoundOutcome {
  readonly verdict: (typeof VERDICTS)[number];
  /** The indexes of the facts that do not hold. */
  readonly lacking: readonly number[];
}

/** Consecutive members of the request's tree have this outcome. */
export interface OutcomeRun extends RoundOutcome {
  readonly first: number;
  readonly count: number;
}

/** The reports of a round together name each member of its tree once. A report without runs is a receipt. */
export interface RoundReport {
  readonly kind: 'report';
  readonly round: number;
  readonly runs: readonly OutcomeRun[];
}

/** Shows the origin that an answer comes from the member at this index of the request's tree, and not from a relay. */
export interface AnswerProof {
  readonly index: number;
  readonly tag: Uint8Array;
}

/** Sent only in response to a request with a nonce. */
export interface ProvenReport extends Omit<RoundReport, 'kind'> {
  readonly kind: 'proven_report';
  readonly proofs: readonly AnswerProof[];
}

/** The links of rounds also carry this, as it is much cheaper than an exchange. A receiver that differs starts one. */
export interface DigestNotice {
  readonly kind: 'digests';
  readonly topics: readonly TopicDigest[];
}

export type RoundMessage = RoundRequest | RoundReport | ProvenReport | DigestNotice;

const { flag, list, oneOf, struct, text8, u8, union, varint, where } = codec;
const n = varint();
const INCARNATION = varint(0xffff_ffff);
const MEMBERS = varint(TREE_MEMBERS_MAX);

const SILENT_MEMBER = struct<SilentMember>({ id: text8, incarnation: INCARNATION });
const TREE_MEMBER = struct<TreeMember>({ id: text8, size: MEMBERS, isAsked: flag });
const RUN = struct<OutcomeRun>({
  first: MEMBERS,
  count: MEMBERS,
  verdict: oneOf(VERDICTS),
  lacking: list(n, ROUND_FACTS_MAX, u8),
});
const PROOF = struct<AnswerProof>({ index: MEMBERS, tag: codec.bytes(PROOF_BYTES) });
const REPORT = { round: n, runs: list(n, TREE_MEMBERS_MAX, RUN) };
const REQUEST = {
  round: n,
  origin: text8,
  incarnation: INCARNATION,
  silent: list(n, SILENT_MEMBERS_MAX, SILENT_MEMBER),
  deltas: list(n, DELTAS_MAX, DELTA),
  facts: list(n, ROUND_FACTS_MAX, text8),
  tree: where(list(n, TREE_MEMBERS_MAX, TREE_MEMBER), isTree),
};

/** A request with a nonce has its own code on the wire. */
type Challenge = Omit<Required<RoundRequest>, 'kind'> & { readonly kind: 'challenge' };
type WireMessage = Exclude<RoundMessage, RoundRequest> | Omit<RoundRequest, 'nonce'> | Challenge;

const MESSAGE = union<WireMessage>({
  request: [1, REQUEST],
  report: [2, REPORT],
  digests: [3, { topics: list(n, EXCHANGE_TOPICS_MAX, TOPIC_DIGEST) }],
  proven_report: [4, { ...REPORT, proofs: list(n, TREE_MEMBERS_MAX, PROOF) }],
  challenge: [5, { ...REQUEST, nonce: codec.bytes(NONCE_BYTES) }],
});

export function encodeRound(message: RoundMessage): Buffer {
  const wire: WireMessage =
    message.kind === 'request' && message.nonce
      ? { ...message, kind: 'challenge', nonce: message.nonce }
      : message;
  return codec.encode(MESSAGE, wire, 1024);
}

/** Never throws, and returns `undefined` for a malformed message. The values of records are views into `bytes`. */
export function decodeRound(bytes: Uint8Array): RoundMessage | undefined {
  const wire = codec.decode(MESSAGE, bytes);
  return wire?.kind === 'challenge' ? { ...wire, kind: 'request' } : wire;
}

/** Returns whether the first member's subtree is the whole list, and each other lies within its parent's. */
function isTree(tree: readonly TreeMember[]): boolean {
  const ends = [tree.length];
  for (const [index, { size }] of tree.entries()) {
    while (ends.at(-1) === index) ends.pop();
    if (size === 0 || index + size > (ends.at(-1) ?? 0)) return false;
    ends.push(index + size);
  }
  return tree[0]?.size === tree.length;
}
