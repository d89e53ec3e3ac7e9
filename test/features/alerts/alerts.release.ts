/** Three managers alert a real ntfy server, which requires a password. Heartbeats publish to a second topic. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import type { AlertStatus } from '../../../src/features/alerts/core/status.ts';
import type { ProblemList } from '../../../src/health/problems/index.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { leaderOf, MANAGERS, managersUp } from '../../e2e/support/managers.ts';
import { must, start } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { toolFolder } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const folder = toolFolder('ntfy');
const skip = skipUnless('lab', 'curl') || (folder === undefined && 'needs ntfy');
const TOPIC = 'hidden-topic';
const WAIT_MS = 180_000;

t.test('alerts survive drains, elections and outages', { skip, timeout: 1_200_000 }, async (t) => {
  const lab = await managersUp(t);
  const dir = scratch(t);
  const address = lab.address('node1').replace(/\d+$/, '200');
  const host = await lab.addHost(t, `${address}/24`);
  const ntfy = join(folder ?? '', 'bin/ntfy');
  const env = {
    NTFY_LISTEN_HTTP: `${address}:80`,
    NTFY_CACHE_FILE: join(dir, 'cache.db'),
    NTFY_AUTH_FILE: join(dir, 'auth.db'),
    NTFY_AUTH_DEFAULT_ACCESS: 'read-only',
    NTFY_VISITOR_REQUEST_LIMIT_BURST: '100000',
    NTFY_PASSWORD: 'p@ss',
  };
  const serve = async () => {
    const running = start(t, host.argv([ntfy, 'serve']), { env });
    await until('ntfy listens', WAIT_MS, () => running.output().includes('Listening'));
    return running;
  };
  const server = await serve();
  const read = async (topic = TOPIC): Promise<{ message: string }[]> => {
    const url = `http://${address}/${topic}/json?poll=1`;
    const { stdout } = await host.run(['curl', '-fsS', '--noproxy', '*', url]);
    return stdout.split('\n').flatMap((line) => (line ? JSON.parse(line) : []));
  };
  const find = async (pattern: RegExp) =>
    (await read()).filter(({ message }) => pattern.test(message));
  /** Polls slowly, because each attempt starts a process or surveys the swarm. */
  const waitFor = (what: string, holds: () => Promise<boolean>) =>
    until(what, WAIT_MS, async () => (await holds()) || delay(2000, false));
  const untilSent = (pattern: RegExp) =>
    waitFor(`a message matches ${pattern}`, async () => (await find(pattern)).length > 0);
  /** Eight heartbeats take longer than a problem needs to be sent. */
  const untilSettled = async () => {
    const count = (await read('beat')).length;
    await waitFor('heartbeats arrive', async () => (await read('beat')).length >= count + 8);
  };
  const shoal = (node: string, line: string) => lab.shoal(node, ...line.split(' '));
  const get = (node: string, path: string) => lab.call(node, 'GET', `/shoal/v1/${path}`);
  const untilProblem = (node: string, wanted: string, isListed = true) =>
    waitFor(`${wanted} is listed: ${isListed}`, async () => {
      const { problems } = (await get(node, 'problems')) as ProblemList;
      return problems.some(({ code }) => code === wanted) === isListed;
    });
  const create = (Name: string, script: string, Constraints: string[] = []) =>
    lab.call('node1', 'POST', '/services/create', {
      Name,
      TaskTemplate: {
        ContainerSpec: { Image: 'host', User: 'root', Command: ['sh', '-c', script] },
        Placement: { Constraints },
      },
    });

  await create('db', 'exec sleep 3000', ['node.hostname==node3']);
  writeFileSync(join(dir, 'hook'), `http://ann:p%40ss@${address}/${TOPIC}\n`);
  writeFileSync(join(dir, 'beat'), `http://ann:p%40ss@${address}/beat/trigger\n`);
  const setup = await shoal(
    'node2',
    `alert setup --webhook-file ${dir}/hook --heartbeat-file ${dir}/beat --format ntfy --name shop --after 5s`,
  );
  t.has(setup, { code: 0, stderr: '' });
  const refused = await shoal('node1', 'alert test');
  t.match(refused, { code: 1, stdout: /node3 +webhook +failed: .* status 401/ });
  await untilProblem('node1', 'heartbeat_failed');
  await must([ntfy, 'user', 'add', '--role=admin', 'ann'], { env });
  t.has(await shoal('node1', 'alert test'), { code: 0, stderr: '' });
  t.equal((await find(/from this manager/)).length, 3);

  t.has(await shoal('node1', 'node update --availability drain node3'), { code: 0 });
  await untilProblem('node1', 'tasks_missing');
  await create('web', 'exit 3');
  const crash = /FAILURE: .*\bweb\b.*\(3\).*\n {2}Remedy: /;
  await untilSent(crash);
  t.match(await find(crash), [{ title: /^Shoal shop: \d failure/, priority: 4 }]);
  await untilSettled();
  t.strictSame(await find(/(FAILURE|WARNING): db /), [], 'the drain is silent');
  await lab.call('node1', 'DELETE', '/services/db');
  await shoal('node1', 'node update --availability active node3');

  const leader = await leaderOf(lab, 'node1');
  const [second = '', last = ''] = MANAGERS.filter((name) => name !== leader);
  await lab.lab.stopAgent(leader, 'SIGKILL');
  await untilSent(new RegExp(`(FAILURE|WARNING): .*agent.*${leader}`));
  await untilSettled();
  t.equal((await find(crash)).length, 1, 'the new leader repeats nothing');

  await server.stop();
  await lab.call(last, 'DELETE', '/services/web');
  await untilProblem(last, 'alert_failed');
  const listed = await shoal(last, 'alert ls');
  t.match(listed, { stdout: 'web', stderr: 'failing: the connection was refused' });
  const views = await Promise.all(
    ['history', 'overview', 'status', 'alerts'].map((path) => get(last, path)),
  );
  t.match(JSON.stringify(views), 'alert_configure');
  t.notMatch(
    JSON.stringify([setup, refused, listed, views, await lab.call(last, 'GET', '/swarm')]),
    TOPIC,
  );
  await serve();
  await untilSent(/RESOLVED: .*\bweb\b/);
  await untilProblem(last, 'alert_failed', false);

  await lab.lab.stopAgent(second, 'SIGKILL');
  await untilSent(/FAILURE: .*(quorum|no leader)/);
  await lab.lab.startAgent(second);
  await untilSent(/RESOLVED: .*(quorum|no leader)/);
  t.equal((await find(/FAILURE: .*(quorum|no leader)/)).length, 1);

  const snapshot = join(dir, 'snapshot');
  t.has(await shoal(last, `snapshot save ${snapshot}`), { code: 0 });
  await lab.lab.stopAgent(second, 'SIGKILL');
  t.has(await shoal(last, `snapshot restore ${snapshot} --force`), { code: 0 });
  await untilSent(/was restored or recovered/);

  t.equal(
    spawnSync('grep', ['-rqF', '-D', 'skip', TOPIC, lab.dir]).status,
    1,
    'no log or file has the URL',
  );
  t.has(await shoal(last, 'alert disable'), { code: 0 });
  t.equal(((await get(last, 'alerts')) as AlertStatus).settings, undefined);
  t.comment((await read()).map(({ message }) => message).join('\n\n'));
});
