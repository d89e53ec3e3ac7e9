/**
 * A short notation for SWIM's updates and packets. A member's address is its name unless an update says otherwise:
 * `ann suspect 3 at elsewhere by bob exited silent age 60`.
 *
 * The local member is `me`. On the ring, it is followed by `ann`, `bob`, `cat` and `ed`, in this order.
 */
import assert from 'node:assert/strict';
import type { Connect, Send } from '../../../src/gossip/core/outbox.ts';
import type { MemberEndpoint } from '../../../src/gossip/wire/endpoint.ts';
import type { Packet, SwimMessage } from '../../../src/gossip/wire/packet.ts';
import type {
  Incarnation,
  MemberId,
  MemberState,
  MemberUpdate,
} from '../../../src/gossip/wire/update.ts';

const UPDATE = /^(\S+) (\w+) (\d+)(?: at (\S+))?(?: by (\S+))?( exited)?( silent)?(?: age (\d+))?$/;

export const id = (name: string) => name as MemberId;

export const at = (address: string): MemberEndpoint => ({ address, port: 7946 });

export function update(text: string): MemberUpdate {
  const [, member, state, incarnation, address, reporter, exited, silent, age] =
    UPDATE.exec(text) ?? [];
  assert.ok(member !== undefined, `not an update: ${text}`);
  return {
    member: id(member),
    state: state as MemberState,
    incarnation: Number(incarnation) as Incarnation,
    endpoint: at(address ?? member),
    ...(reporter === undefined ? {} : { reporter: id(reporter) }),
    ...(exited === undefined ? {} : { exited: true }),
    ...(silent === undefined ? {} : { silent: true }),
    ...(age === undefined ? {} : { ageSeconds: Number(age) }),
  };
}

export function packet(from: string, messages: SwimMessage[] = [], incarnation = 0): Packet {
  return { from: id(from), incarnation: incarnation as Incarnation, messages };
}

export function showUpdate(update: MemberUpdate): string {
  const { member, state, incarnation, endpoint, reporter, exited, silent, ageSeconds } = update;
  return [
    `${member} ${state} ${incarnation}`,
    endpoint.address === member ? '' : ` at ${endpoint.address}`,
    reporter === undefined ? '' : ` by ${reporter}`,
    exited ? ' exited' : '',
    silent ? ' silent' : '',
    ageSeconds === undefined ? '' : ` age ${ageSeconds}`,
  ].join('');
}

/** Names the flags in the two low bits of a sequence number. */
const showFlags = (seq: number) => `${seq & 1 ? ' detour' : ''}${seq & 2 ? ' repeated' : ''}`;

function showMessage(message: SwimMessage): string {
  switch (message.kind) {
    case 'ping':
    case 'pingRequest':
      return `${message.kind} ${message.target}${showFlags(message.seq)}`;
    case 'ack':
    case 'nack':
      return `${message.kind} ${message.seq}`;
    case 'query':
      return 'query';
    case 'update':
      return showUpdate(message.update);
    case 'mapping':
      return `mapping of ${message.member} is ${message.endpoint.address}`;
    case 'digest':
      return `digest ${message.wantsReply ? 'request' : 'reply'}${message.busy ? ' busy' : ''}`;
  }
}

export function showSend({ to, packet }: Send): string {
  const route = to.stream === undefined ? to.address : `stream to ${to.stream}`;
  return `${route}: ${packet.messages.map(showMessage).join(', ') || 'heartbeat'}`;
}

/** Shows packets and connections, and remembers their sequence numbers, so that a test can respond. */
export class Wiretap {
  readonly #seen: { readonly line: string; readonly seq: number }[] = [];

  show({ sends, connects }: { sends: readonly Send[]; connects: readonly Connect[] }): string[] {
    const seen = [
      ...sends.map((send) => {
        const [first] = send.packet.messages;
        return { line: showSend(send), seq: first && 'seq' in first ? first.seq : Number.NaN };
      }),
      ...connects.map(({ id, endpoint, timeoutMs }) => ({
        line: `connect ${endpoint.address} for ${timeoutMs}`,
        seq: id,
      })),
    ];
    this.#seen.push(...seen);
    return seen.map(({ line }) => line);
  }

  /** Returns the sequence number of the last packet or connection whose line starts with `start`. */
  seqOf(start: string): number {
    const seen = this.#seen.findLast(({ line }) => line.startsWith(start));
    assert.ok(seen !== undefined, `never sent: ${start}`);
    return seen.seq;
  }
}
