import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { WorkSlots } from '../../../src/base/io/work-slots.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { MachineImages } from '../../../src/lab/node/machine-images.ts';
import { EngineClient, EngineError } from '../../../src/runtime/engine/io/engine-client.ts';
import { Images } from '../../../src/runtime/engine/io/images.ts';
import type {
  EngineImages,
  ImagePeers,
  ImageSource,
  RuntimeTask,
} from '../../../src/runtime/index.ts';
import { temporaryFolder } from '../../api/harness.ts';
import { until } from '../../support/until.ts';

const never = new AbortController().signal;
/** Longer than any test: a task that waited this long would fail it. */
const PATIENT = {
  answerMs: 3_600_000,
  stallMs: 3_600_000,
  missingMs: 3_600_000,
  reportMs: 3_600_000,
  lingerMs: 0,
  backoffMs: 1,
};
const CRASHED = { dueInMs: 0, hasRunHere: true };

const progress = (current: number) =>
  `${JSON.stringify({ id: 'layer', status: 'Downloading', progressDetail: { current } })}\n`;

function repeat(response: ServerResponse, line: (count: number) => string): void {
  let count = 0;
  const timer = setInterval(() => response.write(line(count++)), 10);
  response.on('close', () => clearInterval(timer));
}

/** What an engine answers to a pull, by the state of the registry. */
const REGISTRIES = {
  working: (response) => response.end(progress(1)),
  down: (response) => response.writeHead(500).end('{"message":"connection refused"}'),
  hanging: () => {},
  stalling: (response) => response.write(progress(1)),
  'stalling, with repeated messages': (response) => repeat(response, () => progress(1)),
  slow: (response) => repeat(response, progress),
} satisfies Record<string, (response: ServerResponse) => unknown>;

async function open(
  t: Test,
  registry: keyof typeof REGISTRIES,
  limits = PATIENT,
  imagePeers?: ImagePeers,
  prefersLocalImages = false,
  imageSource?: ImageSource,
) {
  const pulls: ServerResponse[] = [];
  const server = createServer(({ url = '' }, response) => {
    if (url.includes('/images/create')) {
      pulls.push(response);
      if (url.includes('unknown')) response.writeHead(404).end('{"message":"manifest unknown"}');
      else REGISTRIES[registry](response);
      server.emit('pull');
    } else response.writeHead(url.includes('missing') ? 404 : 200).end('{}');
  });
  const socket = join(temporaryFolder(t), 'engine.sock');
  await once(server.listen(socket), 'listening');
  const client = new EngineClient(socket);
  const images = new Images(
    client,
    { imagePeers, prefersLocalImages, imageSource },
    silentLogger,
    limits,
  );
  t.teardown(() => {
    images.close();
    client.close();
    server.close().closeAllConnections();
  });
  let joined = 0;
  const ensure = (image: string, more: Partial<RuntimeTask> = {}, signal = never) =>
    images.ensure({ container: { image }, ...more } as RuntimeTask, signal, () => joined++);
  const untilPulls = async (count: number) => {
    while (pulls.length < count) await once(server, 'pull');
  };
  return { ensure, pulls, joined: () => joined, untilPulls };
}

const outcomeAfter = (ms: number, work: Promise<unknown>) =>
  Promise.race([work.then(() => 'done'), delay(ms, 'waiting')]);

t.test('a wrong image in a lab gets one short error', async (t) => {
  const source = new MachineImages({} as EngineImages, () => undefined, silentLogger);
  const { ensure } = await open(t, 'down', PATIENT, undefined, false, source);
  await t.rejects(ensure('missing'), {
    message:
      /^no such image on this machine: missing: correct the name, or run '[^']+ pull missing'; if you built or loaded it in a connected shell, run 'docker save missing \| [^']+ load'$/,
  });
  await t.rejects(ensure('missing:unknown'), { message: /^manifest unknown$/ }, 'from a registry');
});

t.test('a present image is pulled again only if its tag can move in a registry', async (t) => {
  const hex = 'a'.repeat(64);
  const cases = [
    { image: 'app:1', pullCount: 1 },
    { image: 'app:1', prefersLocal: true, pullCount: 0 },
    { image: `app@sha256:${hex}`, pullCount: 0 },
    { image: `app:1@sha256:${hex}`, pullCount: 0 },
    { image: `shoal.invalid/app:${hex}`, pullCount: 0 },
    { image: 'missing:1', prefersLocal: true, pullCount: 1 },
    { image: `missing@sha256:${hex}`, pullCount: 1 },
  ];
  for (const { image, prefersLocal = false, pullCount } of cases) {
    const { ensure, pulls } = await open(t, 'working', PATIENT, undefined, prefersLocal);
    t.strictSame(
      { name: await ensure(image), pullCount: pulls.length },
      { name: image, pullCount },
      `${image}${prefersLocal ? ', with local images preferred' : ''}`,
    );
  }
});

t.test('a crashed task uses the local image whatever the registry does', async (t) => {
  const names = Object.keys(REGISTRIES) as (keyof typeof REGISTRIES)[];
  const runs = names.map(async (name) => {
    const { ensure, pulls, untilPulls } = await open(t, name);
    await ensure('app:1', { restart: CRASHED });
    await untilPulls(1);
    if (name !== 'slow') await ensure('app:1', { restart: { ...CRASHED, hasRunHere: false } });
    const endsItself = name === 'down' || name === 'working';
    return endsItself || (pulls.length === 1 && pulls[0]?.closed === false);
  });
  t.strictSame(
    await Promise.all(runs),
    names.map(() => true),
    'one pull goes on for later tasks',
  );
});

