import t from 'tap';
import { blobViolations, networkViolations } from '../../src/api/core/deployer/objects.ts';
import {
  admitPins,
  admitService,
  admitUpdate,
  admitVolume,
  assertWithinScope,
  requirePlainTasks,
} from '../../src/api/io/deployer.ts';
import { readNetworkSpec } from '../../src/api/wire/network-requests.ts';
import type { Caller } from '../../src/model/access.ts';
import { parseGrant } from '../../src/model/grants.ts';
import type {
  ContainerSpec,
  Mount,
  ServiceObject,
  ServiceSpec,
  TaskObject,
} from '../../src/model/service-model.ts';
import { statusOf } from '../control/support.ts';
import {
  BLOG_BUILT,
  BLOG_DIGEST,
  convertShop,
  deployer,
  ORDINARY_FILE,
  SharedSwarm,
  STACK,
} from './deployer-swarm.ts';
import type { Json } from './recorded.ts';
import { containerOf, openRoles } from './roles-bed.ts';

t.setTimeout(180_000);

const folder = t.testdir();
const own = { [STACK]: 'shop' };
type Attempt = (caller: Caller) => unknown;

/** Returns the refusal's message, or an empty text. */
async function refusalOf(attempt: Attempt, ...grants: string[]): Promise<string> {
  try {
    await attempt(deployer(...grants));
    return '';
  } catch (error) {
    if ((error as { code?: string }).code !== 'API_FORBIDDEN') throw error;
    return (error as Error).message;
  }
}

/** The refusal must name the grant, and that grant must be valid and enough. An empty one stands for the role admin. */
async function expectNeeds(attempt: Attempt, grant: string, title: string): Promise<void> {
  const needed = grant === '' ? 'the role admin' : `the grant ${grant}`;
  const message = await refusalOf(attempt);
  t.match(message, /^the role deployer of shop may not /, title);
  t.equal(message.split(': this needs ')[1], needed, title);
  if (grant !== '') t.equal(await refusalOf(attempt, parseGrant(grant) ?? ''), '', title);
}

const swarm = await SharedSwarm.create();
const create = (spec: ServiceSpec, on = swarm) => {
  return (caller: Caller) => admitService(on, caller, spec, undefined);
};
const createNetwork = (body: Json) => (caller: Caller) =>
  assertWithinScope(swarm, caller, (scope) => networkViolations(scope, readNetworkSpec(body)));

function specOf(keys: string, rest = '', on = swarm): Promise<ServiceSpec> {
  const image = keys.startsWith('image') ? '' : 'image: nginx:1, ';
  const [service] = convertShop(folder, `services: {a: {${image}${keys}}}\n${rest}`).services;
  return on.read(service?.spec);
}

for (const { name, spec } of convertShop(folder, ORDINARY_FILE).services)
  t.equal(await refusalOf(create(await swarm.read(spec))), '', `${name} is ordinary`);
for (const { name, body } of convertShop(folder, ORDINARY_FILE).networks)
  t.equal(await refusalOf(createNetwork(body)), '', `${name} is ordinary`);

for (const path of ['/etc/localtime', '/etc/timezone'])
  t.equal(await refusalOf(create(await specOf(`volumes: ["${path}:${path}:ro"]`))), '', path);

const labelled = (labels: string) => `deploy: {labels: {${labels}}}`;
const volume = (definition: string) => ['volumes: [v:/v]', `volumes: {v: {${definition}}}`];
const external = (kind: string, name: string) => [
  `${kind}: [${name}]`,
  `${kind}: {${name}: {external: true}}`,
];

