import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../src/lab/lab.ts';
import { scratch, shoal } from '../cli/shoal.ts';
import { skipUnless } from '../support/prerequisites.ts';

t.test('a node leaves and joins again', { skip: skipUnless('lab') }, async (t) => {
  const lab = new Lab({ dir: join(scratch(t), 'lab') });
  t.teardown(() => lab.down());
  await lab.up({ nodes: 2 });
  const { address } = lab.node('node1');
  const run = (node: string, line: string) =>
    shoal([...line.split(' '), '--socket', lab.node(node).socket]);
  const token = (await run('node1', 'swarm join-token -q worker')).stdout.trim();
  const rejoin = async (advertised: string) => {
    await run('node2', 'swarm leave');
    return run('node2', `swarm join --token ${token} --advertise-addr ${advertised} ${address}`);
  };

  const added = await run('node1', 'fault add disk-slow 1ms node2 --for 10m');
  t.equal(added.code, 0);
  t.notMatch((await rejoin(lab.node('node2').address)).stderr, /already advertises/);
  t.has(await run('node2', 'fault rm --all'), { code: 0, stdout: added.stdout });
  t.has(await run('node1', 'fault rm --all'), { code: 0, stdout: '' });

  t.match(await rejoin(address), { code: 0, stderr: /node node1 already advertises/ });
});
