import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import type { Test } from 'tap';
import type { RecordMember } from '../../../src/gossip/core/record-core.ts';
import { until } from '../../support/until.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { openPlane } from './planes.ts';

/** The largest jump of the clock that a plane does not take for a pause of its own process. */
const STEP_MS = 200;

/**
 * A TCP proxy that can hold back its data. Its kernel still acknowledges the data, as that of a busy host does.
 */
class Gate {
  readonly #server = createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();
  #held: (() => void)[] | undefined;
  readonly #targetPort: number;

  constructor(targetPort: number) {
    this.#targetPort = targetPort;
  }

  get heldCount(): number {
    return this.#held?.length ?? 0;
  }

  async listen(port = 0): Promise<number> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening');
    return (this.#server.address() as AddressInfo).port;
  }

  hold(): void {
    this.#held ??= [];
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const deliver of held) deliver();
  }

  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.#server.close();
    this.cut();
  }

  #accept(a: Socket): void {
    const b = connect(this.#targetPort, '127.0.0.1');
    this.#forward(a, b);
    this.#forward(b, a);
  }

  #forward(from: Socket, to: Socket): void {
    const pass = (deliver: () => void) => this.#held?.push(deliver) ?? deliver();
    this.#sockets.add(from.setNoDelay());
    from.on('data', (bytes) => pass(() => to.write(bytes)));
    from.on('close', () => pass(() => to.destroy())).on('error', () => {});
  }
}

/** Opens two planes on virtual time. `a` knows nothing of `b` yet, and will dial it through a gate. `b` echoes, and never dials. */
export async function openSlowLink(t: Test) {
  const clock = useVirtualClock(t, { hasRealIo: true });
  const [a, b] = [await openPlane('a'), await openPlane('b')];
  const gate = new Gate(b.port);
  const port = await gate.listen();
  t.teardown(async () => {
    gate.close();
    await Promise.all([a.close(), b.close()]);
  });
  b.setAdmitted(new Map([['a', a.peerId]]));
  b.tunnels.onTunnel((tunnel) => tunnel.pipe(tunnel));
  const admit = () => a.setAdmitted(new Map([['b', b.peerId]]));
  const list = (state: RecordMember['state']) =>
    a.setMembers([{ id: 'b', address: '127.0.0.1', port, state }]);
  return {
    a,
    gate,
    port,
    admit,
    list,
    /** Resolves when `a` is connected, and has compared its records with those of `b`. */
    async connect() {
      admit();
      list('alive');
      await until(() => a.stats().counters['exchange_complete'] !== undefined);
    },
    /** Resolves to the tunnel, or to the error. */
    open: (): Promise<Duplex | Error> =>
      a.tunnels.open('b', new AbortController().signal).catch((error) => error),
    /** Lets time pass quickly. `a` keeps asking `b` for its records, as it does when a round is unanswered. */
    async pass(ms: number) {
      for (const endMs = clock.nowMs + ms; clock.nowMs < endMs; await delay(1)) {
        a.records.sync('b');
        clock.stall(STEP_MS);
      }
    },
  };
}

/** Resolves to `works` if the tunnel echoes, and otherwise to the message of its error. */
export async function checkEcho(tunnel: Duplex | Error): Promise<string> {
  if (tunnel instanceof Error) return tunnel.message;
  try {
    tunnel.write('?');
    for await (const chunk of tunnel) if (String(chunk).endsWith('?')) return 'works';
    return 'ended';
  } catch (error) {
    return (error as Error).message;
  }
}