/** Each row has the grant, the keys of a service, and the rest of the file. */
const SERVICES: readonly (readonly string[])[] = [
  ['host', 'image: host'],
  ['host', 'image: docker.io/library/host:1'],
  ['bind=/etc/localtime', 'volumes: [/etc/localtime:/x]'],
  ['bind-ro=/etc/localtime.d', 'volumes: ["/etc/localtime.d:/x:ro"]'],
  [
    'bind-ro=/etc/timezone',
    'volumes: [{type: bind, source: /etc/timezone, target: /x, read_only: true, bind: {create_host_path: true}}]',
  ],
  ['bind=/srv/shop', 'volumes: [/srv/shop:/x]'],
  ['bind-ro=/var/run/docker.sock', 'volumes: ["/var/run/docker.sock:/x:ro"]'],
  ['volume-driver=local', ...volume('driver_opts: {type: none, o: bind, device: /}')],
  ['volume-driver=plugin', ...volume('driver: plugin')],
  ['volume=blog_db', ...volume('name: blog_db')],
  ['volume=shop_x_db', ...volume('name: shop_x_db')],
  ['volume=shop_new_db', ...volume('name: shop_new_db, external: true')],
  ['', ...volume(`name: 'shop_{{.Service.Labels.a}}'`)],
  ['', ...volume(`name: 'shop_{{.Node.Hostname}}_db'`)],
  ['', 'volumes: [{type: volume, target: "/x,type=bind,source=/"}]'],
  ['network=host', 'network_mode: host'],
  ['network=blog_default', ...external('networks', 'blog_default')],
  ['network=shop_x_default', ...external('networks', 'shop_x_default')],
  ['secret=blog_key', ...external('secrets', 'blog_key')],
  ['config=tls', ...external('configs', 'tls')],
  ['secret=tls', labelled('shoal.http.host: a.org, shoal.http.certificate: tls')],
  ['secret=shop_x_key', labelled('shoal.http.host: a.org, shoal.http.auth: x_key')],
  ['', 'secrets: [{source: key, mode: 04755}]', 'secrets: {key: {file: content}}'],
  ['privileged', 'privileged: true'],
  ['privileged', 'security_opt: ["seccomp=unconfined"]'],
  ['privileged', 'security_opt: ["label=disable"]'],
  ['privileged', 'oom_score_adj: -1000'],
  ['cap=NET_ADMIN', 'cap_add: [cap_net_admin]'],
  ['cap=ALL', 'cap_add: [ALL]'],
  ['device=/dev/sda', 'devices: [/dev/sda]'],
  [
    'device=fpga',
    'deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: fpga, value: 1}}]}}}',
  ],
  ['device=*/gpu', 'gpus: all'],
  ['sysctl=kernel.core_pattern', 'sysctls: {kernel.core_pattern: x}'],
  ['ulimit=rtprio', 'ulimits: {rtprio: 99}'],
  ['log-driver=syslog', 'logging: {driver: syslog}'],
  ['log-driver=json-file', 'logging: {driver: json-file, options: {path: /etc/x}}'],
  ['label=com.docker.swarm.task.id', 'labels: {com.docker.swarm.task.id: x}'],
  ['label=shoal.http.proxy', labelled('shoal.http.proxy: "true"')],
  ['label=shoal.docker-socket', labelled('shoal.docker-socket: engine')],
  ...[22, 443, 2377, 4789, 7946].map((port) => [`port=${port}`, `ports: ['${port}:80']`]),
  ['host-port=8080', 'ports: [{target: 80, published: 8080, mode: host}]'],
  ['address=192.0.2.9', labelled('shoal.address: 192.0.2.9')],
  [
    'hostname=blog.example.org',
    labelled('shoal.http.host: Blog.example.org., shoal.http.path: /a'),
  ],
  ['hostname=a.blogs.org', labelled('shoal.http.host: a.org, shoal.http.redirect: a.blogs.org')],
  ['hostname=*.example.org', labelled('shoal.http.host: "*.example.org"')],
  ['image=shoal.invalid/shop_a', `image: ${BLOG_BUILT.replace('blog_web', 'shop_a')}`],
  ['image=private.example.org/api', 'image: private.example.org/api:1'],
  ['image=own.example.org/api', `image: own.example.org/api@${BLOG_DIGEST}`],
  ['image=on-the-node', 'image: on-the-node'],
];
for (const [grant = '', keys = '', rest] of SERVICES)
  await expectNeeds(create(await specOf(keys, rest)), grant, `${keys} ${rest ?? ''}`);

const plain = await specOf('init: true');
for (const name of ['shop_gone_db', 'wiki_gone_db'])
  for (const stack of ['shop', 'wiki']) {
    const labels = { [STACK]: stack };
    const mounts = [{ type: 'volume', source: name, target: '/v', volume: { labels } }] as const;
    const task = { container: { image: 'nginx:1', mounts } };
    const attempt = (caller: Caller) =>
      create({ ...plain, name: `${stack}_a`, labels, task })({
        ...caller,
        stacks: ['shop', 'wiki'],
      });
    const needed = name.startsWith(stack) ? /^$/ : `the grant volume=${name}`;
    t.match(await refusalOf(attempt), needed, `${name} in ${stack}, for a deployer of both`);
  }
