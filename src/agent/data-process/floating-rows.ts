import { entryOf, MultiMap } from '../../base/collections.js';
import type { Logger } from '../../base/logger.js';
import {
  type AddressStatus,
  FloatingAddresses,
  type WantedAddress,
} from '../../dataplane/floating/index.js';
import type { HostState } from '../../dataplane/host/index.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';
import type { Listeners } from './listeners.js';
import type { ServiceRow } from './port-rows.js';
import type { AppliedChange, Rows } from './rows.js';

export interface FloatingRowsOptions {
  readonly self: string;
  readonly rows: Rows;
  readonly listeners: Listeners;
  readonly host: HostState;
  readonly log: Logger;
  /** Returns whether the host is on the ingress network. */
  isAttached(): boolean;
}

type Port = ServiceRow['ports'][number];

/** Runs the floating addresses that the rows name. Without any, it has no socket and no timer. */
export class FloatingRows {
  readonly #options: FloatingRowsOptions;
  #addresses: FloatingAddresses | undefined;
  #closed: Promise<void> | undefined;
  #ports: readonly Port[] = [];
  /** Maps the id of each service with floating addresses to the keys of its ready backends. */
  #ready = new Map<string, Set<string>>();
  #isClosed = false;

  constructor(options: FloatingRowsOptions) {
    this.#options = options;
  }

  /** Call it when the listeners have the changes. */
  apply(changes: readonly AppliedChange[]): void {
    if (this.#isClosed) return;
    let isChanged = changes.some(({ table }) => table === 'ports');
    if (isChanged) this.#readPorts();
    if (this.#ports.length === 0) {
      this.#stop(false);
      return;
    }
    for (const { table, key, row, before } of changes) {
      isChanged ||= table === 'floating' || table === 'overlay';
      if (table !== 'backends') continue;
      const ready = this.#ready.get((row ?? before)?.serviceId ?? '');
      const hadNone = ready?.size === 0;
      this.#ready.get(before?.serviceId ?? '')?.delete(key);
      if (this.#options.rows.of('backends').get(key)?.state === 'ready') ready?.add(key);
      isChanged ||= hadNone !== (ready?.size === 0);
    }
    if (isChanged) this.#start().refresh();
  }

  status(): AddressStatus[] {
    return this.#addresses?.status() ?? [];
  }

  /** `FloatingAddresses.leave` describes this call. */
  async leave(timeoutMs: number): Promise<void> {
    await this.#addresses?.leave(timeoutMs);
  }

  stay(): void {
    this.#addresses?.stay();
  }

  /** `FloatingAddresses.close` describes this call. */
  async close(keepsAddresses: boolean): Promise<void> {
    this.#isClosed = true;
    this.#stop(keepsAddresses);
    await this.#closed;
  }

  #readPorts(): void {
    const { rows } = this.#options;
    const published = rows.one('ports')?.published ?? [];
    this.#ports = published.flatMap(({ ports }) => ports.filter(({ floating }) => floating));
    this.#ready = new Map(this.#ports.map(({ serviceId }) => [serviceId, new Set()]));
    for (const [key, { serviceId, state }] of this.#ports.length > 0 ? rows.of('backends') : [])
      if (state === 'ready') this.#ready.get(serviceId)?.add(key);
  }

  #start(): FloatingAddresses {
    const { self, host, log, rows, listeners } = this.#options;
    this.#addresses ??= new FloatingAddresses({
      ...{ self, host, log },
      parkingLink: INGRESS_IFNAME,
      keys: () => (rows.one('ring') ?? []).map((key) => Buffer.from(key, 'base64')),
      wanted: () => ({
        addresses: this.#listAddresses(),
        isDrained: rows.one('floating')?.isDrained === true,
      }),
      onChange: () => listeners.offload?.refreshLinks(),
    });
    return this.#addresses;
  }

  #stop(keepsAddresses: boolean): void {
    this.#closed = this.#addresses?.close(keepsAddresses) ?? this.#closed;
    this.#addresses = undefined;
  }

  #listAddresses(): WantedAddress[] {
    const { rows, listeners, isAttached } = this.#options;
    const openAt = new Map(listeners.ingress.portStates().map((one) => [one.key, one.openAt]));
    const byAddress = new Map<string, MultiMap<string, Port>>();
    for (const port of this.#ports)
      for (const address of port.floating?.addresses ?? [])
        entryOf(byAddress, address, () => new MultiMap()).set(port.serviceId, port);
    return Array.from(byAddress, ([address, services]): WantedAddress => {
      const ids = [...services.keys()];
      const [first] = services.get(ids[0] ?? '');
      const isServed = (id: string) =>
        this.#ready.get(id)?.size !== 0 &&
        [...services.get(id)].every(({ key }) => openAt.get(key)?.includes(address));
      return {
        address,
        mode: first?.floating?.mode ?? 'link',
        servedCount: isAttached() ? ids.filter(isServed).length : 0,
        isOfNode: rows.one('floating')?.ofNodes.includes(address) === true,
        isBusy: () => ids.some((id) => listeners.flows(id, 0).total > 0),
      };
    });
  }
}
