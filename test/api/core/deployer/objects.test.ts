/** The names, labels, networks and secrets that a deployer may use. */
import t from 'tap';
import { labelViolations } from '../../../../src/api/core/deployer/labels.ts';
import {
  blobViolations,
  identityViolations,
  networkViolations,
} from '../../../../src/api/core/deployer/objects.ts';
import { type DeployerScope, violation } from '../../../../src/api/core/deployer/scope.ts';
import { readNetworkSpec } from '../../../../src/api/wire/network-requests.ts';
import { LABEL_NAMES } from '../../../../src/model/labels.ts';
import { NAMESPACE_LABEL } from '../../../../src/model/service-model.ts';
import type { ClusterSpec, Labels, NetworkSpec } from '../../../../src/model/swarm-model.ts';
import {
  blobsOf,
  clusterWith,
  inStack,
  named,
  needsOf,
  networksOf,
  scopeOf,
  serviceOf,
  specOf,
  stackRowOf,
} from './scopes.ts';

const needsOfLabels = (labels: Labels, swarm: Partial<ClusterSpec> = {}) =>
  needsOf(labelViolations(scopeOf({ cluster: clusterWith(swarm) }), 'shop')(labels, 'labels'));

const networkWith = (more: Partial<NetworkSpec>) => ({
  ...readNetworkSpec({ Name: 'shop_net', Driver: 'overlay', Labels: inStack('shop') }),
  ...more,
});

t.test('a name belongs to the longest stack that the swarm knows in any way', async (t) => {
  const rows: Partial<DeployerScope['swarm']>[] = [
    { credentials: [{ role: 'deployer', stacks: ['shop_x'], grants: [] }] },
    { stacks: [stackRowOf('shop_x')] },
    { services: [serviceOf(specOf('shop_x_web'))] },
    { networks: networksOf('shop_x_net') },
    { secrets: blobsOf('shop_x_key') },
    { configs: blobsOf('shop_x_site') },
  ];
  for (const swarm of rows)
    t.equal(scopeOf(swarm).ownerOf('shop_x_db'), 'shop_x', Object.keys(swarm).join());
  t.equal(scopeOf().ownerOf('shop_x_db'), 'shop');
  for (const name of ['shop', 'shopping_db', 'blog_db'])
    t.equal(scopeOf().ownerOf(name), undefined, name);
});

t.test('any one of its grants allows a violation, by the exact name', async (t) => {
  const mount = violation('a mount', 'bind-ro=/srv', 'bind=/srv');
  const field = violation('a field');
  const ungranted = (...grants: string[]) =>
    scopeOf({}, { grants }).listUngranted([...mount, ...field]);
  t.strictSame(ungranted('bind=/srv'), field);
  t.strictSame(ungranted('bind=/', 'privileged'), [...mount, ...field]);
});

t.test("an object has the label and the prefix of one of the deployer's stacks", async (t) => {
  const scope = scopeOf({ stacks: [stackRowOf('shop_x')] }, { stacks: ['shop', 'wiki'] });
  const inShop = (name: string) => named(name, inStack('shop'));
  for (const [title, spec, stored, needs] of [
    ['its own', named('shop_key'), undefined, []],
    ['another stack', named('blog_key'), undefined, ['admin']],
    ['no prefix', inShop('key'), undefined, ['name=key']],
    ['the prefix of its other stack', inShop('wiki_key'), undefined, ['name=wiki_key']],
    ['the prefix of a longer stack', inShop('shop_x_key'), undefined, ['name=shop_x_key']],
    ['a stored name', inShop('key'), inShop('key'), []],
    ['a new name', inShop('key'), inShop('shop_key'), ['name=key']],
    ['a move between its stacks', named('wiki_key'), named('shop_key'), ['admin']],
  ] as const)
    t.strictSame(needsOf(identityViolations(scope, spec, stored)), needs, title);
});

