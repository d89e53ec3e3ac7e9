import type {
  AgentMessage,
  ManagerMessage,
} from '../../../../src/control/dispatch/wire/messages.ts';
import { Channel } from '../../../../src/control/transport/channel.ts';
import type { NodeRegistration } from '../../../../src/control/wire/model.ts';
import type { NodeId } from '../../../../src/model/swarm-model.ts';
import { idOf } from '../../fleet/counts.ts';
import type { SimManager } from './manager.ts';
import type { OneWayNetwork } from './network.ts';

const BEAT_MS = 1_000;
const SILENCE_MS_MAX = 15_000;
const STALE_MS_MAX = 3_000;

/** A worker's session. Like a real one, it prefers followers, and leaves a manager that is silent or stale. */
export class SimWorker {
  readonly index: number;
  readonly id: NodeId;
  /** The names of the networks in its assignments. */
  readonly networks = new Set<string>();
  /** It claims that it cannot dial the leader, and never keeps a session with it. */
  isLying = false;
  dialChecks = 0;
  readonly #network: OneWayNetwork;
  readonly #managers: readonly SimManager[];
  readonly #registration: NodeRegistration;
  readonly #tried = new Set<SimManager>();

  constructor(
    network: OneWayNetwork,
    index: number,
    managers: readonly SimManager[],
    registration: NodeRegistration,
  ) {
    this.index = index;
    this.id = idOf('n', index) as NodeId;
    this.#network = network;
    this.#managers = managers;
    this.#registration = registration;
  }

  connect(): void {
    if (this.#tried.size === this.#managers.length) this.#tried.clear();
    const left = this.#managers.filter((one) => !this.#tried.has(one));
    const manager = left.find(({ isLeader }) => !isLeader) ?? left[0]!;
    this.#tried.add(manager);
    const { address } = this.#registration;
    this.#network
      .dial(this.index, manager.index, (far) => manager.dispatcher.accept(far, this.id, address))
      .then(
        (stream) => this.#runSession(manager, stream),
        () => this.connect(),
      );
  }

  #runSession(manager: SimManager, stream: ConstructorParameters<typeof Channel>[0]): void {
    let [receivedMs, freshMs] = [performance.now(), performance.now()];
    const send = (message: AgentMessage) => channel.send(message);
    const channel: Channel = new Channel(stream, {
      onMessage: (value) => {
        const message = value as ManagerMessage;
        receivedMs = performance.now();
        if ('stale' in message && !message.stale) freshMs = receivedMs;
        if (message.kind === 'goodbye') channel.destroy();
        if (message.kind === 'assignments')
          for (const { spec } of message.change.networks?.put ?? []) this.networks.add(spec.name);
        if (message.kind === 'dial_check')
          void this.#checkDial(message.remote.address).then((isReached) =>
            send({ kind: 'dial_result', remote: message.remote, isReached }),
          );
      },
      onClose: () => {
        clearInterval(beats);
        setTimeout(() => this.connect(), 100);
      },
    });
    const beats = setInterval(() => {
      const isLost =
        performance.now() - receivedMs > SILENCE_MS_MAX || receivedMs - freshMs > STALE_MS_MAX;
      if (isLost || (this.isLying && manager.isLeader)) channel.destroy();
      else send({ kind: 'heartbeat' });
    }, BEAT_MS);
    const registration = this.#registration;
    send({ kind: 'hello', registration, session: Date.now(), era: 0, version: 0, bare: false });
  }

  async #checkDial(address: string): Promise<boolean> {
    this.dialChecks++;
    const { index } = this.#managers.find(({ hint }) => hint.address.address === address)!;
    return !this.isLying && (await this.#network.probe(this.index, index));
  }
}
