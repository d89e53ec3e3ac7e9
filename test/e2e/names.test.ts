import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import type { Netns } from './support/netns.ts';

const skip = skipUnless('lab', 'docker', 'dig', 'curl');
/** Replicas: their addresses do not fit into a datagram of 512 bytes. */
const MANY = 40;
const SERVER = `require('http').createServer((_, response) => {
  response.setHeader('Connection', 'close');
  response.end(process.env.SLOT + '\\n');
}).listen(80)`;

/** Listens only once DNS lists both members, and their hostnames resolve. */
const MEMBER = `const ask = (name) => require('dns').promises.resolve4(name).catch(() => []);
(async () => {
  while ((await Promise.all(['peers', 'peer1', 'peer2'].map(ask))).flat().length < 4)
    await require('timers/promises').setTimeout(200);
  ${SERVER};
})()`;

t.test('DNS names of services', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  await lab.createNetwork('mesh');
  const Config = [{ Subnet: '10.77.0.0/24' }, { Subnet: 'fd77::/64' }];
  await lab.createNetwork('six', { EnableIPv6: true, IPAM: { Config } });
  await lab.createNetwork('inner', { Internal: true });
  const create = (name: string, replicas: number, ...rest: readonly string[]) => {
    const options = ['--detach', '--name', name, '--replicas', String(replicas)];
    return lab.dockerMust('node1', 'service', 'create', ...options, ...rest);
  };
  const dnsrr = ['--network', 'mesh', '--endpoint-mode', 'dnsrr'];
  await create('many', MANY, ...dnsrr, 'host', 'sleep', 'inf');
  const web = ['--network', 'name=mesh,alias=www', '--network', 'six', '--publish', '8080:80'];
  const server = [
    '--env',
    'SLOT={{.Task.Slot}}',
    '--user=root',
    'host',
    process.execPath,
    '-e',
    SERVER,
  ];
  await create('web', 3, ...web, ...server);
  const { netns: four } = await lab.addEndpoint(t, 'node2', 'mesh', { name: 'four' });
  const { netns: both } = await lab.addEndpoint(t, 'node2', 'mesh', { name: 'both' });
  await lab.attach('node2', 'six', both, { name: 'both' });
  const { netns: inner } = await lab.addEndpoint(t, 'node2', 'inner', { name: 'inner' });

  const dig = async (from: Netns, ...query: readonly string[]) =>
    from.must(['dig', '@127.0.0.11', '+tries=3', ...query]);
  const short = async (from: Netns, ...query: readonly string[]) =>
    (await dig(from, '+short', ...query)).split('\n').filter(Boolean).sort();
  await until('all tasks resolve', 60_000, async () => {
    const found = [await short(four, 'many'), await short(four, 'tasks.web')];
    return found[0]?.length === MANY && found[1]?.length === 3;
  });

  await t.test('large responses are complete, over TCP if necessary', async (t) => {
    t.equal((await short(four, '+tcp', 'many')).length, MANY);
    const small = await dig(four, '+bufsize=512', '+ignore', 'many');
    t.match(small, /flags:.* tc /);
    t.ok(Number(/MSG SIZE +rcvd: (\d+)/.exec(small)?.[1]) <= 512);
    t.match(await dig(four, '+bufsize=512', 'many'), /retrying in TCP mode(.|\n)*ANSWER: 40,/);
    t.match(await dig(four, '+noedns', 'many'), /retrying in TCP mode(.|\n)*ANSWER: 40,/);
    const firsts = new Set<string>();
    await until('the order is random', 10_000, async () => {
      firsts.add((await dig(four, '+short', 'many')).split('\n', 1)[0] ?? '');
      return firsts.size > 2;
    });
    const ttls = (await dig(four, '+noall', '+answer', 'many')).match(/(?<=\t)\d+(?=\tIN)/g) ?? [];
    t.ok(ttls.length === MANY && ttls.every((ttl) => Number(ttl) <= 5));
  });

  await t.test('resolves all forms of a name', async (t) => {
    const [vip = ''] = await short(four, 'web');
    for (const name of ['web.', 'WEB', 'web.mesh', 'Web.MESH.', 'www', 'www.mesh'])
      t.strictSame(await short(four, name), [vip], name);
    const tasks = await short(four, 'tasks.web');
    t.strictSame(await short(four, 'TASKS.www.mesh.'), tasks);
    const slots = await Promise.all([1, 2, 3].map((slot) => short(four, `web.${slot}`)));
    t.strictSame(slots.flat().sort(), tasks);
    t.match(await dig(four, 'web.9'), /status: NXDOMAIN/, 'no such slot');
    t.strictSame(await short(four, '-x', vip), ['web.mesh.']);
    const [name = ''] = await short(four, '-x', tasks[0] ?? '');
    t.match(name, /^web\.\d\.\w{25}\.mesh\.$/);
    t.strictSame(await short(four, name), [tasks[0]], 'the full name resolves to the same address');
    const targets = await short(four, 'SRV', '_80._tcp.web');
    t.equal(targets.length, 3);
    for (const target of targets) t.match(target, /^0 0 80 web\.\d\.\w{25}\.mesh\.$/);
  });

  await t.test('answers NOERROR for missing record types of existing names', async (t) => {
    for (const type of ['AAAA', 'MX', 'TXT', 'HTTPS', 'CNAME'])
      t.match(await dig(four, type, 'web'), /status: NOERROR(.|\n)*ANSWER: 0,/, type);
  });

  await t.test('resolves services and tasks to IPv6 addresses', async (t) => {
    t.equal((await short(both, 'A', 'web')).length, 2, 'a VIP on each network');
    const [vip = ''] = await short(both, 'AAAA', 'web');
    t.match(vip, /^fd77::/);
    t.strictSame(await short(both, '-x', vip), ['web.six.']);
    t.equal((await short(both, 'AAAA', 'tasks.web')).length, 3);
    t.equal((await short(both, 'A', 'web.six')).length, 1);
    await until('three connections reach three tasks', 20_000, async () => {
      const url = `http://[${vip}]/?[1-3]`;
      const { stdout } = await both.run(['curl', '-sS', '--max-time', '5', url]);
      return stdout.trim().split('\n').sort().join() === '1,2,3';
    });
  });

  await t.test('members of a cluster find each other before they are ready', async (t) => {
    const options = ['--network', 'inner', '--endpoint-mode', 'dnsrr'];
    const check = ['--label', 'shoal.check=tcp', '--label', 'shoal.check.port=80'];
    const member = [
      '--hostname',
      'Peer{{.Task.Slot}}',
      '--user=root',
      'host',
      process.execPath,
      '-e',
      MEMBER,
    ];
    await create('peers', 2, ...options, ...check, ...member);
    await until('both are ready', 60_000, async () => (await short(inner, 'peers')).length === 2);
    t.strictSame(await short(inner, 'peer1', 'peer2'), await short(inner, 'peers'));
  });

  await t.test('resolves the default hostname, and the slots of an alias', async (t) => {
    const [task = ''] = (
      await lab.dockerMust('node1', 'service', 'ps', '-q', '-f', 'name=web.2', 'web')
    ).split('\n');
    const format = '{{.Status.ContainerStatus.ContainerID}}';
    const id = await lab.dockerMust('node1', 'inspect', '--type', 'task', '-f', format, task);
    const [address] = await short(four, 'web.2');
    t.strictSame(await short(four, id.slice(0, 12), 'www.2'), [address, address]);
  });

  await t.test('names are visible only on their own network', async (t) => {
    t.match(await dig(inner, 'web'), /status: NXDOMAIN/, 'not forwarded to external resolvers');
    t.strictSame(await short(four, 'web.six'), []);
    t.equal((await short(inner, 'inner')).length, 1);
  });
});