t.test('a refused name or stack is explained', async (t) => {
  const explain = (name: string, labels: Labels, stacks = ['shop']) =>
    identityViolations(scopeOf({ stacks: [stackRowOf('blog')] }, { stacks }), { name, labels });
  const unlabelled = (stack: string) => [
    { what: 'key without a stack', grants: [], remedy: `--label ${NAMESPACE_LABEL}=${stack}` },
  ];
  t.strictSame(explain('key', {}), unlabelled('shop'));
  t.strictSame(explain('key', {}, ['shop', 'wiki']), unlabelled('STACK'));
  t.match(explain('key', inStack('blog'))[0]?.what, /^the stack blog .*\(its stacks are shop\)$/);
  t.equal(explain('key', inStack('shop'))[0]?.what, 'the name key, which lacks shop_');
  t.match(explain('blog_key', inStack('shop'))[0]?.what, /, which belongs to the stack blog$/);
});

t.test(
  'the labels with which a service balances, checks, publishes and schedules itself are free',
  async (t) => {
    const own = new RegExp(
      `^shoal\\.(?:${[
        'balance|slow-start|drain|affinity|client-address|locality|ready-timeout|outlier|check',
        'accept|allow-from|bind|connections-max|rate|schedule|strategy|replace-after|on-return|volumes',
        'http\\.(?:host|port|port-by-name|protocol|path|redirect|auth|trusted-proxies|certificate)',
        'backup\\.(?:dump|restore|files|exclude)|stack\\.\\w+-hash',
      ].join('|')})(?:\\.|$)`,
    );
    const names = LABEL_NAMES.filter((name) => own.test(name));
    t.ok(names.length > 40, `${names.length} labels`);
    t.strictSame(needsOfLabels(Object.fromEntries(names.map((name) => [name, 'x']))), []);
  },
);

t.test('a reserved label needs a grant, and the labels of other programs do not', async (t) => {
  for (const name of [
    'shoal.http.proxy',
    'shoal.future',
    'com.docker.swarm.task.id',
    'com.docker.shoal.version-of.x',
  ])
    t.strictSame(needsOfLabels({ [name]: 'true' }), [`label=${name}`]);
  for (const name of ['traefik.enable', 'my.shoal.label', 'com.docker.shoal.version-of'])
    t.strictSame(needsOfLabels({ [name]: 'true' }), [], name);
});

t.test('a label that reaches beyond the stack needs the grant of what it names', async (t) => {
  for (const [name, value, needs] of [
    [NAMESPACE_LABEL, 'shop', []],
    [NAMESPACE_LABEL, 'blog', ['admin']],
    ['shoal.address', '192.0.2.1,192.0.2.2', ['address=192.0.2.1', 'address=192.0.2.2']],
    ['shoal.address', 'invalid', []],
    [
      'shoal.devices',
      '/dev/sda:/dev/x,vendor.com/tpu=0',
      ['device=/dev/sda', 'device=vendor.com/tpu=0'],
    ],
    ['shoal.devices', 'invalid', []],
    ['shoal.gpus', '1', ['device=*/gpu']],
    ['shoal.gpus.kind', 'vendor.com/tpu', ['device=vendor.com/tpu']],
    ['shoal.privileged', 'true', ['privileged']],
    ['shoal.privileged', 'false', []],
    ['shoal.routes', '192.168.1.0/24 via edge', ['admin']],
    ['shoal.routes', 'invalid', ['admin']],
    ['shoal.routes', '', []],
    ['shoal.docker-socket', 'viewer', []],
    ['shoal.docker-socket', 'deployer', []],
    ...['agent', 'engine', 'viewer,agent', 'agent,viewer'].map(
      (value) => ['shoal.docker-socket', value, ['label=shoal.docker-socket']] as const,
    ),
  ] as const)
    t.strictSame(needsOfLabels({ [name]: value }), needs, `${name}=${value}`);
});

