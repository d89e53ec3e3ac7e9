import type { UplinkObstacle } from '../../../model/uplinks.ts';
import { chooseSource, NO_SOURCE, type UplinkBinding, UplinkRouting } from '../../io/index.ts';
import type { UplinkHost } from '../core/uplink-paths.ts';

/** The packet thread's view of the uplinks. Without any, it has no socket, and leaves all to the host's routing. */
export class UplinkSteering implements UplinkHost {
  source = NO_SOURCE;
  #routing: UplinkRouting | undefined;

  setUplinks(names: readonly string[] = []): void {
    this.#routing?.close();
    this.#routing = names.length > 0 ? new UplinkRouting(names) : undefined;
  }

  refresh(): void {
    this.#routing?.refresh();
  }

  isRemote(address: string): boolean {
    return this.#routing?.isRemote(address) ?? false;
  }

  obstacleOf(uplink: string, address: string | undefined): UplinkObstacle | undefined {
    return this.#routing?.obstacleOf(uplink, address);
  }

  carriesVxlan(uplink: string, address: string): boolean {
    return this.#routing?.isHostChoice(uplink, address, chooseSource(this.source, address)) ?? true;
  }

  /** Returns the binding for a datagram, or `undefined` if the host's routing applies. */
  bindingTo(uplink: string | undefined, address: string): UplinkBinding | undefined {
    return uplink === undefined ? undefined : this.#routing?.bindingTo(uplink, address);
  }

  /** Like `bindingTo`, but also `undefined` where the faster unbound sockets use that uplink. */
  overrideTo(uplink: string | undefined, address: string): UplinkBinding | undefined {
    return uplink === undefined ? undefined : this.#routing?.overrideTo(uplink, address);
  }
}
