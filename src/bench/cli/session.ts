import { randomBytes } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { z } from 'zod';
import { printable } from '../../base/printable.ts';
import { AgentClient } from '../../cli/client/agent-client.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { CliError, usage } from '../../cli/error.ts';
import { BENCH_LABEL, BENCH_NAME } from '../../model/temporary-objects.ts';
import {
  type controlRequest,
  endpointAnswer,
  type RunAnswer,
  TRIAL_MS_MAX,
  type TrialResult,
  type trialRequest,
  trialResult,
} from '../wire/protocol.ts';
import type { BenchNode } from './nodes.ts';
import { type Figures, noFigures, type ResultRow } from './result.ts';
import type { BenchSettings } from './settings.ts';

const REQUEST_TIMEOUT_MS = TRIAL_MS_MAX + 60_000;
const REMOVAL_MS_MAX = 15_000;
/** The stream from which the volume is first predicted. */
const SAMPLE_MS = 100;

export interface BenchTarget {
  readonly address: string;
  readonly port: number;
}

export interface BenchEndpoint extends BenchTarget {
  readonly node: BenchNode;
  readonly name: string;
  readonly program: string;
  readonly driver: string;
}

type Trial = z.input<typeof trialRequest>;
type TrialOptions = Partial<Omit<Trial, 'kind' | 'from' | 'address' | 'port'>>;

export const benchFailure = (message: string) =>
  new CliError({ code: 'CLI_BENCH_FAILED' }, message);

/**
 * Divides the time of a stream into TCP's slow start, where 12 round trips open a window of 40 MB, and the measurement.
 * On a long path both take longer than `ms` together.
 */
export function phasesOf(ms: number, roundTripMs = 0) {
  const warmUpMs = Math.round(Math.min(Math.max(ms / 5, 12 * roundTripMs), 10_000));
  const durationMs = Math.round(Math.max(ms - warmUpMs, 0.75 * warmUpMs));
  return { warmUpMs, durationMs, totalMs: warmUpMs + durationMs };
}

/** A run on the swarm. All that it creates depends on open connections, so the agents remove it when this process ends. */
export class BenchSession {
  readonly settings: BenchSettings;
  readonly volume: Volume;
  readonly client: AgentClient;
  readonly key = randomBytes(8).toString('hex');
  readonly rows: ResultRow[] = [];
  readonly drivers = new Map<string, string>();
  readonly #stop: AbortController;
  readonly #endMs: number;
  #run: RunAnswer | undefined;
  #endpoints = 0;

  /** @param stop Aborted with the error that ends the run. */
  constructor(socketPath: string, settings: BenchSettings, volume: Volume, stop: AbortController) {
    this.settings = settings;
    this.volume = volume;
    this.#stop = stop;
    this.#endMs = performance.now() + settings.lifeMs;
    setMaxListeners(0, stop.signal);
    this.client = new AgentClient(socketPath, REQUEST_TIMEOUT_MS, stop.signal);
  }

