import type { DataClient } from '../../data-process/client.ts';
import type { RowTypes } from '../../data-process/rows.ts';
import type { ItemStatus } from '../../dataplane/host/index.ts';
import { INGRESS_IFNAME } from '../../dataplane/host/index.ts';
import type { SavedAttachment } from '../host/state-file.ts';

/** Passes the agent's requests about the host's state to the data process, which owns that state. */
export class HostClient {
  readonly #data: DataClient;
  readonly #avoided: () => readonly string[];
  /** The host's own links to overlays, which the guard of the data port covers. */
  readonly #links = new Set<string>();
  /** The host's addresses on the ingress network. */
  readonly #replies = new Set<string>();

  /**
   * @param saved Their interfaces may have outlived the previous agent.
   * @param avoided Returns the subnets and addresses that the swarm uses or reserves.
   */
  constructor(
    data: DataClient,
    saved: readonly SavedAttachment[],
    avoided: () => readonly string[],
  ) {
    this.#data = data;
    this.#avoided = avoided;
    for (const one of saved) if (isOnHost(one)) this.#links.add(one.ifname);
    data.set('hostLinks', '', [...this.#links]);
  }

  /** Lists the items of the host's state, with their status. */
  list(): Promise<ItemStatus[]> {
    return this.#data.call('hostItems');
  }

  /** Takes effect with the next flush, which must precede the interface. */
  setGuarded(attachment: SavedAttachment, isGuarded: boolean): void {
    if (!isOnHost(attachment) || this.#links.has(attachment.ifname) === isGuarded) return;
    this.#links[isGuarded ? 'add' : 'delete'](attachment.ifname);
    this.#data.set('hostLinks', '', [...this.#links]);
  }

  /** Sets the ports that masquerading does not give to tasks. The change takes effect with the next flush. */
  reservePorts(ports: RowTypes['reservedPorts']): void {
    if (JSON.stringify(ports) !== JSON.stringify(this.#data.rows.one('reservedPorts')))
      this.#data.set('reservedPorts', '', ports);
  }

  /** Connects a namespace to the egress bridge: see `EgressBridge.join`. */
  joinEgress(netns: string, overlayCount = 0): Promise<void> {
    return this.#data.call('joinEgress', netns, overlayCount, this.#avoided());
  }

  /** `ProcessCalls.restoreEgress` describes this call. */
  restoreEgress(namespaces: readonly string[]): Promise<void> {
    return this.#data.call('restoreEgress', namespaces, this.#avoided());
  }

  /** `ProcessCalls.acceptReplies` describes this call. */
  async acceptReplies(cidr: string): Promise<string | undefined> {
    const error = await this.#data.call('acceptReplies', cidr);
    this.#replies.add(cidr);
    return error;
  }

  /** Never rejects. */
  async stopAcceptingReplies(): Promise<void> {
    this.#replies.clear();
    await this.#data.call('stopAcceptingReplies').catch(() => {});
  }

  /** Repeats for a new data process the calls that set state in the last one. It never rejects. */
  async repeat(): Promise<void> {
    for (const cidr of this.#replies) await this.acceptReplies(cidr).catch(() => {});
  }
}

function isOnHost({ target, ifname }: SavedAttachment): boolean {
  return target.kind === 'host' && ifname !== INGRESS_IFNAME;
}
