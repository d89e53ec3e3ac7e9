import t from 'tap';
import type { OverlayInputs } from '../../../../src/dataplane/overlay/core/inputs.ts';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import { endpointOf, macOfEndpoint, NETWORK_ID, portOf } from '../../../support/overlay.ts';
import { fc } from '../../../support/properties.ts';
import { seedCount } from '../../../support/seeds.ts';
import {
  ACK,
  FIN,
  frameOf,
  ofService,
  RST,
  readFrame,
  type Seen,
  SYN,
  tcpPacket,
  toVip,
  udpPacket,
  VIP,
  VIP6,
  VipBench,
  vipInputs,
} from '../../../support/vips.ts';

const M = macOfEndpoint;
const TASKS = [3, 4, 5] as const;
const address = (n: number, isV6: boolean) => (isV6 ? `fd00:1::${n}` : `10.0.1.${n}`);
const numberOfMac = (mac: string) => Number.parseInt(mac.slice(-2), 16);

/** Closed connections expire after 10 s, which the model does not cover. */
const DURATION_MS_MAX = 9000;

type State = 'ready' | 'draining' | 'gone';

/** Tasks 3 at `b`, 4 at `c` and 5 at this node, except for removed ones. */
function inputsFor(states: Readonly<Record<number, State>>): OverlayInputs {
  const what = (n: number) => {
    const state = states[n] ?? 'gone';
    return state === 'gone' ? {} : ofService(n, state);
  };
  return vipInputs({
    ports: [portOf(1), portOf(2), portOf(5, what(5))],
    endpoints: [endpointOf('b', 3, what(3)), endpointOf('c', 4, what(4))],
    services: [
      {
        id: 's1',
        vips: [VIP, VIP6].map((vip) => ({ networkId: NETWORK_ID, address: vip })),
        balance: DEFAULT_BALANCE,
      },
    ],
  });
}

/** `again`: a retransmission. */
type Sends = 'syn' | 'bytes' | 'again' | 'fin' | 'reset';

type Step =
  | {
      readonly kind: 'send';
      readonly client: number;
      readonly port: number;
      readonly isTcp: boolean;
      readonly isV6: boolean;
      readonly sends: Sends;
    }
  | { readonly kind: 'answer'; readonly flow: number; readonly sends: Sends }
  | { readonly kind: 'state'; readonly task: number; readonly state: State }
  | { readonly kind: 'wait'; readonly ms: number; readonly hasTick: boolean };

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant('send' as const),
      client: fc.constantFrom(1, 1, 2, 5),
      port: fc.integer({ min: 4000, max: 4001 }),
      isTcp: fc.constantFrom(true, true, true, false),
      isV6: fc.constantFrom(false, false, false, true),
      sends: fc.constantFrom<Sends>(
        'syn',
        'syn',
        'bytes',
        'bytes',
        'bytes',
        'again',
        'fin',
        'reset',
      ),
    }),
  },
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('answer' as const),
      flow: fc.nat(),
      sends: fc.constantFrom<Sends>('syn', 'syn', 'syn', 'syn', 'bytes', 'again', 'fin', 'reset'),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('state' as const),
      task: fc.constantFrom(...TASKS),
      state: fc.constantFrom<State>('ready', 'ready', 'draining', 'gone'),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('wait' as const),
      ms: fc.integer({ min: 1, max: 400 }),
      hasTick: fc.boolean(),
    }),
  },
);

interface Flow {
  readonly client: number;
  readonly port: number;
  readonly isTcp: boolean;
  readonly isV6: boolean;
  task: number;
  // TCP only:
  readonly openedMs: number;
  isAccepted: boolean;
  isClosed: boolean;
  hasClientFin: boolean;
  hasTaskFin: boolean;
  isFinished: boolean;
  requestMs: number | undefined;
  /** The client's last segment was a SYN, so that the task's SYN begins a new connection. */
  hasSyn: boolean;
  up: number;
  down: number;
}

const FLAGS: Readonly<Record<Sends, number>> = {
  syn: SYN,
  bytes: ACK,
  again: ACK,
  fin: FIN | ACK,
  reset: RST | ACK,
};

/** Drives the VIP code, and predicts its behaviour from a map of flows and the states of the tasks. */
class World {
  readonly bench = new VipBench(inputsFor({ 3: 'ready', 4: 'ready', 5: 'ready' }));
  readonly states: Record<number, State> = { 3: 'ready', 4: 'ready', 5: 'ready' };
  readonly flows = new Map<string, Flow>();
  #failures = 0;
  #timeouts = 0;