t.test('other tasks wait for a moved tag', async (t) => {
  const { ensure, pulls, untilPulls } = await open(t, 'slow');
  const waiting = [
    ensure('app:1', { revision: 'updated' }),
    ensure('app:1', { revision: 'delayed', restart: { ...CRASHED, dueInMs: 600_000 } }),
    ensure('missing:1', { restart: CRASHED }),
    ensure('app:1', { revision: 'elsewhere', restart: { ...CRASHED, hasRunHere: false } }),
  ];
  await untilPulls(waiting.length);
  t.equal(await outcomeAfter(1200, Promise.race(waiting)), 'waiting');
  for (const pull of pulls) pull.end();
  await Promise.all(waiting);
});

t.test('a pull without progress ends', async (t) => {
  for (const name of ['hanging', 'stalling', 'stalling, with repeated messages'] as const) {
    const { ensure } = await open(t, name, {
      ...PATIENT,
      answerMs: 100,
      stallMs: 100,
      missingMs: 100,
    });
    await t.resolves(ensure('app:1'), name);
    await t.rejects(ensure('missing:1'), { message: /missing:1 made no progress for 0.1 s/ }, name);
  }
});

t.test('a shared pull is cancelled with its last task', async (t) => {
  const { ensure, pulls, joined, untilPulls } = await open(t, 'stalling');
  const tasks = [new AbortController(), new AbortController()];
  const [first, second] = tasks.map(({ signal }) => t.rejects(ensure('missing:1', {}, signal)));
  await untilPulls(1);
  const closed = once(pulls[0] as ServerResponse, 'close');
  await until(() => joined() === tasks.length);
  tasks[0]?.abort();
  await first;
  t.equal(await outcomeAfter(50, closed), 'waiting');
  tasks[1]?.abort();
  await Promise.all([second, closed]);
  t.equal(pulls.length, 1);
});

t.test('slots limit concurrent work, and work that hangs loses its slot', async (t) => {
  const slots = new WorkSlots(2, 50);
  const started: number[] = [];
  for (const id of [1, 2]) void slots.run(() => new Promise(() => started.push(id)));
  const third = slots.run(async () => started.push(3));
  await Promise.resolve();
  t.strictSame(started, [1, 2]);
  await third;
  t.strictSame(started, [1, 2, 3]);
});

t.test('manifests are wanted only after the pull of a pinned image', async (t) => {
  const pinned = `missing@sha256:${'a'.repeat(64)}`;
  const calls: unknown[] = [];
  const { ensure, pulls, untilPulls } = await open(t, 'stalling', PATIENT, {
    sharesPulls: false,
    obtain: async () => void t.fail('the registry works'),
    afterPull: (...call) => calls.push(call),
  });
  await ensure(pinned.replace('missing', 'present'));
  const ends = [pinned, 'missing:1'].map((image) => ensure(image, { registryAuth: 'login' }));
  await untilPulls(2);
  t.strictSame(calls, []);
  for (const pull of pulls) pull.end();
  await Promise.all(ends);
  t.strictSame(calls, [[pinned, 'login']]);
});

t.test('other nodes are asked only for a pinned image, and after its registry', async (t) => {
  const hex = 'a'.repeat(64);
  const asked: string[] = [];
  const { ensure, pulls } = await open(t, 'down', PATIENT, {
    sharesPulls: false,
    afterPull: () => t.fail('no pull has succeeded'),
    async obtain({ image, pull }) {
      asked.push(image);
      throw new Error(pull ? 'the pull may be repeated' : 'no node has it');
    },
  });
  await t.rejects(ensure('missing:1'), { message: 'connection refused' });
  t.strictSame(asked, []);
  await t.rejects(ensure(`missing@sha256:${hex}`), { message: 'the pull may be repeated' });
  await t.rejects(ensure(`missing-unknown@sha256:${hex}`), {
    message: 'manifest unknown; no node has it',
  });
  await t.rejects(ensure(`shoal.invalid/missing:${hex}`), { message: 'no node has it' });
  await ensure(`shoal.invalid/present:${hex}`);
  await ensure('shoal.invalid/present:latest');
  for (const tag of ['', ':latest', `:${hex.slice(0, 12)}`, `@sha256:${hex}`])
    await t.rejects(ensure(`shoal.invalid/missing${tag}`), { message: /not the whole name/ }, tag);
  t.equal(asked.length, 3);
  t.equal(pulls.length, 3, 'a built image is never pulled');
});

t.test('a task waits if the engine was away while a node supplied its image', async (t) => {
  const hex = 'a'.repeat(64);
  for (const sharesPulls of [false, true]) {
    const { ensure } = await open(t, 'down', PATIENT, {
      sharesPulls,
      afterPull: () => t.fail('no pull has succeeded'),
      obtain: () => Promise.reject(new EngineError(0, 'away', true)),
    });
    for (const image of [`shoal.invalid/missing:${hex}`, `missing@sha256:${hex}`])
      await t.rejects(ensure(image), { message: 'away', isUnavailable: true }, image);
  }
});

t.test("tasks that start together import the sandbox's image once", async (t) => {
  let imports = 0;
  const server = createServer(({ url = '' }, response) => {
    if (url.includes('/images/create')) imports++;
    response.writeHead(url.endsWith('/json') ? 404 : 200, { connection: 'close' }).end('{}');
  });
  const socket = join(temporaryFolder(t), 'engine.sock');
  await once(server.listen(socket), 'listening');
  t.teardown(() => server.close());
  const images = new Images(new EngineClient(socket), {});
  await Promise.all([images.ensureSandbox(), images.ensureSandbox()]);
  t.equal(imports, 1);
  await images.ensureSandbox();
  t.equal(imports, 2, 'an image that was pruned is imported again');
});
