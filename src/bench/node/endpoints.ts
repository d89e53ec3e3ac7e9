import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { z } from 'zod';
import type { SwarmParts } from '../../agent/swarm/swarm-view.ts';
import { conflict } from '../../api/index.ts';
import { ScopedAbortController } from '../../base/io/abort-with.ts';
import { nativePart } from '../../base/io/package-root.ts';
import { parseJson } from '../../base/json.ts';
import { netnsPathOfPid } from '../../dataplane/io/index.ts';
import { PREVIOUS_ENDPOINT_FIELDS } from '../../previous/bench-endpoint.ts';
import { interpretLink } from '../core/host.ts';
import { type LoadSample, STALL_MS, shouldStop, summarizeLoad } from '../core/loaded-trial.ts';
import {
  distributionOf,
  type endpointAnswer,
  type endpointRequest,
  type HostLink,
  type TrialResult,
  type trialRequest,
} from '../wire/protocol.ts';

type Trial = z.infer<typeof trialRequest>;

/** Concurrent endpoints and trials. */
const PROCESSES_MAX = 16;
/** Time for a new network to arrive in the assignments. */
const NETWORK_WAIT_MS = 15_000;

/**
 * This node's endpoints of `shoal bench`, and the trials from them: processes of the load generator in `native`. The
 * kernel kills them when the agent dies, which also deletes their namespaces.
 */
export class BenchEndpoints {
  readonly #program = nativePart('shoal-load');
  readonly #endpoints = new Map<
    string,
    { readonly key: string; readonly netns: string; readonly pid: number }
  >();
  #processes = 0;

  /** @param ended Removes the endpoint. */
  async open(
    swarm: SwarmParts,
    { name, key, port, network }: z.infer<typeof endpointRequest>,
    ended: AbortSignal,
  ): Promise<z.infer<typeof endpointAnswer>> {
    const place =
      network === undefined ? ['same', key, swarm.underlay.address] : ['new', key, '0.0.0.0'];
    const { pid } = await this.#start(['serve', ...place, port], ended);
    const onEnd = (remove: () => void) =>
      ended.aborted ? remove() : ended.addEventListener('abort', remove);
    this.#endpoints.set(name, {
      key,
      pid,
      netns: network === undefined ? 'same' : netnsPathOfPid(pid),
    });
    onEnd(() => this.#endpoints.delete(name));
    const facts = {
      program: this.#program,
      driver: swarm.data.facts.driver,
      ...PREVIOUS_ENDPOINT_FIELDS,
    };
    if (network === undefined) return { ...facts, address: swarm.underlay.address };

    const endMs = performance.now() + NETWORK_WAIT_MS;
    const hasArrived = () => swarm.assignments.networks.some(({ id }) => id === network);
    while (!hasArrived() && performance.now() < endMs)
      await delay(20, undefined, { signal: ended });
    const target = { kind: 'pid', pid } as const;
    const { id, addresses } = await swarm.attach({ network, target, name, aliases: [] });
    // Fails if the agent has noticed the end of the namespace first.
    onEnd(() => void swarm.attachments.detach({ id }).catch(() => {}));
    const address = addresses.find((cidr) => !cidr.includes(':'))?.split('/')[0];
    if (address === undefined)
      throw conflict('the network has no IPv4 subnet: choose another with --network');
    return { ...facts, address };
  }

  /** The process that receives an endpoint's flows. */
  pidOf(name: string): number | undefined {
    return this.#endpoints.get(name)?.pid;
  }

  async trial(trial: Trial, ended: AbortSignal): Promise<TrialResult> {
    if (trial.kind === 'loaded') return this.#loaded(trial, ended);
    const { line } = await this.#start(this.#argumentsOf(trial), ended);
    const { latenciesMs, ...counts } = JSON.parse(line);
    return { ...counts, latency: distributionOf(latenciesMs) };
  }

  /** The interface that leads to the address of a `host` trial; `undefined` without a route. */
  link(trial: Trial, ended: AbortSignal): Promise<HostLink | undefined> {
    return this.#start(this.#argumentsOf(trial), ended).then(
      ({ line }) => interpretLink(JSON.parse(line)),
      () => undefined,
    );
  }

  async #loaded(trial: Trial, ended: AbortSignal): Promise<TrialResult> {
    const plannedMs = trial.warmUpMs + trial.durationMs;
    const durationMs = plannedMs + trial.extensionMs + STALL_MS;
    const args = [...this.#argumentsOf({ ...trial, durationMs }), trial.pingIntervalMs];
    const samples: LoadSample[] = [];
    using finished = new ScopedAbortController();
    try {
      await this.#start(args, AbortSignal.any([ended, finished.signal]), (line) => {
        // The last line of a failed process may be incomplete.
        const sample = parseJson(line) as LoadSample | undefined;
        if (sample === undefined) return false;
        samples.push(sample);
        return shouldStop(samples, trial);
      });
    } catch (error) {
      // On a very lossy path a stream may time out during the extension. Report what was measured until then.
      if (ended.aborted || (samples.at(-1)?.atMs ?? 0) < plannedMs) throw error;
    }
    const result = summarizeLoad(samples, trial);
    if (result.value <= 0)
      throw conflict("the transfer stalled: check the path with 'shoal doctor'");
    return result;
  }

  #argumentsOf(trial: Trial): (string | number)[] {
    const from = this.#endpoints.get(trial.from);
    if (from === undefined)
      throw conflict(
        'the benchmark endpoint is gone: its agent restarted, or lost its connection; run the benchmark again',
      );
    const { kind, address, port, warmUpMs, durationMs, streams, bitsPerSecond, name = '' } = trial;
    const load = [warmUpMs, durationMs, streams, bitsPerSecond, name];
    return [kind, from.netns, from.key, address, port, ...load];
  }

  /** Resolves with the first line of output that `isLast` accepts. */
  #start(
    args: readonly (string | number)[],
    signal: AbortSignal,
    isLast = (_line: string) => true,
  ): Promise<{ pid: number; line: string }> {
    if (!existsSync(this.#program))
      throw conflict(
        "the load generator is not built: install a package of shoal, or g++ and run 'npm run build'",
      );
    if (this.#processes >= PROCESSES_MAX)
      throw conflict(`${PROCESSES_MAX} load generators are running: wait until they end`);
    const child = spawn(this.#program, args.map(String), {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {},
      signal,
      killSignal: 'SIGKILL',
    });
    this.#processes += 1;
    return new Promise((resolve, reject) => {
      let reason = '';
      child.on('error', ({ message }) => reject(conflict(message)));
      child.on('close', (_, killedBy) => {
        this.#processes -= 1;
        reject(
          conflict(
            reason.trim() ||
              `the load generator was ended by ${killedBy}: check whether the node ran out of memory, and run the benchmark again`,
          ),
        );
      });
      child.stderr.on('data', (text) => {
        reason += text;
      });
      const lines = createInterface(child.stdout).on('line', (line) => {
        if (!isLast(line)) return;
        lines.removeAllListeners('line');
        resolve({ pid: child.pid!, line });
      });
    });
  }
}
