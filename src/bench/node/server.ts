import type { ServerResponse } from 'node:http';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import type { z } from 'zod';
import { type OwnNode, requireSwarm } from '../../agent/swarm/swarm-view.ts';
import { readBody } from '../../api/index.ts';
import type { Manager } from '../../control/index.ts';
import {
  controlRequest,
  distributionOf,
  endpointRequest,
  runRequest,
  type TrialResult,
  trialRequest,
} from '../wire/protocol.ts';
import { BenchEndpoints } from './endpoints.ts';
import { describeBenchHost, measureCpu } from './host.ts';
import { openBenchRun } from './runs.ts';
import { readNodeCounters } from './usage.ts';

/** Time that a trial may take beyond its duration. */
const OVERTIME_MS = 30_000;

/** Serves the requests of `protocol.ts`. */
export function openBenchServer(node: OwnNode, relayBytesPerSecond: number) {
  const endpoints = new BenchEndpoints();
  const runTrial = async (
    trial: z.infer<typeof trialRequest>,
    ended: AbortSignal,
  ): Promise<TrialResult> => {
    const noTraffic = { value: 0, done: 0, failed: 0 };
    if (trial.kind === 'cpu') return { ...noTraffic, cpu: await measureCpu(trial, ended) };
    if (trial.kind === 'counters') {
      const counters = await readNodeCounters(requireSwarm(node), endpoints.pidOf(trial.from));
      return { ...noTraffic, counters };
    }
    if (trial.kind !== 'host') return endpoints.trial(trial, ended);
    const host = describeBenchHost(requireSwarm(node), trial.address, relayBytesPerSecond);
    return { ...noTraffic, host: { ...host, link: await endpoints.link(trial, ended) } };
  };
  return {
    async run(body: unknown, response: ServerResponse): Promise<void> {
      const { lifeMs } = readBody(runRequest, body);
      await answer(response, lifeMs, (ended) => openBenchRun(node, ended));
    },

    async endpoint(body: unknown, response: ServerResponse): Promise<void> {
      const request = readBody(endpointRequest, body);
      const swarm = requireSwarm(node);
      await answer(response, request.lifeMs, (ended) => endpoints.open(swarm, request, ended));
    },

    async trial(body: unknown, response: ServerResponse): Promise<void> {
      const trial = readBody(trialRequest, body);
      const lifeMs = trial.warmUpMs + trial.durationMs + trial.extensionMs + OVERTIME_MS;
      await answer(response, lifeMs, (ended) => runTrial(trial, ended));
      response.end();
    },

    async control(body: unknown, response: ServerResponse): Promise<void> {
      const trial = readBody(controlRequest, body);
      await answer(response, trial.durationMs + OVERTIME_MS, (ended) =>
        controlTrial(node.manager, trial, ended),
      );
      response.end();
    },
  };
}

/** Writes the result of `work` as one line. Its signal aborts when the response closes, after `lifeMs` at the latest. */
async function answer(
  response: ServerResponse,
  lifeMs: number,
  work: (ended: AbortSignal) => Promise<unknown>,
): Promise<void> {
  if (response.destroyed) return;
  const ending = new AbortController();
  const timer = setTimeout(() => response.destroy(), lifeMs);
  response.once('close', () => {
    clearTimeout(timer);
    ending.abort();
  });
  try {
    const result = await work(ending.signal);
    response
      .writeHead(200, { 'Content-Type': 'application/json' })
      .write(`${JSON.stringify(result)}\n`);
  } catch (error) {
    if (!ending.signal.aborted) throw error;
  }
}

/** Ends a trial early; bounds the memory for latencies. */
const OPERATIONS_MAX = 1_000_000;
const RETRY_MS = 10;

/**
 * Writes or reads in closed loops. A latency includes failed attempts, so the largest is the longest outage.
 *
 * A write is an empty transaction: forwarded, replicated, synced and applied like any command, but it changes no
 * object and displaces nothing from the history.
 */
export async function controlTrial(
  { group }: Manager,
  { kind, clients, durationMs }: z.infer<typeof controlRequest>,
  ended: AbortSignal,
): Promise<TrialResult> {
  const operation = () =>
    kind === 'write'
      ? group.leader.propose({ kind: 'transaction', commands: [], atMs: group.nowMs() })
      : group.replica.raft.read();
  const startedMs = performance.now();
  const latenciesMs: number[] = [];
  let failed = 0;
  const client = async () => {
    let sinceMs = startedMs;
    while (
      !ended.aborted &&
      sinceMs < startedMs + durationMs &&
      latenciesMs.length < OPERATIONS_MAX
    ) {
      try {
        await operation();
        latenciesMs.push(performance.now() - sinceMs);
        // A single manager reads without I/O, which would starve the event loop.
        if (kind === 'read') await nextTurn();
        sinceMs = performance.now();
      } catch {
        failed += 1;
        await delay(RETRY_MS);
      }
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  const done = latenciesMs.length;
  const value = (1000 * done) / (performance.now() - startedMs);
  return { value, done, failed, latency: distributionOf(latenciesMs) };
}
