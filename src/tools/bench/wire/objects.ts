/** Name of the config that exists during a run, and excludes others; prefix of the run's network and service. */
export const BENCH_NAME = 'shoal-bench';
/** Marks the objects of a run with `NODE/RUN`: the ids of the manager that owns the run, and of the run. */
export const BENCH_LABEL = 'shoal.bench';

/** The value of `BENCH_LABEL`; `undefined` for a user's object. */
export function runOf(spec: {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
}): string | undefined {
  const run = spec.name.startsWith(BENCH_NAME) ? spec.labels[BENCH_LABEL] : undefined;
  return /^\w{25}\/\w{8}$/.test(run ?? '') ? run : undefined;
}