t.test("only a setting that is weaker than the swarm's needs the grant policy", async (t) => {
  const [policy, reach, storage] = ['shoal.policy', 'shoal.reach', 'shoal.secret-storage'];
  const rows: [Labels, Partial<ClusterSpec>, boolean][] = [
    [{ [policy]: 'off' }, { labels: { team: 'a' } }, false],
    [{ [policy]: 'audit' }, { labels: { team: 'a', 'shoal.accept': 'none' } }, true],
    [{ [policy]: 'off' }, { labels: { [policy]: 'audit' } }, true],
    [{ [policy]: 'audit' }, { labels: { [policy]: 'audit' } }, false],
    [{ [policy]: 'enforce' }, { labels: { [policy]: 'audit' } }, false],
    [{ [reach]: 'any' }, {}, false],
    [{ [reach]: 'any' }, { labels: { [reach]: 'none' } }, true],
    [{ [reach]: 'none' }, { labels: { [reach]: 'none' } }, false],
    [{ [storage]: 'disk' }, { autolock: false }, false],
    [{ [storage]: 'disk' }, { autolock: true }, true],
    [{ [storage]: 'disk' }, { autolock: true, labels: { [storage]: 'disk' } }, false],
    [{ [storage]: 'disk' }, { labels: { [storage]: 'memory' } }, true],
    [{ [storage]: 'memory' }, { labels: { [storage]: 'memory' } }, false],
  ];
  for (const [labels, swarm, isWeaker] of rows)
    t.strictSame(
      needsOfLabels(labels, swarm),
      isWeaker ? ['policy'] : [],
      JSON.stringify([labels, swarm]),
    );
});

t.test('a secret may be a template, and its name and labels are checked', async (t) => {
  const templating = { name: 'golang', options: { a: 'b' } };
  t.strictSame(blobViolations(scopeOf(), { ...named('shop_key'), templating }), []);
  const spec = named('key', { ...inStack('shop'), 'shoal.future': 'x' });
  t.strictSame(needsOf(blobViolations(scopeOf(), spec)), ['name=key', 'label=shoal.future']);
});

t.test(
  'a network is an ordinary overlay, with no options but encryption and the MTU',
  async (t) => {
    const subnet = { subnet: '10.9.0.0/24', gateway: '10.9.0.1', auxAddresses: { a: '10.9.0.9' } };
    const rows: [Partial<NetworkSpec>, string[]][] = [
      [{ attachable: true, internal: true, ipv6: true, ipam: [subnet] }, []],
      [{ driverOptions: { encrypted: '', 'com.docker.network.driver.mtu': '1400' } }, []],
      [{ driverOptions: { 'com.docker.network.driver.overlay.vxlanid_list': '9' } }, ['admin']],
      [{ driverOptions: { unencrypted: '', 'encrypted.x': '' } }, ['admin', 'admin']],
      [{ driver: 'macvlan' }, ['admin']],
      [{ ingress: true }, ['admin']],
      [{ ipamDriver: 'dhcp' }, ['admin']],
      [{ ipamOptions: { a: 'b' } }, ['admin']],
      [{ name: 'host' }, ['name=host']],
    ];
    for (const [more, needs] of rows)
      t.strictSame(
        needsOf(networkViolations(scopeOf(), networkWith(more))),
        needs,
        JSON.stringify(more),
      );
  },
);

t.test('a subnet is private, at most a /16 or /48, and not in use by the hosts', async (t) => {
  const scope = scopeOf({ isUnderlay: (subnet) => subnet === '192.168.1.0/24' });
  const check = (subnet: string) => networkViolations(scope, networkWith({ ipam: [{ subnet }] }));
  for (const subnet of ['172.16.0.0/16', 'fd00::/48']) t.strictSame(check(subnet), [], subnet);
  for (const [subnet, why] of [
    ['172.16.0.0/15', 'is public or too large'],
    ['fd00::/47', 'is public or too large'],
    ['198.51.100.0/24', 'is public or too large'],
    ['invalid', 'is public or too large'],
    ['192.168.1.0/24', 'the hosts use'],
  ] as const)
    t.strictSame(check(subnet), [
      { what: `${subnet} as ipam.subnet, which ${why}`, grants: [`subnet=${subnet}`] },
    ]);
});
