import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { NodeReadiness } from '../../../src/agent/tasks/task-readiness.js';
import { listRoutedPorts } from '../../../src/features/https/model/http-routes.js';
import type { Predecessor, TaskServing } from '../../../src/model/readiness.js';
import type { PortConfig } from '../../../src/model/service-model.js';
import type { Labels } from '../../../src/model/swarm-model.js';
import { findCauses } from '../../../src/model/task-reasons.js';
import type { ProbeAnswer } from '../../../src/runtime/index.js';
import { MESH, taskObject } from '../../support/tasks.js';

interface Case {
  readonly labels?: Labels;
  /** Each listener, such as `80`, `53/udp` or `80/lo`, with the seconds at which it opens and closes. */
  readonly opens?: Readonly<Record<string, number | readonly [number, number]>>;
  readonly answer?: (seconds: number) => ProbeAnswer;
  readonly published?: number;
  readonly exposed?: readonly number[];
  readonly predecessor?: Partial<Predecessor>;
  readonly isAdopted?: boolean;
}

/** Watches one task on virtual time, until it costs nothing any more. */
async function watch({ labels = {}, opens = {}, answer = () => 200, ...one }: Case) {
  let nowMs = 0;
  const seen = { asked: new Set<string>(), message: '', announcedAt: -1 };
  let serving: TaskServing | undefined;
  const ports: PortConfig[] = one.published
    ? [{ protocol: 'tcp', targetPort: one.published, publishMode: 'ingress' }]
    : [];
  const readiness = new NodeReadiness({
    serviceOf: () => ({ labels, ports }),
    routedPortsOf: listRoutedPorts,
    listeningPorts: (_netns, protocol, withLoopback) =>
      new Set(
        Object.entries(opens).flatMap(([name, times]) => {
          const [from = 0, to = Infinity] = [times].flat();
          const [port, kind = 'tcp'] = name.split('/');
          const isSeen = kind === protocol || (kind === 'lo' && withLoopback);
          return isSeen && nowMs >= from * 1000 && nowMs < to * 1000 ? Number(port) : [];
        }),
      ),
    async ask({ kind, host = '', port, path }) {
      seen.asked.add(`${kind} ${host}:${port}${path}`);
      return kind === 'http' ? answer(nowMs / 1000) : 'accepted';
    },
    nowMs: () => nowMs,
    async pause(ms) {
      await setImmediate();
      nowMs += ms;
    },
  });
  const predecessor = one.predecessor && { tcp: [], udp: [], ...one.predecessor };
  const error = await readiness.watch({
    task: taskObject({ networks: MESH, ports, ...(predecessor && { predecessor }) }),
    netns: 'netns',
    isAdopted: one.isAdopted ?? false,
    signal: new AbortController().signal,
    exposedPorts: async () => one.exposed ?? [],
    report(report) {
      if ('serving' in report) serving = report.serving;
      else seen.message = report.message;
    },
    async announce() {
      seen.announcedAt = Math.floor(nowMs / 1000);
    },
  });
  const seconds = Math.floor(nowMs / 1000);
  for (let turn = 0; turn < 40; turn++) await setImmediate();
  return { ...seen, asked: [...seen.asked], error, seconds, serving, quietAt: nowMs / 1000 };
}

const SITE = { 'shoal.http.host': 'shop.test' };
const WELL = { answersWell: true } as const;

t.test('a task is ready', async (t) => {
  const warming = (seconds: number) => (seconds < 40 ? 503 : 200);
  const check = { ...SITE, 'shoal.check': 'http' };
  const rows: [string, Case, number][] = [
    ['at once without a condition', {}, 0],
    ['when its published port opens', { published: 80, opens: { 80: 2 } }, 2],
    ['after 5 s without that', { published: 80 }, 5],
    ['when its name is answered', { labels: SITE, opens: { 80: 30 } }, 30],
    ['with any status at first', { labels: SITE, opens: { 80: 0 }, answer: () => 500 }, 0],
    ['after a warm-up', { labels: SITE, opens: { 80: 0 }, answer: warming, predecessor: WELL }, 40],
    ['when its check passes', { labels: check, opens: { 80: 0 }, answer: warming }, 40],
    ['with the old ports', { opens: { 1: 3, '2/udp': 9 }, predecessor: { tcp: [1], udp: [2] } }, 9],
    [
      'late, with the label',
      { labels: { ...SITE, 'shoal.ready-timeout': '10m' }, opens: { 80: 300 } },
      300,
    ],
    ['after 5 s with off', { labels: { ...SITE, 'shoal.ready-timeout': 'off' } }, 5],
    ['at once if it was adopted', { labels: SITE, isAdopted: true }, 0],
  ];
  for (const [name, one, seconds] of rows) {
    const { error, seconds: readyAt } = await watch(one);
    t.strictSame([error, readyAt], [undefined, seconds], name);
  }
});

