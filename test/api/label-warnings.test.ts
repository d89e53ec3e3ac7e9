import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { shoal } from '../cli/shoal.ts';
import { FakeBackend } from './fake-backend.ts';
import { type Answer, serve, temporaryFolder } from './harness.ts';

const Labels = { 'shoal.alow-from': '10.0.0.0/8' };
const MISSPELT =
  'label shoal.alow-from is unknown and has no effect: did you mean shoal.allow-from (IP allowlist: clients that may connect)?';
const MISPLACED =
  "label shoal.rate has no effect on a container: set it on the service, with '--label' or under 'deploy.labels' in a compose file";

const readHeader = ({ status, headers }: Answer) => [
  status,
  decodeURI(String(headers['shoal-warning'])),
];

t.test('a service is stored with its labels, and the answer warns of them', async (t) => {
  const { call } = await serve(t);
  const own = { ...Labels, 'shoal.balance': 'nope', 'shoal.drain': '1s' };
  const ContainerSpec = { Image: 'web', Labels: { 'shoal.rate': '5/s', 'shoal.drain': '1s' } };
  const spec = { Name: 'web', Labels: own, TaskTemplate: { ContainerSpec } };
  const Warnings = [
    MISSPELT,
    'label shoal.balance=nope is ignored: it must be rr, wrr, lc, sh, maglev, p2c or latency',
    MISPLACED,
  ].map((text) => `service web: ${text}`);
  const made = await call('POST', '/services/create', spec);
  t.strictSame([made.status, (made.body as { Warnings: unknown }).Warnings], [201, Warnings]);
  const stored = (await call('GET', '/services/web')).body as { Version: { Index: number } };
  t.match(stored, { Spec: { Labels: own } });
  const updated = await call('POST', `/services/web/update?version=${stored.Version.Index}`, spec);
  t.strictSame(updated.body, { Warnings });
});

t.test('keywords are stored in lower case, whichever client sends them', async (t) => {
  const { call, socketPath } = await serve(t);
  const file = join(temporaryFolder(t), 'compose.yaml');
  writeFileSync(
    file,
    '{services: {web: {image: web}}, networks: {default: {labels: {shoal.policy: Audit}}}}',
  );
  for (const [line, path, stored] of [
    ['service create -d --name a --label shoal.balance=P2C web', '/services/a', '"p2c"'],
    ['network create --label shoal.policy=Audit n', '/networks/n', '"audit"'],
    ['swarm update --label-add shoal.replace-after=Never', '/swarm', '"never"'],
    [`secret create --label shoal.secret-storage=MEMORY s ${file}`, '/secrets/s', '"memory"'],
    [`stack deploy --detach -c ${file} shop`, '/networks/shop_default', '"audit"'],
  ] as const) {
    const { code, stderr } = await shoal(line.split(' '), { SHOAL_SOCKET: socketPath });
    t.equal(code, 0, line);
    t.notMatch(stderr, 'label');
    t.match(JSON.stringify((await call('GET', path)).body), stored);
  }
});

t.test('an interface that this node lacks gives a warning', async (t) => {
  const { call } = await serve(t);
  const create = async (Name: string, bind: string) => {
    const spec = {
      Name,
      Labels: { 'shoal.bind': bind },
      TaskTemplate: { ContainerSpec: { Image: 'web' } },
    };
    return ((await call('POST', '/services/create', spec)).body as { Warnings?: unknown }).Warnings;
  };
  t.notOk(await create('a', 'lo,192.0.2.0/24'));
  t.strictSame(await create('b', 'lo,loo,nowhere7'), [
    'service b: label shoal.bind names loo, nowhere7, but this node has no such interface with an address: ports open only on nodes that have it; did you mean lo?',
  ]);
});

t.test('answers without a field for warnings have them in a header', async (t) => {
  const { call } = await serve(t);
  const relabel = async (path: string) => {
    const { Spec, Version } = (await call('GET', path)).body as {
      Spec: object;
      Version: { Index: number };
    };
    return readHeader(
      await call('POST', `${path}/update?version=${Version.Index}`, { ...Spec, Labels }),
    );
  };
  const warning = `${MISSPELT} If so, set it on a service`;
  for (const kind of ['secret', 'config']) {
    const made = await call('POST', `/${kind}s/create`, { Name: 'a', Labels, Data: 'YQ==' });
    t.strictSame(readHeader(made), [201, `${kind} a: ${warning}`]);
    t.strictSame(await relabel(`/${kind}s/a`), [200, `${kind} a: ${warning}`]);
  }
  for (const path of ['/swarm', '/nodes/self']) t.strictSame(await relabel(path), [200, warning]);
  const network = await call('POST', '/networks/create', { Name: 'n', Driver: 'overlay', Labels });
  t.match(network.body, { Warning: `network n: ${warning}` });
  const alone = await serve(t, new FakeBackend());
  const founded = await alone.call('POST', '/swarm/init', {
    ListenAddr: '127.0.0.1',
    Spec: { Labels },
  });
  t.strictSame(readHeader(founded), [200, warning]);
});

t.test('shoal prints the warnings', async (t) => {
  const env = { SHOAL_SOCKET: (await serve(t)).socketPath };
  const file = join(temporaryFolder(t), 'compose.yaml');
  writeFileSync(file, 'services: {web: {image: web, labels: {shoal.rate: 5/s}}}');
  const label = 'shoal.alow-from=10.0.0.0/8';
  for (const [line, warning] of [
    [`service create --detach --name a --label ${label} web`, `service a: ${MISSPELT}`],
    [`stack deploy --detach -c ${file} shop`, `service shop_web: ${MISPLACED}`],
    [`swarm update --label-add ${label}`, MISSPELT],
  ] as const)
    t.match(await shoal(line.split(' '), env), { code: 0, stderr: warning }, line);
});
