import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { writeReason } from '../../../src/model/task-reasons.ts';
import { EngineClient, EngineError } from '../../../src/runtime/engine/io/engine-client.ts';
import { Images, type PullLimits } from '../../../src/runtime/engine/io/images.ts';
import { isTransientFailure } from '../../../src/runtime/engine/wire/pull-failure.ts';
import { type Resumer, type RuntimeTask, TransientPullError } from '../../../src/runtime/index.ts';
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
  (message: string): Script =>
  (response) =>
    response.writeHead(500).end(line({ message }));
const offline = refuses('dial tcp: lookup registry.test: no such host');

/** The engine responds to each pull with the next script, and repeats the last one. */
async function open(
  t: Test,
  scripts: readonly Script[],
  limits: Partial<PullLimits> = {},
  resume: Resumer['resume'] = () => Promise.reject(new Error('unsupported')),
) {
  const pulls: ServerResponse[] = [];
  const server = createServer(({ url = '' }, response) => {
    if (url.includes('/images/create'))
      (scripts[pulls.push(response) - 1] ?? scripts.at(-1))?.(response);
    else response.writeHead(url.includes('missing') ? 404 : 200).end('{}');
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
  const imagePeers = { sharesPulls: false, resumer, obtain, afterPull() {} };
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
  return { ensure, pulls, marks, messages };
}

t.test("the engines' messages tell an outage from a definite error", async (t) => {
  for (const message of [
    `failed to copy: ${RESET}`,
    'Get "https://r/v2/": dial tcp 192.0.2.2:443: connect: network is unreachable',
    'Get "https://r/v2/": net/http: request canceled (Client.Timeout exceeded while awaiting headers)',
    'writing blob: storing blob to file "/var/tmp/1": happened during read: unexpected EOF',
    'received unexpected HTTP status: 503 Service Unavailable',
  ])
    t.ok(isTransientFailure(message), message);
  for (const message of [
    'manifest for app:1 not found: manifest unknown',
    'pull access denied for app, repository does not exist',
    'no matching manifest for linux/amd64 in the manifest list entries',
    'write /var/lib/docker/tmp/GetImageBlob1: no space left on device',
    'failed to register layer: unexpected EOF',
    'filesystem layer verification failed for digest sha256:ab',
  ])
    t.notOk(isTransientFailure(message), message);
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
  const { ensure, marks } = await open(t, [breaks, offline, refuses('manifest unknown')]);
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
    ids.push(order.layerIds());
    order.onTakeover();
    order.onBytes({ haveBytes: ids.length, totalBytes: 2 });
    if (ids.length === 1) throw new TransientPullError('aborted');
  };
  await (await open(t, [succeeds], {}, resume)).ensure('missing:1');
  t.strictSame(ids, []);

  const { ensure, pulls } = await open(t, [breaks, begins], {}, resume);
  await ensure('missing:1');
  t.strictSame(ids, [[LAYER], [LAYER]]);
  await until(() => pulls.every(({ closed }) => closed));

  const restarts: Script = (response) => response.write(BEGIN + bytes(1e6) + BEGIN);
  await (await open(t, [restarts], {}, resume)).ensure('missing:1');
  t.equal(ids.length, 3, 'or when the engine starts a layer again');
});

t.test('the engine continues if the resumer cannot', async (t) => {
  const fail =
    (error: Error): Resumer['resume'] =>
    async ({ onTakeover }) => {
      onTakeover();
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
