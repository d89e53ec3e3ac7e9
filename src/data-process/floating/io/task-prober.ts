import { randomInt } from 'node:crypto';
import { CoreDriver } from '../../../base/io/driver.ts';
import { markProbeSequence } from '../../../dataplane/core/policy.ts';
import { RawSocket } from '../../../dataplane/io/index.ts';
import {
  ETHERNET_SOURCE_OFFSET,
  ETHERTYPE_IPV4,
  parseMac,
  readMac,
} from '../../../dataplane/wire/ethernet.ts';
import {
  type ProbedService,
  type ProbeInput,
  type ProbeTarget,
  TaskProbes,
  type TaskReachability,
} from '../core/task-probes.ts';
import { decodeTaskAnswer, encodeTaskProbe, TASK_ANSWER_FILTER } from '../wire/probe-frames.ts';

const BUFFER_BYTES = 256 << 10;

/** The host's interface on the ingress network, with its IPv4 address. */
export interface ProbeSource {
  readonly link: string;
  readonly mac: string;
  readonly address: string;
}

/** Runs `TaskProbes` on a packet socket, which the host's firewall does not see. */
export class TaskProber {
  readonly #core = new TaskProbes();
  readonly #driver: CoreDriver<ProbeInput, ProbeTarget[]>;
  readonly #onChange: () => void;
  readonly #sequence = markProbeSequence(randomInt(2 ** 31));
  #source: ProbeSource | undefined;
  #socket: RawSocket | undefined;
  #ids: readonly string[] = [];
  #reaches = '';

  /** @param onChange Called when `reachOf` has a new result. */
  constructor(onChange: () => void) {
    this.#onChange = onChange;
    this.#driver = new CoreDriver(this.#core, (targets) => this.#perform(targets));
  }

  reachOf(id: string): TaskReachability {
    return this.#core.reachOf(id);
  }

  /** Without a source or a socket, the services have no targets. */
  set(source: ProbeSource | undefined, services: readonly ProbedService[]): void {
    if (source === undefined) this.#closeSocket();
    this.#source = source;
    this.#ids = services.map(({ id }) => id);
    const probed = services.map((one) => ({
      ...one,
      listTargets: () => (this.#open() ? one.listTargets() : []),
    }));
    this.#driver.input({ kind: 'services', services: probed });
  }

  close(): void {
    this.#driver.stop();
    this.#source = undefined;
    this.#closeSocket();
  }

  #perform(targets: readonly ProbeTarget[]): void {
    for (const target of targets) this.#send('syn', target);
    const reaches = this.#ids.map((id) => this.reachOf(id)).join();
    if (reaches === this.#reaches) return;
    this.#reaches = reaches;
    this.#onChange();
  }

  #send(kind: 'syn' | 'reset', target: ProbeTarget): void {
    const from = this.#source && { ...this.#source, mac: parseMac(this.#source.mac) ?? 0 };
    const frame = from && encodeTaskProbe(kind, from, target, this.#sequence);
    // The link may have been created anew, which leaves the socket unbound.
    if (frame !== undefined && this.#socket?.send(frame) === false) this.#closeSocket();
  }

  #open(): boolean {
    if (this.#socket !== undefined || this.#source === undefined) return this.#socket !== undefined;
    try {
      this.#socket = RawSocket.onLink({
        link: this.#source.link,
        header: 'ethernet',
        etherType: ETHERTYPE_IPV4,
        filter: TASK_ANSWER_FILTER,
        bufferBytes: BUFFER_BYTES,
      });
    } catch {
      return false;
    }
    this.#socket.listen(({ bytes }) => this.#onFrame(bytes));
    return true;
  }

  #onFrame(frame: Buffer): void {
    const answer = decodeTaskAnswer(frame, this.#sequence);
    if (answer === undefined) return;
    const mac = readMac(new DataView(frame.buffer, frame.byteOffset), ETHERNET_SOURCE_OFFSET);
    if (answer.isAccepted) this.#send('reset', { ...answer, mac });
    this.#driver.input({ kind: 'answer', ...answer });
  }

  #closeSocket(): void {
    this.#socket?.close();
    this.#socket = undefined;
  }
}
