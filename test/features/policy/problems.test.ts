import t from 'tap';
import type { SwarmView } from '../../../src/agent/swarm/swarm-view.ts';
import { checkFlow } from '../../../src/features/policy/index.ts';
import { checkPolicies } from '../../../src/features/policy/node/flow-report.ts';
import { findProblems } from '../../../src/features/problems.ts';
import { checkedSwarmOf } from '../../../src/health/diagnose/node/policy-check.ts';
import type { RefusedFlow } from '../../../src/health/problems/index.ts';
import type { ServiceObject, TaskSpec } from '../../../src/model/service-model.ts';
import type { Labels, NetworkId } from '../../../src/model/swarm-model.ts';
import { ago, makeFacts, makeService, makeTask, reporting } from '../../health/problems/facts.ts';
import { exactly } from '../../support/exactly.ts';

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
      nodes: exactly(['node4', 'node5']),
      summary: 'the policy of db would deny flows from web and to the outside',
      remedy:
        /--service db'; if they are wanted, allow them in shoal.accept and shoal.reach of db$/,
      evidence: exactly([
        'web to db at 5432/tcp: 4 flows, the last 1 s ago',
        /192.0.2.99 at 443\/tcp: seen 5 s ago/,
      ]),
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

t.test('status and check know the networks that the proxy joins', async (t) => {
  const service = (name: string, labels: Labels, ...ids: string[]) => ({
    id: name,
    name,
    labels,
    networks: ids.map((target) => ({ target })),
    virtualIps: [],
  });
  const rule = { 'shoal.accept': 'service:shoal-http:80' };
  const swarm = {
    manager: { service: () => undefined },
    assignments: {
      cluster: {},
      nodes: [],
      networks: ['front', 'back'].map((id) => ({
        id,
        spec: { name: id, labels: {}, internal: true },
        subnets: [],
      })),
      services: [
        service('shoal-http', { 'shoal.http.proxy': 'true' }),
        service('web', { ...rule, 'shoal.http.host': 'shop.test' }, 'front', 'back'),
        service('db', rule, 'back'),
        service('agent', { 'shoal.reach': 'none' }, 'host'),
      ],
    },
  } as unknown as SwarmView;
  t.strictSame(
    checkPolicies(swarm).map(({ name }) => name),
    ['db'],
  );
  for (const [from, to, verdict] of [
    ['shoal-http', 'web:80', 'allowed'],
    ['shoal-http', 'web:81', 'denied'],
    ['shoal-http', 'db:80', 'unreachable'],
    ['shoal-http', '192.0.2.1:443', 'allowed'],
    ['agent', '192.0.2.1:443', 'allowed'],
  ] as const)
    t.match(
      checkFlow(checkedSwarmOf(swarm.assignments), from, to),
      { rulings: exactly([{ verdict }]) },
      to,
    );
});

t.test('the status lists a stored policy that is not in effect', async (t) => {
  const find = (labels: Labels, task: Partial<TaskSpec>) => {
    const service = makeService([makeTask('running', 900)], 1);
    const stored = service.stored as ServiceObject;
    const spec = { ...stored.spec, labels, task: { ...stored.spec.task, ...task } };
    const services = [{ ...service, labels, stored: { ...stored, spec } }];
    return findProblems(makeFacts({}, { services })).problems.find(
      ({ code }) => code === 'label_ignored',
    );
  };
  const rule = { 'shoal.accept': 'api' };
  t.equal(find(rule, {}), undefined);
  t.match(find({}, { container: { image: 'web', labels: rule } }), {
    severity: 'warning',
    summary: /shoal.accept has no effect on a container/,
    remedy: /--container-label-rm shoal.accept web/,
  });
  t.match(find(rule, { networks: [{ target: 'host' as NetworkId }] }), {
    severity: 'warning',
    summary: /shoal.accept has no effect on the network host/,
  });
  t.match(find({ 'shoal.http.path': '/a' }, {}), { severity: 'note', remedy: /--label-rm/ });
});

t.test('an absent agent names the services that drop new clients meanwhile', async (t) => {
  const service = (name: string, labels: Labels, node: number) => ({
    ...makeService([makeTask('running', 900, { node })], 1, {}, name),
    labels,
  });
  const services = [
    service('db', { 'shoal.accept': 'api' }, 4),
    service('cache', {}, 4),
    service('watched', { 'shoal.policy': 'audit' }, 4),
    service('elsewhere', { 'shoal.accept': 'api' }, 5),
  ];
  const away = {
    state: 'disconnected',
    answer: 'not_asked',
    report: undefined,
    isForwarding: true,
    unreachableSinceMs: ago(60),
  } as const;
  const find = (labels: Labels) =>
    findProblems(
      makeFacts({ 4: away }, { services, labelled: [{ scope: 'swarm', name: 'swarm', labels }] }),
    )
      .problems.find(({ code }) => code === 'agent_down')
      ?.evidence.join();
  t.match(find({}), /policy of db drops flows from tasks that have started since/);
  t.match(find({ 'shoal.policy': 'enforce' }), /policy of (db and cache|cache and db) drops/);
});