t.test('a task fails with what it lacks, what it has, and the way out', async (t) => {
  const rows: [Case, RegExp][] = [
    [
      { labels: SITE, opens: { '80/lo': 0, 3000: 0 } },
      /^not ready after 120 s: port 80 is closed; it listens on 80 \(loopback only\), 3000: .*shoal.http.port/,
    ],
    [{ labels: SITE, opens: { 80: 0 }, answer: () => 'silent' }, /port 80 gives no HTTP answer/],
    [
      { labels: SITE, opens: { 80: 0 }, answer: () => 500, predecessor: WELL },
      /after 20 s: port 80 answers 500, unlike the previous task/,
    ],
    [
      { labels: { ...SITE, 'shoal.check': 'http' }, opens: { 80: 0 }, answer: () => 404 },
      /answers the check with 404.*shoal.check.path/,
    ],
    [
      { predecessor: { udp: [53] } },
      /53\/udp of the previous task is closed; it listens on no port: .*shoal.ready-timeout=off/,
    ],
  ];
  for (const [one, expected] of rows) {
    const { error, message, serving, announcedAt } = await watch(one);
    t.match(error, expected);
    t.strictSame([findCauses(error)[0], findCauses(message)[0]], ['notReady', 'awaitsReady']);
    t.strictSame([serving, announcedAt], [undefined, -1]);
  }
});

t.test('each routed port is asked in its protocol, unless the check does that', async (t) => {
  const labels = {
    'shoal.http.host': '*.shop.test,rpc.test',
    'shoal.http.path': '/api',
    'shoal.http.port-by-name': 'rpc.test=9000/h2c',
  };
  const opens = { 80: 0, 9000: 0 };
  const rpc = 'h2c shoal-check.shop.test:9000/api';
  t.strictSame((await watch({ labels, opens })).asked, ['http shoal-check.shop.test:80/api', rpc]);
  const checked = { ...labels, 'shoal.check': 'http', 'shoal.check.path': '/up' };
  t.strictSame((await watch({ labels: checked, opens })).asked, [rpc, 'http :80/up']);
});

t.test('the HTTP port', async (t) => {
  const rows: [string, Case, number | undefined][] = [
    ['of the image', { exposed: [3000], opens: { 3000: 0 } }, 3000],
    [
      'of expose',
      { labels: { 'shoal.http.exposed': '81' }, exposed: [82], opens: { 81: 0, 82: 0 } },
      81,
    ],
    ['80, also a moment later', { exposed: [3000], opens: { 3000: 0, 80: 0.5 } }, 80],
    [
      'of the label',
      { labels: { 'shoal.http.port': '81' }, exposed: [80], opens: { 80: 0, 81: 9 } },
      81,
    ],
    ['none of two', { exposed: [81, 82], opens: { 81: 0, 82: 0 } }, undefined],
    ['none that is not exposed', { opens: { 9229: 0 } }, undefined],
    ['checked', { labels: { 'shoal.check': 'http' }, exposed: [3000], opens: { 3000: 0 } }, 3000],
  ];
  for (const [name, one, port] of rows) {
    const { serving, asked } = await watch({ ...one, labels: { ...SITE, ...one.labels } });
    t.equal(serving?.httpPort, port, name);
    t.match(asked, port ? [`:${port}/`] : { length: 0 });
  }
});

t.test('only ports that a successor can open in time are passed on', async (t) => {
  const { serving, quietAt } = await watch({
    labels: SITE,
    published: 50_051,
    opens: {
      ...{ 80: 0, 9090: 40, 50051: 0, 61616: 0, '53/udp': 0 },
      ...{ 9229: 100, 40000: 0, '81/lo': 0, 82: [0, 10], '5000/udp': [60, 70] },
    },
  });
  t.strictSame(serving, { tcp: [9090, 50_051, 61_616], udp: [53], ...WELL, httpPort: 80 });
  t.ok(quietAt < 90, 'and then the task costs nothing');
});

t.test('the last task of a service gets flows while it waits for old ports', async (t) => {
  const opens = { 2181: 20 };
  t.has(await watch({ opens, predecessor: { tcp: [2181], isLast: true } }), {
    announcedAt: 5,
    seconds: 20,
  });
  t.has(await watch({ opens, predecessor: { tcp: [2181] } }), { announcedAt: -1, seconds: 20 });
});
