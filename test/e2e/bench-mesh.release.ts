import { join } from 'node:path';
import t from 'tap';
import { readResult } from '../../src/bench/cli/result.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { openBrowser } from './support/browser.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip =
  skipUnless('lab', 'g++', 'chromium') || (!hasReleasedSource('0.9') && 'needs the git history');
const WAIT_MS = 120_000;

t.test(
  'bench mesh explains and compares, beside a 0.9 node',
  { skip, timeout: 900_000 },
  async (t) => {
    const released = [process.execPath, join(buildReleased('0.9'), 'dist/main.js')];
    const lab = await TestLab.up(t, {
      nodes: 1,
      command: released,
    });
    await lab.lab.up({ nodes: 3, managers: 1 });
    const folder = scratch(t);
    const bench = async (command: readonly string[], name: string, ...args: string[]) => {
      const path = join(folder, `${name}.json`);
      const argv = [...command, 'bench', 'mesh', '--bandwidth', '20Mbit', '--json', path, ...args];
      const { code, stdout, stderr } = await run(argv, {
        env: lab.lab.envOf('node1'),
        timeoutMs: 400_000,
      });
      if (stdout === '') throw new Error(stderr);
      t.comment(stdout);
      return { code, stdout, path, ...readResult(path, 'mesh') };
    };
    const fault = (...args: string[]) =>
      lab.on('node1', ...released, 'fault', 'add', ...args, '--for', '10m');

    const before = await bench(released, 'before', '--seconds', '0.2');
    t.equal(before.code, 0, 'the 0.9 command measures newer nodes');

    await fault('rate', '2mbit', 'node1-node3', '--plane', 'data');
    await fault('partition', 'node2-node3', '--plane', 'data');
    for (const node of ['node2', 'node3'])
      await until('a relayed path', WAIT_MS, async () =>
        JSON.stringify(await lab.status(node)).includes('"transport":"relay"'),
      );
    const html = join(folder, 'mesh.html');
    const after = await bench(
      shoalArgv,
      'after',
      '--details',
      '--html',
      html,
      '--compare',
      before.path,
      '--expect',
      'tcp1>=50% of earlier',
    );
    t.equal(after.code, 1);
    t.match(after.stdout, /^Worst pair against the earlier run: [^,]*node3/);
    t.match(after.stdout, /Failed: tcp1>=50% of earlier: .*node1 → node3/);
    t.match(
      after.stdout,
      /node2 → node3 +relay via node1 +relay via node1 +userspace +AES-256-GCM/,
    );
    t.match(after.stdout, /The injected fault 'rate .*' was active/);
    for (const { from, to, values, settling, evidence } of after.rows) {
      t.ok(values['tcp4'], `${from} → ${to}`);
      t.ok(settling && evidence);
      t.type(values['cpu-rx'], 'number');
    }

    const browser = await openBrowser(t, lab, 'node1');
    await browser.page.goto(`file://${html}`);
    t.ok((await browser.row('node2 → node3', 'relay via node1')).includes('AES-256-GCM'));
    await browser.screenshot('bench-mesh');
    t.strictSame(browser.errors, []);
  },
);
