// However the owner of a lab ends, no process, namespace or file remains.
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { listPids, withDescendants } from '../../../src/base/io/processes.ts';
import { readOrEmpty } from '../../../src/base/io/read-or-empty.ts';
import { labRunDir } from '../../../src/base/io/run-directory.ts';
import { recordProcess } from '../../../src/lab/process.ts';
import { prefixOf, readState } from '../../../src/lab/state.ts';
import { netnsNames } from '../../../src/lab/tools.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { run, start } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { CONSUMER_DIR } from './project.ts';

const WAIT_MS = 120_000;
const START = 'const lab = await startLab({ nodes: 1 });';
const BUSY = `${START}
  await lab.deploy(${JSON.stringify(join(CONSUMER_DIR, 'compose.yml'))});
  await lab.inject('pause task:web.1', 'pause node1');
  lab.exec('node1', 'sleep 600');`;

/** Each script calls `ready`, which resolves at SIGUSR2. The signal goes to the process group, as a terminal's does. */
const ENDINGS: Record<string, readonly [script: string, signal: NodeJS.Signals, exit?: object]> = {
  'a normal exit': [`${START} await ready();`, 'SIGUSR2', { code: 0 }],
  'an exception': [`${START} await ready(); throw new Error('failed');`, 'SIGUSR2', { code: 1 }],
  'Ctrl-C': [`${START} await ready();`, 'SIGINT', { signal: 'SIGINT' }],
  'SIGKILL during faults': [`${BUSY} await ready();`, 'SIGKILL', { signal: 'SIGKILL' }],
  'SIGKILL during the start': ['startLab(); await ready();', 'SIGKILL', { signal: 'SIGKILL' }],
  'an aborted start': [
    `const stop = new AbortController();
    ready().then(() => stop.abort(new Error('cancelled')));
    await startLab({ signal: stop.signal });`,
    'SIGUSR2',
    { code: 1, stderr: /Error: cancelled/ },
  ],
  'a terminated worker thread, whose process continues': [
    `setInterval(() => {}, 1000);
    if (threads.isMainThread) {
      const worker = new threads.Worker(process.argv[1]);
      worker.once('message', () => ready().then(() => worker.terminate()));
    } else { ${START} lab.exec('node1', 'sleep 600', { timeoutMs: 600_000 }); threads.parentPort.postMessage(0); }`,
    'SIGUSR2',
  ],
};

const PRELUDE = `
  import threads from 'node:worker_threads';
  import { startLab } from ${JSON.stringify(builtProgram('lab/index.js'))};
  const ready = () => new Promise((resolve) => {
    const timer = setInterval(() => {}, 1000);
    process.once('SIGUSR2', () => resolve(clearInterval(timer)));
    console.log('ready');
  });`;

t.setTimeout(1_200_000);

for (const [name, [script, signal, exit]] of Object.entries(ENDINGS))
  t.test(
    `nothing remains after ${name}`,
    { skip: skipUnless('lab'), timeout: 3 * WAIT_MS },
    async (t) => {
      const [tmp, file] = [scratch(t), join(scratch(t), 'owner.mjs')];
      writeFileSync(file, PRELUDE + script);
      const owner = start(t, ['setsid', process.execPath, file], {
        env: { TMPDIR: tmp, NODE_OPTIONS: '' },
      });
      const ownerPid = owner.child.pid as number;
      const wait = { timeoutMs: WAIT_MS, explain: owner.output };
      await until('the script is ready', wait, () => /^ready$/m.test(owner.output()));
      const dir = join(tmp, ...readdirSync(tmp));
      await until('an agent starts', wait, () => readState(dir)?.nodes[0]?.agent);

      const listMarked = () =>
        listPids().filter((pid) => readOrEmpty(`/proc/${pid}/environ`).includes(`TMPDIR=${tmp}\0`));
      const started = withDescendants(listMarked());
      const listRemains = () => [
        ...[...started, ...listMarked()].filter((pid) => pid !== ownerPid && recordProcess(pid)),
        ...netnsNames(prefixOf(dir)),
        ...[dir, labRunDir(join(dir, 'node1'))].filter((path) => existsSync(path)),
      ];
      t.ok(listRemains().length >= 6, 'the running lab is detected');
      process.kill(-ownerPid, signal);
      if (exit) t.match(await owner.finished, exit);
      await until(
        'the lab is removed',
        { ...wait, explain: () => listRemains().join() },
        () => listRemains().length === 0,
      );
      if (!exit) t.ok(recordProcess(ownerPid), 'the process is still running');
    },
  );

t.test(
  "a lab ignores the machine's agent configuration",
  { skip: skipUnless('lab'), timeout: WAIT_MS },
  async (t) => {
    // Only this private mount namespace sees the invalid file.
    const script = `mount -t tmpfs scratch "$0"; mkdir -p "$0/etc/shoal" "$0/work"; echo invalid >"$0/etc/shoal/agent.json"
    mount -t overlay -o "lowerdir=/etc,upperdir=$0/etc,workdir=$0/work" overlay /etc; mount -t tmpfs run /run; exec "$@"`;
    const owner = [
      process.execPath,
      '--input-type=module',
      '-e',
      `${PRELUDE} ${START} await lab.dispose();`,
    ];
    const env = { TMPDIR: scratch(t), NODE_OPTIONS: '' };
    t.has(await run(['unshare', '--mount', 'sh', '-ec', script, scratch(t), ...owner], { env }), {
      code: 0,
      stderr: '',
    });
  },
);
