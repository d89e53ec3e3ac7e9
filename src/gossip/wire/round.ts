import { ByteReader, ByteWriter } from '../../base/bytes.js';
import { type Delta, readDelta, writeDelta } from './record-delta.js';
import { readDigests, type TopicDigest } from './record-exchange.js';

/** This holds the largest tree with the longest names, the largest delta, and the longest facts. */
export const ROUND_MESSAGE_BYTES_MAX = 2 << 20;
export const TREE_MEMBERS_MAX = 8192;
export const ROUND_FACTS_MAX = 256;
export const SILENT_MEMBERS_MAX = 16;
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

/** The links of rounds also carry this, as it is much cheaper than an exchange. A receiver that differs starts one. */
export interface DigestNotice {
  readonly kind: 'digests';
  readonly topics: readonly TopicDigest[];
}

export type RoundMessage = RoundRequest | RoundReport | DigestNotice;

const TYPE = { request: 1, report: 2, digests: 3 } as const;

/**
 * Numbers are varints, and a list begins with its length:
 *
 *   request: type u8 | round | origin text8 | incarnation | list of (id text8 | incarnation) | list of delta |
 *            list of fact text8 | list of (id text8 | size | asked u8)
 *   report:  type u8 | round | list of (first | count | verdict u8 | list of fact index u8)
 *   digests: type u8 | list of (topic text8 | digest 32 bytes)
 */
export function encodeRound(message: RoundMessage): Buffer {
  const writer = new ByteWriter(1024);
  const list = <Item>(items: readonly Item[], write: (item: Item) => void) => {
    writer.varint(items.length);
    for (const item of items) write(item);
  };
  writer.u8(TYPE[message.kind]);
  if (message.kind === 'digests') {
    list(message.topics, ({ topic, digest }) => {
      writer.text8(topic);
      writer.bytes(digest);
    });
    return writer.finish();
  }
  writer.varint(message.round);
  if (message.kind === 'report') {
    list(message.runs, ({ first, count, verdict, lacking }) => {
      writer.varint(first);
      writer.varint(count);
      writer.u8(VERDICTS.indexOf(verdict));
      list(lacking, (index) => writer.u8(index));
    });
    return writer.finish();
  }
  writer.text8(message.origin);
  writer.varint(message.incarnation);
  list(message.silent, ({ id, incarnation }) => {
    writer.text8(id);
    writer.varint(incarnation);
  });
  list(message.deltas, (delta) => writeDelta(writer, delta, delta.events));
  list(message.facts, (fact) => writer.text8(fact));
  list(message.tree, ({ id, size, isAsked }) => {
    writer.text8(id);
    writer.varint(size);
    writer.flag(isAsked);
  });
  return writer.finish();
}

/** Never throws, and returns `undefined` for a malformed message. The values of records are views into `bytes`. */
export function decodeRound(bytes: Uint8Array): RoundMessage | undefined {
  const reader = new ByteReader(bytes);
  const type = reader.u8();
  let message: RoundMessage | undefined;
  if (type === TYPE.request) message = readRequest(reader);
  else if (type === TYPE.report) message = readReport(reader);
  else if (type === TYPE.digests) message = readDigests(reader, reader.varint());
  if (!reader.done || (message?.kind === 'request' && !isTree(message.tree))) return undefined;
  return message;
}

function readRequest(reader: ByteReader): RoundRequest {
  const readIncarnation = () => reader.varint(0xffff_ffff);
  return {
    kind: 'request',
    round: reader.varint(),
    origin: reader.text8(),
    incarnation: readIncarnation(),
    silent: reader.list(reader.varint(), SILENT_MEMBERS_MAX, () => ({
      id: reader.text8(),
      incarnation: readIncarnation(),
    })),
    deltas: reader.list(reader.varint(), DELTAS_MAX, () => readDelta(reader)),
    facts: reader.list(reader.varint(), ROUND_FACTS_MAX, () => reader.text8()),
    tree: reader.list(reader.varint(), TREE_MEMBERS_MAX, () => ({
      id: reader.text8(),
      size: reader.varint(TREE_MEMBERS_MAX),
      isAsked: reader.flag(),
    })),
  };
}

function readReport(reader: ByteReader): RoundReport {
  const round = reader.varint();
  const runs = reader.list(reader.varint(), TREE_MEMBERS_MAX, () => {
    const first = reader.varint(TREE_MEMBERS_MAX);
    const count = reader.varint(TREE_MEMBERS_MAX);
    const verdict = VERDICTS[reader.u8()];
    const lacking = reader.list(reader.varint(), ROUND_FACTS_MAX, () => reader.u8());
    return verdict && { first, count, verdict, lacking };
  });
  return { kind: 'report', round, runs };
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
