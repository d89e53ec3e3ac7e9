/** Compares and formats the measurements. */

export const ORCHESTRATORS = ['docker', 'shoal'] as const;
export type Orchestrator = (typeof ORCHESTRATORS)[number];

export const STEPS = ['deploy', 'drain', 'good update', 'bad update', 'host restart'] as const;
/** The last step is only for applications that can recover from it without an operator. */
const ALL_STEPS = [...STEPS, 'full restart'] as const;
export type Step = (typeof ALL_STEPS)[number];

/** Shorter outages depend on when the probes happen to run. */
const OUTAGE_PROBES_MIN = 5;

export interface Probes {
  readonly sent: number;
  readonly failed: number;
  /** The most consecutive failures. */
  readonly longestOutage: number;
}

export interface Result {
  readonly app: string;
  readonly orchestrator: Orchestrator;
  readonly step: Step;
  /** Why the step failed, if it did. */
  readonly error: string | undefined;
  /** Whether the application served writes and reads while the node was out, or the bad release was deployed. */
  readonly served: boolean | undefined;
  readonly probes: Probes;
}

const find = (results: readonly Result[], app: string, orchestrator: Orchestrator, step: Step) =>
  results.find((one) => one.app === app && one.orchestrator === orchestrator && one.step === step);

/** Shoal must pass every step, even one that Docker Swarm fails, and must serve whenever Docker Swarm does. */
export function listFailures(
  results: readonly Result[],
  apps: readonly {
    readonly name: string;
    readonly redundant: boolean;
    readonly fullRestart?: boolean;
  }[],
  orchestrators: readonly Orchestrator[],
): string[] {
  const check = ({ name, redundant }: (typeof apps)[number], step: Step): string | undefined => {
    const reference = find(results, name, 'docker', step);
    const result = orchestrators.includes('shoal') ? find(results, name, 'shoal', step) : reference;
    if (result === undefined) return 'not run';
    if (result.error !== undefined) return result.error;
    if (result.served === false && redundant) return 'unavailable despite its redundancy';
    if (result.served === false && reference?.served) return 'unavailable, unlike on Docker Swarm';
    if (step === 'deploy' && reference?.error !== undefined)
      return `no reference, because Docker Swarm failed: ${reference.error}`;
    const { longestOutage } = result.probes;
    if (longestOutage >= OUTAGE_PROBES_MIN && reference?.probes.failed === 0)
      return `${longestOutage} consecutive reads failed, and none on Docker Swarm`;
    return undefined;
  };
  return apps.flatMap((app) =>
    (app.fullRestart ? ALL_STEPS : STEPS).flatMap((step) => {
      const failure = check(app, step);
      return failure === undefined ? [] : `${app.name}, ${step}: ${failure}`;
    }),
  );
}

export function formatResult({ error, served, probes }: Result): string {
  if (error !== undefined) return 'FAILED';
  const outcome = served === false ? 'recovered' : 'ok';
  return probes.sent === 0 ? outcome : `${outcome} ${probes.failed}/${probes.sent}`;
}

export function formatResults(results: readonly Result[]): string {
  const steps = results.some(({ step }) => step === 'full restart') ? ALL_STEPS : STEPS;
  const rows = [['application', 'on', ...steps]];
  for (const app of [...new Set(results.map(({ app }) => app))].sort())
    for (const orchestrator of ORCHESTRATORS) {
      const found = steps.map((step) => find(results, app, orchestrator, step));
      if (found.some(Boolean))
        rows.push([app, orchestrator, ...found.map((one) => (one ? formatResult(one) : '-'))]);
    }
  const pad = (cell: string, column: number) =>
    cell.padEnd(Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  return rows.map((row) => row.map(pad).join('  ').trimEnd()).join('\n');
}
