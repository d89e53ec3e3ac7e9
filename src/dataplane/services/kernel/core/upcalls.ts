import { CONSTANTS, decode, encode, sizeOf } from '../../../kernel/wire/layout.ts';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../../wire/ipv4.ts';
import { TCP_ACK, TCP_RST, TCP_SYN } from '../../../wire/tcp.ts';
import { NO_BACKEND, type Ticket } from '../../balance/backend-set.ts';
import { ATTEMPTS_MAX, RETRY_AFTER_MS } from '../../policy.ts';
import { type FlowKey, FlowPacket } from '../wire/flow-packet.ts';
import type { FlowAccounting } from './flow-accounting.ts';
import type { FlowSender } from './flow-sender.ts';
import { type FlowStore, type FoundFlow, isDirectFlow } from './flow-store.ts';
import { FragmentQueue } from './fragment-queue.ts';
import type { ServiceRow, ServiceTables } from './service-tables.ts';

const { DO_ANSWER, DO_OPEN, DO_PROXY, DO_REOPEN, DO_SEND, FLOW_OPENING } = CONSTANTS;

/** Maximum number of flows whose failed backends are remembered. */
const RETRYING_MAX = 4096;
/** A first datagram that is older than this is not sent again. */
const RESEND_MS_MAX = 3000;
/** The key is the ICMP type times 256 plus the code: port unreachable, or administratively prohibited. */
const REFUSALS4: Refusals = { 771: 'closed', 781: 'collision' };
const REFUSALS6: Refusals = { 260: 'closed', 257: 'collision' };

/** `collision`: the backend has another flow with the same addresses and ports. */
type Refusal = 'closed' | 'collision';
type Refusals = Partial<Record<number, Refusal>>;

export interface FlowParts {
  readonly tables: ServiceTables;
  readonly store: FlowStore;
  readonly accounting: FlowAccounting;
  readonly sender: FlowSender;
}

/**
 * Decides about the packets that the programs pass up (`ASK_…`), and sends them back with an order (`DO_…`).
 *
 * - `ASK_BACKEND`: the balancer chooses the backend of a new flow, or another one for a repeated SYN.
 * - `ASK_REFUSED`: a backend has refused a SYN, so the flow's first frame is sent again. After a collision it keeps
 *   its backend and gets another client port; otherwise it gets another backend. With none left, an outside client
 *   goes to the proxy and a client of a VIP gets a reset.
 * - `ASK_ERROR_…`: an ICMP error quotes a flow's packet, so both layers are translated.
 * - `ASK_CONFLICT`: another node already uses this client's address and port towards a local task, so the newcomer is
 *   refused. That node takes it for a collision.
 * - `ASK_EARLY_…`: a fragment has overtaken the first one, and waits in `fragments`.
 *
 * The programs make the entries of flows; this class only reads and deletes them. A flow may change at any time before
 * an order arrives, so `open_flow` ignores an order for one that the proxy or a backend has accepted meanwhile.
 */
export class Upcalls {
  readonly fragments: FragmentQueue;
  readonly #parts: FlowParts;
  readonly #tried = new Map<string, Ticket[]>();
  #nowMs = 0;

  constructor(parts: FlowParts) {
    this.#parts = parts;
    this.fragments = new FragmentQueue(parts.store, parts.sender);
  }

  /** Handles one upcall, and may change its frame. The accounting must have had all earlier events. */
  answer(frame: Buffer, nowMs: number): void {
    if (frame.length < sizeOf('upcall_header')) return;
    this.#nowMs = nowMs;
    const { veth, action, argument } = decode('upcall_header', frame);
    const packet = FlowPacket.read(frame);
    if (action === CONSTANTS.ASK_EARLY_UP || action === CONSTANTS.ASK_EARLY_DOWN)
      this.fragments.add(frame, veth, action === CONSTANTS.ASK_EARLY_UP, nowMs);
    else if (packet === undefined) {
      // The packet is a later fragment, whose first fragment has opened the flow.
      if (action === CONSTANTS.ASK_BACKEND) this.#parts.sender.send(frame, veth, DO_OPEN);
    } else if (action === CONSTANTS.ASK_BACKEND) this.#open(packet, veth);
    else if (action === CONSTANTS.ASK_REFUSED) this.#refused(packet, veth);
    else if (action === CONSTANTS.ASK_ERROR_UP) this.#errorToBackend(packet, veth);
    else if (action === CONSTANTS.ASK_ERROR_DOWN) this.#errorToClient(packet, veth);
    else if (action === CONSTANTS.ASK_CONFLICT && isFirst(packet))
      this.#parts.sender.reject(packet, veth, argument);
  }

