import type { RequestListener } from 'node:http';
import t, { type Test } from 'tap';
import { readRetryAfterMs } from '../../../../src/base/io/retry-after.ts';
import { RegistryMemory } from '../../../../src/features/images/core/registry-memory.ts';
import { canPull } from '../../../../src/features/images/node/distribution.ts';
import { Registries } from '../../../../src/features/images/node/registries.ts';
import { EngineError, type EngineImages } from '../../../../src/runtime/index.ts';
import { startForwardProxy } from '../../../support/forward-proxy.ts';
import { Registry } from '../../../support/registry.ts';
import { encodeLogin, LOGIN, listen } from './registries.ts';

const { signal } = new AbortController();
const IMAGE = 'registry.test/tiny:1';
const INSECURE = ['registry.test', 'storage.test', 'docker.io'];

/** The engine's proxy leads to the registry, whatever the name. Docker masks the proxy's login. */
async function open(t: Test) {
  const registry = new Registry({ api: 'http://registry.test', storage: 'http://storage.test' });
  registry.publish('1', Buffer.from('layer'));
  const site = {
    registry,
    requests: 0,
    serve: ((...call) => registry.respond(...call)) as RequestListener,
    /** The status of the engine's own look-up. */
    engineStatus: 500,
  };
  const host = await listen(t, (...call) => {
    site.requests += 1;
    site.serve(...call);
  });
  const proxy = await startForwardProxy(t, Number(host.split(':')[1]));
  const masked = `http://xxxxx:xxxxx@${proxy.address}`;
  const engine = {
    platform: async () => `linux/${process.arch === 'arm64' ? 'arm64' : 'amd64'}`,
    registrySettings: async () => ({
      config: { IndexConfigs: Object.fromEntries(INSECURE.map((one) => [one, { Secure: false }])) },
      proxies: { HTTP_PROXY: masked, HTTPS_PROXY: masked },
    }),
    async distribution() {
      if (site.engineStatus === 200) return { Descriptor: { digest: 'by the engine' } };
      throw new EngineError(site.engineStatus, 'Not now.');
    },
  };
  const env = { HTTP_PROXY: proxy.url, https_proxy: proxy.url };
  const registries = new Registries(() => engine as unknown as EngineImages, env);
  const probe = (rereadsManifest = false) =>
    registries.probe({ image: IMAGE, auth: undefined, signal, rereadsManifest });
  return Object.assign(site, { registries, proxy, probe });
}

const respondWith =
  (status: number): RequestListener =>
  ({ url }, response) =>
    response.writeHead(url === '/v2/' ? 200 : status).end();

t.test('a bare 404 means absent only where a registry responds', async (t) => {
  const site = await open(t);
  for (const [root, failure] of [
    [200, 'absent'],
    [401, 'absent'],
    [404, 'unreachable'],
  ] as const) {
    site.serve = (request, response) =>
      response.writeHead(request.url === '/v2/' ? root : 404).end('404 page not found');
    t.match(await site.registries.lookUp(IMAGE, undefined), { failure }, String(root));
  }
});

t.test('a manifest is read only for a new digest', async (t) => {
  const { registry, registries, probe } = await open(t);
  const { digest } = registry;
  t.strictSame(await registries.lookUp(IMAGE, undefined, digest), {
    found: { Descriptor: { digest } },
  });
  t.equal(await registries.findDigest({ image: IMAGE, auth: undefined, signal }), digest);
  t.equal(registry.manifestReads, 0);
  for (const _ of [1, 2]) {
    t.match(await registries.lookUp(IMAGE, undefined), {
      found: { Descriptor: { digest }, Platforms: [{ os: 'linux' }] },
    });
    t.equal(await probe(), undefined);
    t.equal(registry.manifestReads, 2, 'the index and the manifest');
  }
  const moved = registry.publish('1', Buffer.from('other'));
  t.match(await registries.lookUp(IMAGE, undefined, digest), {
    found: { Descriptor: { digest: moved }, Platforms: [{ os: 'linux' }] },
  });
  t.equal(registry.pulls, 0, 'a probe downloads no layer');
});

t.test('a status decides between absent and unknown', async (t) => {
  const login = encodeLogin(LOGIN);
  const rows = [
    [IMAGE, undefined, 404, 'absent'],
    [IMAGE, undefined, 401, 'denied'],
    [IMAGE, login, 403, 'denied'],
    [IMAGE, undefined, 429, 'unavailable'],
    [IMAGE, undefined, 500, 'unavailable'],
    [IMAGE, undefined, 503, 'unavailable'],
    [IMAGE, undefined, 418, 'unreachable'],
    ['app:1', undefined, 401, 'absent'],
    ['me/app:1', login, 401, 'absent'],
    ['me/app:1', undefined, 401, 'denied'],
    ['app:1', undefined, 429, 'unavailable'],
  ] as const;
  for (const [image, auth, status, failure] of rows) {
    const site = await open(t);
    site.serve = respondWith(status);
    t.equal((await site.registries.lookUp(image, auth)).failure, failure, `${image} ${status}`);
  }
  for (const [status, failure] of [
    [401, 'denied'],
    [404, 'unavailable'],
    [503, 'unavailable'],
  ] as const) {
    const site = await open(t);
    site.serve = (request, response) =>
      request.url?.startsWith('/token')
        ? respondWith(status)(request, response)
        : site.registry.respond(request, response);
    t.equal((await site.registries.lookUp('me/app:1', login)).failure, failure, `token ${status}`);
  }
});

