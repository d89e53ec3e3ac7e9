/** A metric is stored in its unit; a larger rate or size is better, and a smaller time or percentage. */
export type Unit = 'bit/s' | '/s' | 'bytes' | 'ms' | '%';

export interface Metric {
  readonly name: string;
  readonly unit: Unit;
  readonly title: string;
  /** Only some rows have it. */
  readonly isSparse?: boolean;
  /** Explains the other metrics, and is shown in a separate table. */
  readonly isDetail?: boolean;
}

export interface Bench {
  readonly description: string;
  /** Names of what is measured, and of the baseline beside it. */
  readonly paths?: readonly [string, string];
  readonly metrics: readonly Metric[];
  /** An example for `--expect`. */
  readonly expect: string;
}

export const BENCH_NAMES = ['mesh', 'ports', 'control', 'names'] as const;
export type BenchName = (typeof BENCH_NAMES)[number];

export const PORT_DEFAULT = '7947';

/** Concurrent clients of the trials that measure rates. */
export const CLIENTS = { ports: 16, control: 64, names: 8 } as const;

const metric = (name: string, unit: Unit, title: string): Metric => ({ name, unit, title });
const latencies = (title: string, prefix = '') =>
  ['p50', 'p99'].map((name) => metric(prefix + name, 'ms', `${title}, ${name}`));
const TCP1 = metric('tcp1', 'bit/s', 'TCP, one stream');
const ERRORS = metric('errors', '%', 'Failed operations');

export const BENCHES: Readonly<Record<BenchName, Bench>> = {
  mesh: {
    description: 'Measure the overlay between all pairs of nodes, compared with the underlay',
    paths: ['overlay', 'underlay'],
    metrics: [
      TCP1,
      metric('tcp4', 'bit/s', 'TCP, four streams'),
      metric('pps', '/s', 'Datagrams of 64 bytes'),
      ...latencies('Round trip, idle'),
      ...latencies('Round trip, loaded', 'loaded-'),
      metric('mtu', 'bytes', 'Path MTU'),
      metric('loss', '%', 'Lost round trips, idle'),
      ...[
        metric('retrans', '%', 'Retransmitted segments, one stream'),
        metric('cpu-tx', '%', 'CPU use of the sender, one stream'),
        metric('cpu-rx', '%', 'CPU use of the receiver, one stream'),
        metric('loaded-retrans', '%', 'Retransmitted segments, four streams'),
        metric('loaded-jitter', 'ms', 'Jitter, loaded'),
        metric('loaded-loss', '%', 'Lost round trips, loaded'),
      ].map((one) => ({ ...one, isDetail: true })),
    ],
    expect: 'tcp1>=5Gbit,p99<=2ms',
  },
  ports: {
    description: 'Measure a published port on each node, compared with a direct connection',
    paths: ['published', 'direct'],
    metrics: [
      metric('connections', '/s', `Connections, ${CLIENTS.ports} clients`),
      metric('requests', '/s', `Requests, ${CLIENTS.ports} clients`),
      TCP1,
      ...latencies('Connect and request'),
      ERRORS,
    ],
    expect: 'requests>=20k,errors<=0',
  },
  control: {
    description: 'Measure writes and reads on each manager, and optionally a failover',
    metrics: [
      metric('writes', '/s', `Writes, ${CLIENTS.control} clients`),
      ...latencies('Write, one client'),
      ...latencies(`Write, ${CLIENTS.control} clients`, 'loaded-'),
      ...latencies('Linearizable read', 'read-'),
      { ...metric('failover', 'ms', 'Pause without the leader'), isSparse: true },
      ERRORS,
    ],
    expect: 'writes>=1000,p99<=20ms',
  },
  names: {
    description: 'Measure DNS on each node, and how soon a new name resolves',
    metrics: [
      metric('queries', '/s', `Queries, ${CLIENTS.names} clients`),
      ...latencies('Query, one client'),
      metric('propagation', 'ms', 'New name resolves, median'),
      ERRORS,
    ],
    expect: 'p99<=1ms,propagation<=200ms',
  },
};

export const betterOf = ({ unit }: Metric) => (unit === 'ms' || unit === '%' ? 'lower' : 'higher');
