/** Runs a compose scenario in a temporary lab. */

import { spawn } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { builtProgram } from '../base/io/package-root.ts';
import { AgentClient } from '../cli/client/agent-client.ts';
import { SwarmApi } from '../cli/client/swarm-api.ts';
import { ignoreCliError } from '../cli/error.ts';
import { exitOf } from '../cli/foreground.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { withoutStack } from '../faults/core/stack-names.ts';
import { startDiskServer } from '../faults/io/disk-client.ts';
import { faultNodes } from '../faults/watch/swarm-watch.ts';
import { TemporaryLab } from '../lab/api/temporary-lab.ts';
import { readState } from '../lab/state.ts';
import { createVolumeDisks, type VolumeDisk } from '../lab/volume-disks.ts';
import { STACK } from './compose-names.ts';
import type { ComposePlan } from './compose-plan.ts';
import { emptyRecording, type TaskLog } from './core/recording.ts';
import { chooseLoadTarget, tcpPortsOf } from './load-target.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { messageOf, runFailure } from './run-state.ts';
import type { Scenario } from './scenario.ts';
import { progressOf, type RunContext } from './scenario-run.ts';
import { collectLogs } from './task-logs.ts';
import { TaskFinder } from './tasks.ts';

const REMEMBERED_LINES_MAX = 1_000;

/** The input of `scenario-runner.ts`. */
export interface LabJob
  extends Pick<
    RunContext,
    'nodes' | 'localSockets' | 'stack' | 'target' | 'serviceIds' | 'disks' | 'diskSocket'
  > {
  readonly scenario: Scenario;
  readonly socket: string;
  readonly outcomePath: string;
}

/** Always removes the lab. A failure or an abort at any stage gives an outcome with `stoppedBy`. */
export async function runInLab(scenario: Scenario, plan: ComposePlan, signal: AbortSignal) {
  const onProgress = progressOf(scenario);
  const epochMs = Date.now();
  let lab: TemporaryLab | undefined;
  let nodes: readonly FaultNode[] = [];
  let outcome: ScenarioOutcome;
  let cleanupError: string | undefined;
  let stopDiskServer: (() => Promise<unknown>) | undefined;
  try {
    onProgress(
      `starting a ${plan.nodes}-node lab${plan.needsEngine ? ' with container engines' : ''}`,
    );
    lab = await TemporaryLab.start({
      nodes: plan.nodes,
      engine: plan.needsEngine,
      internet: plan.internet,
      signal,
      onProgress,
    });
    nodes = await faultNodes(new AgentClient(lab.node().socket));
    const { disks, mounts } = plan.needsDisks ? await createDisks(lab, nodes, plan) : {};
    const diskSocket = mounts?.length ? join(dirname(lab.node().socket), 'disks.sock') : undefined;
    if (mounts && diskSocket)
      stopDiskServer = await startDiskServer({ socket: diskSocket, mounts });
    onProgress(`deploying ${plan.path}`);
    await deploy(lab, plan, signal, onProgress);
    outcome = await runOnNode(
      lab,
      { ...(await prepareJob(lab, scenario, plan, nodes)), disks, diskSocket },
      signal,
    );
  } catch (error) {
    const stoppedBy = messageOf(signal.reason ?? error);
    outcome = stoppedOutcome(scenario, stoppedBy, lab ? await allLogs(lab, nodes, epochMs) : []);
  } finally {
    if (lab) onProgress('removing the lab');
    cleanupError = await lab?.dispose().then(() => undefined, messageOf);
    await stopDiskServer?.();
  }
  return { outcome, nodes, cleanupError };
}

