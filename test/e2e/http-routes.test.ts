import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { ProxyFiles } from '../../src/features/https/node/proxy-files.ts';
import { issue } from '../support/certificates.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { appArgv, curl } from './support/https.ts';
import { TestLab } from './support/lab.ts';

const skip = skipUnless('lab', 'caddy', 'curl', 'openssl');

const stackOf = (name: string, labels: string, more = '') => `
services:
  web:
    image: host
    user: root
    command: ${JSON.stringify(appArgv(name, 3000))}
    deploy:
      labels: {shoal.http.port: '3000', ${labels}}
${more}`;

t.test('stacks are served by their names', { skip, timeout: 360_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const addresses = lab.lab.nodes.map(({ address }) => address);
  const own = addresses[0]?.replace(/\d+$/, '200') ?? '';
  const client = await lab.addHost(t, `${own}/24`);
  const shoal = (line: string) => lab.shoal('node1', ...line.split(' '));
  const deploy = (name: string, text: string) => {
    writeFileSync(join(lab.dir, `${name}.yml`), text);
    return shoal(`stack deploy -c ${join(lab.dir, `${name}.yml`)} --wait ${name}`);
  };
  const root = issue(lab.dir, 'root');
  const leaf = issue(lab.dir, 'leaf', { by: root, names: ['*.example.test'] });
  const get = (url: string, address = addresses[1] ?? '') =>
    curl(client, address, url, '--cacert', `${root.path}.crt`);
  const shop = (key: string) =>
    stackOf(
      'shop',
      "shoal.http.host: Shop.Example.test., shoal.http.certificate: 'crt,key'",
      `secrets: {crt: {file: leaf.crt}, key: {file: ${key}}}`,
    );

  t.match(await deploy('shop', shop('root.key')), {
    code: 1,
    stderr: 'does not match the certificate',
  });
  t.match(await deploy('shop', shop('leaf.key')), {
    code: 0,
    stderr: 'https://shop.example.test: served\n',
  });
  const proxies = () => shoal('service ps -q --no-trunc shoal-http').then(({ stdout }) => stdout);
  const before = await proxies();
  for (const address of addresses)
    t.has(await get('https://shop.example.test', address), {
      app: { name: 'shop', headers: { 'x-forwarded-for': own } },
    });
  t.has(await get('http://shop.example.test/a'), { location: 'https://shop.example.test/a' });

  const blog = (host: string) =>
    stackOf('blog', `shoal.http.host: ${host}, shoal.http.certificate: none`);
  t.match(await deploy('blog', blog('shop.example.test')), {
    stderr: 'routed to service shop_web',
  });
  t.match(await deploy('blog', blog('blog.test')), {
    code: 0,
    stderr: 'http://blog.test: served\n',
  });
  t.equal((await get('http://blog.test')).app?.name, 'blog');
  t.equal(await proxies(), before, 'the second stack has not restarted the proxy');

  const inspect = async (line: string) => JSON.parse((await shoal(line)).stdout)[0];
  const addressOf = async (line: string) =>
    /"Addr":"([\d.]+)/.exec(JSON.stringify(await inspect(line)))?.[1];
  const { stdout: links } = await shoal('service exec shoal-http ip -o -4 address');
  const ofProxy = [...links.matchAll(/http\d+ +inet ([\d.]+)/g)].map(
    ([, address]) => `${address}:80`,
  );
  t.equal(ofProxy.length, 2);
  const reach = (target: string) =>
    shoal(`service exec blog_web curl -s -m 1 --noproxy * ${target}`);
  t.equal((await reach('web:3000')).code, 0);
  for (const { code } of await Promise.all(
    [...ofProxy, `${await addressOf('service inspect shop_web')}:3000`].map(reach),
  ))
    t.ok(code === 7 || code === 28, 'a stack reaches neither the other one nor the proxy');
  const hidden = await shoal('service exec blog_web ls -A /run/shoal-lab');
  t.strictSame([hidden.code, hidden.stdout], [0, ''], 'nor its files');
  const { dataDir } = lab.lab.node('node1');
  const proxyId = before
    .split('\n')
    .find((id) => id !== '' && new ProxyFiles(dataDir).hasConfig(id));
  t.ok(proxyId);
  const keyLine = leaf.key.split('\n')[1] ?? '';
  const agents = lab.lab.nodes.map(({ name }) => join(lab.dir, name));
  t.equal(
    spawnSync('grep', ['-rqF', '-D', 'skip', '--', keyLine, ...agents]).status,
    1,
    'no disk has the key',
  );

  await shoal('service update -d --label-add shoal.accept=none blog_web');
  await until(
    'the policy denies the proxy',
    20_000,
    async () => (await get('http://blog.test')).status === 502,
  );
  t.match((await shoal('status --all')).stdout, /add\s+service:shoal-http:3000/);
  await shoal('service update -d --label-add shoal.accept=service:shoal-http:3000 blog_web');
  await until(
    'the rule allows it',
    20_000,
    async () => (await get('http://blog.test')).status === 200,
  );
  t.match(
    (await shoal('https routes')).stdout,
    /^https:\/\/shop.example.test +shop_web:3000 +own +served$/m,
  );

  t.equal((await shoal('stack rm blog')).code, 0, 'the proxy does not hold the network');
  await until(
    'the name is gone',
    20_000,
    async () => (await get('http://blog.test')).status === 404,
  );
  t.equal((await get('https://shop.example.test')).status, 200);
  await lab.lab.down();
  t.notOk(new ProxyFiles(dataDir).hasConfig(proxyId ?? ''), 'no key stays in memory');
});