await expectNeeds(create({ ...plain, name: 'shoal-http' }), 'name=shoal-http', 'the proxy');
await expectNeeds(create({ ...plain, name: 'shop_x_db' }), 'name=shop_x_db', 'a longer stack');
t.equal(
  await refusalOf(create({ ...plain, labels: {} })),
  `the role deployer of shop may not use shop_a without a stack: this needs --label ${STACK}=shop`,
);
const greedy = create(await specOf(`cap_add: [NET_ADMIN], ports: ['25:25', '25:25/udp', '26:26']`));
t.match(
  await refusalOf(greedy),
  /this needs the grant cap=NET_ADMIN; other fields need the grant port=25, the grant port=26$/,
);
t.match(await refusalOf(greedy, 'cap=NET_ADMIN', 'port=25'), /this needs the grant port=26$/);
t.match(await refusalOf(create(await specOf(`ports: ['1-20:1-20']`))), /port=9 and 11 more$/);
t.match(await refusalOf(create(await specOf('image: on-the-node'))), /check the name and the tag/);
await expectNeeds(create({ ...plain, labels: { [STACK]: 'blog' } }), '', 'another stack');
await expectNeeds(create({ ...plain, novel: 1 } as ServiceSpec), '', 'a field that is not listed');

const withTask = (task: Partial<ServiceSpec['task']>) =>
  create({ ...plain, task: { ...plain.task, ...task } });
const withContainer = (fields: Partial<ContainerSpec>) =>
  withTask({ container: { image: 'nginx:1', ...fields } });
const withTmpfs = (...options: string[][]) =>
  withContainer({ mounts: [{ type: 'tmpfs', target: '/x', tmpfs: { options } }] });
const withGrantedBind = (bind: NonNullable<Mount['bind']>) => (caller: Caller) =>
  withContainer({ mounts: [{ type: 'bind', source: '/srv', target: '/x', readOnly: true, bind }] })(
    { ...caller, grants: [...caller.grants, 'bind-ro=/srv'] },
  );
const withNetworkOptions = (driverOptions: Record<string, string>) =>
  withTask({ networks: (plain.task.networks ?? []).map((one) => ({ ...one, driverOptions })) });
const withIpam = (IPAM: Json) =>
  createNetwork({ Name: 'shop_n', Driver: 'overlay', Labels: own, IPAM });
const OPTIONS: [title: string, grant: string, refused: Attempt, allowed: Attempt][] = [
  [
    'shared propagation',
    'privileged',
    withGrantedBind({ propagation: 'shared' }),
    withGrantedBind({ propagation: 'private' }),
  ],
  [
    'recursive shared propagation',
    'privileged',
    withGrantedBind({ propagation: 'rshared' }),
    withGrantedBind({ propagation: 'rslave' }),
  ],
  [
    'writable submounts',
    'privileged',
    withGrantedBind({ readOnlyNonRecursive: true }),
    withGrantedBind({ readOnlyNonRecursive: false }),
  ],
  ['a tmpfs flag', '', withTmpfs(['suid']), withTmpfs(['nosuid'], ['exec'])],
  ['a tmpfs value', '', withTmpfs(['size', '1m,dev']), withTmpfs(['size', '1m'])],
  ['a wildcard variable', '', withContainer({ env: ['A*'] }), withContainer({ env: ['A=*'] })],
  ['attachment options', '', withNetworkOptions({ a: 'b' }), withNetworkOptions({})],
  ['IPAM options', '', withIpam({ Options: { a: 'b' } }), withIpam({ Options: {} })],
];
for (const [title, grant, refused, allowed] of OPTIONS) {
  await expectNeeds(refused, grant, title);
  t.equal(await refusalOf(allowed), '', `the harmless form of ${title}`);
}

for (const alias of ['a', 'API', 'traefik', 'blog_db', 'bank.example.org']) {
  const keys = `networks: {proxy: {aliases: [${alias}]}}`;
  const attempt = create(await specOf(keys, 'networks: {proxy: {external: true}}'));
  const granted = (caller: Caller) =>
    attempt({ ...caller, grants: [...caller.grants, 'network=proxy'] });
  if (alias === 'a') t.equal(await refusalOf(granted), '', 'a free alias on a shared network');
  else await expectNeeds(granted, `name=${alias.toLowerCase()}`, alias);
}

for (const [name, needed] of [
  ['web', /^$/],
  ['traefik', 'name=traefik'],
  ['blog_web', 'name=blog_web'],
] as const) {
  const file = `services: {${name}: {image: 'nginx:1', networks: [proxy]}}\nnetworks: {proxy: {external: true}}`;
  const spec = await swarm.read(convertShop(folder, file).services[0]?.spec);
  t.match(await refusalOf(create(spec), 'network=proxy'), needed, `the short name ${name}`);
}

