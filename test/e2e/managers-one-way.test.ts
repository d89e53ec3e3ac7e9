import t from 'tap';
import type { Overview } from '../../src/health/problems/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { closePort, untilReplaced } from './support/control-port.ts';
import { TestLab } from './support/lab.ts';
import {
  ALL_REACHABLE,
  leaderOf,
  listNodes,
  MANAGERS,
  managersUp,
  untilManagers,
} from './support/managers.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab');

async function findUndialable(lab: TestLab, node: string) {
  const { problems } = (await lab.call(node, 'GET', '/shoal/v1/overview')) as Overview;
  return problems.find(({ code }) => code === 'manager_not_dialable');
}

t.test('leadership moves to a manager that the others can dial', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 4, managers: 3 });
  const first = await leaderOf(lab, 'node1');
  const open = await closePort(lab, first);
  const second = await untilReplaced(lab, first);
  for (const node of MANAGERS)
    await lab.call(node, 'POST', '/configs/create', { Name: node, Data: 'eA==' });
  t.pass('every manager accepts a change');
  const problem = await until('status names it', EVENT_TIMEOUT_MS, () =>
    findUndialable(lab, second),
  );
  t.has(problem, { severity: 'warning', object: { name: first } });
  t.match(problem.remedy, `reach ${first} at ${lab.address(first)}:2377 over TCP`);
  await open();
  await until(
    'the problem ends',
    EVENT_TIMEOUT_MS,
    async () => !(await findUndialable(lab, second)),
  );
  t.equal(await leaderOf(lab, first), second, 'leadership does not return');

  const openToWorker = await closePort(lab, second, lab.address('node4'));
  await lab.lab.signalAgent('node4', 'SIGTERM');
  await lab.lab.startAgent('node4');
  t.ok(await untilReplaced(lab, second), 'a leader that the only worker cannot reach is replaced');
  const left = await until('status names it', EVENT_TIMEOUT_MS, () => findUndialable(lab, first));
  t.has(left, { severity: 'warning', object: { name: second } });
  t.match(left.summary, /^workers cannot connect/);
  await openToWorker();
  await until('it ends', EVENT_TIMEOUT_MS, async () => !(await findUndialable(lab, first)));
});

t.test('a manager rejoins after role changes that it has missed', { skip }, async (t) => {
  const lab = await managersUp(t);
  const leader = await leaderOf(lab, 'node1');
  const absent = MANAGERS.findLast((node) => node !== leader)!;
  const change = async (verb: string) => {
    await until(`${absent}: ${verb}`, EVENT_TIMEOUT_MS, async () => {
      return (await lab.shoal(leader, 'node', verb, absent)).code === 0;
    });
  };
  const demoteAndPromote = async () => {
    await change('demote');
    await until('it has left the group', EVENT_TIMEOUT_MS, async () => {
      return (await listNodes(lab, leader)).get(absent)?.manager === '';
    });
    await change('promote');
  };
  const expectMember = async (name: string) => {
    await untilManagers(lab, leader, ALL_REACHABLE);
    await untilManagers(lab, absent, ALL_REACHABLE);
    t.ok(await lab.call(absent, 'POST', '/configs/create', { Name: name, Data: 'eA==' }), name);
  };

  await lab.lab.signalAgent(absent, 'SIGTERM');
  await demoteAndPromote();
  await lab.lab.startAgent(absent);
  await expectMember('off');

  await lab.on(absent, 'ip', 'link', 'set', 'eth0', 'down');
  await demoteAndPromote();
  await demoteAndPromote();
  await lab.on(absent, 'ip', 'link', 'set', 'eth0', 'up');
  await expectMember('cut-off');

  for (let round = 0; round < 3; round++)
    for (const verb of ['demote', 'promote']) await change(verb);
  await expectMember('in-quick-succession');
});
