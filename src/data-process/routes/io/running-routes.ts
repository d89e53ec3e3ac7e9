import { isDeepStrictEqual } from 'node:util';
import { errorMessage } from '../../../base/error.ts';
import { coalesce } from '../../../base/io/coalesce.ts';
import { CoreDriver, nowMs } from '../../../base/io/driver.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import type { SetRow } from '../../rows.ts';
import type { RouteFacts } from '../core/rows.ts';
import { GatewaySelector, type SelectorInput, type SelectorReady } from '../core/selector.ts';
import { Subscribers } from '../core/subscribers.ts';
import {
  decodeGatewayMessage,
  encodeGatewayMessage,
  type GatewayMessage,
  type GatewayReport,
  KEEPALIVE,
} from '../wire/messages.ts';
import { RouteClients } from './clients.ts';
import { Gateways, type GatewaysOptions } from './gateways.ts';
import { TrafficWatch, type WatchedClient } from './traffic-watch.ts';

const REPAIR_INTERVAL_MS = 10_000;
const NO_ROUTES: GatewayReport = { isEnforcing: false, states: new Map() };

export interface RoutesOptions extends GatewaysOptions {
  readonly save: SetRow;
  send(node: string, bytes: Uint8Array): void;
  /** Sends one probe on the path, without counting as traffic. */
  ping(node: string): void;
  /** `blockedSources` has changed. */
  onSourcesChanged(): void;
}

/** Connects the two roles of a node, client and gateway, to the health checks. */
export class RunningRoutes {
  readonly selector: GatewaySelector;
  /** These two resolve when the kernel has the current rows. They never reject. */
  readonly updateClients = coalesce(() => this.#guard(() => this.#clients.reconcile()));
  readonly updateGateways = coalesce(() => this.#guard(() => this.#reconcileGateways()));
  readonly #options: RoutesOptions;
  readonly #onChange: () => void;
  readonly #driver: CoreDriver<SelectorInput, SelectorReady>;
  readonly #clients: RouteClients;
  readonly #gateways: Gateways;
  readonly #subscribers = new Subscribers();
  readonly #traffic = new TrafficWatch();
  readonly #stops: readonly (() => void)[];
  #isClosed = false;

  /** @param onChange Called when a selected gateway has changed. */
  constructor(
    options: RoutesOptions,
    guests: ReadonlyMap<string, WatchedClient>,
    onChange: () => void,
  ) {
    const { self, rows } = options;
    this.#options = options;
    this.#onChange = onChange;
    this.selector = new GatewaySelector(self, rows.one('routeChoices'));
    this.#driver = new CoreDriver(this.selector, (ready) => this.#perform(ready));
    this.#clients = new RouteClients(rows, this.selector, options.egress);
    this.#gateways = new Gateways(options);
    const pollTraffic = coalesce(() => this.#guard(() => this.#pollTraffic(guests)));
    this.#stops = [
      addHousekeeping(() => void pollTraffic()),
      addHousekeeping(() => void this.#guard(async () => this.#gateways.checkPaths())),
      addHousekeeping(() => void this.updateGateways()),
      addHousekeeping(() => this.#sendKeepalives()),
      addHousekeeping(() => this.repairClients(), REPAIR_INTERVAL_MS),
    ];
  }

  get blockedSources(): readonly string[] {
    return this.#gateways.blockedSources;
  }

  readNetworks(): void {
    this.#driver.input({ kind: 'networks', networks: this.#options.rows.of('routedNetworks') });
  }

  repairClients(): void {
    this.#clients.invalidate();
    void this.updateClients();
  }

  receive(node: string, bytes: Uint8Array): void {
    const message = decodeGatewayMessage(bytes);
    if (message !== undefined) this.#onMessage(node, message);
  }

  facts(): RouteFacts {
    const { served } = this.#gateways;
    const used = this.selector
      .status()
      .map((use) => ({ ...use, hidden: this.#clients.listHidden(use.networkId, use.prefix) }));
    return { used, served, failures: this.#clients.failures() };
  }

  /** Routes and rules stay in the kernel for the next process. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#driver.stop();
    for (const stop of this.#stops) stop();
    await Promise.all([this.updateClients(), this.updateGateways()]);
  }

  async #guard(pass: () => Promise<void>): Promise<void> {
    if (this.#isClosed) return;
    await pass().catch((error) =>
      this.#options.log.warn({ error: errorMessage(error) }, 'network routes not updated'),
    );
  }

  async #pollTraffic(guests: ReadonlyMap<string, WatchedClient>): Promise<void> {
    const { rows } = this.#options;
    const clients = new Map<string, WatchedClient>([...rows.of('routeClients'), ...guests]);
    const used = await this.#traffic.poll(clients, rows.of('routedNetworks'));
    for (const networkId of [...used, ...this.#clients.waiting])
      this.#driver.input({ kind: 'traffic', networkId });
  }

  #onMessage(node: string, message: GatewayMessage): void {
    const { vni } = message;
    if (message.kind === 'report') this.#driver.input({ ...message, node });
    else if (
      this.#options.rows
        .of('routedNetworks')
        .values()
        .some((one) => one.vni === vni)
    ) {
      this.#subscribers.onQuery(node, vni, nowMs(), message.mayRest);
      this.#report(node, vni);
    }
  }

  /** A new process stays silent until it knows the state, because "no routes" would make all clients fail over. */
  #report(node: string, vni: number): void {
    const { reports } = this.#gateways;
    if (reports) this.#send(node, { kind: 'report', vni, report: reports.get(vni) ?? NO_ROUTES });
  }

  #send(node: string, message: GatewayMessage): void {
    if (node === this.#options.self) this.#onMessage(node, message);
    else this.#options.send(node, encodeGatewayMessage(message));
  }

  #sendKeepalives(): void {
    for (const node of this.#subscribers.listSilent(nowMs()))
      if (node !== this.#options.self) this.#options.send(node, KEEPALIVE);
    for (const node of this.#subscribers.takePings(nowMs())) this.#options.ping(node);
  }

  async #reconcileGateways(): Promise<void> {
    const { reports: before, blockedSources } = this.#gateways;
    await this.#gateways.reconcile();
    if (!isDeepStrictEqual(blockedSources, this.blockedSources)) this.#options.onSourcesChanged();
    for (const { node, vni } of this.#subscribers.list(nowMs())) {
      if (!isDeepStrictEqual(before?.get(vni), this.#gateways.reports?.get(vni)))
        this.#report(node, vni);
    }
  }

  #perform({ queries, hasChanged }: SelectorReady): void {
    const { rows, save, log } = this.#options;
    for (const { node, ...query } of queries) this.#send(node, { kind: 'query', ...query });
    if (!hasChanged) return;
    const [before = {}, after] = [rows.one('routeChoices'), this.selector.save()];
    for (const route of Object.keys({ ...before, ...after }))
      if (before[route] !== after[route])
        log.info({ route, gateway: after[route] ?? 'none' }, 'route gateway changed');
    save('routeChoices', '', after);
    void this.updateClients();
    this.#onChange();
  }
}