  #open(packet: FlowPacket, veth: number): void {
    const { store, tables, accounting, sender } = this.#parts;
    const key = packet.key(veth, true);
    const found = store.find(key);
    const isPublished = Boolean(found?.flow.ingress_ifindex);
    const send = (action: number, backend?: number) =>
      sender.send(packet.frame, veth, action, backend);
    if (found === undefined || !this.#isOpen(found)) {
      const id = store.serviceOf(key, isPublished);
      // A starting process may not know the service yet. The programs then take the next of the adopted slots.
      send(DO_OPEN, this.#choose(id && tables.get(id), key, []));
    } else if (this.#isUnanswered(found)) {
      // The task may have no route to this client; the proxy then connects from the node's address.
      if (isPublished) accounting.fail(found.flow.id, this.#nowMs);
      send(isPublished ? DO_PROXY : DO_REOPEN, isPublished ? 0 : this.#failOver(found));
    } else send(DO_OPEN);
  }

  #isOpen({ key, flow }: FoundFlow): boolean {
    if (flow.state < FLOW_OPENING || flow.state === CONSTANTS.FLOW_CLOSED) return false;
    return key.protocol === PROTOCOL_TCP || this.#parts.tables.isInUse(flow, flow.backend);
  }

  #isUnanswered(found: FoundFlow): boolean {
    return (
      found.key.protocol === PROTOCOL_TCP &&
      found.flow.state === FLOW_OPENING &&
      this.#ageMs(found) >= RETRY_AFTER_MS
    );
  }

