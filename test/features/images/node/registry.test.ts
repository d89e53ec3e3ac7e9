import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { type RequestListener, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import { RegistryMemory } from '../../../../src/features/images/core/registry-memory.ts';
import {
  fetchChain,
  listEndpoints,
  type RegistryOrder,
} from '../../../../src/features/images/node/registry.ts';
import { followChain } from '../../../../src/features/images/wire/manifests.ts';
import { temporaryFolder } from '../../../api/harness.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { createImage, digestOf } from './fake-engine.ts';
import {
  encodeLogin,
  indexOf,
  LOGIN,
  listen,
  MANIFEST_TYPE,
  manifestOf,
  serveManifests,
  startRegistry,
} from './registries.ts';

const image = createImage([Buffer.from('layer')]);
const MANIFEST = manifestOf(image);
const OTHER = manifestOf(createImage([], 'arm64'));
const INDEX = indexOf(['arm64', OTHER], ['amd64', MANIFEST]);
const CHAIN = { manifests: [INDEX, MANIFEST], configs: [image.digest] };
const BASIC = `Basic ${btoa(`${LOGIN.username}:${LOGIN.password}`)}`;
const serve = serveManifests([INDEX, MANIFEST]);

const read = (host: string, more: Partial<RegistryOrder> = {}, root = INDEX) =>
  fetchChain({
    image: `${host}/team/app:1@${digestOf(root)}`,
    platform: 'linux/amd64',
    auth: encodeLogin(LOGIN),
    signal: new AbortController().signal,
    memory: new RegistryMemory(),
    certsFolders: [],
    config: { InsecureRegistryCIDRs: ['::1/128', '127.0.0.0/8'] },
    ...more,
  });

t.test('only the exact chain of the platform is accepted', async (t) => {
  const follow = (root: string, ...texts: string[]) =>
    followChain(`app@${digestOf(root)}`, 'linux/amd64', texts);
  t.strictSame(follow(INDEX, OTHER, MANIFEST, INDEX), { chain: CHAIN });
  t.strictSame(follow(INDEX, INDEX, OTHER), { missing: digestOf(MANIFEST) });
  t.strictSame(follow(INDEX, MANIFEST), { missing: digestOf(INDEX) });
  const variants = indexOf(['amd64', MANIFEST], ['amd64', OTHER]);
  t.equal(follow(variants, variants, MANIFEST, OTHER).chain?.configs.length, 2);
  const withFields = (more: object) => JSON.stringify({ ...JSON.parse(MANIFEST), ...more });
  for (const useless of [
    ...['null', '{', '{"schemaVersion":1,"fsLayers":[]}', indexOf(['arm64', OTHER])],
    '{"manifests":[{"digest":"../../token"}]}',
    withFields(JSON.parse(INDEX)),
    withFields({ annotations: 'x'.repeat(200_000) }),
    indexOf(...[...'abcdefg'].map((one) => ['amd64', one] as const)),
  ])
    t.strictSame(follow(useless, useless, MANIFEST, OTHER), {}, useless.slice(0, 40));
  const prng = new Prng(1);
  for (let run = 0; run < fuzzRuns(300); run++) {
    const whole = prng.chance(0.5) ? INDEX : MANIFEST;
    const at = prng.nextBelow(whole.length);
    const changed = whole.slice(0, at) + whole.slice(at + 1 + prng.nextBelow(9));
    follow(changed, changed, MANIFEST);
    if (follow(INDEX, changed, whole === INDEX ? MANIFEST : INDEX).chain) t.fail(changed);
  }
});

t.test("names are read as an engine reads them, and a login is only its registry's", async (t) => {
  const list = (name: string, serveraddress: string, Mirrors: string[] = []) =>
    listEndpoints({
      image: `${name}@${image.digest}`,
      auth: encodeLogin({ ...LOGIN, serveraddress }),
      config: { Mirrors },
    }).map(({ host, repository, login }) => `${host} ${repository} ${login.username}`);
  const HUB = 'https://index.docker.io/v1/';
  for (const name of ['nginx', 'nginx:1.2', 'docker.io/nginx', 'index.docker.io/library/nginx:1'])
    t.strictSame(list(name, HUB), ['registry-1.docker.io library/nginx ann'], name);
  t.strictSame(list('team/app', '', ['https://mirror.test/']), [
    'mirror.test team/app undefined',
    'registry-1.docker.io team/app ann',
  ]);
  t.strictSame(list('team/app', 'r.test'), ['registry-1.docker.io team/app undefined']);
  t.strictSame(list('r.test:5000/a/b:1', 'r.test:5000'), ['r.test:5000 a/b ann']);
  t.strictSame(list('localhost/app', HUB), ['localhost app undefined']);
});

for (const needsLogin of [false, true])
  t.test(
    `the real registry ${needsLogin ? 'with' : 'without'} htpasswd`,
    { skip: skipUnless('docker-registry') },
    async (t) => {
      const { socket: socketPath } = await startRegistry(t, needsLogin);
      const host = await listen(t, (incoming, response) => {
        const { method, url: path, headers } = incoming;
        const relayed = request({ socketPath, method, path, headers }, (answer) =>
          answer.pipe(response.writeHead(answer.statusCode ?? 0, answer.headers)),
        );
        incoming.pipe(relayed);
      });
      const send = (
        method: string,
        url: string,
        body: Buffer | string,
        type = 'application/octet-stream',
      ) => fetch(url, { method, body, headers: { authorization: BASIC, 'content-type': type } });
      const base = `http://${host}/v2/team/app`;
      for (const blob of [image.config, ...image.layers]) {
        const { headers } = await send('POST', `${base}/blobs/uploads/`, '');
        await send('PUT', `${headers.get('location')}&digest=${digestOf(blob)}`, blob);
      }
      const index = indexOf(['amd64', MANIFEST]);
      await send('PUT', `${base}/manifests/one`, MANIFEST, MANIFEST_TYPE);
      await send('PUT', `${base}/manifests/all`, index, 'application/vnd.oci.image.index.v1+json');
      const login = needsLogin ? {} : { auth: undefined };
      t.strictSame(await read(host, login, index), { ...CHAIN, manifests: [index, MANIFEST] });
      t.strictSame(await read(host, login, MANIFEST), { ...CHAIN, manifests: [MANIFEST] });
      await t.rejects(read(host, login, OTHER), /status 404/);
      if (!needsLogin) return;
      for (const auth of [undefined, 'junk', encodeLogin({ ...LOGIN, password: 'wrong' })])
        await t.rejects(read(host, { auth }, index), /status 401/);
    },
  );

t.test('a Bearer challenge is answered once, with each kind of login', async (t) => {
  const seen: string[] = [];
  const realm = await listen(t, async (incoming, response) => {
    const { method, url, headers } = incoming;
    seen.push(
      decodeURIComponent(`${method} ${url} ${headers.authorization} ${await text(incoming)}`),
    );
    response.end(method === 'GET' ? '{"token":"T"}' : '{"access_token":"T"}');
  });
  const host = await listen(t, (incoming, response) => {
    if (incoming.headers.authorization === 'Bearer T') return serve(incoming, response);
    const challenge = `Bearer realm="http://${realm}/token",service="a,b",scope="repository:x:push"`;
    return void response.writeHead(401, { 'www-authenticate': challenge }).end();
  });
  for (const login of [{}, LOGIN, { identitytoken: 'I' }, { registrytoken: 'T' }])
    t.strictSame(await read(host, { auth: encodeLogin(login) }), CHAIN);
  const query = 'service=a,b&scope=repository:team/app:pull';
  t.strictSame(seen, [
    `GET /token?${query} undefined `,
    `GET /token?${query} ${BASIC} `,
    `POST /token undefined ${query}&grant_type=refresh_token&refresh_token=I&client_id=shoal`,
  ]);
  const config = { IndexConfigs: { [host]: { Secure: false } } };
  await t.rejects(read(host, { config }), /is no insecure registry/, 'the realm needs HTTPS');
  t.equal(seen.length, 3);
});

t.test('a redirect takes no credentials to another origin', async (t) => {
  const seen: unknown[] = [];
  let asksForLogin = false;
  const other = await listen(t, (incoming, response) => {
    seen.push(incoming.headers.authorization);
    if (!asksForLogin) return serve(incoming, response);
    const challenge = `Bearer realm="http://${other}/token"`;
    return void response.writeHead(401, { 'www-authenticate': challenge }).end();
  });
  const host = await listen(t, ({ url = '', headers }, response) => {
    if (!asksForLogin && headers.authorization !== BASIC)
      return response.writeHead(401, { 'www-authenticate': 'Basic realm="r"' }).end();
    const location = url.startsWith('/v2') ? `/moved${url}` : `http://${other}${url}`;
    return response.writeHead(307, { location }).end();
  });
  t.strictSame(await read(host), CHAIN);
  asksForLogin = true;
  await t.rejects(read(host), /status 401/);
  t.strictSame(seen, [undefined, undefined, undefined]);
});

t.test('a broken registry gives a reason', async (t) => {
  const faults: [RequestListener, RegExp][] = [
    [(_, response) => response.end(OTHER), /does not match/],
    [(_, response) => response.write(Buffer.alloc(300_000)), /too large/],
    [(_, response) => response.writeHead(429).end(), /status 429/],
    [({ url }, response) => response.writeHead(302, { location: url }).end(), /too often/],
    [(_, response) => response.writeHead(401, { 'www-authenticate': 'Bearer x' }).end(), /URL/],
  ];
  for (const [fault, reason] of faults) await t.rejects(read(await listen(t, fault)), reason);
  const ending = new AbortController();
  const hanging = await listen(t, () => ending.abort());
  await t.rejects(read(hanging, { signal: ending.signal }), /aborted/);
  const plain = await listen(t, () => t.fail('a secure registry was asked by HTTP'));
  await t.rejects(read(plain, { config: { InsecureRegistryCIDRs: ['10.0.0.0/8'] } }), /SSL/);
});

t.test(
  "a secure registry is verified with the engine's certificates",
  { skip: skipUnless('openssl') },
  async (t) => {
    const folder = temporaryFolder(t);
    const [keyPath, certPath] = [join(folder, 'key'), join(folder, 'cert')];
    const command =
      'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1';
    execFileSync('openssl', [...command.split(' '), '-keyout', keyPath, '-out', certPath], {
      stdio: 'pipe',
    });
    const [key, cert] = [readFileSync(keyPath), readFileSync(certPath)];
    const host = await listen(t, serve, { key, cert });
    const secure = { config: {}, certsFolders: [folder] };
    await t.rejects(read(host, secure), /self.signed/);
    t.strictSame(await read(host), CHAIN, 'an insecure registry may have any certificate');
    const mutual = await listen(t, serve, { key, cert, ca: cert, requestCert: true });
    mkdirSync(join(folder, mutual));
    for (const name of ['ca.crt', 'client.cert'])
      copyFileSync(certPath, join(folder, mutual, name));
    copyFileSync(keyPath, join(folder, mutual, 'client.key'));
    t.strictSame(await read(mutual, secure), CHAIN);
  },
);
