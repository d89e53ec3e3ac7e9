import { FRAME_HEADER_BYTES } from '../../../src/base/frames.ts';
import type { Prng } from '../../../src/base/prng.ts';
import {
  type AssignmentTables,
  applyAssignmentChange,
} from '../../../src/control/dispatch/core/assignments.ts';
import { TaskReports } from '../../../src/control/dispatch/io/task-reports.ts';
import type { AgentMessage, ManagerMessage } from '../../../src/control/dispatch/wire/messages.ts';
import { decodeJson, encodeControlFrame } from '../../../src/control/wire/frame.ts';
import type { NodeRegistration } from '../../../src/control/wire/model.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { pluginsWith } from '../../control/orchestrate/objects.ts';
import { REGISTRATION } from '../../control/support.ts';
import { addressOf, Counts, idOf } from './counts.ts';
import { type Host, LATENCY_MS, LinkEnd } from './link.ts';
import type { FleetManager } from './manager.ts';
import { SimulatedTasks } from './tasks.ts';
import { uncounted } from './thread-time.ts';
import type { VirtualTime } from './virtual-time.ts';

const HEARTBEAT_MS = 5_000;
const RETRY_MS = 2_000;

/** Managers send one buffer to all their sessions, which is parsed once. */
const parsed = new WeakMap<Buffer, ManagerMessage>();

function parse(frame: Buffer): ManagerMessage {
  const decode = () => decodeJson(frame.subarray(FRAME_HEADER_BYTES)) as ManagerMessage;
  const message = parsed.get(frame) ?? uncounted(decode);
  parsed.set(frame, message);
  return message;
}

/**
 * A node's session and its tasks. It counts the tables that all nodes share
 * but does not keep them: a thousand copies would not fit into one process.
 */
export class FleetWorker implements Host {
  readonly counts = new Counts();
  readonly id: NodeId;
  readonly registration: NodeRegistration;
  side = 0;
  /** The agent runs. */
  isUp = false;
  /** The latest version of the store that it has received, and when. */
  version = 0;
  versionAtMs = 0;
  readonly #time: VirtualTime;
  readonly #prng: Prng;
  readonly #choose: () => FleetManager;
  readonly #tasks: SimulatedTasks;
  readonly #reports: TaskReports;
  #tables: AssignmentTables | undefined;
  #link: LinkEnd | undefined;
  #pending: { resolve(): void; reject(): void } | undefined;
  #receivedMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #isBare = false;

  constructor(time: VirtualTime, prng: Prng, index: number, choose: () => FleetManager) {
    const address = addressOf(index);
    const own = { hostname: `node${index}` };
    this.id = idOf('n', index) as NodeId;
    this.registration = {
      ...REGISTRATION,
      address,
      dataPathAddress: address,
      gossipAddress: address,
      description: { ...REGISTRATION.description, plugins: pluginsWith('engine'), ...own },
    };
    this.#time = time;
    this.#prng = prng;
    this.#choose = choose;
    this.#reports = new TaskReports({
      send: (reports) =>
        new Promise((resolve, reject) => {
          this.#pending = { resolve, reject };
          this.#send({ kind: 'status', request: 1, reports });
        }),
      committed: (reports) => this.#tasks.onCommitted(reports),
    });
    this.#tasks = new SimulatedTasks({
      prng,
      after: (delayMs, act) => time.after(delayMs, this, act),
      report: (reports) => {
        this.counts.steps += 1;
        this.#reports.add(reports);
      },
    });
  }

  start(): void {
    this.isUp = true;
    this.#connect();
  }

  /** The tasks run on. */
  stop(): void {
    this.isUp = false;
    this.#isBare = true;
    this.#link?.destroy();
  }

  #connect(): void {
    if (!this.isUp || this.#link !== undefined) return;
    const manager = this.#choose();
    if (manager.side !== this.side) return void setTimeout(() => this.#connect(), RETRY_MS);
    const [link, far] = LinkEnd.pair(this.#time, this, manager);
    this.#link = link;
    this.#receivedMs = this.#time.nowMs;
    link.absorbs = (frame) => this.#absorb(parse(frame));
    link.on('data', (frame: Buffer) => this.#onMessage(parse(frame)));
    link.on('close', () => this.#onClose());
    const { registration, version } = this;
    this.#time.after(0, manager, () =>
      manager.dispatcher.accept(far, this.id, registration.address),
    );
    this.#send({
      kind: 'hello',
      registration,
      session: Date.now(),
      era: 0,
      version,
      bare: this.#isBare,
    });
    this.#beatSoon();
  }

  #onClose(): void {
    clearTimeout(this.#timer);
    this.#link = undefined;
    this.#reports.pause();
    this.#pending?.reject();
    this.#tasks.setReachable(false);
    setTimeout(() => this.#connect(), this.#prng.nextBelow(200));
  }

  #beatSoon(): void {
    const beat = () => {
      if (this.#time.nowMs - this.#receivedMs > 3 * HEARTBEAT_MS) return void this.#link?.destroy();
      this.#send({ kind: 'heartbeat' });
      this.#beatSoon();
    };
    this.#timer = setTimeout(beat, HEARTBEAT_MS * (0.75 + this.#prng.nextFloat() / 4));
  }

  #send(message: AgentMessage): void {
    this.#link?.write(encodeControlFrame(message));
  }

  #absorb(message: ManagerMessage): boolean {
    this.#receivedMs = this.#time.nowMs;
    if (message.kind !== 'assignments') return false;
    if (message.done) {
      this.version = message.change.version;
      this.versionAtMs = this.#time.nowMs + LATENCY_MS;
      this.counts.steps += 1;
    }
    return !message.reset && message.change.tasks === undefined;
  }

  #onMessage(message: ManagerMessage): void {
    if (message.kind === 'welcome') {
      this.#isBare = false;
      this.#reports.resume();
      this.#tasks.setReachable(true);
    } else if (message.kind === 'probe') this.#send({ kind: 'heartbeat' });
    else if (message.kind === 'answer') this.#pending?.resolve();
    else if (message.kind === 'refused') this.#pending?.reject();
    else if (message.kind === 'goodbye') this.#link?.destroy();
    else if (message.kind === 'assignments') {
      const { networks: _, nodes: __, services: ___, ...own } = message.change;
      this.#tables = applyAssignmentChange(message.reset ? undefined : this.#tables, own);
      if (own.tasks === undefined || this.#tables === undefined) return;
      this.#reports.keep(this.#tables.tasks);
      this.#tasks.assign(this.#tables.tasks.values());
    }
  }
}