  send({ client, port, isTcp, isV6, sends }: Extract<Step, { kind: 'send' }>): string | undefined {
    this.#expire();
    const vip = isV6 ? VIP6 : VIP;
    const key = `${client} ${port} ${isTcp} ${isV6}`;
    let held = this.flows.get(key);
    if (held !== undefined && this.states[held.task] === 'gone') held = undefined;
    const hasReady = TASKS.some((n) => this.states[n] === 'ready');
    if (held !== undefined && !isTcp && hasReady && this.states[held.task] !== 'ready')
      held = undefined;
    // Until the connection is accepted, the client only repeats its SYN.
    const what = held === undefined || held.isAccepted || sends === 'reset' ? sends : 'syn';
    const isSyn = isTcp && what === 'syn';
    const tried = isSyn && held !== undefined ? this.#replacedTask(held) : undefined;
    const isKept = held !== undefined && tried === undefined;
    if (!isKept) this.flows.delete(key);

    const ends = { from: address(client, isV6), to: vip, fromPort: port, toPort: 80 };
    const carried = what === 'bytes' || what === 'again' ? 'abc' : '';
    const sequence = isSyn ? 99 : (held?.up ?? 100) - (what === 'again' ? carried.length : 0);
    const packet = isTcp
      ? tcpPacket({ ...ends, flags: FLAGS[what], sequence, payload: carried })
      : udpPacket({ ...ends, payload: 'odd' });
    const sent = this.bench.egress(`port-${client}`, toVip(client, packet, vip));
    const anyReady = TASKS.some((n) => this.states[n] === 'ready' && n !== tried);
    if (isTcp && !isKept && what === 'reset')
      return sent.length === 0 ? undefined : 'a reset was answered';
    const isReset = isTcp && !isKept && (!isSyn || !anyReady);
    if (isReset) return this.#expectReset(sent, client, vip);
    if (!isKept && !anyReady)
      return sent.length === 0 ? undefined : 'a datagram was forwarded without a ready task';
    const [only] = sent;
    if (only === undefined || sent.length !== 1) return `${sent.length} frames`;
    const seen = readFrame(only.frame);
    const task = numberOfMac(seen.toMac);
    if (held !== undefined && isKept) {
      if (task !== held.task) return `the flow moved from ${held.task} to ${task}`;
      this.#trackUp(held, what);
    } else {
      if (this.states[task] !== 'ready' || task === tried) return `${task} got a new flow`;
      this.flows.set(key, { client, port, isTcp, isV6, task, ...this.#newFlow() });
    }
    const wantFrom = task === client ? vip : address(client, isV6);
    if (seen.from !== wantFrom || seen.to !== address(task, isV6))
      return `${seen.from} to ${seen.to}`;
    const wantTo = { 3: '192.0.2.98', 4: '192.0.2.99', 5: 'port-5' }[task];
    if (only.to !== wantTo) return `sent to ${only.to}`;
    return soundness(seen, port, 80);
  }

  answer({ flow, sends }: Extract<Step, { kind: 'answer' }>): string | undefined {
    const flows = [...this.flows.values()].filter(({ task }) => this.states[task] !== 'gone');
    const held = flows[flow % Math.max(flows.length, 1)];
    if (held === undefined) return undefined;
    this.#expire();
    const { client, port, isTcp, isV6, task } = held;
    const what = held.isAccepted || sends === 'reset' ? sends : 'syn';
    const carried = what === 'bytes' || what === 'again' ? 'answer' : '';
    const vip = isV6 ? VIP6 : VIP;
    const isSelf = task === client;
    const ends = {
      from: address(task, isV6),
      to: isSelf ? vip : address(client, isV6),
      fromPort: 80,
      toPort: port,
    };
    const sequence = what === 'syn' ? 499 : held.down - (what === 'again' ? carried.length : 0);
    const flags = what === 'syn' ? SYN | ACK : FLAGS[what];
    const packet = isTcp
      ? tcpPacket({
          ...ends,
          flags,
          sequence,
          acknowledgment: what === 'syn' ? 100 : 0,
          payload: carried,
        })
      : udpPacket(ends);
    const frame = isSelf ? toVip(task, packet, vip) : frameOf(M(task), M(client), packet, vip);
    const sent =
      task === 5
        ? this.bench.egress('port-5', frame)
        : this.bench.ingress(task === 3 ? '192.0.2.98' : '192.0.2.99', frame);
    if (isTcp) this.#trackDown(held, what);
    const [only] = sent;
    if (only === undefined || sent.length !== 1) return `${sent.length} frames for an answer`;
    if (only.to !== `port-${client}`) return `an answer to ${only.to}`;
    const seen = readFrame(only.frame);
    if (seen.from !== vip || seen.to !== address(client, isV6))
      return `answer ${seen.from} to ${seen.to}`;
    return soundness(seen, 80, port);
  }

  wait({ ms, hasTick }: Extract<Step, { kind: 'wait' }>): undefined {
    if (this.bench.nowMs + ms > DURATION_MS_MAX) return;
    this.bench.nowMs += ms;
    if (!hasTick) return;
    this.bench.vtep.vips.tick();
    this.#expire();
  }

  do(one: Step): string | undefined {
    switch (one.kind) {
      case 'send':
        return this.send(one);
      case 'answer':
        return this.answer(one);
      case 'wait':
        return this.wait(one);
      case 'state':
        return this.set(one);
    }
  }

  /** Compares the counters of failures and response timeouts. */
  counts(): string | undefined {
    const { vipFailures, vipSilences } = this.bench.stats.totals;
    if (vipFailures !== this.#failures) return `${vipFailures} failures, not ${this.#failures}`;
    return vipSilences === this.#timeouts
      ? undefined
      : `${vipSilences} timeouts, not ${this.#timeouts}`;
  }

  #newFlow() {
    return {
      openedMs: this.bench.nowMs,
      isAccepted: false,
      isClosed: false,
      hasClientFin: false,
      hasTaskFin: false,
      isFinished: false,
      requestMs: undefined,
      hasSyn: false,
      up: 100,
      down: 500,
    };
  }

  /** Response timeouts are detected with every batch. */
  #expire(): void {
    for (const flow of this.flows.values()) {
      const { requestMs, isFinished } = flow;
      if (isFinished || requestMs === undefined || this.bench.nowMs - requestMs < 1000) continue;
      flow.isFinished = true;
      this.#timeouts += 1;
    }
  }

  /** If a SYN starts a new connection: the task that did not accept this one in time, or 0; else `undefined`. */
  #replacedTask(flow: Flow): number | undefined {
    const ageMs = this.bench.nowMs - flow.openedMs;
    if (flow.isClosed) return 0;
    if (flow.isAccepted) return undefined;
    if (ageMs < 900) return undefined;
    this.#failures += 1;
    return flow.task;
  }

