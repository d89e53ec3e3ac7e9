import t from 'tap';
import { findProblems } from '../../../src/features/problems.ts';
import { findOomEvents } from '../../../src/runtime/index.ts';
import { exactly } from '../../support/exactly.ts';
import { makeFacts, makeService, makeTask, reporting } from './facts.ts';

t.test("the counter of kills is found in a task's own control group", async (t) => {
  const find = (version: 1 | 2, groups: string) =>
    findOomEvents({ version, folders: new Map([['memory', '/cg']]) }, 'task', 'c0ffee', groups);
  for (const [groups, file] of [
    [
      '0::/system.slice/docker-c0ffee.scope\n',
      '/cg/system.slice/docker-c0ffee.scope/memory.events',
    ],
    [
      '0::/machine.slice/libpod-c0ffee.scope/container\n',
      '/cg/machine.slice/libpod-c0ffee.scope/memory.events',
    ],
    ['1:name=systemd:/task\n0::/docker/c0ffee/init.scope\n', '/cg/docker/c0ffee/memory.events'],
    ['0::/system.slice/shoal.service\n', '/cg/shoal/task/memory.events'],
    ['', '/cg/shoal/task/memory.events'],
  ] as const)
    t.equal(find(2, groups), file, groups);
  t.equal(
    find(1, '5:pids:/x/task\n4:cpu,memory:/docker/c0ffee\n0::/\n'),
    '/cg/docker/c0ffee/memory.oom_control',
  );
  t.equal(
    find(1, '5:pids:/shoal/task\n4:memory:/\n0::/c0ffee\n'),
    '/cg/shoal/task/memory.oom_control',
  );
  t.equal(findOomEvents(undefined, 'task', 'c0ffee', '0::/c0ffee\n'), undefined);
});

t.test('kills in the running tasks of a service are one warning', async (t) => {
  const spec = { resources: { limits: { memoryBytes: 40 << 20 } } };
  const [one, two] = [
    makeTask('running', 900, { spec }),
    makeTask('running', 900, { spec, slot: 2, node: 5 }),
  ];
  const kills = (task: string, count: number) =>
    reporting({ oomKills: [{ task, count, withinMs: count * 1000 }] });
  const services = [makeService([one, two], 2)];
  t.match(
    findProblems(makeFacts({ 4: kills(one.id, 20), 5: kills(two.id, 3) }, { services })).problems,
    exactly([
      {
        code: 'processes_killed',
        severity: 'warning',
        object: { kind: 'service', name: 'web' },
        evidence: exactly(['it has killed 23 in the last 20 s, on node4 and node5']),
        remedy: "'shoal service update --limit-memory 80M web'",
      },
    ]),
  );
  t.strictSame(findProblems(makeFacts({ 4: kills('replaced', 20) }, { services })).problems, []);
});
