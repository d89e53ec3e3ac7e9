import type { BalanceConfig } from '../../src/dataplane/services/balance/config.ts';
import { DEFAULT_BALANCE } from '../../src/dataplane/services/balance/config.ts';
import { endpointOf, macOfEndpoint, NETWORK_ID, portOf } from './overlay.ts';
import {
  ACK,
  FIN,
  frameOf,
  ofService,
  RST,
  readFrame,
  SYN,
  tcpPacket,
  toVip,
  VIP,
  VipBench,
  vipInputs,
} from './vips.ts';

/**
 * Behaviour of a task for a new connection: its response time in milliseconds (infinite: no response), or:
 * sends data first, resets after the request or after accepting, or closes without data.
 */
export type Behaviour = number | 'greets' | 'resets-request' | 'resets-accepted' | 'closes';
export type BehaviourAt = (nowMs: number, port: number) => Behaviour;

/** Interval of `Vtep.tick`. */
const TICK_MS = 100;
/** Endpoint number of the first task; all are at `b`. */
const FIRST_TASK = 10;
const REMOTE = '192.0.2.98';

interface LoadOptions {
  /** New connections per second, evenly spaced. */
  readonly rate: number;
  readonly balance?: Partial<BalanceConfig>;
  /** Time after which a client without response closes the connection. */
  readonly patienceMs?: number;
}

/** Simulates connections of one client to a VIP, packet by packet in virtual time. */
export class VipLoad {
  readonly bench: VipBench;
  readonly #tasks: readonly BehaviourAt[];
  readonly #everyMs: number;
  readonly #patienceMs: number;
  readonly #due = new Map<number, (() => void)[]>();
  /** Number of connections, and time of the last one, by task. */
  readonly connections: number[];
  readonly lastMs: number[];
  /** Selects the service's port by the client's. */
  portOf: (port: number) => number = () => 80;
  #nextMs = 0;
  #port = 20_000;

  constructor(tasks: readonly BehaviourAt[], { rate, balance, patienceMs = 5000 }: LoadOptions) {
    this.#tasks = tasks;
    this.#everyMs = 1000 / rate;
    this.#patienceMs = patienceMs;
    this.connections = tasks.map(() => 0);
    this.lastMs = tasks.map(() => Number.NEGATIVE_INFINITY);
    this.bench = new VipBench(
      vipInputs({
        ports: [portOf(1)],
        endpoints: tasks.map((_, i) => endpointOf('b', FIRST_TASK + i, ofService(FIRST_TASK + i))),
        services: [
          {
            id: 's1',
            vips: [{ networkId: NETWORK_ID, address: VIP }],
            balance: { ...DEFAULT_BALANCE, ...balance },
          },
        ],
      }),
    );
  }

  get totals() {
    return this.bench.stats.totals;
  }

  run(untilMs: number): this {
    for (; this.bench.nowMs < untilMs; this.bench.nowMs += 1) {
      const nowMs = this.bench.nowMs;
      for (const act of this.#due.get(nowMs) ?? []) act();
      this.#due.delete(nowMs);
      if (nowMs % TICK_MS === 0) this.bench.vtep.vips.tick();
      for (; this.#nextMs <= nowMs; this.#nextMs += this.#everyMs) this.#connect();
    }
    return this;
  }

  #after(ms: number, act: () => void): void {
    const atMs = this.bench.nowMs + Math.max(1, Math.round(ms));
    const others = this.#due.get(atMs);
    if (others === undefined) this.#due.set(atMs, [act]);
    else others.push(act);
  }

  #connect(): void {
    const fromPort = this.#port;
    // Wraps after more ports than there are open connections.
    this.#port = fromPort === 59_999 ? 20_000 : fromPort + 1;
    const toPort = this.portOf(fromPort);
    let task = -1;
    const up = (flags: number, sequence: number, payload = '') => {
      const packet = tcpPacket({
        from: '10.0.1.1',
        to: VIP,
        fromPort,
        toPort,
        flags,
        sequence,
        payload,
      });
      const [sent] = this.bench.egress('port-1', toVip(1, packet));
      if (sent?.to === REMOTE)
        task = Number.parseInt(readFrame(sent.frame).toMac.slice(-2), 16) - FIRST_TASK;
    };
    const down = (flags: number, sequence: number, payload = '') => {
      const from = `10.0.1.${FIRST_TASK + task}`;
      const packet = tcpPacket({
        from,
        to: '10.0.1.1',
        fromPort: toPort,
        toPort: fromPort,
        flags,
        sequence,
        acknowledgment: 101,
        payload,
      });
      const frame = frameOf(macOfEndpoint(FIRST_TASK + task), macOfEndpoint(1), packet, VIP);
      this.bench.ingress(REMOTE, frame);
    };
    up(SYN, 100);
    const behaviour = (this.#tasks[task] as BehaviourAt)(this.bench.nowMs, fromPort);
    this.connections[task] = (this.connections[task] as number) + 1;
    this.lastMs[task] = this.bench.nowMs;
    let isClosed = false;
    this.#after(1, () => {
      down(SYN | ACK, 500);
      up(ACK, 101);
      if (behaviour === 'resets-accepted') return down(RST, 501);
      if (behaviour === 'closes') {
        down(FIN | ACK, 501);
        up(FIN | ACK, 101);
        return;
      }
      if (behaviour === 'greets') down(ACK, 501, 'hello');
      up(ACK, 101, 'question');
      // The task's kernel acknowledges the data in any case.
      this.#after(1, () => down(ACK, behaviour === 'greets' ? 506 : 501));
      if (behaviour === 'resets-request') return this.#after(2, () => down(RST, 501));
      const answersMs = behaviour === 'greets' ? this.#patienceMs * 2 : behaviour;
      const end = () => {
        isClosed = true;
        up(FIN | ACK, 109);
      };
      if (answersMs < this.#patienceMs)
        this.#after(answersMs, () => {
          down(ACK, 501, 'answer');
          end();
          down(FIN | ACK, 507);
          up(ACK, 110);
        });
      else
        this.#after(this.#patienceMs, () => {
          if (!isClosed) end();
        });
    });
  }
}
