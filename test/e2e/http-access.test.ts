import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { ACCOUNT, appArgv, curl, grpcArgv } from './support/https.ts';
import { TestLab } from './support/lab.ts';

const skip = skipUnless('lab', 'caddy', 'curl');

t.test('names are protected, and gRPC drains', { skip, timeout: 360_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const address = lab.lab.node('node2').address;
  const [inside = '', outside = ''] = ['200', '201'].map((end) => address.replace(/\d+$/, end));
  const [office, stranger] = [
    await lab.addHost(t, `${inside}/24`),
    await lab.addHost(t, `${outside}/24`),
  ];
  const shoal = (line: string) => lab.shoal('node1', ...line.split(' '));
  const deploy = (users: string, more: object = {}, labels: object = {}) => {
    const http = { 'shoal.http.port': '3000', 'shoal.http.certificate': 'none' };
    const ofWeb = {
      'shoal.http.host': 'admin.test',
      'shoal.http.redirect': 'www.admin.test',
      'shoal.http.auth': 'users',
      'shoal.allow-from': inside,
    };
    const ofRpc = { 'shoal.http.host': 'rpc.test', 'shoal.http.protocol': 'h2c' };
    const update_config = { monitor: '1s' };
    const services = {
      rpc: {
        image: 'host',
        user: 'root',
        command: grpcArgv('serve', 3000),
        deploy: { update_config, labels: { ...http, ...ofRpc } },
      },
      web: {
        image: 'host',
        user: 'root',
        command: appArgv('web', 3000),
        deploy: { update_config, labels: { ...http, ...ofWeb, ...labels } },
        ...more,
      },
    };
    writeFileSync(join(lab.dir, 'users'), users);
    const file = join(lab.dir, 'shop.yml');
    writeFileSync(file, JSON.stringify({ services, secrets: { users: { file: 'users' } } }));
    return shoal(`stack deploy -c ${file} --wait shop`);
  };
  // For an unknown user Caddy hashes at the cost 14, which takes a starved machine longer than curl waits.
  const statusFor = async (login: string, from = office) =>
    (await curl(from, address, 'http://admin.test', '-u', login)).status;

  const wildcard = { 'shoal.http.host': 'admin.test,*.a.test', 'shoal.http.certificate': 'auto' };
  for (const [result, reason] of [
    [await deploy(ACCOUNT, { ports: ['80:3000'] }), 'shop_web publishes port 80'],
    [await deploy(ACCOUNT, {}, wildcard), 'cannot order a certificate'],
    [await deploy(ACCOUNT, {}, { 'shoal.http.auth': 'lost' }), 'lost, which does not exist'],
    [await deploy('ann:$apr1$salt$hash'), 'line 1 has no bcrypt hash'],
  ] as const) {
    t.match(result.stderr, reason);
    t.notMatch(result.stdout + result.stderr, 'Creating', 'nothing has changed');
  }

  t.match(await deploy(ACCOUNT), { code: 0 });
  t.strictSame(
    [
      await statusFor('ann:secret'),
      await statusFor('ann:wrong'),
      await statusFor('ann:secret', stranger),
    ],
    [200, 401, 403],
  );
  t.equal(
    (await curl(office, address, 'http://www.admin.test/a?b')).location,
    'http://admin.test/a?b',
  );
  t.match((await shoal('https routes')).stdout, `from ${inside}/32; password (shop_users)`);
  t.match(await deploy(`${ACCOUNT.replace('abc', 'xyz')}\n${ACCOUNT.replace('ann', 'bob')}`), {
    code: 0,
  });
  t.strictSame(
    [await statusFor('ann:secret'), await statusFor('bob:secret')],
    [401, 200],
    'the new file holds',
  );
  const agents = lab.lab.nodes.map(({ name }) => join(lab.dir, name));
  const grep = spawnSync('grep', ['-rlF', '-D', 'skip', '--', ACCOUNT.slice(-20), ...agents]);
  t.equal(grep.stdout.toString(), '', 'no log or other file has the hash');

  const client = office.start(t, grpcArgv('call', `http://${address}`, 'rpc.test', 10_000, 100));
  const readCalls = () =>
    client
      .output()
      .split('\n')
      .slice(1, -1)
      .map((line) => JSON.parse(line));
  await until('the calls have begun', 30_000, () => readCalls().length > 0);
  const oldStart = Number(readCalls()[0].started);
  t.match(await shoal('service update --force shop_rpc'), { code: 0 });
  await until('the old task has ended', 60_000, async () => {
    const { stdout } = await shoal('service ps shop_rpc');
    return stdout.match(/Running +Running|Shutdown +Running/g)?.length === 1;
  });
  await client.stop();
  t.not(Number(readCalls().at(-1).started), oldStart, 'the new task answers');
  t.strictSame(
    readCalls().filter(({ code, echo }) => code !== '0' || echo !== 'onetwo'),
    [],
  );
});
