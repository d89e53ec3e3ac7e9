import { setOrDelete } from '../../../base/collections.ts';
import { errorMessage } from '../../../base/error.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import type { Logger } from '../../../base/logger.ts';
import type { NameServers, NamespaceNames } from '../../name-servers.ts';
import type { NetworkRoutes } from '../../routes/io/network-routes.ts';
import { GuestGateway } from './guest-gateway.ts';

const RETRY_MS = 5000;

/** Runs in the data process, and keeps a gateway with a resolver for each guest. */
export class GuestGateways {
  readonly #servers: NameServers;
  readonly #log: Logger;
  /** Both maps use the key of the guest's row in `resolvers`. */
  readonly #wanted = new Map<string, NamespaceNames>();
  readonly #open = new Map<string, GuestGateway>();
  readonly #retrying = new Set<string>();
  readonly #steps = new KeyedQueue<string>();
  #routes: NetworkRoutes | undefined;

  constructor(servers: NameServers, log: Logger) {
    this.#servers = servers;
    this.#log = log;
  }

  /** Takes every resolver, and passes those of ordinary namespaces straight to the name servers. */
  set(key: string, names: NamespaceNames | undefined): void {
    if (names?.guest === undefined && !this.#wanted.has(key)) {
      this.#servers.set(key, names);
      return;
    }
    setOrDelete(this.#wanted, key, names);
    this.#schedule(key);
  }

  followRoutes(routes: NetworkRoutes): void {
    this.#routes = routes;
    routes.onChange.add(() => {
      for (const key of this.#wanted.keys()) this.#schedule(key);
    });
  }

  idle(): Promise<void> {
    return this.#steps.idle();
  }

  close(): Promise<void> {
    for (const key of [...this.#wanted.keys()]) this.set(key, undefined);
    return this.idle();
  }

  #schedule(key: string): void {
    void this.#steps.run(key, () => this.#reconcile(key).catch((error) => this.#retry(key, error)));
  }

  async #reconcile(key: string): Promise<void> {
    const names = this.#wanted.get(key);
    if (names?.guest === undefined) return this.#remove(key);
    const { guest } = names;
    const existing = this.#open.get(key);
    const gateway = existing ?? new GuestGateway(guest, this.#log);
    this.#open.set(key, gateway);
    if (existing === undefined) await gateway.open();
    this.#servers.setAt(gateway.netnsId, gateway.address, { ...names, netns: gateway.netns });
    this.#routes?.guests.set(gateway.netnsId, { netns: gateway.netns, links: [guest] });
    await gateway.update(guest, this.#routes?.nextHops(guest.networkId) ?? []);
    if (existing === undefined) await gateway.connect();
  }

  #retry(key: string, error: unknown): void {
    const tap = this.#wanted.get(key)?.guest?.tap;
    this.#remove(key);
    if (tap === undefined || this.#retrying.has(key)) return;
    this.#log.warn({ tap, error: errorMessage(error) }, 'guest gateway failed, retrying');
    this.#retrying.add(key);
    setTimeout(() => {
      this.#retrying.delete(key);
      this.#schedule(key);
    }, RETRY_MS).unref();
  }

  #remove(key: string): void {
    const gateway = this.#open.get(key);
    if (gateway === undefined) return;
    this.#open.delete(key);
    this.#servers.setAt(gateway.netnsId, gateway.address, undefined);
    this.#routes?.guests.delete(gateway.netnsId);
    gateway.close();
  }
}
