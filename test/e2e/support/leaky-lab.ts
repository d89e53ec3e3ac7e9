/** Creates one resource of each kind that needs root, prints them as JSON, and waits to be killed. */
import { mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { withDescendants } from '../../../src/base/io/processes.ts';
import { labRunDir } from '../../../src/base/io/run-directory.ts';
import type { TaskJson } from '../../../src/cli/client/docker-json.ts';
import { Lab } from '../../../src/lab/lab.ts';
import { netnsPath } from '../../../src/lab/tools.ts';
import { pidsIn } from '../../../src/lab/wire.ts';
import { TestEngine } from '../../support/engine.ts';
import { TEST_IMAGE } from '../../support/image.ts';
import { MemoryGroup } from '../../support/memory-group.ts';
import { until } from '../../support/until.ts';
import { scratch, TestLab } from './lab.ts';
import { Netns } from './netns.ts';
import { must, type Teardown } from './process.ts';

export interface Leaks {
  readonly pids: readonly number[];
  readonly paths: readonly string[];
  readonly cgroups: readonly string[];
  readonly loop: { readonly device: string; readonly file: string };
}

/** A directory of the caller, which is bind-mounted into one of ours. */
const [, , foreignDir = ''] = process.argv;
const never: Teardown = { teardown: () => {} };

const [lab, engine, netns] = await Promise.all([
  TestLab.up(never, { nodes: 1 }),
  TestEngine.up(never),
  Netns.make(never),
]);
await lab.shoal('node1', ...'service create -d --limit-memory 50M host sleep 300'.split(' '));
const task = await until('the task is running', 60_000, async () =>
  ((await lab.call('node1', 'GET', '/tasks')) as TaskJson[]).find(
    ({ Status }) => Status.State === 'running',
  ),
);
const container = engine.docker('run', '-d', '--network=none', TEST_IMAGE);
engine.docker('pause', container);

const dir = scratch(never);
const [mountPoint, file] = [join(dir, 'mount point'), join(dir, 'disk')];
mkdirSync(mountPoint);
await must(['mount', '--bind', foreignDir, mountPoint]);
writeFileSync(file, Buffer.alloc(4096));
const device = basename((await must(['losetup', '--find', '--show', file])).trim());

const linked = join(dir, '.shoal/lab');
await new Lab({ dir: linked }).raise({ nodes: 1, isLinked: true });

// Only its namespace or cgroup identifies such a process.
const ORPHAN = ['env', '-i', 'sh', '-c', 'sleep 300 >/dev/null 2>&1 & echo $!'];
const node = lab.lab.node('node1');
const pids = [
  await netns.must(ORPHAN),
  await must([...new MemoryGroup(dir).prefix, ...ORPHAN]),
  engine.pid,
  engine.docker('inspect', '-f', '{{.State.Pid}}', container),
  task.Status.ContainerStatus?.PID,
  ...(await pidsIn(node.netns)),
];
const leaks: Leaks = {
  pids: [...withDescendants(pids.map(Number))],
  paths: [
    dir,
    lab.dir,
    realpathSync(linked),
    engine.dir,
    netns.path,
    netnsPath(node.netns),
    ...[engine.dir, node.dataDir].map(labRunDir),
  ],
  cgroups: [engine.cgroup, basename(dir), `shoal/${task.ID}`],
  loop: { device, file },
};
process.stdout.write(`${JSON.stringify(leaks)}\n`);
setTimeout(() => {}, 300_000);
