import type { ServerResponse } from 'node:http';
import { type OwnNode, requireSwarm } from '../../../agent/swarm/swarm-view.js';
import { readBody } from '../../../api/index.js';
import { controlRequest, endpointRequest, runRequest, trialRequest } from '../wire/protocol.js';
import { controlTrial } from './control.js';
import { BenchEndpoints } from './endpoints.js';
import type { BenchRuns } from './runs.js';

/** Time that a trial may take beyond its duration. */
const OVERTIME_MS = 30_000;

/** Serves the requests of `protocol.ts`. */
export function openBenchServer(node: OwnNode, runs: BenchRuns) {
  const endpoints = new BenchEndpoints();
  return {
    async run(body: unknown, response: ServerResponse): Promise<void> {
      const { lifeMs } = readBody(runRequest, body);
      await answer(response, lifeMs, (ended) => runs.open(node.manager, ended));
    },

    async endpoint(body: unknown, response: ServerResponse): Promise<void> {
      const request = readBody(endpointRequest, body);
      const swarm = requireSwarm(node);
      await answer(response, request.lifeMs, (ended) => endpoints.open(swarm, request, ended));
    },

    async trial(body: unknown, response: ServerResponse): Promise<void> {
      const trial = readBody(trialRequest, body);
      const lifeMs = trial.warmUpMs + trial.durationMs + OVERTIME_MS;
      await answer(response, lifeMs, (ended) => endpoints.trial(trial, ended));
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
