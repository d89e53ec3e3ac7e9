import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { setOrDelete } from '../../../base/collections.ts';
import { errorMessage } from '../../../base/error.ts';
import { coalesce } from '../../../base/io/coalesce.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { setNamespaceSysctls } from '../../../data-process/namespace-sysctls.ts';
import {
  endProxy,
  findHolders,
  holderMarker,
  isRunning,
  type ProxyProcess,
  proxyProcess,
  socketStem,
} from '../../../data-process/processes.ts';
import { OVERLAY_LINK } from '../../../data-process/routes/core/gateway-rules.ts';
import { inNetns, netnsPathOfPid, withNewNetns } from '../../../dataplane/io/index.ts';
import { isGatewayAttachment } from '../../../model/network-routes.ts';
import type { AttachmentObject } from '../../../model/swarm-model.ts';

const FOREVER_SECONDS = String(2 ** 31 - 1);
/** A new namespace inherits the host's IPv4 settings. The data process enables forwarding after loading the filter. */
const SYSCTLS = {
  'net.ipv4.ip_forward': '0',
  'net.ipv4.conf.all.send_redirects': '0',
  'net.ipv4.conf.default.send_redirects': '0',
  // These save a socket lookup and a reverse route lookup per packet. The namespace has no sockets, and its filter checks
  // the source addresses.
  'net.ipv4.ip_early_demux': '0',
  'net.ipv4.conf.all.accept_local': '1',
  'net.ipv6.conf.all.forwarding': '0',
  'net.ipv6.conf.all.disable_ipv6': '0',
  'net.ipv6.conf.default.accept_ra': '0',
  'net.ipv6.conf.default.accept_dad': '0',
};

type Swarm = SwarmView<'attachments' | 'host'>;

/**
 * Gives each of this node's gateway attachments a namespace on the overlay and the egress bridge.
 *
 * A sleeping process holds each namespace. So its NAT state, and with it all open connections, outlives restarts of the
 * agent and the data process.
 */
export class RouterNamespaces {
  /** Why a gateway could not be created, by network ID. */
  readonly errors = new Map<string, string>();
  readonly #agent: Pick<AgentParts, 'config' | 'log'>;
  readonly #swarm: Swarm;
  /** The key is the attachment ID. */
  readonly #holders = new Map<string, ProxyProcess>();
  #stopChecks: (() => void) | undefined;
  #isClosed = false;
  readonly #requestReconcile = coalesce(
    () => this.#reconcile(),
    (error) => this.#agent.log.warn({ error: errorMessage(error) }, 'route gateways not updated'),
  );

  constructor(agent: Pick<AgentParts, 'config' | 'log'>, swarm: Swarm) {
    this.#agent = agent;
    this.#swarm = swarm;
    for (const holder of findHolders(agent.config.dataDir))
      this.#holders.set(readOrEmpty(holderMarker(holder)), holder);
  }

  update(): void {
    void this.#requestReconcile();
  }

  /** The holders keep running. They end with the node's data processes. */
  close(): void {
    this.#isClosed = true;
    this.#stopChecks?.();
  }

  async #reconcile(): Promise<void> {
    if (this.#isClosed) return;
    const wanted = this.#swarm.assignments.attachments.filter(isGatewayAttachment);
    if (wanted.length + this.#holders.size + this.errors.size === 0) return;
    this.#stopChecks ??= addHousekeeping(() => this.update());
    for (const [id, holder] of this.#holders) {
      if (isRunning(holder) && wanted.some((one) => one.id === id)) continue;
      await this.#swarm.attachments.removeAssigned(id);
      await endProxy(holder);
      this.#holders.delete(id);
    }
    for (const id of this.errors.keys())
      if (!wanted.some(({ networkId }) => networkId === id)) this.errors.delete(id);
    for (const object of wanted) {
      const error = await this.#attach(object).then(() => undefined, errorMessage);
      if (this.#isClosed) return;
      if (error !== undefined && error !== this.errors.get(object.networkId))
        this.#agent.log.warn({ network: object.networkId, error }, 'route gateway not created');
      setOrDelete(this.errors, object.networkId, error);
    }
  }

  async #attach(object: AttachmentObject): Promise<void> {
    const { attachments, host } = this.#swarm;
    if (this.#isClosed || attachments.list().some(({ saved }) => saved.id === object.id)) return;
    if (this.#agent.config.outside === 'none')
      throw new Error('the agent runs with --outside none');
    const { pid } = this.#holders.get(object.id) ?? (await this.#startHolder(object.id));
    await host.joinEgress(netnsPathOfPid(pid), 1);
    await attachments.addAssigned({
      object,
      target: { kind: 'pid', pid },
      ifname: OVERLAY_LINK,
      assigned: { purpose: 'gateway' },
    });
  }

  #startHolder(id: string): Promise<ProxyProcess> {
    return withNewNetns(async (netns) => {
      setNamespaceSysctls(netns, SYSCTLS);
      const options = { cwd: '/', detached: true, stdio: 'ignore' } as const;
      const child = inNetns(netns, () => spawn('sleep', [FOREVER_SECONDS], options));
      child.unref();
      await once(child, 'spawn');
      const holder = proxyProcess(socketStem(this.#agent.config.dataDir), child.pid ?? 0);
      try {
        writeFileSync(holderMarker(holder), id, { mode: 0o600 });
      } catch (error) {
        child.kill();
        throw error;
      }
      this.#holders.set(id, holder);
      return holder;
    });
  }
}