t.test('a registry without HEAD is asked with GET', async (t) => {
  for (const status of [200, 404, 405, 501]) {
    const site = await open(t);
    site.serve = (request, response) =>
      request.method === 'HEAD'
        ? respondWith(status)(request, response)
        : site.registry.respond(request, response);
    const Descriptor = { digest: site.registry.digest };
    t.match(await site.registries.lookUp(IMAGE, undefined), { found: { Descriptor } });
    t.equal(site.registry.manifestReads, 1, `status ${status}`);
  }
});

t.test('the engine is asked only if the agent gets no response', async (t) => {
  const site = await open(t);
  site.engineStatus = 200;
  t.equal((await site.registries.lookUp(`${IMAGE}0`, undefined)).failure, 'absent');
  site.proxy.refusal = 407;
  for (const [engineStatus, failure] of [
    [200, undefined],
    [404, 'absent'],
    [429, 'unavailable'],
    [500, 'unreachable'],
  ] as const) {
    site.engineStatus = engineStatus;
    t.equal((await site.registries.lookUp(IMAGE, undefined)).failure, failure);
  }
});

t.test('a refusal pauses all requests of its account, except those that are free', async (t) => {
  const site = await open(t);
  const { registry, registries, probe } = site;
  t.equal(await probe(), undefined);
  Object.assign(registry, { quota: 0, retryAfterSeconds: 600 });
  t.equal(await probe(), undefined, 'known manifests hide the limit');
  t.match(await probe(true), { failure: 'unavailable', reason: /status 429/, isResponse: true });
  t.ok(await registries.isBackingOff({ image: 'registry.test/other', auth: undefined }));
  t.notOk(await registries.isBackingOff({ image: 'nginx', auth: undefined }));
  registry.quota = 100;
  const { requests } = site;
  t.match(await probe(), { failure: 'unavailable' });
  t.equal(site.requests, requests);
  t.equal((await registries.lookUp(IMAGE, undefined)).failure, undefined);
  registry.publish('1', Buffer.from('other'));
  t.equal((await registries.lookUp(IMAGE, undefined)).failure, 'unavailable');
  await t.rejects(canPull(registries, IMAGE), /cannot check your access/);
  t.equal(registry.refusals, 1);
  t.ok(await canPull(registries, IMAGE, encodeLogin(LOGIN)), 'a login has its own quota');
});

t.test('a request waits for a backoff that is about to end', async (t) => {
  const { registry, registries } = await open(t);
  Object.assign(registry, { outageStatus: 503, retryAfterSeconds: 1 });
  const startMs = performance.now();
  t.equal((await registries.lookUp(IMAGE, undefined)).failure, 'unavailable');
  registry.outageStatus = undefined;
  t.equal((await registries.lookUp(IMAGE, undefined)).failure, undefined);
  t.ok(performance.now() - startMs >= 1000, 'it obeys Retry-After');
});

t.test('a probe finds a broken storage host', async (t) => {
  const site = await open(t);
  site.registry.isStorageBroken = true;
  t.match(await site.probe(), { failure: 'unavailable', reason: /storage\.test/ });
  site.serve = (request, response) =>
    request.url?.startsWith('/storage')
      ? respondWith(404)(request, response)
      : site.registry.respond(request, response);
  t.match(await site.probe(), { failure: 'unavailable', reason: /storage .* 404/ });
});

t.test("naming a digest does not prove that a registry has another's image", async (t) => {
  const site = await open(t);
  const { digest } = site.registry;
  t.ok(await canPull(site.registries, IMAGE));
  site.serve = (_, response) => response.writeHead(200, { 'docker-content-digest': digest }).end();
  t.notOk(await canPull(site.registries, `registry.test/mine@${digest}`));
});

t.test('a backoff lasts as long as asked, or doubles', async (t) => {
  const memory = new RegistryMemory();
  const refuse = (account: string, status: number, nowMs: number, retryAfterMs?: number) => {
    memory.noteResponse(account, 'GET', { status, retryAfterMs }, nowMs);
    return memory.findBackoff(account, 'GET', nowMs)?.untilMs;
  };
  t.strictSame(
    [0, 0, 5000, 15_000, 1e6].map((nowMs) => refuse('a', 429, nowMs)),
    [5000, 5000, 15_000, 35_000, 1_005_000],
  );
  t.equal(memory.findBackoff('a', 'HEAD', 1e6), undefined);
  t.equal(memory.findBackoff('a', 'GET', 1_005_000), undefined);
  t.equal(refuse('b', 503, 0), undefined);
  t.equal(refuse('b', 503, 0, 20_000), 20_000);
  t.equal(refuse('c', 429, 0, 1e12), 3_600_000);
  memory.noteResponse('d', 'HEAD', { status: 429 }, 0);
  t.ok(memory.findBackoff('d', 'HEAD', 0));

  const date = 'Sat, 09 Jan 2027 10:00:00 GMT';
  const later = 'Sat, 09 Jan 2027 10:01:00 GMT';
  t.equal(readRetryAfterMs({ 'retry-after': later, date }, 0), 60_000);
  t.equal(readRetryAfterMs({ 'retry-after': later }, Date.parse(date)), 60_000);
  for (const value of ['', '-1', 'soon', date])
    t.equal(readRetryAfterMs({ 'retry-after': value, date }, 0), undefined, value);
});

t.test('the least recently used documents are forgotten', async (t) => {
  const memory = new RegistryMemory();
  for (const name of 'abc') {
    memory.keepDocument(name, { text: 'x'.repeat(900_000), mediaType: undefined });
    memory.findDocument('a');
  }
  t.strictSame(
    [...'abc'].filter((name) => memory.findDocument(name)),
    ['a', 'c'],
  );
});
