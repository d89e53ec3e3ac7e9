/** Runs the commands of docs/lab.md as written, in one root shell. */
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { withDescendants } from '../../src/base/io/processes.ts';
import { labRunDir } from '../../src/base/io/run-directory.ts';
import type { EngineKind } from '../../src/lab/engine-command.ts';
import { Lab } from '../../src/lab/lab.ts';
import { recordProcess } from '../../src/lab/process.ts';
import { netnsExists } from '../../src/lab/tools.ts';
import { pidsIn } from '../../src/lab/wire.ts';
import { scratch } from '../e2e/support/lab.ts';
import { Netns } from '../e2e/support/netns.ts';
import { TestEngine } from '../support/engine.ts';
import { importImage } from '../support/image.ts';
import { keepLabLogs } from '../support/logs.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const WAIT_MS = 180_000;

export const skipGuide = (kind: EngineKind): string | false =>
  skipUnless('engine', kind, 'curl', 'redis-server', 'redis-cli');

/** The commands and the shown output of each console block. */
function readBlocks(): { readonly script: string; readonly shown: readonly string[] }[] {
  const guide = readFileSync(join(packageRoot(), 'docs/lab.md'), 'utf8');
  return [...guide.matchAll(/```console\n([^`]+)\n```/g)].map(([, block = '']) => {
    const lines = block.split('\n');
    const commands = lines.flatMap((line) => (line.startsWith('# ') ? line.slice(2) : []));
    return { script: commands.join('\n'), shown: lines.filter((line) => !line.startsWith('# ')) };
  });
}

export async function followGuide(t: Test, kind: EngineKind): Promise<void> {
  // The first block pulls the images, which are imported here instead.
  const [, deploy, forward, partition, heal, remove] = readBlocks();
  if (!deploy || !forward || !partition || !heal || !remove) throw new Error('a block is missing');
  const engine = await TestEngine.up(t);
  importImage([engine.socket], 'busybox:1.37');
  importImage([engine.socket], 'redis:7-alpine', {
    programs: ['redis-server', 'redis-cli'],
    changes: ['WORKDIR /data'],
  });
  const machine = await Netns.make(t);
  await machine.must(['ip', 'link', 'set', 'lo', 'up']);
  const home = scratch(t);
  const project = join(home, 'counter');
  cpSync(join(packageRoot(), 'examples/counter'), project, { recursive: true });
  const lab = new Lab({ dir: join(project, '.shoal/lab') });
  t.teardown(() => {
    if (!t.passing()) keepLabLogs(lab.dir);
    return lab.down();
  });

  // The shell's variables persist in a file between scripts.
  writeFileSync(join(home, 'env'), `export DOCKER_HOST=unix://${engine.socket}`);
  const env = { HOME: home, PATH: `${join(packageRoot(), 'bin')}:${process.env['PATH']}` };
  const argv = (script: string) => ['sh', '-ec', `. ~/env; cd ~/counter\n${script}`];
  const sh = (script: string) =>
    machine.must(argv(`${script}\nexport -p >~/env`), { env, timeoutMs: 2 * WAIT_MS });
  const visit = async (node: number) => {
    const curl = ['curl', '-sm3', `10.213.0.1${node}:8080`];
    const { stdout } = await machine.run(lab.commandIn(`node${node}`, curl));
    return Number(/^Visit (\d+)\n$/.exec(stdout)?.[1]) || undefined;
  };
  const listWebNodes = async () => {
    const format = "--format '{{.Node}} {{.CurrentState}}'";
    const tasks = await sh(`docker service ps -f desired-state=running ${format} counter_web`);
    return tasks.match(/^node\d(?= Running)/gm) ?? ([] as string[]);
  };

  const deployed = await sh(
    kind === 'docker' ? deploy.script : deploy.script.replace('--engine', `--engine ${kind}`),
  );
  t.strictSame(deployed.trimEnd().split('\n').slice(-1), deploy.shown);
  t.strictSame((await listWebNodes()).sort(), ['node1', 'node2', 'node3']);
  t.equal(engine.docker('ps', '-aq'), '', "no task runs in the machine's engine");
  t.equal(await sh('find .shoal'), '.shoal\n.shoal/lab\n', 'the build context has no lab data');
  t.strictSame(await machine.links(), [], "the machine's network is unchanged");

  const forwarder = machine.start(t, argv(`exec ${forward.script.replace(/&$/, '')}`), { env });
  await until('the port is forwarded', WAIT_MS, () =>
    forwarder.output().includes(`${forward.shown}`),
  );

  await t.test('the stack survives a partition', async (t) => {
    const [groups, reply] = (await sh(partition.script)).split('\n');
    t.equal(groups, partition.shown[0]);
    t.match(reply, /^Visit \d+$/);
    await until(
      'the cut-off task is replaced',
      { timeoutMs: WAIT_MS, pollMs: 1000 },
      async () => (await listWebNodes()).filter((node) => node !== 'node3').length === 3,
    );
    t.equal(await visit(3), undefined, 'node3 cannot reach Redis');
    const before = await until('node1 serves', WAIT_MS, () => visit(1));
    for (const [index, node] of [2, 1, 2, 1].entries())
      t.equal(await visit(node), before + index + 1);
    await sh(heal.script);
    t.ok(
      (await until('node3 serves again', WAIT_MS, () => visit(3))) > before + 4,
      'no visit is lost',
    );
  });

  await t.test('the lab survives git clean, and restarts a stopped engine', async (t) => {
    await lab.engine('node3').stop();
    t.match(
      await sh('rm -r .shoal; docker node ls; shoal lab status'),
      /^node3's engine is stopped/m,
    );
    t.notMatch(await sh('shoal lab start node3; shoal lab status'), /engine is stopped/);
  });

  await t.test('docker gets images, secrets and a remedy', async (t) => {
    const publish = (version: string) =>
      importImage([engine.socket], 'app:dev', { files: { version } });
    const read = () => sh('shoal service exec app cat /version /run/secrets/key');
    await sh(`printf :secret | docker secret create key -
      docker service create -d --name app --secret key --constraint node.hostname==node2 \\
        --restart-delay 1s --update-monitor 1s --stop-grace-period 0s app:dev sleep 600`);
    await until('the error names the remedy', WAIT_MS, async () =>
      (await sh('docker service ps --no-trunc app')).includes(
        `-H unix://${engine.socket} pull app:dev`,
      ),
    );
    publish('one');
    t.equal(await until('the task starts', WAIT_MS, () => read().catch(() => false)), 'one:secret');
    publish('two');
    await sh('shoal service update --force app');
    t.equal(await read(), 'two:secret', 'a moved tag is copied again');
    t.equal(await sh('docker run --rm app:dev cat /version'), 'two');
  });

  await t.test(
    'down leaves nothing, even with a paused container in a crashed engine',
    async (t) => {
      await sh('docker pause $(docker ps -q -f name=counter_redis)');
      const { nodes } = lab;
      const engines = nodes.map(({ name }) => lab.engine(name));
      const pids = (await Promise.all(nodes.map(({ netns }) => pidsIn(netns)))).flat();
      const processes = [...withDescendants(pids)].flatMap((pid) => recordProcess(pid) ?? []);
      const paths = [
        realpathSync(lab.dir),
        ...nodes.map(({ dataDir }) => labRunDir(dataDir)),
        ...engines.flatMap(({ dir, cgroup }) => [
          labRunDir(dir),
          `/sys/fs/cgroup${cgroup}`,
          `/sys/fs/cgroup/pids${cgroup}`,
        ]),
      ];
      process.kill(Number(engines[0]?.pid), 'SIGKILL');
      await sh(remove.script);
      t.strictSame(
        processes.filter(({ pid, startTicks }) => recordProcess(pid)?.startTicks === startTicks),
        [],
      );
      t.strictSame(paths.filter(existsSync), []);
      t.strictSame(
        nodes.filter(({ netns }) => netnsExists(netns)),
        [],
      );
      t.strictSame(readdirSync(project).sort(), ['Dockerfile', 'compose.yml', 'index.cgi']);
      t.equal((await forwarder.finished).code, 0, 'the forwarder exits');
      t.equal(await sh('echo "$DOCKER_HOST$SHOAL_SOCKET"'), `unix://${engine.socket}\n`);
    },
  );
}