  #trackUp(flow: Flow, what: Sends): void {
    if (what === 'bytes') flow.up += 3;
    if (what !== 'reset') flow.hasSyn = what === 'syn' && flow.isAccepted;
    if (what === 'bytes' && flow.isAccepted && !flow.isClosed) flow.requestMs ??= this.bench.nowMs;
    if (what === 'fin') flow.hasClientFin = true;
    this.#trackEnd(flow, what);
  }

  #trackDown(flow: Flow, what: Sends): void {
    const isEarly =
      !flow.isClosed && (!flow.isAccepted || (!flow.isFinished && !flow.hasClientFin));
    if (what === 'reset' && isEarly) this.#failures += 1;
    if (what === 'syn' && !flow.isClosed) flow.isAccepted = true;
    if (what === 'bytes') flow.down += 6;
    if (what === 'syn' && flow.hasSyn)
      Object.assign(flow, {
        hasSyn: false,
        hasClientFin: false,
        hasTaskFin: false,
        up: 100,
        down: 500,
      });
    if (what === 'fin') flow.hasTaskFin = true;
    if (what === 'bytes' || what === 'fin') flow.isFinished = true;
    this.#trackEnd(flow, what);
  }

  #trackEnd(flow: Flow, what: Sends): void {
    flow.isClosed ||= what === 'reset' || (flow.hasClientFin && flow.hasTaskFin);
    flow.isFinished ||= flow.isClosed;
  }

  set({ task, state }: Extract<Step, { kind: 'state' }>): undefined {
    if (state === 'gone') {
      for (const flow of this.flows.values()) if (flow.task === task) flow.task = 0;
    }
    this.states[task] = state;
    this.states[0] = 'gone';
    this.bench.publish(inputsFor(this.states));
  }

  #expectReset(
    sent: readonly { to: string; frame: Buffer }[],
    client: number,
    vip: string,
  ): string | undefined {
    const [only] = sent;
    if (only === undefined || sent.length !== 1) return `${sent.length} frames for a reset`;
    const seen = readFrame(only.frame);
    const isRight = only.to === `port-${client}` && seen.from === vip && (seen.flags & RST) !== 0;
    return isRight && seen.isSound ? undefined : 'no valid reset';
  }
}

function soundness(seen: Seen, fromPort: number, toPort: number): string | undefined {
  if (seen.fromPort !== fromPort || seen.toPort !== toPort) return 'wrong ports';
  return seen.isSound ? undefined : 'wrong checksum';
}

t.test('behaves like the model', async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 5, maxLength: 120, size: 'max' }), (steps) => {
      const world = new World();
      for (const [i, one] of steps.entries()) {
        const fault = world.do(one) ?? world.counts();
        if (fault !== undefined) throw new Error(`step ${i}: ${fault}`);
      }
    }),
    { numRuns: seedCount(150) },
  );
});

t.test('survives random packets', async () => {
  const bench = new VipBench();
  await fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 120 }),
      fc.constantFrom(0x0800, 0x86dd, 0x0806, 0x1234),
      fc.boolean(),
      (noise, etherType, isShaped) => {
        const packet = Buffer.from(noise);
        if (isShaped && packet.length > 40) {
          packet[0] = etherType === 0x0800 ? 0x45 : 0x60;
          packet[9] = [1, 6, 17][(packet[9] ?? 0) % 3] ?? 6;
          packet[6] = [6, 17, 58, 44][(packet[6] ?? 0) % 4] ?? 6;
          Buffer.from(VIP.split('.').map(Number)).copy(packet, 16);
        }
        const type = Buffer.from([etherType >> 8, etherType & 0xff]);
        const head = Buffer.from('025348 4f414c 02420a000101'.replaceAll(' ', ''), 'hex');
        bench.egress('port-1', Buffer.concat([head, type, packet]));
        const back = Buffer.from('02420a00010102420a000103', 'hex');
        bench.ingress('192.0.2.98', Buffer.concat([back, type, packet]));
      },
    ),
    { numRuns: seedCount(2000) },
  );
});
