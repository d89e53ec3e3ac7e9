import t from 'tap';
import type { SwarmView } from '../../../src/agent/swarm/swarm-view.js';
import { findUnprotected } from '../../../src/features/policy/node/flow-report.js';
import { findProblems, type RefusedFlow } from '../../../src/tools/health/problems/index.js';
import { makeFacts, makeTask, reporting } from '../../tools/health/problems/facts.js';

const refused = (more: Partial<RefusedFlow> = {}): RefusedFlow => ({
  service: 'db',
  peer: 'web',
  isOutside: false,
  text: 'web to db at 5432/tcp',
  verdict: 'audited',
  count: 2,
  since: { ageMs: 60_000 },
  lastAgeMs: 5000,
  ...more,
});

t.test('the refused flows of one service on all nodes are one problem', async (t) => {
  const outside = refused({
    isOutside: true,
    count: 0,
    text: 'db to outside:192.0.2.99 at 443/tcp',
  });
  const facts = makeFacts({
    4: reporting({ refusedFlows: [refused(), refused({ verdict: 'denied', service: undefined })] }),
    5: reporting({ refusedFlows: [refused({ lastAgeMs: 1000 }), outside] }),
  });
  t.match(findProblems(facts).problems, {
    length: 2,
    0: {
      code: 'policy_audit',
      severity: 'warning',
      nodes: ['node4', 'node5'],
      summary: 'the policy of db would deny flows from web and to the outside',
      remedy:
        /--service db'; if they are wanted, allow them in shoal.accept and shoal.reach of db$/,
      evidence: [
        'web to db at 5432/tcp: 4 flows, the last 1 s ago',
        /192.0.2.99 at 443\/tcp: seen 5 s ago/,
      ],
    },
    1: {
      code: 'policy_denied',
      severity: 'note',
      summary: 'the default policy denies flows from web',
    },
  });
  t.notMatch(
    JSON.stringify(findProblems(facts, undefined, () => '').problems),
    '192.0.2.99',
    'no address is public',
  );
});

t.test('a task that enforces rules on an old node is a failure', async (t) => {
  const labels = { db: { 'shoal.accept': 'none' }, watched: { 'shoal.policy': 'audit' }, open: {} };
  const names = Object.keys(labels);
  const unprotected = findUnprotected({
    assignments: {
      cluster: {},
      services: Object.entries(labels).map(([name, labels]) => ({
        id: name,
        name,
        labels,
        networks: [{ target: 'n' }],
      })),
    },
    manager: {
      nodes: () =>
        [6, 7].map((featureLevel, i) => ({
          id: `n${4 + i}`,
          state: 'ready',
          description: { featureLevel },
        })),
      tasks: () =>
        names.flatMap((serviceId) =>
          [4, 5].map((node) => ({ ...makeTask('running', 9, { node }), serviceId })),
        ),
      network: () => undefined,
    },
  } as unknown as SwarmView);
  t.match(findProblems(makeFacts({}, { unprotected })).problems, {
    length: 1,
    0: {
      severity: 'failure',
      summary: /^the rules of db do not hold on node4,/,
      remedy: /drain node4'/,
    },
  });
});
