import t from 'tap';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { importTestImage, TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const WAIT_MS = 4 * EVENT_TIMEOUT_MS;
/** The child fills the memory, and the first process exits with 0 at SIGTERM, as Caddy does. */
const SCRIPT = 'trap "exit 0" TERM; tail /dev/zero; sleep 999 & wait';

t.test(
  'what status says of containers',
  { skip: skipUnless('engine'), timeout: 300_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 1, engine: 'docker', machineEngine: 'none' });
    const engine = lab.lab.engine('node1');
    importTestImage([engine.socket]);
    const list = async () =>
      ((await lab.call('node1', 'GET', '/shoal/v1/problems')) as ProblemList).problems;
    const flags =
      '-d --name web --limit-memory 20M --restart-delay 1s --restart-condition on-failure'.split(
        ' ',
      );
    await lab.shoal('node1', 'service', 'create', ...flags, TEST_IMAGE, 'sh', '-c', SCRIPT);

    const killed = await until('the kill is named', WAIT_MS, async () =>
      (await list()).find(({ code }) => code === 'processes_killed'),
    );
    t.match(killed, { evidence: [/killed 1 in the last/], remedy: '--limit-memory 40M web' });

    await engine.stop();
    await engine.start();
    const tasks = await until('a new task runs', WAIT_MS, async () => {
      const { stdout } = await lab.shoal('node1', 'service', 'ps', '--no-trunc', 'web');
      return /Running +Running.*\n.*Shutdown/.test(stdout) && stdout;
    });
    t.match(tasks, /Failed.*ended in a restart of its engine/);
    t.strictSame(
      (await list()).filter(({ summary }) => /exiting with 0/.test(summary)),
      [],
    );
  },
);
