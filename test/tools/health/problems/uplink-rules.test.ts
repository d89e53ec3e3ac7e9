import t from 'tap';
import { decodeUplinks } from '../../../../src/model/uplinks.js';
import { findProblems } from '../../../../src/tools/health/problems/index.js';
import { makeFacts, makePath, reporting } from './facts.js';

const CASES = {
  'a:working:active,b:working': [],
  'a:unknown:active,b:unknown': [],
  'a:no_reply:active,b:no_reply': [],
  'a:working:active,b:no_reply': [/standby uplink b of node4 gets no replies/],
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
