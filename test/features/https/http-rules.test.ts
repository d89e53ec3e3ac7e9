import t from 'tap';
import {
  type HttpFacts,
  listHttpRoutes,
  type RouteFacts,
} from '../../../src/features/https/core/http-rules.ts';
import { findProblems } from '../../../src/features/problems.ts';
import type { Facts, NodeReport } from '../../../src/health/problems/index.ts';
import { statusOf } from '../../control/support.ts';
import {
  ago,
  makeFacts,
  makeService,
  makeTask,
  NOW_MS,
  reporting,
} from '../../health/problems/facts.ts';
import { exactly } from '../../support/exactly.ts';

const ROUTE: RouteFacts = {
  host: 'shop.example',
  path: '/',
  service: 'web',
  port: 80,
  certificate: 'auto',
  hasCertificate: true,
  digestPart: 0,
};
const web = makeService([makeTask('running', 100)]);
const proxyWith = (...tasks: ReturnType<typeof makeTask>[]) => ({
  ...makeService(tasks, 1, { createdAtMs: ago(100) }, 'shoal-http'),
  labels: { 'shoal.http.proxy': 'true' },
});
type Proxy = NonNullable<NodeReport['httpProxies']>[number];
const caddy = (more: Partial<Proxy> = {}): Partial<NodeReport> => ({
  httpProxies: [
    {
      service: 'shoal-http',
      digest: ['new', 'new'],
      missingNetworks: [],
      since: { ageMs: 20_000 },
      ...more,
    },
  ],
});

/** The proxy and the service run on node4. */
function factsOf(report = caddy(), http: Partial<HttpFacts> = {}, more: Partial<Facts> = {}) {
  return makeFacts(
    { 4: reporting(report) },
    {
      services: [web, proxyWith(makeTask('running', 100))],
      http: { routes: [ROUTE], digest: ['new', 'new'], obstacle: undefined, ...http },
      ...more,
    },
  );
}

const problemsOf = (facts: Facts) => findProblems(facts).problems;
const stateOf = (facts: Facts) => {
  const { scheme, state, reason = '' } = listHttpRoutes(facts)[0] ?? {};
  return `${scheme} ${state} ${reason}`.trim();
};

t.test('a name is served once each proxy has the present routes', async (t) => {
  t.equal(stateOf(factsOf()), 'https served');
  t.strictSame(problemsOf(factsOf()), []);
  for (const report of [caddy({ digest: ['old', 'new'] }), {}]) {
    t.equal(stateOf(factsOf(report)), 'https changing waiting for the proxy on node4');
    t.strictSame(problemsOf(factsOf(report)), []);
  }
  t.equal(stateOf(factsOf(caddy({ digest: ['new', 'old'] }))), 'https served', 'others change');
  const services = [makeService([], 0), proxyWith(makeTask('running', 100))];
  t.equal(stateOf(factsOf(caddy(), {}, { services })), 'https unserved no task of web runs');
  const taken = { code: 'port_taken', text: 'nginx has it', remedy: '' };
  const notices = [{ ...taken, object: { kind: 'port', name: 'tcp/8080' } as const }];
  t.equal(stateOf(factsOf({ ...caddy(), notices })), 'https unserved node4: nginx has it');
  const open = factsOf();
  const addresslessServices = open.services.map(({ name }) => name);
  const nodes = open.nodes.map((node) => ({
    ...node,
    report: { ...node.report!, addresslessServices },
  }));
  t.match(stateOf({ ...open, nodes }), /^https unserved tcp\/8080 of \S+ is open on no node/);
});

t.test('a name without a certificate says why', async (t) => {
  const routes = [{ ...ROUTE, hasCertificate: false }];
  const withStatus = (status: object, http: Partial<HttpFacts> = { routes }) =>
    stateOf(
      factsOf(caddy(), http, {
        certificates: [{ name: ROUTE.host, issuer: 'x', isDue: true, ...status }],
      }),
    );
  t.equal(withStatus({}), 'https uncertified');
  t.equal(withStatus({ failure: { reason: 'caa' } }), 'https uncertified caa');
  const foreign = (ageMs: number) => ({
    unreached: { verdict: 'foreign', detail: '404', sinceMs: NOW_MS - ageMs },
  });
  t.equal(withStatus(foreign(1_000)), 'https uncertified', 'the proxy may have lacked the name');
  t.equal(withStatus(foreign(30_000)), 'https uncertified 404');
  const failure = { reason: 'the swarm has no issuer', isFinal: true };
  t.match(withStatus({ failure }), /^https unserved the swarm has no issuer: set .* to none/);
  t.match(withStatus({ notAfterMs: NOW_MS - 1 }, {}), 'https unserved its certificate has expired');
});

t.test('a missing proxy is one problem, with its cause', async (t) => {
  const obstacle = "port '80' is already in use by service 'nginx'";
  t.match(
    problemsOf(factsOf({}, { obstacle }, { services: [web] })),
    exactly([{ code: 'http_proxy_missing', summary: obstacle, remedy: 'shoal.http.proxy=true' }]),
  );
  t.strictSame(problemsOf(factsOf({}, {}, { services: [web] })), [], 'the leader gets a moment');
  const error = 'No such image: caddy:2.11';
  const failing = proxyWith(makeTask('rejected', 9, { error }), makeTask('rejected', 4, { error }));
  const facts = factsOf({}, {}, { services: [web, failing] });
  t.match(problemsOf(facts), {
    length: 1,
    0: { effects: exactly(['http_proxy_missing']), summary: error },
  });
  t.match(stateOf(facts), error);
});