  #ageMs({ flow }: FoundFlow): number {
    return this.#nowMs - this.#parts.accounting.msOf(flow.opened);
  }

  #choose(row: ServiceRow | undefined, key: FlowKey, tried: readonly Ticket[]): number | undefined {
    if (row === undefined) return undefined;
    const { balancer, backends } = row.service;
    const ports = (key.client_port << 16) | key.server_port;
    const ticket = balancer.choose(Int32Array.from(key.client), ports, this.#nowMs, tried);
    // Return the ticket at once: the accounting takes its own at the flow's first event.
    balancer.ended(ticket);
    const number = backends.get(balancer.keyOf(ticket) ?? '')?.number;
    // The balancer's last resort may be a task that fails its check.
    return number !== undefined && row.parked.has(number) ? undefined : number;
  }

  /** Counts a failure. @returns A backend that the flow has not tried. */
  #failOver({ key, flow }: FoundFlow): number | undefined {
    const { accounting, tables } = this.#parts;
    const text = `${encode('flow_key', key).toString('latin1')}${flow.next_up}`;
    const earlier = flow.attempts === 0 ? [] : (this.#tried.get(text) ?? []);
    const tried = [...earlier.slice(-ATTEMPTS_MAX), accounting.get(flow.id)?.ticket ?? NO_BACKEND];
    if (this.#tried.size >= RETRYING_MAX) this.#tried.clear();
    this.#tried.set(text, tried);
    accounting.fail(flow.id, this.#nowMs);
    return this.#choose(tables.get(flow), key, tried);
  }

  #refused(packet: FlowPacket, veth: number): void {
    const found = this.#parts.store.findByReply(packet.key(veth, false));
    const tcp = packet.tcp();
    if (tcp === undefined || found?.flow.state !== FLOW_OPENING) return;
    const isReset = (tcp.flags & TCP_RST) !== 0;
    // A SYN may carry data. Other resets belong to an earlier connection.
    if (isReset && (tcp.acknowledgment - found.flow.next_up) >>> 0 > CONSTANTS.FIRST_FRAME_BYTES)
      return;
    // A task's node also resets a client that has entered through another node.
    const mayCollide = !isReset || (found.flow.ingress_ifindex !== 0 && found.flow.attempts === 0);
    this.#retry(found, mayCollide ? 'collision' : 'closed', packet.is4);
  }

  /** Sends the first packet again: from another port, to another backend, or to the proxy. */
  #retry(found: FoundFlow, refusal: Refusal, is4: boolean): void {
    const { store, sender, accounting } = this.#parts;
    const { key, flow } = found;
    const backend =
      flow.attempts >= ATTEMPTS_MAX ? undefined : this.#nextBackend(found, refusal, is4);
    if (backend === undefined && flow.ingress_ifindex === 0) {
      store.delete(found);
      accounting.end(flow.id, 'backend_reset');
      sender.resetClient(found);
      return;
    }
    const frame = store.firstFrame(flow);
    // Without the kept frame, the client's retransmission makes the next attempt.
    if (frame !== undefined)
      sender.send(frame, key.veth, backend === undefined ? DO_PROXY : DO_REOPEN, backend);
  }

  /** @returns 0 for the next by round robin; `undefined` if none is left. */
  #nextBackend(found: FoundFlow, refusal: Refusal, is4: boolean): number | undefined {
    const { tables } = this.#parts;
    const { flow } = found;
    if (isDirectFlow(flow)) return refusal === 'collision' ? 0 : undefined;
    if (refusal === 'collision') return tables.isInUse(flow, flow.backend) ? flow.backend : 0;
    const row = tables.get(flow);
    if (row === undefined) return 0;
    if (is4 || row.backends.get(flow.backend)?.backend.words4 === undefined)
      return this.#failOver(found);
    // The program may listen on IPv4 only. A client of a VIP tries that itself; for others the proxy does.
    if (flow.ingress_ifindex === 0) {
      row.service.counters.failed(NO_BACKEND);
      this.#parts.accounting.get(flow.id)?.tally?.retract('unreachable');
    } else tables.suspendIpv6(row, flow.backend);
    return undefined;
  }

  #errorToBackend(error: FlowPacket, veth: number): void {
    const quoted = error.quoted();
    const flow = quoted && this.#parts.store.find(quoted.key(veth, false))?.flow;
    const frame = quoted && flow && translated(error, quoted, flow, true);
    if (flow && frame) this.#parts.sender.send(frame, veth, DO_SEND, flow.mac);
  }

  #errorToClient(error: FlowPacket, veth: number): void {
    const { store, sender, accounting } = this.#parts;
    const quoted = error.quoted();
    const found = quoted && store.findByReply(quoted.key(veth, true));
    if (quoted === undefined || found === undefined) return;
    const { key, flow } = found;
    const refusal = (error.is4 ? REFUSALS4 : REFUSALS6)[error.frame.readUInt16BE(error.transport)];
    if (refusal === undefined || flow.ingress_ifindex === 0 || key.protocol !== PROTOCOL_UDP) {
      const frame = translated(error, quoted, key, false);
      if (frame !== undefined) sender.send(frame, veth, DO_ANSWER, flow.ingress_ifindex);
    } else if (flow.exchange === 0 && this.#ageMs(found) < RESEND_MS_MAX) {
      this.#retry(found, refusal, error.is4);
    } else {
      // No time is left for another attempt, so delete the flow: its next datagram chooses a backend again.
      accounting.fail(flow.id, this.#nowMs);
      accounting.end(flow.id, 'backend_reset', flow.bytes_up, flow.bytes_down);
      store.delete(found);
    }
  }
}

function isFirst(packet: FlowPacket): boolean {
  const flags = (packet.tcp()?.flags ?? 0) & (TCP_SYN | TCP_ACK | TCP_RST);
  return packet.protocol === PROTOCOL_UDP || flags === TCP_SYN;
}

/**
 * Translates an ICMP error and the packet that it quotes. The quoted transport checksum stays, because receivers do not
 * check it (RFC 5508 §4.1).
 */
function translated(
  error: FlowPacket,
  quoted: FlowPacket,
  to: Pick<FlowKey, 'server' | 'client_port' | 'server_port'>,
  isUp: boolean,
): Buffer | undefined {
  quoted.setServer(to.server, !isUp);
  quoted.setPorts(to, !isUp);
  error.setServer(to.server, isUp);
  return error.finish();
}
