/** The program that runs a compose scenario on a lab's node. The end of its input stops the run, and the input says why. */
import { readFileSync, writeFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { deserialize, serialize } from 'node:v8';
import { AgentClient } from '../cli/client/agent-client.ts';
import type { LabJob } from './in-lab.ts';
import { runFailure } from './run-state.ts';
import { ScenarioRun } from './scenario-run.ts';

const { scenario, socket, outcomePath, ...context }: LabJob = deserialize(
  readFileSync(process.argv[2] ?? ''),
);
const stop = new AbortController();
void text(process.stdin).then((reason) => stop.abort(runFailure(reason || 'interrupted')));
// The outcome is still wanted after the terminal has closed.
process.stderr.on('error', () => {});
const outcome = await new ScenarioRun(scenario, {
  ...context,
  client: new AgentClient(socket),
  signal: stop.signal,
  faultIds: new Set(),
}).run();
writeFileSync(outcomePath, serialize(outcome), { mode: 0o600 });
process.exit(0);
