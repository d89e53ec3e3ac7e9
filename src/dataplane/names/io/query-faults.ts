import type { DnsFault } from '../../../model/fault-subscription.ts';
import { judgeQuery, type QueryContext } from '../core/name-faults.ts';
import { decodeRequest, encodeReply, UDP_PAYLOAD_BYTES_MIN } from '../wire/dns.ts';

/** The delayed queries of one resolver. Further ones are dropped, as by an overloaded server. */
export const HELD_MAX = { queries: 4096, bytes: 1024 * 1024 };

/** The active faults of one namespace. */
export interface NamespaceFaults {
  readonly faults: readonly DnsFault[];
  /** Called for each query that a fault affects. */
  count(faultId: string): void;
}

/** Applies injected faults to the queries of one resolver. A delayed query stays delayed when its fault ends. */
export class QueryFaults {
  /** `undefined` while no fault is active, so that a caller can skip `apply`. */
  active: NamespaceFaults | undefined;
  readonly #context: () => QueryContext;
  /** The function that abandons each delayed query, by its timer. */
  readonly #held = new Map<NodeJS.Timeout, () => void>();
  #heldBytes = 0;

  constructor(context: () => QueryContext) {
    this.#context = context;
  }

  /**
   * Calls exactly one of the two functions, now or later.
   *
   * @param proceed Resolves the query as usual.
   * @param send Gets the error reply, or nothing if the query is dropped.
   * @param appliedName The client's own query for this name has passed the faults, so those that cover it are skipped.
   */
  apply(
    message: Buffer,
    proceed: () => void,
    send: (reply: Buffer | undefined) => void,
    appliedName?: string,
  ): void {
    const judged = this.#judge(message, appliedName);
    const reply = judged?.reply;
    const finish = reply ? () => send(reply) : proceed;
    const drop = () => send(undefined);
    if (judged?.isDropped) drop();
    else if (!judged?.delayMs) finish();
    else if (this.#hasRoom(message.length))
      this.#hold(message.length, judged.delayMs, finish, drop);
    else drop();
  }

  /** Drops the delayed queries. */
  close(): void {
    this.active = undefined;
    for (const [timer, drop] of this.#held) {
      clearTimeout(timer);
      drop();
    }
    this.#held.clear();
  }

  /** Counts the query for each fault that affects it. */
  #judge(message: Buffer, appliedName: string | undefined) {
    const { active } = this;
    const request = decodeRequest(message);
    if (active === undefined || request.kind !== 'query') return undefined;
    const { query } = request;
    const context = this.#context();
    const faults = active.faults.filter(
      (fault) => appliedName === undefined || !judgeQuery([fault], appliedName, context),
    );
    const verdict = judgeQuery(faults, query.name, context);
    if (verdict === undefined) return undefined;
    for (const id of verdict.faultIds) active.count(id);
    // An error has no SOA record, so clients do not cache it beyond the fault (RFC 2308 §5).
    const reply = verdict.rcode && encodeReply(query, verdict.rcode, [], 0, UDP_PAYLOAD_BYTES_MIN);
    return { ...verdict, reply };
  }

  #hasRoom(bytes: number): boolean {
    return this.#held.size < HELD_MAX.queries && this.#heldBytes + bytes <= HELD_MAX.bytes;
  }

  #hold(bytes: number, delayMs: number, finish: () => void, drop: () => void): void {
    this.#heldBytes += bytes;
    const timer = setTimeout(() => {
      this.#held.delete(timer);
      this.#heldBytes -= bytes;
      finish();
    }, delayMs);
    this.#held.set(timer, drop);
  }
}
