/** The ports, host names, aliases and images that a deployer's service may claim. */

import t from 'tap';
import {
  imageViolations,
  isSameRepository,
  listFallbackSpecs,
  serviceViolations,
} from '../../../../src/api/core/deployer/service.ts';
import type { Release } from '../../../../src/model/releases.ts';
import type { PortConfig, ServiceSpec } from '../../../../src/model/service-model.ts';
import type { Labels, NetworkId, NodeView } from '../../../../src/model/swarm-model.ts';
import { statusOf } from '../../../control/support.ts';
import { blobsOf, needsOf, networksOf, scopeOf, serviceOf, specOf, stackRowOf } from './scopes.ts';

const DIGEST = `sha256:${'c'.repeat(64)}`;

const running = (name: string, image: string) => specOf(name, { task: { container: { image } } });
const serving = (name: string, host: string, labels: Labels = {}) =>
  specOf(name, { labels: { 'shoal.http.host': host, ...labels } });

/** Each network is given as `NETWORK` or `NETWORK:ALIAS`. */
function attached(name: string, ...attachments: string[]): ServiceSpec {
  const networks = attachments.map((text) => {
    const [network, alias] = text.split(':');
    return { target: `id-${network}` as NetworkId, ...(alias && { aliases: [alias] }) };
  });
  return specOf(name, { task: { container: { image: 'nginx' }, networks } });
}

t.test("ports from 1024 upwards are free, except the agents' and those in host mode", async (t) => {
  const nodes = [
    { gossipPort: 7000, manager: { address: '[fd00::1]:2400' } },
    { gossipPort: 7001 },
  ];
  const scope = scopeOf({ nodes: nodes as NodeView[] });
  const needs = (publishedPort: number, publishMode: PortConfig['publishMode'] = 'ingress') => {
    const ports = [{ protocol: 'tcp', targetPort: 80, publishedPort, publishMode }] as const;
    return needsOf(
      serviceViolations(scope, specOf('shop_web', { endpoint: { mode: 'vip', ports } })),
    );
  };
  for (const port of [0, 1024, 8080]) t.strictSame(needs(port), [], `port ${port}`);
  for (const port of [1023, 2376, 2377, 4789, 9477, 2400, 7000, 7001])
    t.strictSame(needs(port), [`port=${port}`]);
  for (const port of [0, 8080]) t.strictSame(needs(port, 'host'), [`host-port=${port}`]);
});

t.test(
  'a host name is free unless it is a wildcard, or another stack has it or its wildcard',
  async (t) => {
    const services = [
      serving('blog_web', 'blog.test,*.blogs.test'),
      serving('shop_api', 'shop.test'),
    ];
    const scope = scopeOf({ services: services.map((spec) => serviceOf(spec)) });
    const site = (host: string, labels?: Labels) => serving('shop_web', host, labels);
    const rows: [string, ServiceSpec, ServiceSpec | undefined, string[]][] = [
      ['a new name', site('www.blog.test'), undefined, []],
      ['a name of its own stack', site('shop.test', { 'shoal.http.path': '/a' }), undefined, []],
      ['a wildcard', site('*.shop.test'), undefined, ['hostname=*.shop.test']],
      [
        'a taken name',
        site('blog.test', { 'shoal.http.path': '/a' }),
        undefined,
        ['hostname=blog.test'],
      ],
      ['below a taken wildcard', site('ann.blogs.test'), undefined, ['hostname=ann.blogs.test']],
      [
        'a redirect',
        site('a.test', { 'shoal.http.redirect': 'blog.test' }),
        undefined,
        ['hostname=blog.test'],
      ],
      ['a stored name', site('blog.test'), site('blog.test'), []],
      [
        'its new path',
        site('blog.test', { 'shoal.http.path': '/a' }),
        site('blog.test'),
        ['hostname=blog.test'],
      ],
    ];
    for (const [title, spec, stored, needs] of rows)
      t.strictSame(needsOf(serviceViolations(scope, spec, stored)), needs, title);
    const explain = (host: string) => serviceViolations(scope, site(host))[0]?.what;
    t.match(explain('*.shop.test'), /, which is a wildcard$/);
    t.match(explain('blog.test'), /, which a service outside its stacks has$/);
  },
);

