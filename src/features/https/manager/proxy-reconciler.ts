import { newId } from '../../../base/io/ids.ts';
import type { ManagerParts } from '../../../control/index.ts';
import { attachProxies, type CommandBody, type StoreChange } from '../../../control/store/index.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { isProxyTask } from '../../../model/https/http-routes.ts';
import type { ServiceObject, TaskObject } from '../../../model/service-model.ts';
import type { NodeObject, ServiceId } from '../../../model/swarm-model.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import { planProxy } from '../core/managed-proxy.ts';

/** Returns whether the change may give the leader work for the HTTP proxy at once. */
function concernsProxy({ table, before, after }: StoreChange): boolean {
  if (table === 'task') return isProxyTask((after ?? before) as TaskObject);
  if (table === 'node')
    return [before, after].some((row) => isUntrusted(row as NodeObject | undefined));
  return table === 'cluster' || (table === 'service' && [before, after].some(hasHttpLabel));
}

function hasHttpLabel(row: unknown): boolean {
  const { labels = {} } = (row as ServiceObject | undefined)?.spec ?? {};
  return 'shoal.http.host' in labels || 'shoal.http.proxy' in labels;
}

/** This task of the leader keeps the service of the HTTP proxy, and its attachments to the networks of the routes. */
export class ProxyReconciler {
  readonly #group: ManagerParts;
  #settledVersion = 0;
  /** No service has had a label for HTTP since a pass that found nothing to do. */
  #isUnused = false;
  readonly #wake: () => void;
  /** The last look-up of the proxy's image, with its result once that is there. */
  #pin: { readonly image: string; pinned?: string } | undefined;

  /** @param wake Asks for another call of `settle`. */
  constructor(group: ManagerParts, wake: () => void) {
    this.#group = group;
    this.#wake = wake;
  }

  /** Every manager notes all changes, because it may become the leader. */
  note(changes: readonly StoreChange[]): void {
    if (!changes.some(concernsProxy)) return;
    this.#isUnused = false;
    this.#wake();
  }

  async settle(): Promise<void> {
    const { replica, log } = this.#group;
    const { version } = replica.state;
    if (this.#isUnused || version === this.#settledVersion) return;
    const planned = planProxy(replica.state, newId<ServiceId>()).command;
    const command = planned && this.#withPinnedImage(planned);
    const isWaiting = planned !== undefined && command === undefined;
    if (!isWaiting) this.#pin = undefined;
    if (command !== undefined) {
      await this.#group.propose(command);
      log.info({ change: command.kind }, 'HTTP proxy service changed');
    }
    if (attachProxies(replica.state, { atMs: 0 }).changes.length > 0)
      await this.#group.propose({ kind: 'proxy_attach' });
    else this.#isUnused = ![...replica.state.rows('service')].some(hasHttpLabel);
    if (!isWaiting) this.#settledVersion = version;
  }

  /** Returns `undefined` while the registry is asked, for which the leader's other tasks must not wait. */
  #withPinnedImage(command: CommandBody): CommandBody | undefined {
    const { pinImage } = this.#group.options;
    if (command.kind !== 'service_create' && command.kind !== 'service_update') return command;
    const { spec } = command;
    if (spec === undefined) return command;
    const { image } = spec.task.container;
    if (pinImage === undefined || isHostImage(image)) return command;
    if (this.#pin?.image !== image) {
      this.#pin = { image };
      void pinImage(image).then((pinned) => {
        if (this.#pin?.image === image) this.#pin.pinned = pinned;
        this.#wake();
      });
    }
    if (this.#pin.pinned === undefined) return undefined;
    const container = { ...spec.task.container, image: this.#pin.pinned };
    return { ...command, spec: { ...spec, task: { ...spec.task, container } } };
  }
}
