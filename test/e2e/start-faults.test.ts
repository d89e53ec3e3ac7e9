import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { succeeded } from './support/assertions.ts';
import { TestLab } from './support/lab.ts';

const WAIT_MS = 60_000;

t.test(
  'a worker with a read-only disk',
  { skip: skipUnless('lab'), timeout: 300_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const shoal = (line: string) => lab.shoal('node1', ...line.split(' '));
    const run = async (line: string) => succeeded(t, await shoal(line));
    const listRunning = async (service: string) =>
      (await run(`service ps ${service} --filter desired-state=running --format {{.Node}}`)).trim();
    const flags = '-q --update-monitor 1s --stop-signal SIGKILL';
    await run(`service create ${flags} --name web --replicas 2 host sleep 1000`);
    await run(
      `service create ${flags} --name bound --constraint node.hostname==node2 host sleep 1000`,
    );

    const { dataDir } = lab.lab.node('node2');
    const agent = execFileSync('cut', ['-d', ' ', '-f1', join(dataDir, 'agent.lock')])
      .toString()
      .trim();
    const inAgent = (...command: string[]) =>
      execFileSync('nsenter', ['-m', '-t', agent, ...command]);
    const folder = join(dataDir, 'host');
    {
      inAgent('mount', '--bind', '-o', 'ro', folder, folder);
      using _mount = { [Symbol.dispose]: () => void inAgent('umount', '--lazy', folder) };
      await until('status names the idle node', WAIT_MS, async () => {
        const { code, stdout } = await shoal('status --short --check');
        return code === 1 && /node2: \S+ cannot be written \(EROFS\)/.test(stdout);
      });
      await run('service update -d --env-add V=2 bound');
      await run('service update -q --env-add V=2 web');
      t.equal(await listRunning('web'), 'node1\nnode1');
      const states = await run('service ps bound --format {{.CurrentState}}');
      t.match(states, /^Running/m, 'a task is not stopped for a successor without a node');
      t.notMatch(states, /Failed|Rejected|Shutdown/);
    }

    await until('the update resumes', WAIT_MS, async () => {
      const { stdout } = await shoal('service inspect bound --format {{.UpdateStatus.State}}');
      return stdout.trim() === 'completed';
    });
    await run('status --short --check');
  },
);