  /** Name and labels of an object that is removed with the run. */
  get annotations() {
    return { Name: `${BENCH_NAME}-${this.#run?.id}`, Labels: this.#run?.labels };
  }

  /** Excludes other runs. */
  async open(): Promise<void> {
    const { lifeMs } = this.settings;
    const expired = benchFailure('the time limit was reached: raise --time-limit');
    setTimeout(() => this.#stop.abort(expired), this.leftMs).unref();
    const onClose = () => this.#stop.abort(benchFailure('the connection to the agent was lost'));
    this.#run = (await this.client.hold('/shoal/v1/bench/run', { lifeMs }, onClose)) as RunAnswer;
  }

  /** @returns Whether the agents have removed the run's objects; otherwise they do so later. */
  async close(): Promise<boolean> {
    this.#stop.abort(benchFailure('the run has ended'));
    if (this.#run === undefined) return true;
    const deadline = AbortSignal.timeout(REMOVAL_MS_MAX);
    const client = new AgentClient(this.client.socketPath, REMOVAL_MS_MAX, deadline);
    const filters = JSON.stringify({ label: [`${BENCH_LABEL}=${this.#run.labels[BENCH_LABEL]}`] });
    try {
      for (const kind of ['configs', 'services', 'networks']) {
        const path = `/${kind}?${new URLSearchParams({ filters })}`;
        while (((await client.call('GET', path)) as unknown[]).length > 0) await delay(100);
      }
      return true;
    } catch {
      return false;
    }
  }

  /** Time until `--time-limit`. */
  get leftMs(): number {
    return this.#endMs - performance.now();
  }

  /** @throws CliError CLI_USAGE if trials of this duration exceed the time limit. */
  needsTime(ms: number, remedy = 'choose fewer --nodes or --seconds'): void {
    if (ms > this.leftMs)
      throw usage(
        `the trials need at least ${Math.ceil(ms / 1000)} s: raise --time-limit, or ${remedy}`,
      );
  }

  /** On a terminal each text replaces the previous one. */
  progress(text: string): void {
    const { stderr } = process;
    if (stderr.isTTY)
      stderr.write(`\r\x1b[K${printable(text).slice(0, (stderr.columns || 80) - 1)}`);
    else if (text !== '') console.error(printable(text));
  }

  addRow(from: BenchNode, to?: BenchNode): ResultRow {
    const row = { from: from.name, to: to?.name, ...noFigures(), baseline: to && noFigures() };
    this.rows.push(row);
    return row;
  }

  /** Internal, so that queries for unknown names are not forwarded. @returns Its id. */
  createNetwork(): Promise<string> {
    const options = { Driver: 'overlay', Attachable: true, Internal: true };
    return new SwarmApi(this.client).createNetwork({ ...this.annotations, ...options });
  }

  newEndpointName(): string {
    return `${this.annotations.Name}-${this.#endpoints++}`;
  }

  /** @param network Id; absent: on the underlay. */
  async openEndpoint(
    node: BenchNode,
    network?: string,
    name = this.newEndpointName(),
  ): Promise<BenchEndpoint> {
    const { lifeMs, port } = this.settings;
    const onClose = () => this.#stop.abort(benchFailure(`the connection to ${node.name} was lost`));
    const request = { lifeMs, name, key: this.key, port, network };
    const answer = await this.client
      .hold(pathOf(node, 'endpoint'), request, onClose)
      .catch(({ message }: Error) => {
        throw benchFailure(
          message.startsWith('bind: Address')
            ? `port ${port} is in use on ${node.name}: choose another with --port`
            : `cannot measure ${node.name} (--nodes can leave it out): ${message}`,
        );
      });
    const endpoint = read(endpointAnswer, answer, node);
    this.drivers.set(node.name, endpoint.driver);
    return { ...endpoint, node, name, port };
  }

  openEndpoints(nodes: readonly BenchNode[], network?: string): Promise<BenchEndpoint[]> {
    return Promise.all(nodes.map((node) => this.openEndpoint(node, network)));
  }

  trial(
    kind: Trial['kind'],
    from: BenchEndpoint,
    { address, port }: BenchTarget,
    options: TrialOptions = {},
  ): Promise<TrialResult> {
    const { durationMs, bitsPerSecond } = this.settings;
    const defaults: Trial = { kind, from: from.name, address, port, durationMs, bitsPerSecond };
    return this.#measure(from.node, 'trial', { ...defaults, ...options });
  }

  /** Runs a trial that only observes the node; `undefined` if it fails. */
  async inspect(
    kind: 'cpu' | 'host' | 'counters',
    on: BenchEndpoint,
    peer: BenchTarget,
    options?: TrialOptions,
  ): Promise<TrialResult | undefined> {
    return this.optional(this.trial(kind, on, peer, options));
  }

  /** Ignores the failure of a request that the measurement does not depend on. */
  async optional<Value>(request: Promise<Value>): Promise<Value | undefined> {
    try {
      return await request;
    } catch (error) {
      if (this.#stop.signal.aborted || !(error instanceof CliError)) throw error;
      return undefined;
    }
  }

  controlTrial(node: BenchNode, trial: z.input<typeof controlRequest>): Promise<TrialResult> {
    return this.#measure(node, 'control', trial);
  }

  async #measure(node: BenchNode, route: string, trial: object): Promise<TrialResult> {
    return read(trialResult, await this.client.call('POST', pathOf(node, route), trial), node);
  }

  /** Predicts the volume of streams of `totalMs` from a short one, whose failure the later trials report. */
  async planVolume(totalMs: number, from: BenchEndpoint, to: BenchTarget): Promise<void> {
    const sample = () => this.trial('stream', from, to, { durationMs: SAMPLE_MS });
    await this.attempt(noFigures(), () => this.volume.send(SAMPLE_MS, sample));
    this.volume.plan(totalMs);
  }

  /** Records a failure as the problem of `figures`, whose further trials are skipped; the run goes on. */
  async attempt(figures: Figures, measure: () => Promise<unknown>): Promise<void> {
    try {
      if (figures.problem === undefined) await measure();
    } catch (error) {
      if (this.#stop.signal.aborted || !(error instanceof CliError)) throw error;
      figures.problem = error.message;
    }
  }
}

const pathOf = ({ id }: BenchNode, route: string) => `/shoal/v1/nodes/${id}/bench/${route}`;

function read<Value>(schema: z.ZodType<Value>, answer: unknown, node: BenchNode): Value {
  const { data } = schema.safeParse(answer);
  if (data === undefined)
    throw benchFailure(
      `${node.name} sent a malformed response: use the same version of shoal on all nodes`,
    );
  return data;
}

const WARNING_BYTES = 10e9;

/** Predicts the traffic of a run from its streams so far, and warns once, before it exceeds 10 GB. */
export class Volume {
  readonly #warn: (bytes: number) => Promise<void>;
  #leftMs = 0;
  #sentMs = 0;
  #sentBytes = 0;
  #warning: Promise<void> | undefined;

  /** @param warn Streams wait for it, and are not started if it rejects. */
  constructor(warn: (bytes: number) => Promise<void>) {
    this.#warn = warn;
  }

  /** @param ms Duration of all streams to come. */
  plan(ms: number): void {
    this.#leftMs = ms;
  }

  /** @param send Sends for `ms`; the `value` of its result is in bits per second. */
  async send<Result extends Pick<TrialResult, 'value' | 'settling'>>(
    ms: number,
    send: () => Promise<Result>,
  ): Promise<Result> {
    const bytes = this.#sentBytes * (1 + Math.max(this.#leftMs, ms) / (this.#sentMs || 1));
    if (bytes > WARNING_BYTES) this.#warning ??= this.#warn(bytes);
    await this.#warning;
    const result = await send();
    this.#leftMs -= ms;
    this.#sentMs += ms;
    // An extension counts towards the planned time, so the prediction assumes that later trials are extended too.
    this.#sentBytes += (result.value * (result.settling?.tookMs ?? ms)) / 8000;
    return result;
  }
}
