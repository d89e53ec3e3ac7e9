import { randomBytes } from 'node:crypto';
import type { Test } from 'tap';
import { TestEngine } from '../../support/engine.ts';
import { TEST_IMAGE } from '../../support/image.ts';
import { TestLab } from './lab.ts';
import { must } from './process.ts';
import { SourceFolder } from './source-folder.ts';

const MB = 1_000_000;

const COMPOSE = `
services:
  web:
    build: .
    stop_signal: KILL
    deploy: {mode: global, update_config: {parallelism: 0, monitor: 1ms}}`;

/** Deploys a built image to all nodes, three of them managers, and then a version with one new layer. */
export async function checkImageTransfer(t: Test, nodes: number, sizeBytes: number): Promise<void> {
  const engines: TestEngine[] = [];
  while (engines.length <= nodes) {
    const engine = await TestEngine.up(t);
    engines.push(engine);
  }
  // Each engine has a network namespace without a route, so none reaches a registry.
  const local = engines.pop() as TestEngine;
  for (const engine of engines) engine.docker('rmi', TEST_IMAGE);
  const lab = await TestLab.up(t, { nodes, managers: 3 }, (index) => [
    '--engine-socket',
    engines[index]?.socket ?? 'none',
  ]);
  const source = new SourceFolder(t, local, lab.lab.node('node1').socket);
  source.write({
    'compose.yml': COMPOSE,
    Dockerfile: `FROM ${TEST_IMAGE}\nCOPY large /large\nCOPY small /small\n`,
    large: randomBytes(sizeBytes),
  });

  const readCounters = () =>
    Promise.all(
      lab.lab.nodes.map(async ({ netns }) => {
        const [link] = JSON.parse(
          await must(['ip', '-n', netns, '-j', '-s', 'link', 'show', 'eth0']),
        );
        return Number(link.stats64.rx.bytes);
      }),
    );

  /** Returns the bytes that each node has received. The first node gets its copy through the agent's socket. */
  async function deploy(version: string) {
    source.write({ small: Buffer.concat([Buffer.from(`${version}\n`), randomBytes(MB)]) });
    const before = await readCounters();
    const startMs = performance.now();
    const { code, stderr } = await source.deploy(['--wait']).finished;
    const seconds = (performance.now() - startMs) / 1000;
    const received = (await readCounters()).map((bytes, at) => bytes - (before[at] ?? 0));
    t.equal(code, 0, stderr);
    const shown = received.map((bytes) => (bytes / MB).toFixed(2));
    t.comment(`${version} version: ${seconds.toFixed(1)} s; MB received: ${shown.join(' ')}`);
    for (const engine of engines) {
      const id = engine.docker('ps', '-q', '-f', 'name=^shop_web\\.[a-z0-9]+\\.[a-z0-9]+$');
      const script = 'head -n 1 /small; stat -c %s /large';
      t.equal(engine.docker('exec', id, 'sh', '-c', script), `${version}\n${sizeBytes}`);
    }
    return { received, stderr };
  }

  const bytesMax = sizeBytes + Math.max(0.15 * sizeBytes, 5 * MB);
  for (const bytes of (await deploy('first')).received.slice(1))
    t.ok(bytes > sizeBytes && bytes < bytesMax, `the image crosses a link once: ${bytes} bytes`);
  const { received, stderr } = await deploy('second');
  t.match(stderr, /sending 1 of 3 layers, 1\.0MB/);
  for (const bytes of received) t.ok(bytes < 5 * MB, `only the new layer moves: ${bytes} bytes`);
}
