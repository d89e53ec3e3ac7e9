import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { start } from './support/process.ts';

const skip = skipUnless('lab', 'caddy', 'curl');
const WAIT_MS = 120_000;
/** The counts from before the update need some requests. */
const BASELINE_MS = 10_000;
const SERVER = `http.createServer((q, s) => s.writeHead(process.env.BAD && q.url === '/cart' ? 500 : 200).end()).listen(80)`;
const VISITOR = `setInterval(() => http
  .get({ host: process.argv[1], path: '/cart', headers: { host: 'shop.test' }, agent: false }, (s) => console.log(s.resume().statusCode))
  .on('error', () => {}), 50)`;

t.test(
  'errors at a worker without a task still roll a bad release back',
  { skip, timeout: 600_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2, managers: 1 });
    const shoal = (line: string, ...rest: string[]) =>
      lab.on('node1', ...shoalArgv, ...line.split(' '), ...rest);
    await lab.createNetwork('front');
    await shoal(
      'service create -d --name shop --network front --constraint node.role==manager --update-monitor 100s --label shoal.http.host=shop.test --label shoal.http.certificate=none --user root host',
      ...[process.execPath, '-e', SERVER],
    );
    const visitor = start(
      t,
      lab.lab.commandIn('node1', [process.execPath, '-e', VISITOR, lab.address('node2')]),
    );
    await until('the site responds', WAIT_MS, () => visitor.output().includes('200'));
    await delay(BASELINE_MS);
    await shoal('service update -d --env-add BAD=1 shop');
    const messages = new Set<string>();
    const explain = () => [...messages].join('\n');
    await until('it is rolled back', { timeoutMs: WAIT_MS, pollMs: 50, explain }, async () => {
      const { UpdateStatus: status } = (await lab.call('node1', 'GET', '/services/shop')) as {
        UpdateStatus?: { State: string; Message: string };
      };
      messages.add(status?.Message ?? '');
      return status?.State === 'rollback_completed';
    });
    t.match(explain(), 'only one worker');
    // The rollback may complete between two polls, and its last message has no cause.
    const { stdout } = await lab.shoal('node1', 'status', '--json');
    t.match(stdout, /update_rolled_back[\s\S]*answered with 5xx/);
  },
);
