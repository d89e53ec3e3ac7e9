import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { startLosslessLoad } from './support/lossless-load.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'node', 'curl');
const programs = builtProgram('test/chaos/programs');
const PORT = 8080;
/** This is more than the members that are all connected to each other, so some must relay. */
const NODES = 10;

t.test('updates lose no request while nodes relay the rounds', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: NODES });
  const { nodes } = lab.lab;
  const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
  const inspect = (format: string) => docker('service', 'inspect', '--format', format, 'web');
  for (const node of ['node2', 'node3'])
    await docker('node', 'update', '--label-add', 'web=1', node);
  await docker(
    ...['service', 'create', '--quiet', '--name', 'web', '--replicas', '4'],
    ...['--publish', `${PORT}:80`, '--constraint', 'node.labels.web==1'],
    ...['--update-monitor', '200ms'],
    ...['--user=root', 'host', process.execPath, join(programs, 'http-server.js')],
  );

  /** Replaces all tasks while clients ask all nodes but one. */
  const update = async (t: Test, spared?: string, flags: readonly string[] = []) => {
    const targets = nodes.flatMap(({ name, address }) =>
      name === spared ? [] : `${address}:${PORT}`,
    );
    const options = { targets, rate: 100, downloads: 3, downloadMs: 500 };
    const stop = await startLosslessLoad(t, lab, options);
    const format = '{{with .UpdateStatus}}{{.State}} {{.StartedAt}}{{end}}';
    const earlier = await inspect(format);
    await docker('service', 'update', '--detach', '--force', ...flags, 'web');
    await until('the update is completed', 90_000, async () => {
      const status = await inspect(format);
      return status !== earlier && status.startsWith('completed');
    });
    await stop();
  };
  const logOf = (node: string) => readFileSync(lab.lab.node(node).logFile, 'utf8');

  await t.test('through all nodes', (t) => update(t));

  await t.test('no wait runs out while an agent is frozen', async (t) => {
    const pid = lab.lab.node('node5').agent?.pid ?? Number.NaN;
    process.kill(pid, 'SIGSTOP');
    // Without this label the update would wait for the node.
    await update(t, 'node5', ['--label-add', 'shoal.ready-timeout=off']).finally(() =>
      process.kill(pid, 'SIGCONT'),
    );
    for (const node of ['node2', 'node3']) t.notMatch(logOf(node), /did not acknowledge in time/);
  });

  await t.test('the node takes part again when it wakes', async (t) => {
    await until('all know that node5 is alive', 30_000, async () => {
      const views = await Promise.all(nodes.map(({ name }) => lab.member(name, 'node5')));
      return views.every((member) => member?.state === 'alive');
    });
    await until('node5 reaches the new tasks', 30_000, async () => {
      const url = `http://${lab.lab.node('node5').address}:${PORT}/`;
      const argv = lab.lab.commandIn('node1', ['curl', '-sf', '-m', '2', url]);
      return (await run(argv)).code === 0;
    });
    await update(t, undefined, ['--label-rm', 'shoal.ready-timeout']);
  });
});
