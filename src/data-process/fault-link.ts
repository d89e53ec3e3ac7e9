import { closeSync, existsSync, openSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { attempt } from '../base/attempt.ts';
import { parseJson } from '../base/json.ts';
import { FAULT_SOCKET } from '../model/fault-names.ts';
import type {
  SubscribedFault,
  SubscribeRequest,
  SubscriptionMessage,
} from '../model/fault-subscription.ts';
import type { Dataplane } from './dataplane.ts';
import { DnsFaults, type FaultyResolvers } from './dns-faults.ts';
import { FaultEffects } from './fault-effects.ts';

const POLL_MS = 500;
/** The faults of an injector that is silent for this many polls count as ended, like those of its eBPF program. */
const LEASE_POLLS = 6;

type Packets = Pick<Dataplane, 'ask' | 'applied' | 'commandPaths' | 'forgetFault'>;
type Ports = Pick<Dataplane, 'forgetFault'>;

/**
 * Subscribes the data process to the node's fault injector (ADR 79). Restrictions of paths and DNS faults last only while the injector
 * responds, and need no agent. Without an injector this class has no socket and no timer.
 */
export class FaultLink {
  readonly #dataDir: string;
  readonly #packets: Packets;
  readonly #ports: Ports;
  readonly #effects = new FaultEffects();
  readonly #dns: DnsFaults;
  /** The callbacks of unanswered requests, oldest first. */
  readonly #pending: ((isAnswered: boolean) => void)[] = [];
  #socket: Socket | undefined;
  #silentPolls = 0;
  #recovery: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(dataDir: string, packets: Packets, ports: Ports, resolvers: FaultyResolvers) {
    this.#dataDir = dataDir;
    this.#packets = packets;
    this.#ports = ports;
    this.#dns = new DnsFaults(resolvers, () => void this.#request(this.#effects.faultByPeer));
  }

  /**
   * Subscribes if an injector is running, reports the dropped frames, and waits until the current faults are applied.
   *
   * @returns Whether an injector has responded.
   */
  async sync(): Promise<boolean> {
    if (this.#isClosed) return false;
    this.#socket ??= attempt(() => this.#connect());
    if (!(await this.#request(this.#effects.faultByPeer)) || this.#isClosed) return false;
    await this.#packets.applied();
    return true;
  }

  /** The restrictions stay for the packet thread's last moments. A successor subscribes by itself. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#recovery);
    this.#socket?.destroy();
  }

  #connect(): Socket | undefined {
    if (!existsSync(join(this.#dataDir, FAULT_SOCKET))) return undefined;
    // The full path may exceed the 108 bytes of `sun_path`.
    const directory = openSync(this.#dataDir, 'r');
    const polling = setInterval(() => this.#poll(), POLL_MS);
    let partial = '';
    this.#silentPolls = 0;
    return connect(`/proc/self/fd/${directory}/${FAULT_SOCKET}`)
      .setEncoding('utf8')
      .on('data', (chunk: string) => {
        const lines = (partial + chunk).split('\n');
        partial = lines.pop() ?? '';
        for (const line of lines) this.#onMessage(parseJson(line) ?? {});
      })
      .on('error', () => {})
      .on('close', () => {
        closeSync(directory);
        clearInterval(polling);
        this.#socket = undefined;
        this.#onLost();
        this.#pending.length = 0;
      });
  }

  #poll(): void {
    if (++this.#silentPolls > LEASE_POLLS) this.#onLost();
    else if (this.#pending.length === 0) void this.#request(this.#effects.faultByPeer);
  }

  async #request(faultByPeer: ReadonlyMap<string, string>): Promise<boolean> {
    const drops = faultByPeer.size > 0 ? await this.#packets.ask('faultDrops') : [];
    if (this.#socket === undefined || this.#silentPolls > LEASE_POLLS) return false;
    const request: SubscribeRequest = {
      op: 'subscribe',
      dropped: [
        ...[...drops].map(([peer, count]) => [faultByPeer.get(peer) ?? '', count] as const),
        ...this.#dns.takeCounts(),
      ],
    };
    this.#socket.write(`${JSON.stringify(request)}\n`);
    return new Promise((resolve) => this.#pending.push(resolve));
  }

  #onMessage({ faults, isAnswer }: SubscriptionMessage): void {
    this.#silentPolls = 0;
    if (faults !== undefined) this.#step(faults);
    if (isAnswer) this.#pending.shift()?.(true);
  }

  /** The callbacks stay in the queue, because an injector that hangs may still answer. */
  #onLost(): void {
    for (const resolve of this.#pending) resolve(false);
    this.#step([]);
  }

  #step(faults?: readonly SubscribedFault[]): void {
    if (this.#isClosed) return;
    const effects = this.#effects;
    const { faultByPeer } = effects;
    effects.step(faults ? { kind: 'faults', faults } : { kind: 'timeout' }, performance.now());
    for (const effect of effects.takeReady()) {
      if (effect.kind !== 'forget-fault') this.#packets.commandPaths(effect);
      else for (const owner of [this.#packets, this.#ports]) owner.forgetFault(effect.sinceMs);
    }
    const hasDnsChanged = faults !== undefined && this.#dns.set(faults);
    // The last counts belong to the previous faults.
    if (effects.faultByPeer !== faultByPeer || hasDnsChanged) void this.#request(faultByPeer);
    clearTimeout(this.#recovery);
    const atMs = effects.nextDeadlineMs();
    if (atMs !== undefined)
      this.#recovery = setTimeout(() => this.#step(), Math.max(0, atMs - performance.now()));
  }
}