const strict = await SharedSwarm.create({
  'shoal.reach': 'none',
  'shoal.secret-storage': 'memory',
});
for (const label of ['shoal.policy: "off"', 'shoal.policy: audit', 'shoal.reach: any']) {
  const spec = await specOf(labelled(label));
  t.equal(await refusalOf(create(spec)), '', `${label} in an open swarm`);
  await expectNeeds(create(spec, strict), 'policy', label);
}
for (const [grant, label, value] of [
  ['label=shoal.http.proxy', 'shoal.http.proxy', 'true'],
  ['label=shoal.docker-socket', 'shoal.docker-socket', 'agent'],
  ['policy', 'shoal.reach', 'any'],
  ['policy', 'shoal.policy', 'off'],
  ['privileged', 'shoal.privileged', 'true'],
  ['device=/dev/sda', 'shoal.devices', '/dev/sda'],
] as const) {
  const spec = { ...plain, labels: { ...own, [label]: value } };
  const change = { spec: plain, rollback: false, auth: {}, authFrom: 'spec' } as const;
  await expectNeeds((caller) => requirePlainTasks(strict, caller, spec), grant, `enter ${label}`);
  await expectNeeds(
    (caller) => admitUpdate(strict, caller, { spec } as unknown as ServiceObject, change),
    grant,
    `drop ${label}`,
  );
}
const onDisk = { name: 'shop_a', labels: { ...own, 'shoal.secret-storage': 'disk' } };
await expectNeeds(
  (caller) => assertWithinScope(strict, caller, (scope) => blobViolations(scope, onDisk)),
  'policy',
  'a secret on disk',
);

for (const [grant, body] of [
  ['name=host', { Name: 'host' }],
  ['', { Ingress: true }],
  ['', { Options: { 'com.docker.network.driver.overlay.vxlanid_list': '42' } }],
  ['label=shoal.bench', { Labels: { ...own, 'shoal.bench': 'x' } }],
  ['subnet=198.51.100.0/24', { IPAM: { Config: [{ Subnet: '198.51.100.0/24' }] } }],
  ['subnet=172.16.0.0/12', { IPAM: { Config: [{ Subnet: '172.16.0.0/12' }] } }],
] as const)
  await expectNeeds(createNetwork({ Name: 'shop_n', Labels: own, ...body }), grant, grant);

const bound = await specOf('volumes: [/srv:/x]');
function update(service: Partial<ServiceObject>, spec: ServiceSpec, rollback = false) {
  const change = { spec, rollback, auth: {}, authFrom: 'spec' } as const;
  const row = { spec: plain, ...service } as ServiceObject;
  return (caller: Caller) => admitUpdate(swarm, caller, row, change);
}
const paused = statusOf('paused', { startedAtMs: 0 });
await expectNeeds(update({}, bound), 'bind=/srv', 'an update');
await expectNeeds(update({ spec: bound }, plain), 'bind=/srv', 'an update that may be rolled back');
await expectNeeds(update({ previousSpec: bound }, plain, true), 'bind=/srv', 'a rollback');
await expectNeeds(
  update({ previousSpec: bound, updateStatus: paused }, plain),
  'bind=/srv',
  'an update that overtakes another',
);
await expectNeeds(update({}, { ...plain, labels: { [STACK]: 'blog' } }), '', 'a move');
t.equal(await refusalOf(update({ previousSpec: bound }, plain)), '', 'an old spec does not count');
for (const [previousSpec, drops] of [
  [bound, true],
  [plain, undefined],
] as const)
  t.equal(
    (await update({ previousSpec }, plain)(deployer())).dropsPrevious,
    drops,
    'and stays the rollback target only if the caller may run it',
  );

for (const [image, auth] of [
  ['nginx:2', {}],
  ['own.example.org/app:1', { encoded: btoa('{}') }],
] as const) {
  const made = await update({ registryAuth: 'admin' }, await specOf(`image: ${image}`))(deployer());
  t.strictSame(made.auth, auth, `a stored login stays with its repository: ${image}`);
}

const useVolume = (name: string, runtime = 'engine') => {
  return (caller: Caller) => admitVolume(swarm, caller, { name, runtime });
};
t.equal(await refusalOf(useVolume('shop_db_data')), '', 'its own volume');
for (const name of ['blog_db', 'shop_x_db', 'shop_gone_db'])
  await expectNeeds(useVolume(name), `volume=${name}`, name);
await expectNeeds(useVolume('shop_db', 'host'), 'host', 'a volume of host tasks');
t.equal(await refusalOf((caller) => admitPins(swarm, caller, ['shop_db'])), '', 'its own pins');
for (const name of ['blog_web', 'shop_x_db'])
  await expectNeeds(
    (caller) => admitPins(swarm, caller, ['shop_db', name]),
    '',
    `the pins of ${name}`,
  );