async function createDisks(lab: TemporaryLab, nodes: readonly FaultNode[], plan: ComposePlan) {
  const disks = new Map<string, string[]>();
  const mounts: VolumeDisk[] = [];
  for (const node of readState(lab.dir)?.nodes ?? []) {
    const created = await createVolumeDisks(node, plan.needsDiskFaults);
    const id = nodes.find(({ name }) => name === node.name)?.id ?? '';
    disks.set(
      id,
      created.map(({ source }) => source),
    );
    if (plan.needsDiskFaults) mounts.push(...created);
  }
  return { disks, mounts };
}

/** Prints each distinct line of the deployment once, and so keeps only its final error for the reports. */
async function deploy(
  lab: TemporaryLab,
  { path }: ComposePlan,
  signal: AbortSignal,
  print: (line: string) => void,
) {
  const printed = new Set<string>();
  const onProgress = (line: string) => {
    if (!printed.has(line)) print(withoutStack(line, STACK));
    if (printed.add(line).size > REMEMBERED_LINES_MAX) printed.clear();
  };
  await lab.deploy([path], STACK, { signal, onProgress }).catch((error) => {
    const [first = '', ...errors] = messageOf(error).split('\nshoal: ');
    throw runFailure(errors.length === 0 ? first : `the stack was not deployed: ${errors.at(-1)}`);
  });
}

async function prepareJob(
  lab: TemporaryLab,
  scenario: Scenario,
  plan: ComposePlan,
  nodes: readonly FaultNode[],
): Promise<LabJob> {
  const { socket } = lab.node();
  const services = await new SwarmApi(new AgentClient(socket)).allServices();
  const ports = services.find(({ Spec }) => Spec.Name === plan.loadService)?.Endpoint?.Ports;
  return {
    scenario,
    socket,
    nodes,
    stack: STACK,
    localSockets: new Map(nodes.map(({ id, name }) => [id, lab.node(name).socket])),
    target: chooseLoadTarget(scenario, tcpPortsOf(ports)),
    serviceIds: services
      .filter(
        ({ Spec, ServiceStatus }) =>
          plan.watched.includes(Spec.Name) && ServiceStatus?.RunningTasks,
      )
      .map(({ ID }) => ID),
    outcomePath: join(lab.dir, 'scenario-outcome'),
  };
}

/** The nodes' addresses and the tasks' namespaces are accessible only inside the lab, so a child process runs there. */
async function runOnNode(
  lab: TemporaryLab,
  job: LabJob,
  signal: AbortSignal,
): Promise<ScenarioOutcome> {
  signal.throwIfAborted();
  const jobPath = join(lab.dir, 'scenario-job');
  writeFileSync(jobPath, serialize(job), { mode: 0o600 });
  const runner = [process.execPath, builtProgram('scenario-runner.js'), jobPath];
  const [program = '', ...args] = lab.commandOn(lab.node().name, runner);
  const child = spawn(program, args, { detached: true, env: lab.env(), stdio: ['pipe', 2, 2] });
  const stop = () => child.stdin?.end(messageOf(signal.reason));
  child.stdin?.on('error', () => {});
  signal.addEventListener('abort', stop);
  const code = await exitOf(child).finally(() => signal.removeEventListener('abort', stop));
  if (code !== 0 || !existsSync(job.outcomePath))
    throw runFailure(`the scenario's process ended with exit code ${code}: see its output above`);
  return deserialize(readFileSync(job.outcomePath));
}

async function allLogs(lab: TemporaryLab, nodes: readonly FaultNode[], epochMs: number) {
  const { socket } = lab.node();
  const tasks = await new TaskFinder(socket, nodes, STACK).list().catch(ignoreCliError);
  return collectLogs(socket, tasks ?? [], [{ fromMs: 0, toMs: Infinity }], epochMs);
}

const stoppedOutcome = (
  scenario: Scenario,
  stoppedBy: string,
  logs: readonly TaskLog[],
): ScenarioOutcome => ({
  scenario,
  url: '',
  requestsTo: 'none',
  writesTo: 'none',
  recording: emptyRecording(),
  measurements: {},
  verdicts: [],
  warnings: [],
  logs,
  stoppedBy,
});
