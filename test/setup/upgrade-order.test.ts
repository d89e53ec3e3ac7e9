import t from 'tap';
import type { NodeJson } from '../../src/cli/client/docker-json.ts';
import { nodeName } from '../../src/setup/core/plan.ts';
import { checkUpgrade, planSteps } from '../../src/setup/core/upgrade-order.ts';

const TARGET = '0.10.0';

/** Each node is `NAME VERSION [leader|manager] [unreachable] [down]`. */
const swarmOf = (...texts: string[]) =>
  texts.map((text) => {
    const [name, version, ...words] = text.split(' ');
    const isManager = words.includes('leader') || words.includes('manager');
    const Reachability = words.includes('unreachable') ? 'unreachable' : 'reachable';
    return {
      ID: name,
      Spec: { Role: isManager ? 'manager' : 'worker' },
      Description: { Hostname: name, Engine: { EngineVersion: version } },
      Status: { State: words.includes('down') ? 'down' : 'ready' },
      ...(isManager && { ManagerStatus: { Leader: words.includes('leader'), Reachability } }),
    } as NodeJson;
  });

const PREVIOUS = ['a 0.9.0 leader', 'b 0.9.0 manager', 'c 0.9.0 manager', 'w 0.9.0'];
const OUTDATED = ['a 0.7.0 leader', 'b 0.9.0 manager', 'c 0.7.0 manager', 'w 0.9.0', 'x 0.1.0'];

t.test('plans the steps', async (t) => {
  for (const [title, texts, expected, target = TARGET] of [
    ['the leader is the last manager', PREVIOUS, 'b c a w'],
    [
      'an outdated worker precedes the managers that would turn it away',
      [...PREVIOUS, 'x 0.8.0'],
      'x b c a w',
    ],
    ['outdated managers restart together', OUTDATED, 'a,b,c,x w'],
    ['but not for a package of the previous release', OUTDATED, 'b c a w x', '0.9.0'],
    [
      'an excluded manager comes first',
      ['a 0.10.0 leader', 'b 0.10.0 manager', 'c 0.7.0 manager unreachable'],
      'c b a',
    ],
  ] as const) {
    const nodes = swarmOf(...texts);
    t.equal(
      planSteps(nodes, nodes, target)
        .map((step) => step.map(nodeName))
        .join(' '),
      expected,
      title,
    );
  }
});

t.test('checks the nodes that are named alone', async (t) => {
  for (const [texts, name, expected] of [
    [PREVIOUS, 'b', /^$/],
    [PREVIOUS, 'a', /^must be upgraded after b, c:/],
    [PREVIOUS, 'w', /^must be upgraded after a, b, c:/],
    [[...PREVIOUS, 'x 0.6.0 down'], 'x', /^$/],
    [OUTDATED, 'b', /^must be upgraded together with a, c:/],
    [OUTDATED, 'w', /^must be upgraded after a, b, c:/],
    [['a 0.10.0 leader', 'c 0.9.0 manager unreachable', 'w 0.9.0', 'x 0.6.0 down'], 'w', /^$/],
    [['a 0.9.0 leader', 'c 0.9.0 manager unreachable down'], 'a', /^$/],
    [['a 0.11.0 leader'], 'a', /downgrade/],
  ] as const) {
    const nodes = swarmOf(...texts);
    const node = nodes.find(({ ID }) => ID === name)!;
    const skipped = nodes.filter((one) => one !== node);
    t.match(checkUpgrade(node, TARGET, nodes, skipped).join(), expected, `${name} of ${texts}`);
  }
});
