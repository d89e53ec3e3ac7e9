import { printable } from '../base/printable.ts';
import { readText } from '../cli/compose/read-text.ts';
import { COMPOSE_BYTES_MAX } from '../cli/compose/yaml-file.ts';
import { EXIT_FAILURE, EXIT_OK, exitCodeOf, usage } from '../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../cli/flags.ts';
import { stopOnSignals } from '../cli/foreground.ts';
import { formatTable } from '../cli/output.ts';
import { checkWritable } from '../cli/output-file.ts';
import { guardLabShell } from '../cli/remote/lab-guard.ts';
import { findDefaultAgent } from '../cli/remote/places.ts';
import { warn } from '../cli/warn.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { expandInCompose, planCompose } from './compose-plan.ts';
import { hasPassed } from './findings.ts';
import { runInLab } from './in-lab.ts';
import { planOnSwarm, runOnSwarm } from './on-swarm.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { markUnfinished, type OutputFlags, writeReports } from './output.ts';
import { readScenario, type Scenario, scenarioPath, shippedScenarios } from './scenario.ts';

const COMMAND = 'shoal gameday';

/** Runs scenarios that have been validated. */
type Runner = (signal: AbortSignal) => Promise<{
  readonly outcomes: readonly ScenarioOutcome[];
  readonly nodes: readonly FaultNode[];
  readonly cleanupError?: string | undefined;
}>;

export type GamedayFlags = OutputFlags &
  SocketFlags<'list' | 'print' | 'check', 'url' | 'service'> & { readonly set?: readonly string[] };

/** @returns The exit code. */
export async function runGameday(
  references: readonly string[],
  flags: GamedayFlags,
): Promise<number> {
  if (flags.list) {
    const rows = shippedScenarios().map((name) => [
      name,
      readScenario(scenarioPath(name)).description,
    ]);
    return print(formatTable(['SCENARIO', 'DESCRIPTION'], rows));
  }
  if (references.length === 0) throw usage("name a file or a scenario: see 'shoal gameday --list'");
  const paths = references.map(scenarioPath);
  if (flags.print)
    return print(
      paths
        .map((path) => readText(path, COMPOSE_BYTES_MAX, false))
        .join('---\n')
        .trimEnd(),
    );
  const scenarios = readScenarios(paths, flags);
  if (flags.history !== undefined && (scenarios.length > 1 || !scenarios[0]?.writes))
    throw usage(
      "--history needs exactly one scenario, which has 'writes': run the others separately",
    );
  for (const path of [flags.html, flags.markdown, flags.junit, flags.history])
    if (path !== undefined) checkWritable(path);
  const run = scenarios.some(({ compose }) => compose)
    ? prepareLabs(scenarios, flags)
    : await prepareSwarm(scenarios, flags);
  if (flags.check) return print('scenario OK');

  const { signal } = stopOnSignals('SIGINT', 'SIGTERM', 'SIGHUP');
  const startedAt = new Date().toISOString().replace(/\.\d+/, '');
  markUnfinished(startedAt, flags);
  const { outcomes, nodes, cleanupError } = await run(signal);
  const interruption: string | undefined = signal.reason?.message;
  const isReported = outcomes.at(-1)?.stoppedBy === interruption;
  const abortedBy = cleanupError ?? (isReported ? undefined : interruption);
  const notRun = scenarios.slice(outcomes.length).map(({ name }) => name);
  await writeReports(outcomes, nodes, startedAt, flags, {
    notRun,
    ...(abortedBy && { abortedBy }),
  });
  if (signal.aborted) return exitCodeOf(signal.reason);
  return outcomes.every(hasPassed) && cleanupError === undefined ? EXIT_OK : EXIT_FAILURE;
}

async function prepareSwarm(scenarios: readonly Scenario[], flags: GamedayFlags): Promise<Runner> {
  if (flags.socket === undefined) guardLabShell(COMMAND, false, process.env);
  const socket = flags.socket ?? (await findDefaultAgent(COMMAND));
  const plan = await planOnSwarm(createAgentClient({ socket }), scenarios);
  for (const { scenario, target } of plan.runs)
    if (flags.check && target.warning)
      warn(`${scenario.name}: ${target.warning}`, 'scenario_limit');
  return (signal) => runOnSwarm(plan, signal);
}

function prepareLabs(scenarios: readonly Scenario[], flags: GamedayFlags): Runner {
  if (flags.socket !== undefined)
    throw usage(
      "a scenario with 'compose' runs in its own lab: omit --socket, --host and --context",
    );
  const plans = scenarios.map((scenario) => {
    if (scenario.compose === undefined)
      throw usage(
        `${printable(scenario.name)} has no 'compose' key, so it gets no lab and would disrupt your swarm: run it separately from scenarios that use a lab`,
      );
    // In a real run, the deployment prints the compose file's warnings.
    const expanded = expandInCompose(scenario, scenario.compose);
    return {
      scenario: expanded,
      plan: planCompose(expanded, scenario.compose, flags.check ? warn : () => {}),
    };
  });
  return async (signal) => {
    const results = [];
    for (const { scenario, plan } of plans)
      if (!signal.aborted) results.push(await runInLab(scenario, plan, signal));
    return {
      outcomes: results.map(({ outcome }) => outcome),
      nodes: results.flatMap(({ nodes }) => nodes),
      cleanupError: results.map(({ cleanupError }) => cleanupError).find(Boolean),
    };
  };
}

function readScenarios(paths: readonly string[], flags: GamedayFlags): Scenario[] {
  const variables = new Map(
    flags.set?.map((pair) => {
      const [, name, value = ''] = /^(\w+)=(.*)$/s.exec(pair) ?? [];
      if (name === undefined) throw usage(`--set needs NAME=VALUE, not '${printable(pair)}'`);
      return [name, value];
    }),
  );
  const scenarios = paths.map((path) => readScenario(path, { ...flags, variables }));
  for (const name of variables.keys())
    if (!scenarios.some((scenario) => scenario.variables.includes(name)))
      throw usage(
        `--set: no scenario has a variable '${name}': see --print for each scenario's variables`,
      );
  for (const { name, unset } of scenarios)
    if (unset.length > 0)
      throw usage(
        `${printable(name)} has no default for '${unset[0]}': add --set ${unset[0]}=VALUE`,
      );
  return scenarios;
}

function print(text: string): number {
  console.log(text);
  return EXIT_OK;
}