t.test("the remedy names the proxy's image, unless a task has run it", async (t) => {
  const advise = (proxy: ReturnType<typeof proxyWith>) => {
    const problems = problemsOf(factsOf({}, {}, { services: [web, proxy] }));
    t.match(problems, exactly([{ effects: exactly(['http_proxy_missing']) }]));
    return problems[0]?.remedy;
  };
  const unplaced = proxyWith(makeTask('pending', 60, { error: 'no suitable node' }));
  t.match(advise(unplaced), 'shoal.http.image=IMAGE');
  t.notMatch(advise({ ...unplaced, name: 'own' }), 'shoal.http.image');
  const error = 'task: non-zero exit (1)';
  const crashing = proxyWith(makeTask('failed', 9, { error }), makeTask('failed', 4, { error }));
  t.notMatch(advise(crashing), 'shoal.http.image');
});

t.test('a proxy without its routes is a problem after a while', async (t) => {
  const failure = { kind: 'refused', error: 'unknown field "protocols"' };
  for (const [more, summary] of [
    [{ failure }, 'on node4 rejects its configuration: unknown field'],
    [{ failure: { kind: 'silent', error: 'ENOENT' } }, 'does not answer'],
    [{ missingNetworks: ['shop_default'] }, 'not attached to network shop_default'],
  ] satisfies [Partial<Proxy>, string][]) {
    t.match(
      problemsOf(factsOf(caddy(more))),
      exactly([{ code: 'http_proxy_unconfigured', summary }]),
    );
    t.match(stateOf(factsOf(caddy(more))), summary);
    t.strictSame(problemsOf(factsOf(caddy({ ...more, since: { ageMs: 2000 } }))), []);
  }
  const { problems } = findProblems(factsOf(caddy({ failure })), new Map(), () => 'hidden');
  t.notMatch(JSON.stringify(problems), 'protocols', "the public gets no text of Caddy's");
});

t.test('a wrong port is a problem with the right one as its remedy', async (t) => {
  const deaf = (more: object) => ({
    ...caddy(),
    deafRoutes: [{ service: 'web', listensOn: [], since: { ageMs: 40_000 }, ...more }],
  });
  t.match(
    problemsOf(factsOf(deaf({ listensOn: [3000] }))),
    exactly([
      { code: 'route_unserved', summary: 'listen on 3000', remedy: 'shoal.http.port=3000 web' },
    ]),
  );
  t.match(problemsOf(factsOf(deaf({ onLoopback: [80] }))), exactly([{ remedy: '0.0.0.0:80' }]));
  const afterUpdate = (seconds: number) => {
    const updated = makeService(web.tasks, 1, { updatedAtMs: ago(seconds) });
    const services = [updated, proxyWith(makeTask('running', 100))];
    return problemsOf(factsOf(deaf({ listensOn: [3000] }), {}, { services }));
  };
  t.match(afterUpdate(20), exactly([{ sinceMs: ago(20) }]), 'the update may have set the port');
  t.match(afterUpdate(90), exactly([{ sinceMs: ago(40) }]));
  const routes = [ROUTE, { ...ROUTE, host: 'admin.example', port: 9001 }];
  const labels = { 'shoal.http.port-by-name': 'admin.example=9001' };
  const services = [{ ...web, labels }, proxyWith(makeTask('running', 100))];
  t.match(
    listHttpRoutes(factsOf(deaf({ listensOn: [80, 9000] }), { routes }, { services })),
    exactly([
      { state: /^served$/ },
      {
        state: 'unserved',
        reason: /9001, .* 80 and 9000: correct the label shoal.http.port-by-name/,
      },
    ]),
  );
});

t.test('a name is not reported as served while errors hold its update', async (t) => {
  const during = (more: object) => {
    const updateStatus = statusOf('updating', { message: 'why', ...more });
    const task = makeTask('running', 100);
    const services = [makeService([task], 1, { updateStatus }), proxyWith(task)];
    return stateOf(factsOf(caddy(), {}, { services }));
  };
  t.equal(during({ hold: 'wait' }), 'https unserved why');
  t.equal(during({}), 'https served');
});

t.test("an untrusted node's proxy is compared with its own sites", async (t) => {
  const { nodeId = '' } = makeTask('running', 100);
  const limitTo = (...hosts: string[]) => ({
    limited: new Map([[nodeId, { hosts: new Set(hosts), digest: ['own', 'own'] }]]),
  });
  const own = caddy({ digest: ['own', 'own'] });
  t.equal(stateOf(factsOf(own, limitTo(ROUTE.host))), 'https served');
  t.match(stateOf(factsOf(caddy(), limitTo(ROUTE.host))), 'changing');
  t.match(stateOf(factsOf(own, limitTo())), 'unserved the proxy runs only on untrusted nodes');
});
