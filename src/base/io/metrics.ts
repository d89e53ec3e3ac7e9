import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from '@prometheus-io/client';

export interface Sample {
  readonly labels?: Readonly<Record<string, string>>;
  /** The value of a histogram is the sum of its observations. */
  readonly value: number;
  /** A histogram's upper bounds, each with the observations above the bound before. The last is `Infinity`. */
  readonly buckets?: readonly (readonly [bound: number, count: number])[];
}

/** A metric whose samples are read when it is scraped. */
export interface MetricSource {
  readonly name: string;
  readonly help: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly labelNames?: readonly string[];
  read(): Iterable<Sample>;
}

/**
 * The library samples the event loop lag with a timer that cannot be disabled. Its default of 10 ms caused a third
 * of the CPU time of an idle agent. The metrics made of the samples include the interval, so they are removed;
 * `nodejs_eventloop_lag_seconds` is measured at each scrape instead.
 */
const LAG_SAMPLE_MS = 60_000;
const LAG_STATISTICS = ['min', 'max', 'mean', 'stddev', 'p50', 'p90', 'p99'];

/** Registry of the agent's metrics, in the Prometheus format. */
export class Metrics {
  readonly #registry = new Registry();

  constructor() {
    collectDefaultMetrics({
      register: this.#registry,
      eventLoopMonitoringPrecision: LAG_SAMPLE_MS,
    });
    for (const statistic of LAG_STATISTICS)
      this.#registry.removeSingleMetric(`nodejs_eventloop_lag_${statistic}_seconds`);
  }

  /** @throws Error if the name is already registered. */
  add(source: MetricSource): void {
    const labelNames = [...(source.labelNames ?? [])];
    const { name, help } = source;
    const registers = [this.#registry];
    if (source.kind === 'histogram') {
      // The library's histogram takes only single observations, so its output is replaced.
      const list = () => [...source.read()].flatMap((sample) => listSeries(name, sample));
      Object.assign(new Histogram({ name, help, registers }), {
        getForPromString: async () => ({ name, help, type: 'histogram', values: list() }),
      });
      return;
    }
    const metric: Gauge<string> | Counter<string> = new (source.kind === 'gauge' ? Gauge : Counter)(
      {
        name,
        help,
        labelNames,
        registers,
        collect: () => {
          metric.reset();
          for (const { labels = {}, value } of source.read())
            if (metric instanceof Gauge) metric.set({ ...labels }, value);
            else metric.inc({ ...labels }, value);
        },
      },
    );
  }

  /** Fetches values that sources cannot read synchronously. */
  beforeRead = async (): Promise<void> => {};

  async text(): Promise<string> {
    await this.beforeRead();
    return this.#registry.metrics();
  }

  readonly contentType = Registry.PROMETHEUS_CONTENT_TYPE;
}

function listSeries(name: string, { labels, value, buckets = [] }: Sample) {
  let count = 0;
  const cumulative = buckets.map(([bound, more]) => {
    count += more;
    const le = bound === Infinity ? '+Inf' : bound;
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: count };
  });
  return [
    ...cumulative,
    { metricName: `${name}_sum`, labels, value },
    { metricName: `${name}_count`, labels, value: count },
  ];
}
