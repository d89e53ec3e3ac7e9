import type { Socket } from 'node:net';
import type { SubscriptionMessage } from '../../model/fault-subscription.ts';
import { toSubscribed } from '../core/all-paths.ts';
import type { LocalPart, PartState, ServiceTargets } from '../wire/messages.ts';

/** The data processes that follow the injector's faults; two while one replaces the other. */
export class Subscribers {
  namespaces: ServiceTargets['namespaces'];
  readonly #sockets = new Set<Socket>();

  add(socket: Socket): void {
    if (!this.#sockets.has(socket)) socket.once('close', () => this.#sockets.delete(socket));
    this.#sockets.add(socket);
  }

  /** Call it at every tick: a subscriber drops the faults of an injector that stays silent. */
  publish(parts: readonly (LocalPart & PartState)[]): void {
    const faults = parts.map((part) => toSubscribed(part, this.namespaces?.[part.fault.id]));
    const message: SubscriptionMessage = { faults };
    for (const socket of this.#sockets)
      if (!socket.writableNeedDrain) socket.write(`${JSON.stringify(message)}\n`);
  }
}