for (const text of ['', 'root', 'host=x', 'bind', 'bind=x', 'bind=/{{.Node.ID}}', 'port=022'])
  t.equal(parseGrant(text), undefined, `'${text}' is not a valid grant`);

t.test('each route checks its body, and answers 403', async (t) => {
  const { ask, backend } = await openRoles(t);
  const [stored] = backend.serviceObjects as [ServiceObject];
  const [secret] = backend.secrets();
  const TaskTemplate = { ContainerSpec: { Image: 'nginx', CapabilityAdd: ['SYS_ADMIN'] } };
  const foreign = { Name: 'blog_two', Labels: { [STACK]: 'blog' }, Data: 'eA==' };
  const overlay = { ...foreign, Driver: 'overlay' };
  const before = backend.asked.length;
  for (const [request, body] of [
    ['POST /services/create', { Name: 'shop_two', Labels: own, TaskTemplate }],
    [
      `POST /services/shop_web/update?version=${stored.version}`,
      { Name: 'shop_web', Labels: own, TaskTemplate },
    ],
    ['POST /networks/create', overlay],
    ['POST /secrets/create', foreign],
    ['POST /configs/create', foreign],
    [`POST /secrets/shop_one/update?version=${secret?.version}`, { ...foreign, Name: 'shop_one' }],
  ] as const)
    t.match(await ask('deployer', request, body), { status: 403, text: /may not use/ }, request);
  const route = { prefix: '10.9.0.0/16', via: ['a'], gateways: [] };
  const routed = { ...own, 'shoal.routes': '10.9.0.0/16 via a' };
  const network = backend.networkObjects.find(({ spec }) => spec.labels[STACK] === 'shop');
  Object.assign(network ?? {}, { routes: [route] });
  for (const [request, body] of [
    ['POST /networks/create', { Name: 'shop_two', Driver: 'overlay', Labels: routed }],
    [`POST /shoal/v1/networks/${network?.id}/routes`, { replace: true }],
    [`DELETE /networks/${network?.id}`, undefined],
  ] as const)
    t.match(await ask('deployer', request, body), { status: 403, text: /role admin/ }, request);
  t.equal(backend.asked.length, before, 'nothing was written');

  const [task] = backend.taskObjects as [TaskObject];
  const exec = () =>
    ask('deployer', `POST /containers/${containerOf('shop', 1)}/exec`, { Cmd: ['id'] });
  const labels = { ...own, 'shoal.http.proxy': 'true' };
  const refusal = { status: 403, text: /the grant label=shoal.http.proxy/ };
  backend.serviceObjects[0] = { ...stored, spec: { ...stored.spec, labels } };
  t.match(await exec(), refusal, 'a label that the service has got since');
  backend.serviceObjects[0] = stored;
  backend.taskObjects[0] = { ...task, serviceLabels: labels };
  t.match(await exec(), refusal, 'a label that only the task still has');
  backend.taskObjects[0] = { ...task, spec: bound.task };
  t.match(await exec(), { status: 403, text: /the grant bind=\/srv/ });
});

t.test(
  'the grant sites gives a deployer the instances of its stacks, and no other stack',
  async (t) => {
    const base = await specOf('network_mode: none');
    const inStack = (stack: string, name = `${stack}_a`) =>
      create({
        ...base,
        name,
        labels: { [STACK]: stack },
        task: { ...base.task, networks: [], container: { ...base.task.container, labels: {} } },
      });
    for (const stack of ['shop-berlin', 'shop-sao-paulo-2']) {
      t.not(await refusalOf(inStack(stack)), '', stack);
      t.equal(await refusalOf(inStack(stack), 'sites'), '', stack);
    }
    for (const stack of [
      'blog',
      'blog-berlin',
      'shop-',
      'shopping',
      'shop-a_b',
      'shop-A',
      'my-shop-a',
    ])
      t.not(await refusalOf(inStack(stack), 'sites'), '', stack);
    t.not(await refusalOf(inStack('shop-berlin', 'blog_a'), 'sites'), '');
  },
);

t.test('a deployer can name only its own stack as a fleet', async (t) => {
  const inFleet = async (fleet: string) =>
    create(await specOf(`deploy: {labels: {shoal.fleet: ${fleet}}}`));
  t.equal(await refusalOf(await inFleet('shop')), '');
  await expectNeeds(await inFleet('blog'), '', 'another fleet');
});
