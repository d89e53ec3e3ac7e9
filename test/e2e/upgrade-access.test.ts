// @covers src/api/core src/control/identity scripts/releases.mjs
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, run } from './support/process.ts';

const skip = skipUnless('lab', 'curl') || (!hasReleasedSource('0.5') && 'needs the git history');

t.test('release 0.5 refuses restricted credentials', { skip, timeout: 240_000 }, async (t) => {
  const command = [process.execPath, join(buildReleased('0.5'), 'dist/main.js')];
  const extraFlags = ['--tls-address', '127.0.0.1:2376'];
  const lab = await TestLab.up(t, { nodes: 2, managers: 2, command, extraFlags });
  const folder = scratch(t);
  const file = (name: string, kind: string) => join(folder, name, `${kind}.pem`);
  const issue = (node: string, name: string, role: string) =>
    lab.shoal(node, 'certificate', '--out', join(folder, name), '--role', role);
  const askOld = async (name: string, path = '/_ping') => {
    const shown = ['--cert', file(name, 'cert'), '--key', file(name, 'key')];
    const curl = ['curl', '-fsk', '--noproxy', '*', ...shown, `https://127.0.0.1:2376${path}`];
    return (await run(lab.lab.commandIn('node2', curl))).code === 0;
  };
  const untilIssued = (name: string, role: string) =>
    until(name, 3 * EVENT_TIMEOUT_MS, async () => (await issue('node1', name, role)).code === 0);

  t.match(await issue('node2', 'none', 'viewer'), { code: 1, stderr: /older version/ });
  await lab.lab.stopAgent('node1');
  await lab.lab.startAgent('node1');
  await untilIssued('old', 'admin');
  t.ok(await askOld('old'), "an admin's certificate works as before");
  await until('a quorum', 3 * EVENT_TIMEOUT_MS, async () =>
    /upgrade all managers/.test((await issue('node1', 'none', 'viewer')).stderr),
  );

  t.match(await lab.shoal('node1', 'node', 'demote', 'node2'), { code: 0 });
  await untilIssued('viewer', 'viewer');
  await lab.lab.stopAgent('node2');
  const files = ['cert', 'key', 'ca'].flatMap((kind) => [`--tls-${kind}`, file('old', kind)]);
  await lab.lab.startAgent('node2', { command, extraFlags: [...extraFlags, ...files] });
  for (const path of ['/_ping', '/shoal/v1/ui']) {
    await until("--tls-ca admits the swarm's CA", EVENT_TIMEOUT_MS, () => askOld('old', path));
    t.notOk(await askOld('viewer', path), path);
  }

  const key = { kind: 'ssh', name: 'ci', role: 'viewer' };
  const { id } = (await lab.call('node1', 'POST', '/shoal/v1/credentials', key)) as { id: string };
  const forced = ['dial-stdio', '--credential', id, '--socket', lab.lab.node('node2').socket];
  const input = 'GET /_ping HTTP/1.1\r\nHost: a\r\n\r\n';
  for (const [program, reason] of [
    [shoalArgv, /cannot restrict this ssh key/],
    [command, /--credential/],
  ] as const) {
    const { stdout, stderr } = await run([...program, ...forced], { input });
    t.equal(stdout, '');
    t.match(stderr, reason);
  }
});