t.test("a secret in a label must be the stack's under both names that it can have", async (t) => {
  const scope = scopeOf({ secrets: blobsOf('shop_users', 'shop_pem', 'pem', 'shop_x_key') });
  for (const [labels, needs] of [
    [{ 'shoal.http.auth': 'users' }, []],
    [{ 'shoal.http.auth': 'x_key' }, ['secret=shop_x_key']],
    [{ 'shoal.http.certificate': 'pem' }, ['secret=pem']],
  ] as const)
    t.strictSame(needsOf(serviceViolations(scope, serving('shop_web', 'a.test', labels))), needs);
});

t.test("an alias on a shared network must not answer for another stack's name", async (t) => {
  const [blogWeb, blogDb] = [attached('blog_web', 'proxy:web'), attached('blog_db', 'back:db')];
  const [proxy, bridge] = [attached('traefik', 'proxy'), attached('traefik', 'proxy', 'back')];
  const rows: [title: string, own: string[], others: ServiceSpec[], isRefused: boolean][] = [
    ['a dot on its own network', ['shop_net:a.test'], [proxy], false],
    ['a dot where others have joined', ['shop_net:a.test'], [attached('x', 'shop_net')], true],
    ['a dot on a foreign network', ['proxy:a.test'], [], true],
    ['a free name', ['proxy:my-api'], [proxy], false],
    ['its own prefix', ['proxy:shop_api'], [proxy], false],
    ["another stack's prefix", ['proxy:blog_api'], [blogDb], true],
    ['a name of its own stack', ['proxy:api'], [attached('shop_x', 'proxy:api')], false],
    ['a taken name in any case', ['proxy:API'], [attached('blog_x', 'proxy:api')], true],
    ['two short names', ['proxy:web'], [blogWeb, proxy], false],
    [
      'its short name as an alias of another',
      ['proxy:web'],
      [attached('blog_x', 'proxy:web')],
      true,
    ],
    ["another's short name as its alias", ['proxy:api'], [attached('blog_api', 'proxy:api')], true],
    ['a name that no client sees', ['proxy:db'], [blogDb, proxy], false],
    ['a name that a client uses elsewhere', ['proxy:db'], [blogDb, bridge], true],
    ['even if it is on both networks', ['proxy:db', 'back'], [blogDb, bridge], true],
    ['a name outside all stacks', ['proxy:db'], [attached('db', 'back'), bridge], true],
    [
      "a name that the client's own stack shadows",
      ['proxy:db'],
      [blogDb, attached('wiki_db', 'back:db'), attached('blog_web', 'proxy', 'back')],
      false,
    ],
    [
      'a short name that a client uses elsewhere',
      ['proxy:web'],
      [blogWeb, attached('wiki_web', 'back:web'), bridge],
      true,
    ],
  ];
  for (const [title, own, others, isRefused] of rows) {
    const scope = scopeOf(
      {
        networks: networksOf('shop_net', 'proxy', 'back'),
        services: others.map((one) => serviceOf(one)),
      },
      { grants: ['network=proxy', 'network=back'] },
    );
    const spec = attached('shop_web', ...own);
    const needs = (stored?: ServiceSpec) =>
      needsOf(scope.listUngranted(serviceViolations(scope, spec, stored)));
    const alias = own[0]!.split(':')[1]!.toLowerCase();
    t.strictSame(needs(), isRefused ? [`name=${alias}`] : [], title);
    t.strictSame(needs(spec), [], `${title}, once it is stored`);
  }
});

t.test('the previous spec may run again only while an update is unfinished', async (t) => {
  const [spec, previousSpec] = [running('shop_web', 'new'), running('shop_web', 'old')];
  t.strictSame(listFallbackSpecs(serviceOf(spec, { previousSpec })), [spec]);
  for (const [state, specs] of [
    ['updating', [spec, previousSpec]],
    ['paused', [spec, previousSpec]],
    ['completed', [spec]],
  ] as const) {
    const updateStatus = statusOf(state);
    t.strictSame(listFallbackSpecs(serviceOf(spec, { previousSpec, updateStatus })), specs, state);
  }
});

t.test("a repository is an image's name without its tag and digest", async (t) => {
  for (const [one, other, isSame] of [
    ['nginx:1.27', `docker.io/library/nginx@${DIGEST}`, true],
    ['example.org:5000/app', 'example.org:5000/app:latest', true],
    ['example.org:5000/app', 'example.org:5001/app', false],
    ['nginx', 'postgres', false],
  ] as const)
    t.equal(isSameRepository(one, other), isSame, `${one} and ${other}`);
});

