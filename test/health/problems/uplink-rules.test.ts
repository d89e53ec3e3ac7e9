import t from 'tap';
import { findProblems } from '../../../src/features/problems.ts';
import { checkOwnLink } from '../../../src/health/problems/node/host-problems.ts';
import { severityOf } from '../../../src/model/problem-codes.ts';
import { decodeUplinks } from '../../../src/model/uplinks.ts';
import { makeFacts, makePath, reporting } from './facts.ts';

const CASES = {
  'a:working:active,b:working': [],
  'a:unknown:active,b:unknown': [],
  'a:no_reply:active,b:no_reply': [],
  'a:working:active,b:no_reply': [/standby uplink b of node4 gets no replies/],
  'a:no_reply:active,b:reverse_path': [/b of node4 gets no replies, because the host's firewall/],
  'a:unknown:active,b:missing': [/standby uplink b of node4 does not exist/],
  'a:no_route,b:working:active': [/backup uplink b, because a has no default route/],
  'a:working,b:working:active': [/backup uplink b until a is stable/],
  'a:no_reply,b:no_address,c:working:active': [/backup uplink c/, /b of node4 has no address/],
};

for (const [label, summaries] of Object.entries(CASES))
  t.test(label, async (t) => {
    // Managers do not ask a metered node for its report.
    const node = { uplinks: decodeUplinks(label), answer: 'not_asked', report: undefined } as const;
    const { problems } = findProblems(makeFacts({ 4: node }));
    t.equal(problems.length, summaries.length);
    t.match(
      problems,
      summaries.map((summary) => ({ summary, severity: 'warning' })),
    );
  });

t.test('a node that is reached only through a relay may have a running agent', async (t) => {
  const facts = makeFacts({
    1: reporting({ paths: [makePath(4, { state: 'relayed', transport: 'relay', cause: 'nat' })] }),
    4: {
      state: 'disconnected',
      isForwarding: true,
      unreachableSinceMs: 0,
      answer: 'none',
      report: undefined,
    },
  });
  t.match(findProblems(facts).problems[0]?.summary, /node4 has lost its link to the managers, or/);
});

t.test('a preferred uplink that the agent does not list is reported', async (t) => {
  const find = (preferredUplink: string, label: string) =>
    findProblems(makeFacts({ 4: { preferredUplink, uplinks: decodeUplinks(label) } })).problems;
  t.strictSame(find('b', 'b:working:active,a:working'), []);
  t.match(find('c', 'a:working:active,b:working'), [
    { code: 'label_ignored', summary: /of node4 names c, but its agent lists a and b/ },
  ]);
  t.match(find('c', ''), [{ summary: /lists no uplinks/ }]);
});

t.test('an agent that responds to gossip is not called down', async (t) => {
  const node = {
    state: 'disconnected',
    unreachableSinceMs: 0,
    answer: 'none',
    report: undefined,
  } as const;
  const find = (isGossiping: boolean) =>
    findProblems(makeFacts({ 4: { ...node, isGossiping } })).problems;
  t.match(find(true), [{ summary: /node4 has no session/, remedy: /check the uplink/ }]);
  t.match(find(false), [{ summary: /the agent of node4 is down/ }]);
});

t.test('a lost link is a failure only without a failover', async (t) => {
  const link = { address: '192.0.2.1', name: 'a', link: undefined };
  const check = (label: string, isManager: boolean) =>
    checkOwnLink(link, { uplinks: decodeUplinks(label), switches: 0 }, isManager).map(severityOf);
  t.strictSame(check('a:missing,b:working:active', false), []);
  t.strictSame(check('a:missing,b:working:active', true), ['warning']);
  for (const isManager of [false, true])
    t.strictSame(check('a:missing,b:no_reply:active', isManager), ['failure']);
});
