import { readFileSync } from 'node:fs';
import t from 'tap';
import {
  type EngineFacts,
  findEngineFault,
  noteMissingEngine,
} from '../../../src/agent/host/engine-problems.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { Prng } from '../../../src/base/prng.ts';
import {
  type Arrivals,
  certificateProblems,
  countLosses,
  type DoctorEntry,
  diskProblems,
  type Examined,
  engineVersionProblems,
  explainTrace,
  PROBE_COPIES,
  pairFindings,
  TESTED_ENGINES,
  type Traced,
  type TraceObservations,
  toDoctorForm,
} from '../../../src/health/diagnose/index.ts';
import type { DetectedProblem } from '../../../src/model/problem-codes.ts';
import { exactly } from '../../support/exactly.ts';

const causes = (found: readonly (DetectedProblem | DoctorEntry)[]) =>
  found
    .map((one) => ('cause' in one ? one : toDoctorForm(one)))
    .map(({ severity, cause }) => `${severity} ${cause}`)
    .join();

t.test('limits of disks, certificates and engines', async (t) => {
  const disk = (freeMib: number, totalMib: number, flush: number | string = 10, inodes = [0, 0]) =>
    causes(
      diskProblems({
        path: '/d',
        freeBytes: freeMib * 2 ** 20,
        totalBytes: totalMib * 2 ** 20,
        freeInodes: inodes[0] ?? 0,
        totalInodes: inodes[1] ?? 0,
        flush,
      }),
    );
  t.equal(disk(500, 2000), '', 'a small disk');
  t.equal(disk(5000, 1e6), '', 'a large disk');
  t.equal(disk(500, 1e6), 'warning disk_full');
  t.equal(disk(5000, 1e6, 'ENOSPC'), 'failure disk_full');
  t.equal(disk(5000, 1e6, 10, [0, 2000]), 'failure disk_full', 'no inodes');
  t.equal(disk(5000, 1e6, 10, [9000, 1e6]), 'warning disk_full');
  t.equal(disk(500, 1e6, 10, [9000, 1e6]), 'warning disk_full', 'one disk is one problem');
  t.equal(disk(5000, 1e6, 10, [1500, 2000]), '', 'a small number of inodes');
  t.equal(disk(5000, 1e6, 10, [1e5, 1e7]), '', 'a large number');
  t.equal(disk(5000, 1e6, 'EROFS'), 'failure disk_unwritable');
  const certificate = (lifeDays: number, day: number) =>
    causes(
      certificateProblems(
        { use: 'root', notBeforeMs: 0, expiresAtMs: lifeDays * 864e5 },
        day * 864e5,
      ),
    );
  t.equal(certificate(90, 72), '', 'the latest regular renewal');
  t.equal(certificate(7300, 7000), '');
  t.equal(certificate(7300, 7250), 'warning certificate_expiry');
  const engineProblems = (facts: EngineFacts) =>
    [noteMissingEngine(facts), findEngineFault(facts) ?? []].flat();
  const engine = (isTooOld: boolean) =>
    causes(engineProblems({ socketPath: '/e', isUnreachable: false, apiVersion: '', isTooOld }));
  t.strictSame([true, false].map(engine), ['failure engine_old', '']);
  t.equal(
    causes(
      engineProblems({
        socketPath: undefined,
        isUnreachable: true,
        apiVersion: '',
        isTooOld: false,
      }),
    ),
    'note engine_missing',
  );
});

t.test('an engine outside the table of the manual gets a note', async (t) => {
  const page = readFileSync(`${packageRoot()}/docs/install.md`, 'utf8').toLowerCase();
  t.strictSame(
    Array.from(page.matchAll(/^\| (docker|podman) \| (\S+) \|/gm), ([, ...row]) => row),
    Object.entries(TESTED_ENGINES).flatMap(([name, all]) => all.map((series) => [name, series])),
  );
  const evaluate = (text: string) => {
    const [name = '', version = ''] = text.split(' ');
    return causes(engineVersionProblems({ name, version }));
  };
  for (const text of ['docker 20.10.24+dfsg1', 'docker 28.5.2', 'podman 5.8.2', 'host 6.1.0'])
    t.equal(evaluate(text), '', text);
  for (const text of [
    'docker 24.0.7',
    'docker 26.10.0',
    'docker 5.0.0',
    'docker dev',
    'podman 4.9.3',
  ])
    t.equal(evaluate(text), 'note engine_untested', text);
});

/** Node a probes node b, whose overlay gets the frames for which `arrives` holds. */
function pair(
  arrives: (kind: string) => boolean,
  result = 'ok',
  cause = 'none',
  more: Partial<Arrivals> = {},
): Examined[] {
  const port = { protocol: 'tcp', port: 7946 } as const;
  const probes = [{ sender: 0, ...port }];
  const overlay = ['small', 'full', 'offloaded', 'segmented']
    .flatMap((kind) =>
      Array.from({ length: PROBE_COPIES }, () => ({ sender: 0, kind, isIntact: true })),
    )
    .filter(({ kind }) => arrives(kind));
  const paths = [{ node: 'b', state: 'direct', cause, reason: '' }];
  return [
    {
      id: 'a',
      hostname: 'a',
      network: { link: 'eth0', isVmware: false, published: [], paths },
      probes: [{ node: 'b', overlayBytes: 1450, attempts: [{ use: 'gossip', ...port, result }] }],
    },
    {
      id: 'b',
      hostname: 'b',
      arrivals: { beforeFirewall: probes, behindFirewall: probes, overlay, ...more },
    },
  ];
}