t.test("an image needs proof unless the deployer's stacks have it, or had it", async (t) => {
  const release = { services: [{ spec: running('shop_web', 'app:1'), chars: 1 }] };
  const scope = scopeOf({
    services: [
      serviceOf(running('shop_web', 'app:3'), { previousSpec: running('shop_web', 'app:2') }),
      serviceOf(running('blog_web', 'blog:1')),
    ],
    stacks: [stackRowOf('shop', [release as Partial<Release> as Release])],
  });
  for (const image of ['app:1', 'app:2', 'app:3', 'host'])
    t.strictSame(imageViolations(scope, image), { violations: [], isProvable: true }, image);
  for (const [image, grant, why] of [
    ['app:4', 'image=app', /no registry gives to it/],
    ['blog:1', 'image=blog', /no registry gives to it/],
    [`shoal.invalid/shop_web:${'b'.repeat(64)}`, 'image=shoal.invalid/shop_web', /has not sent/],
  ] as const) {
    const { violations, isProvable } = imageViolations(scope, image);
    t.strictSame([needsOf(violations), isProvable], [[grant], true], image);
    t.match(violations[0]?.what, why);
  }
});

t.test("no registry can prove access to another stack's digest under a new name", async (t) => {
  for (const [holder, image, isProvable] of [
    ['blog_web', `mine@${DIGEST}`, false],
    ['blog_web', `private:2@${DIGEST}`, true],
    ['blog_web', `mine@${DIGEST.replace('cc', 'dd')}`, true],
    ['shop_api', `mine@${DIGEST}`, true],
  ] as const) {
    const specs = [running(holder, `private:1@${DIGEST}`), running('wiki_web', 'wiki')];
    const scope = scopeOf({ services: specs.map((spec) => serviceOf(spec)) });
    t.equal(imageViolations(scope, image).isProvable, isProvable, `${image} beside ${holder}`);
  }
});

t.test('a hostname passes the check of aliases, and is protected by it', async (t) => {
  const withHostname = (spec: ServiceSpec, hostname: string): ServiceSpec => ({
    ...spec,
    task: { ...spec.task, container: { image: 'nginx', hostname } },
  });
  const others = [
    attached('blog_db', 'proxy:db2'),
    attached('proxy', 'proxy:cache.proxy'),
    withHostname(attached('blog_queue', 'proxy'), 'rabbit'),
    withHostname(attached('blog_web', 'proxy:web'), '{{.Node.Hostname}}'),
    withHostname(attached('Wiki_zk', 'proxy'), 'zk-{{.Task.Slot}}'),
  ];
  const scope = scopeOf(
    { networks: networksOf('proxy', 'shop_net'), services: others.map((one) => serviceOf(one)) },
    { grants: ['network=proxy'] },
  );
  const needs = (spec: ServiceSpec, stored?: ServiceSpec) =>
    needsOf(scope.listUngranted(serviceViolations(scope, spec, stored)));
  const host = (name: string, network = 'proxy') =>
    withHostname(attached('shop_web', network), name);
  const alias = (name: string) => attached('shop_web', `proxy:${name}`);
  const taken = ['blog_db', 'blog_absent', 'wiki_absent', 'pay.example.test', 'db2', 'rabbit'];
  for (const name of [...taken, 'zk-3', 'tasks', '1', 'cache']) {
    for (const spec of [alias(name), host(name), host(`${name.toUpperCase()}.`)]) {
      t.strictSame(needs(spec), [`name=${name}`], name);
      t.strictSame(needs(spec, spec), [], 'a stored claim stays');
    }
    t.strictSame(needs(host(name, 'shop_net')), [], 'free on its own network');
    t.strictSame(needs(host(name), host(name, 'shop_net')), [`name=${name}`], 'a new network');
    t.strictSame(needs(alias(name), host(name)), [`name=${name}`], 'an alias claims more');
  }
  for (const template of [
    '{{"blog_db"}}',
    '{{.Service.Labels.x}}',
    'db{{.Task.Slot}}',
    'db2.{{.Task.Slot}}',
    'blog_{{.Task.Slot}}',
    '{{.Node.Hostname}}.example.test',
  ]) {
    t.strictSame(needs(host(template)), ['name=shop_web.hostname'], template);
    t.strictSame(needs(host(template), host(template)), []);
  }
  for (const name of [
    ...['web', 'db3', 'shop_x', '{{.Node.Hostname}}', 'zk-{{.Task.Slot}}', '{{.Task.Name}}'],
    ...['{{.Service.Name}}.{{.Task.Slot}}', '{{ .Service.Name }}-{{ .Node.ID }}'],
  ])
    t.strictSame(needs(host(name)), [], name);
});
