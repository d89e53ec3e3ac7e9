import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { writeReason } from '../../../src/model/task-reasons.ts';
import { EngineClient, EngineError } from '../../../src/runtime/engine/io/engine-client.ts';
import { Images, type PullLimits } from '../../../src/runtime/engine/io/images.ts';
import {
  type RegistryFault,
  type RegistryProbe,
  type Resumer,
  type RuntimeTask,
  TransientPullError,
} from '../../../src/runtime/index.ts';
import { temporaryFolder } from '../../api/harness.ts';
import { until } from '../../support/until.ts';

const HOUR_MS = 3_600_000;
const LIMITS: PullLimits = {
  answerMs: HOUR_MS,
  stallMs: HOUR_MS,
  missingMs: HOUR_MS,
  reportMs: HOUR_MS,
  lingerMs: HOUR_MS,
  backoffMs: 1,
};
const LAYER = '0123456789ab';
const PINNED = `missing@sha256:${'a'.repeat(64)}`;
const INTERRUPTED = writeReason('imageInterrupted');
const RESET = 'read tcp 192.0.2.1:1->192.0.2.2:443: read: connection reset by peer';

type Script = (response: ServerResponse) => unknown;

const line = (fields: object) => `${JSON.stringify(fields)}\n`;
const BEGIN = line({ id: LAYER, status: 'Pulling fs layer' });
const bytes = (current: number) =>
  line({ id: LAYER, status: 'Downloading', progressDetail: { current, total: 20e6 } });

const succeeds: Script = (response) => response.end(BEGIN + bytes(20e6));
const breaks: Script = (response) => response.end(BEGIN + bytes(1e6) + line({ error: RESET }));
const begins: Script = (response) => response.write(BEGIN);
const refuses =
  (message: string, status = 500): Script =>
  (response) =>
    response.writeHead(status).end(line({ message }));
const offline = refuses('dial tcp: lookup registry.test: no such host');

const notNow = refuses('Not now.');

const fault = (failure: RegistryFault['failure']): RegistryFault => ({
  failure,
  reason: failure,
  isResponse: failure !== 'unreachable',
});

/** The engine responds to each pull with the next script, and repeats the last one. */
async function open(
  t: Test,
  scripts: readonly Script[],
  limits: Partial<PullLimits> = {},
  resume: Resumer['resume'] = () => Promise.reject(new Error('unsupported')),
) {
  const pulls: ServerResponse[] = [];
  const registry = {
    isPodman: false,
    /** The results of the next probes. The last one is repeated. */
    faults: [fault('unreachable')] as (RegistryFault | undefined)[],
    digest: undefined as string | undefined,
    isPaused: false,
    rereads: [] as boolean[],
    isBackingOff: async (): Promise<boolean> => registry.isPaused,
    findDigest: async (): Promise<string | undefined> => registry.digest,
    async probe(order: Parameters<RegistryProbe['probe']>[0]): Promise<RegistryFault | undefined> {
      return registry.faults.at(
        Math.min(registry.rereads.push(order.rereadsManifest), registry.faults.length) - 1,
      );
    },
  };
  const server = createServer(({ url = '' }, response) => {
    if (url.includes('/images/create'))
      (scripts[pulls.push(response) - 1] ?? scripts.at(-1))?.(response);
    else {
      if (registry.isPodman) response.setHeader('libpod-api-version', '5');
      response
        .writeHead(url.includes('missing') ? 404 : 200)
        .end(line({ RepoDigests: ['app@old'] }));
    }
  });
  const socket = join(temporaryFolder(t), 'engine.sock');
  await once(server.listen(socket), 'listening');
  const client = new EngineClient(socket);
  const marks = new Set<string>();
  const resumer: Resumer = {
    resume,
    isUnfinished: (image) => marks.has(image),
    setUnfinished: async (image, isSet) => void (isSet ? marks.add(image) : marks.delete(image)),
  };
  const obtain = () => Promise.reject(new Error('no node has it'));
  const imagePeers = { sharesPulls: false, resumer, registry, obtain, afterPull() {} };
  const images = new Images(client, { imagePeers }, silentLogger, { ...LIMITS, ...limits });
  t.teardown(() => {
    images.close();
    client.close();
    server.close().closeAllConnections();
  });
  const messages: string[] = [];
  const ensure = (image: string, more = {}, signal = new AbortController().signal) =>
    images.ensure({ container: { image }, ...more } as RuntimeTask, signal, (message) => {
      if (message !== undefined) messages.push(message);
    });
  return { ensure, pulls, marks, messages, registry };
}