t.test('similar symptoms are told apart', async (t) => {
  const losing = (kinds: RegExp) => causes(pairFindings(pair((kind) => !kinds.test(kind))));
  t.equal(losing(/segmented/), 'failure segmentation_offload');
  t.equal(losing(/segmented|offloaded/), 'failure checksum_offload');
  t.equal(losing(/segmented|full/), 'failure path_mtu');
  t.equal(losing(/./), 'failure overlay_broken');
  const all = () => true;
  const fallenBack = pair(all);
  fallenBack[0]!.probes![0]!.isGsoOff = true;
  t.equal(causes(pairFindings(fallenBack)), 'warning udp_segmentation_off');
  t.match(pairFindings(pair(all, 'ETIMEDOUT')), exactly([{ text: /replies are lost/ }]));
  t.match(pairFindings(pair(all, 'ECONNREFUSED')), exactly([{ text: /refuses connections/ }]));
  t.equal(
    causes(pairFindings(pair(all, 'ETIMEDOUT', 'nat', { beforeFirewall: [], behindFirewall: [] }))),
    'note nat',
  );
  t.equal(
    causes(pairFindings(pair(all, 'ETIMEDOUT', 'nat', { behindFirewall: [] }))),
    'failure port_blocked',
    'at the public end',
  );
});

t.test('random loss of 20 % is no failure', async (t) => {
  const prng = new Prng(1);
  const found = Array.from({ length: 2000 }, () =>
    causes(pairFindings(pair(() => !prng.chance(0.2)))),
  );
  t.strictSame([...new Set(found)].sort(), ['', 'warning packet_loss']);
});

t.test('loss of 30 % is counted in its direction', async (t) => {
  const prng = new Prng(1);
  const runs = Array.from({ length: 200 }, () => countLosses(pair(() => !prng.chance(0.3))));
  t.ok(runs.every(([loss, other]) => loss?.from === 'a' && loss.lost > 0 && other === undefined));
  t.strictSame(countLosses(pair(() => true)), [{ from: 'a', to: 'b', lost: 0, sent: 24 }]);
});

t.test('a trace of a port in host mode names the port on which the task listens', async (t) => {
  const node = { id: 'a', hostname: 'a', tasks: [{ taskId: 't', listening: [80] }], sightings: [] };
  const task = { taskId: 't', name: 'web.1', node: 'a', addresses: ['127.0.0.1'], isReady: true };
  const traced: Traced = {
    service: 'web',
    client: 'the host',
    entry: 'published',
    isHostMode: true,
    address: '127.0.0.1',
    port: 8081,
    targetPort: 81,
    tasks: [task],
    paths: [],
    connect: { result: 'ok', ms: 1 },
  };
  t.match(explainTrace(traced, node, [node]).at(-1), {
    text: 'web.1 listens on 80',
    remedy: '--publish-rm 81 --publish-add mode=host,published=8081,target=80 web',
  });
  t.notOk(explainTrace({ ...traced, taskId: 't' }, node, [node]).some(({ remedy }) => remedy));
});

t.test('a trace ends where the handshake was last seen', async (t) => {
  const server = '10.0.1.3';
  const traced: Traced = {
    service: 'web',
    client: 'client',
    entry: 'vip',
    address: '10.0.1.2',
    port: 80,
    targetPort: 80,
    tasks: [{ taskId: 't', name: 'web.1', node: 'b', addresses: [server], isReady: true }],
    paths: [],
    connect: { result: 'ETIMEDOUT', ms: 4000 },
  };
  const node = (id: string) => ({ id, hostname: id, sightings: [] as TraceObservations });
  const [a, b] = [node('a'), node('b')];
  const way = [
    [a, 'underlay', 'request', /did not reach b/],
    [b, 'underlay', 'request', /reached b, but not the task/],
    [b, 'task', 'request', /received the request and did not answer/],
    [b, 'task', 'accept', /answer was lost between b and a/],
    [a, 'underlay', 'accept', /answer reached a, but not the client/],
  ] as const;
  for (const [{ sightings }, at, kind, text] of way) {
    sightings.push({ at, kind, server });
    t.match(explainTrace(traced, a, [a, b]).at(-1), { text, remedy: String });
  }
  t.match(
    explainTrace(traced, a, [a, { id: 'b', hostname: 'b' }]).at(-1),
    { text: /no connection/ },
    'no claim about a node that was not observed',
  );

  const connect = { result: 'ok', ms: 1 };
  const published = { ...traced, entry: 'published', port: 8084, targetPort: 81, connect } as const;
  const listening = { id: 'b', hostname: 'b', tasks: [{ taskId: 't', listening: [80] }] };
  t.match(explainTrace(published, node('a'), [listening]).at(-1), {
    text: /no task listens on the target port 81; web\.1 listens on 80$/,
    remedy: /--publish-rm 81 --publish-add 8084:80 web/,
  });
  const fails = (line: string) =>
    explainTrace({ ...traced, connect, http: { line, ms: 1 } }, a, [a, b]).at(-1)?.remedy !==
    undefined;
  const lines = [
    'HTTP/1.1 200 OK',
    'HTTP/1.1 302 Found',
    'HTTP/1.1 404 Not Found',
    'HTTP/1.1 503',
    '',
  ];
  t.strictSame(lines.map(fails), [false, false, true, true, true]);
});
