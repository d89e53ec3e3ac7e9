import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import {
  ALL_REACHABLE,
  changeAddress,
  MANAGERS,
  managersUp,
  untilAddresses,
  untilManagers,
} from './support/managers.ts';

const skip = skipUnless('lab', 'docker');

t.test('managers change their addresses one at a time', { skip }, async (t) => {
  const lab = await managersUp(t);
  await lab.dockerMust('node1', 'config', 'create', 'kept', '/etc/hostname');
  for (const [node, address] of [
    ['node2', '10.213.7.2'],
    ['node1', '10.213.7.1'],
  ] as const) {
    const startMs = performance.now();
    await lab.lab.stopAgent(node, 'SIGKILL');
    await changeAddress(lab, node, address);
    await lab.lab.startAgent(node);
    await untilManagers(lab, node, ALL_REACHABLE);
    await untilManagers(lab, 'node3', ALL_REACHABLE);
    t.comment(`${node} reachable after ${Math.round(performance.now() - startMs)} ms`);
  }
  for (const node of MANAGERS)
    await untilAddresses(lab, node, ['10.213.7.1', '10.213.7.2', '10.213.0.13']);
  t.match(await lab.dockerMust('node2', 'config', 'ls'), / kept /);
  await lab.createNetwork('after');
});

t.test('all managers change their addresses at once', { skip }, async (t) => {
  const lab = await managersUp(t);
  // The managers find each other by gossip with the worker, which keeps its address.
  await lab.lab.up({ nodes: 4 });
  await lab.dockerMust('node1', 'config', 'create', 'kept', '/etc/hostname');
  const startMs = performance.now();
  for (const node of MANAGERS) await lab.lab.stopAgent(node, 'SIGKILL');
  const addresses = MANAGERS.map((_, i) => `10.213.8.${i + 1}`);
  for (const [i, node] of MANAGERS.entries()) await changeAddress(lab, node, addresses[i] ?? '');
  for (const node of MANAGERS) await lab.lab.startAgent(node);
  await untilManagers(lab, 'node1', ['', ...ALL_REACHABLE]);
  t.comment(`quorum after ${Math.round(performance.now() - startMs)} ms`);
  for (const node of MANAGERS) await untilAddresses(lab, node, addresses);
  t.match(await lab.dockerMust('node3', 'config', 'ls'), / kept /);
  await lab.createNetwork('after');
});