t.test('statuses decide whether a failed pull is final', async (t) => {
  const full: Script = (response) =>
    response.end(BEGIN + line({ error: 'no space left on device' }));
  const rejectsLayer: Script = (response) => response.end(BEGIN + line({ error: 'Not now.' }));
  // The last column has the number of pulls after which the task fails. The fifth pull would succeed.
  const rows: [Script, RegistryFault | undefined, number | undefined][] = [
    [notNow, fault('absent'), 1],
    [notNow, fault('denied'), 1],
    [notNow, fault('unreachable'), 1],
    [notNow, undefined, 3],
    [rejectsLayer, fault('denied'), 3],
    [rejectsLayer, fault('unreachable'), undefined],
    [refuses('Not now.', 429), fault('unreachable'), undefined],
    [refuses('Not now.', 503), fault('unreachable'), undefined],
    [refuses('too many requests', 404), fault('unavailable'), 1],
    [refuses('too many requests', 403), fault('unavailable'), 1],
    [full, fault('unreachable'), 1],
  ];
  for (const [at, [script, found, count]] of rows.entries()) {
    const { ensure, pulls, registry } = await open(t, [script, script, script, script, succeeds]);
    registry.faults = [found];
    const hasFailed = await ensure('missing:1').then(() => false, Boolean);
    t.equal(hasFailed ? pulls.length : undefined, count, `row ${at}`);
  }
});

t.test('the engine does not pull while the registry fails, and the task says why', async (t) => {
  const { ensure, pulls, registry, messages, marks } = await open(t, [notNow, succeeds]);
  registry.faults = [...Array(4).fill(fault('unavailable')), undefined];
  await ensure('missing:1');
  t.equal(pulls.length, 2);
  t.strictSame(registry.rereads, [true, false, false, false, false]);
  t.strictSame(messages, ['waiting for the registry: unavailable']);
  t.equal(marks.size, 0);

  const paused = await open(t, [succeeds]);
  Object.assign(paused.registry, { isPaused: true, faults: [fault('unavailable')] });
  const done = paused.ensure('missing:2');
  await until(() => paused.registry.rereads.length > 2);
  t.equal(paused.pulls.length, 0, "also not for the first time, during another image's backoff");
  Object.assign(paused.registry, { isPaused: false, faults: [undefined] });
  await done;
});

t.test('podman pulls a tag only if that may have moved', async (t) => {
  for (const [digest, count] of [
    ['old', 0],
    ['new', 1],
    [undefined, 1],
  ] as const) {
    const { ensure, pulls, registry } = await open(t, [succeeds]);
    Object.assign(registry, { isPodman: true, digest });
    await ensure('app:1');
    t.equal(pulls.length, count, String(digest));
  }
});

t.test('a rate limit makes a task use the local image only if that may be current', async (t) => {
  for (const [digest, count] of [
    ['old', 1],
    [undefined, 1],
    ['new', 2],
  ] as const) {
    const { ensure, pulls, registry } = await open(t, [refuses('Not now.', 429), succeeds]);
    Object.assign(registry, { digest, faults: [fault('unavailable'), undefined] });
    await ensure('app:1');
    t.equal(pulls.length, count, String(digest));
  }
});

t.test('only a pull that has received bytes waits out an outage', async (t) => {
  const never = await open(t, [offline]);
  await t.rejects(never.ensure('missing:1'), { message: /no such host/ });
  t.equal(never.pulls.length, 1);

  const { ensure, pulls, marks, messages } = await open(t, [breaks, offline, offline, succeeds]);
  await ensure('missing:1');
  t.equal(pulls.length, 4);
  t.strictSame(messages, [INTERRUPTED]);
  t.equal(marks.size, 0);
});

t.test('a definite error ends the wait', async (t) => {
  const { ensure, marks } = await open(t, [breaks, offline, refuses('manifest unknown', 404)]);
  await t.rejects(ensure('missing:1'), { message: 'manifest unknown' });
  t.equal(marks.size, 0);
});

