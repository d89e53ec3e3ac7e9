/** A site with a volume gets versions that respond with 500, while visitors make it log. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { curl } from './support/https.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'caddy', 'curl');
const SERVER = `if (process.env.WORKS) setInterval(() => console.log('migrating'), 1000);
http.createServer((q, s) => { console.log(q.url); s.writeHead(+process.env.STATUS).end(); }).listen(80)`;
const VISITOR = `setInterval(() => http
  .get({ host: process.argv[1], headers: { host: 'blog.test' }, agent: false }, (s) => s.resume())
  .on('error', () => {}), 500)`;

t.test(
  'the leader decides, and the user can overrule it once',
  { skip, timeout: 600_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const { address } = lab.lab.node('node1');
    const client = await lab.addHost(t, `${address.replace(/\d+$/, '200')}/24`);
    const shoal = (line: string) =>
      run(lab.lab.commandIn('node1', [...shoalArgv, ...line.split(' ')]), {
        env: lab.lab.envOf('node1'),
        timeoutMs: 240_000,
      });
    const deploy = (environment: object, flags = '--wait') => {
      const web = {
        image: 'host',
        user: 'root',
        command: [process.execPath, '-e', SERVER],
        environment,
        stop_signal: 'SIGKILL',
        volumes: ['uploads:/uploads'],
        deploy: {
          update_config: { monitor: '1s', failure_action: 'rollback' },
          placement: { constraints: ['node.hostname==node2'] },
          labels: { 'shoal.http.host': 'blog.test', 'shoal.http.certificate': 'none' },
        },
      };
      const file = join(lab.dir, 'blog.yml');
      writeFileSync(file, JSON.stringify({ services: { web }, volumes: { uploads: {} } }));
      return shoal(`stack deploy -c ${file} ${flags} blog`);
    };
    const served = async () => (await curl(client, address, 'http://blog.test')).status;
    const inspect = async () => JSON.parse((await shoal('service inspect blog_web')).stdout)[0];

    t.has(await deploy({ STATUS: 200 }), { code: 0 });
    t.equal((await inspect()).OnUnready, undefined, 'the failure action applies to every symptom');
    t.has(await deploy({ STATUS: 404 }, '--wait --continue-anyway'), { code: 0 });
    t.equal(await served(), 404);
    t.has(await deploy({ STATUS: 200 }), { code: 0 });

    const visitor = client.start(t, [process.execPath, '-e', VISITOR, address]);
    t.match(await deploy({ STATUS: 500 }), {
      code: 1,
      stderr: /update failed and was rolled back: not ready after \d+ s: port 80 answers 500/,
    });
    t.equal(await served(), 200, 'the logs of failed requests are no migration');
    t.has((await inspect()).UpdateStatus.Verdict, {
      State: 'completed',
      RolledBackFor: { Cause: 'task-failed' },
    });
    await visitor.stop();

    t.has(await deploy({ STATUS: 500, WORKS: 1 }, '--detach'), { code: 0 });
    const verdict = await until(
      'the update is held',
      { timeoutMs: 180_000, pollMs: 3000 },
      async () => {
        const { Verdict } = (await inspect()).UpdateStatus ?? {};
        return Verdict?.State === 'held' && Verdict;
      },
    );
    t.match(verdict, { Down: true, Finding: { Evidence: /it is still working/ } });
    const status = await shoal('status --check');
    t.not(status.code, 0);
    t.match(status.stdout, /failure[\s\S]*--continue-anyway/);

    const { Spec, PreviousSpec } = await inspect();
    t.has(await shoal('service update --continue-anyway blog_web'), { code: 0 });
    const after = await inspect();
    t.strictSame([after.Spec, after.PreviousSpec], [Spec, PreviousSpec]);
    t.has(
      await deploy({ STATUS: 500 }, '--wait --wait-timeout 12'),
      { code: 1 },
      'nor is the next broken version accepted',
    );
    t.has(await shoal('service update --detach --label-add note=1 blog_web'), { code: 0 });
    t.has(await shoal('service rollback blog_web'), { code: 0 });
    t.equal(await served(), 200);
  },
);