t.test("an earlier agent's download counts as begun", async (t) => {
  const { ensure, marks } = await open(t, [offline, succeeds]);
  marks.add('missing:1');
  await t.resolves(ensure('missing:1'));
  t.equal(marks.size, 0);
});

t.test('the resumer replaces the engine only after an interruption', async (t) => {
  const ids: unknown[] = [];
  const resume: Resumer['resume'] = async (order) => {
    ids.push([order.digest, ...order.layerIds()]);
    order.onTakeover('pin');
    order.onBytes({ haveBytes: ids.length, totalBytes: 2 });
    if (ids.length === 1) throw new TransientPullError('aborted');
  };
  await (await open(t, [succeeds], {}, resume)).ensure('missing:1');
  t.strictSame(ids, []);

  const { ensure, pulls } = await open(t, [breaks, begins], {}, resume);
  await ensure('missing:1');
  t.strictSame(ids, [
    [undefined, LAYER],
    ['pin', LAYER],
  ]);
  t.equal(pulls.length, 2, 'a resumption needs no further pull');
  await until(() => pulls.every(({ closed }) => closed));

  const restarts: Script = (response) => response.write(BEGIN + bytes(1e6) + BEGIN);
  await (await open(t, [restarts], {}, resume)).ensure('missing:1');
  t.equal(ids.length, 3, 'or when the engine starts a layer again');
});

t.test('the engine continues if the resumer cannot', async (t) => {
  const fail =
    (error: Error): Resumer['resume'] =>
    async ({ onTakeover }) => {
      onTakeover('pin');
      throw error;
    };
  const scripts = [breaks, begins, succeeds];
  const full = await open(t, scripts, {}, fail(new Error('the disk is too full')));
  await full.ensure('missing:1');
  t.equal(full.pulls.length, 3);
  const damaged = await open(t, scripts, {}, fail(new EngineError(0, 'damaged')));
  await t.rejects(damaged.ensure('missing:1'), { message: 'damaged' });
});

t.test('a task with a local image waits for a limited time', async (t) => {
  const resumed = await open(t, [breaks, offline, succeeds]);
  await resumed.ensure('app:1');
  t.equal(resumed.pulls.length, 3);
  await t.resolves((await open(t, [breaks, offline], { stallMs: 100 })).ensure('app:1'));

  const rebooted = await open(t, [offline]);
  rebooted.marks.add('app:1');
  await rebooted.ensure('app:1');
  t.equal(rebooted.pulls.length, 1, 'and not at all on a node that starts offline');
});

t.test('progress is reported only when bytes have arrived, and not for a short pull', async (t) => {
  const short = await open(t, [succeeds]);
  await short.ensure('missing:1');
  t.strictSame(short.messages, []);

  const { ensure, pulls, marks, messages } = await open(t, [begins], { reportMs: 10 });
  const done = ensure('missing:1');
  const pull = await until('the pull begins', 30_000, () => pulls[0]);
  pull.write(bytes(1e6) + bytes(12e6));
  await until(() => messages.length > 0);
  pull.write(bytes(12e6) + line({ id: 'ba9876543210', status: 'Waiting' }));
  await delay(50);
  t.strictSame(messages, ['pulling the image: 12.0 MB of 20.0 MB']);
  t.ok(marks.has('missing:1'));
  pull.end();
  await done;
});

t.test('a replacement takes over the pull of a cancelled task', async (t) => {
  const slow: Script = (response) => response.write(BEGIN + bytes(1e6));
  const cancel = async ({ ensure, messages }: Awaited<ReturnType<typeof open>>) => {
    const task = new AbortController();
    const ended = t.rejects(ensure(PINNED, { revision: 'old' }, task.signal));
    await until(() => messages.length > 0);
    task.abort();
    await ended;
  };
  const engine = await open(t, [slow], { reportMs: 10 });
  await cancel(engine);
  const done = engine.ensure(PINNED, { revision: 'new' });
  await delay(50);
  t.match(engine.pulls, { length: 1, 0: { closed: false } });
  engine.pulls[0]?.end();
  await done;

  const abandoned = await open(t, [slow], { reportMs: 10, lingerMs: 10 });
  await cancel(abandoned);
  await until('the pull ends without a replacement', 30_000, () => abandoned.pulls[0]?.closed);
});
