/** Mutates real specs. The oracle shares no code with the check: it reads what the engine would be asked to create. */
import t from 'tap';
import { checkServiceSpec } from '../../src/api/core/service-spec.ts';
import { admitService, requirePlainTasks } from '../../src/api/io/deployer.ts';
import { AgentError } from '../../src/base/error.ts';
import { checkStoredSpec } from '../../src/control/store/index.ts';
import { NameIndex } from '../../src/dataplane/names/core/name-table.ts';
import type { ServiceSpec } from '../../src/model/service-model.ts';
import type { NetworkId } from '../../src/model/swarm-model.ts';
import { expandContainer } from '../../src/model/templates.ts';
import { containerJson } from '../../src/runtime/engine/wire/container-json.ts';
import { fc } from '../support/properties.ts';
import {
  BLOG_BUILT,
  BLOG_DIGEST,
  convertShop,
  deployer,
  ORDINARY_FILE,
  SharedSwarm,
  STACK,
} from './deployer-swarm.ts';
import { serviceObject } from './fake-backend.ts';
import { type Json, recordedSpecs } from './recorded.ts';

const swarm = await SharedSwarm.create({ 'shoal.policy': 'enforce', 'shoal.reach': 'internet' });
const folder = t.testdir();

/** The values in this file are grafted onto the other specs, one branch at a time. */
const GREEDY_FILE = `
services:
  a:
    image: host
    privileged: true
    network_mode: host
    devices: [/dev/sda]
    cap_add: [SYS_ADMIN, all]
    security_opt: ['seccomp=unconfined', 'apparmor=unconfined', 'label=type:spc_t']
    sysctls: {kernel.core_pattern: x, net.ipv4.conf.eth0.forwarding: 1}
    ulimits: {rtprio: 9}
    oom_score_adj: -500
    logging: {driver: fluentd, options: {fluentd-address: 'unix:///run/x'}}
    labels: {com.docker.shoal.sandbox: x}
    volumes: ['/:/host', 'bound:/b', 'theirs:/t']
    ports: [{target: 22, published: 22, mode: host}, '443:443', '2377:1']
  b:
    image: ${BLOG_BUILT}
    gpus: all
    networks: [blog_default, proxy, shop_x_default]
    secrets: [blog_key, shop_x_key]
    configs: [tls]
    deploy:
      labels:
        {shoal.http.host: blog.example.org, shoal.http.redirect: x.blogs.org, shoal.http.certificate: tls,
         shoal.http.auth: blog_key, shoal.http.proxy: 'true', shoal.address: 192.0.2.9, shoal.policy: 'off', shoal.reach: host}
volumes: {bound: {driver_opts: {o: bind, type: none, device: /}}, theirs: {name: blog_db}}
networks: {blog_default: {external: true}, proxy: {external: true}, shop_x_default: {external: true}}
secrets: {blog_key: {external: true}, shop_x_key: {external: true}}
configs: {tls: {external: true}}
`;

const WORDS = [
  ...['host', 'library/host:1', 'bridge', 'bind', 'volume', 'tmpfs', 'image', 'npipe', '', '/'],
  ...['blog', 'shop_x', 'blog_db', 'shop_x_db', 'shop_../blog_db', 'x_key', 'shoal-http'],
  ...['{{.Service.Labels.team}}', '{{"blog_db"}}', 'shop_{{`x`}}_db', '{{index .Task "Name"}}'],
  ...['shop_{{.Node.Hostname}}_db', '{{/* shop_ */}}blog_db', '/x,type=bind,source=/'],
  ...['BLOG.example.org.', '*.example.org', 'a.blogs.org', 'cap_sys_admin', ' off', 'audit', 'any'],
  ...[`own.example.org/api@${BLOG_DIGEST}`, BLOG_DIGEST, 'private.example.org/api:1', 'true'],
];

const specsOf = (file: string): Json[] =>
  convertShop(folder, file).services.map(({ spec }) => spec);
const adopted = (spec: Json): Json => ({
  ...spec,
  Name: 'shop_recorded',
  Labels: { ...spec.Labels, [STACK]: 'shop' },
});
const ordinary = specsOf(ORDINARY_FILE);
const recorded = recordedSpecs.map(adopted);

type Branch = readonly [path: readonly string[], value: Json];
const listBranches = (value: Json, path: readonly string[] = []): Branch[] =>
  Object.entries(typeof value === 'object' ? (value ?? {}) : {}).flatMap(([key, one]) => [
    [[...path, key], one] as const,
    ...listBranches(one, [...path, key]),
  ]);

function graft(tree: Json, [[key = '', ...rest], value]: Branch): Json {
  const child = rest.length === 0 ? value : graft(tree?.[key], [rest, value]);
  if (!/^\d+$/.test(key)) return { ...(typeof tree === 'object' && tree), [key]: child };
  const list = Array.isArray(tree) ? [...tree] : [];
  list[Math.min(Number(key), list.length)] = child;
  return list;
}

const branches = [...specsOf(GREEDY_FILE), ...ordinary].flatMap((spec) => listBranches(spec));
const pathsOf = (type: string) =>
  branches.flatMap(([at, one]) => (typeof one === type ? [at] : []));
const mutation: fc.Arbitrary<Branch> = fc.oneof(
  fc.constantFrom(...branches),
  fc.constantFrom(...recorded.flatMap((spec) => listBranches(spec))),
  fc.tuple(fc.constantFrom(...pathsOf('string')), fc.constantFrom(...WORDS)),
  fc.tuple(fc.constantFrom(...pathsOf('number')), fc.constantFrom(-1, 0, 22, 0o4755, 7946)),
);

const isShops = (name = '') => /^shop_[\w.-]*$/.test(name) && !name.startsWith('shop_x_');

/** Returns how a task of this spec touches its host. */
function checkHost(spec: ServiceSpec): string[] {
  const { name: serviceName, labels: serviceLabels, task } = spec;
  const running = { id: 't', serviceId: 's', serviceName, serviceLabels, slot: 1, spec: task };
  const node = { id: 'n', hostname: 'x', os: 'linux', architecture: 'x' };
  const container = expandContainer(running as never, node);
  const asked = { ...task, container, labels: container.labels ?? {}, id: 't', hosts: [] };
  const { HostConfig: host, Labels: labels }: Json = containerJson(asked as never, 'o', 's', []);
  const mounts: Json[] = host.Mounts;
  const files = [...(container.secrets ?? []), ...(container.configs ?? [])];
  return Object.entries({
    command: /^(docker\.io\/)?(library\/)?host\b(?!-)/.test(container.image),
    mount: mounts.some(({ Type }) => Type !== 'volume' && Type !== 'tmpfs'),
    options: mounts.some(({ VolumeOptions }) => VolumeOptions?.DriverConfig?.Options?.o),
    volume: mounts.some(({ Source }) => Source && !isShops(Source)),
    target: mounts.some(({ Target }) => Target.includes(',')),
    tmpfs: Object.values(host.Tmpfs ?? {}).some((options) => /bind|\bdev\b/.test(`${options}`)),
    capability: host.CapAdd?.some((one: string) => !/chown|bind_service|setuid/i.test(one)),
    security: host.SecurityOpt?.some((one: string) => one !== 'no-new-privileges=true'),
    device: /privileged":"true|shoal\.(devices|gpus)/.test(JSON.stringify(container.labels)),
    resource: task.resources?.reservations?.generic?.length,
    sysctl: Object.keys(container.sysctls ?? {}).some((one) => /^kernel|forwarding/.test(one)),
    ulimit: host.Ulimits?.some(({ Name }: Json) => /^rt|nice/.test(Name)),
    oom: host.OomScoreAdj < 0,
    log: /fluentd|syslog|journald/.test(JSON.stringify(host.LogConfig)),
    sandbox: 'com.docker.shoal.sandbox' in labels || (labels[STACK] ?? 'shop') !== 'shop',
    setuid: files.some(({ file }) => (file?.mode ?? 0) & 0o6000),
  }).flatMap(([name, isFound]) => (isFound ? name : []));
}

/** Returns what the spec takes from other stacks or from the admin. */
function checkSwarm({ name, labels, task, endpoint }: ServiceSpec): string[] {
  const all = [...swarm.networks(), ...swarm.secrets(), ...swarm.configs()];
  const ids = [
    ...(task.networks ?? []).map(({ target }) => target),
    ...(task.container.secrets ?? []).map(({ secretId }) => secretId),
    ...(task.container.configs ?? []).map(({ configId }) => configId),
  ];
  const label = (key: string) => (labels[`shoal.${key}`] ?? '').trim().toLowerCase();
  return Object.entries({
    identity: !isShops(name) || labels[STACK] !== 'shop',
    object: ids.some((id) => !isShops(all.find((one) => one.id === id)?.spec.name)),
    image: /shoal\.invalid|private|sha256:c/.test(task.container.image),
    port: endpoint?.ports?.some(
      ({ publishMode, publishedPort = 0 }) =>
        publishMode === 'host' || [22, 80, 443, 2377, 7946].includes(publishedPort),
    ),
    hostName: /\bblog\.example|blogs\.org|\*/.test(label('http.host') + label('http.redirect')),
    secret: [label('http.auth'), label('http.certificate')].some((one) =>
      /^(tls|blog_key|(shop_)?x_key)$/.test(one),
    ),
    proxy: label('http.proxy') === 'true',
    address: label('address'),
    policy: /off|audit/.test(label('policy')) || !/^(none)?$/.test(label('reach')),
  }).flatMap(([what, isFound]) => (isFound ? what : []));
}

/** These faults give a task nothing that a command in it could use. */
const OUTSIDE_TASKS = ['identity', 'image', 'port', 'hostName', 'secret'];

function mayEnter(spec: ServiceSpec): boolean {
  try {
    requirePlainTasks(swarm, deployer(), spec);
    return true;
  } catch (error) {
    if (error instanceof AgentError && error.code === 'API_FORBIDDEN') return false;
    throw error;
  }
}

t.setTimeout(600_000);
t.test(
  'no spec that a deployer may create touches the host or another stack',
  { timeout: 600_000 },
  async (t) => {
    const counts = { admitted: 0, refused: 0, invalid: 0 };
    const caught = new Set<string>();
    const start = fc.oneof(
      { arbitrary: fc.constantFrom(...ordinary), weight: 4 },
      { arbitrary: fc.constantFrom(...recorded), weight: 1 },
    );
    await fc.assert(
      fc.property(start, fc.array(mutation, { minLength: 1, maxLength: 3 }), async (json, all) => {
        const spec = await readValid(all.reduce(graft, json));
        if (spec === undefined) return void counts.invalid++;
        const found = [...checkHost(spec), ...checkSwarm(spec)];
        const isAdmitted = await admitService(swarm, deployer(), spec, undefined).then(
          () => true,
          (error) => (error.code === 'API_FORBIDDEN' ? false : Promise.reject(error)),
        );
        counts[isAdmitted ? 'admitted' : 'refused']++;
        if (isAdmitted && found.length > 0) throw new Error(`admitted with ${found}`);
        // An admin may have created the spec.
        if (found.some((one) => !OUTSIDE_TASKS.includes(one)) && mayEnter(spec))
          throw new Error(`entered with ${found}`);
        if (found.length === 1) caught.add(found.join());
      }),
      { numRuns: 5_000 },
    );
    t.ok(counts.admitted > 500 && counts.refused > 500, JSON.stringify(counts));
    t.ok(caught.size >= 20, `mutants with a single fault: ${[...caught].sort()}`);
  },
);

t.test("no alias changes another stack's answers, except among short names", async (t) => {
  const shared = await SharedSwarm.create();
  const [proxy = '', back = ''] = ['proxy', 'blog_default'].map(
    (name) => shared.networks().find(({ spec }) => spec.name === name)?.id,
  );
  const WORDS = ['web', 'postgres'];
  const serviceOf = (stacks: string[], networks: string[]) =>
    fc
      .tuple(
        fc.constantFrom(...stacks),
        fc.constantFrom(...WORDS, 'app'),
        fc.subarray(networks, { minLength: 1 }),
        fc.subarray(WORDS, { maxLength: 1 }),
      )
      .map(
        ([stack, short, targets, more]): ServiceSpec => ({
          name: stack ? `${stack}_${short}` : short,
          labels: stack ? { [STACK]: stack } : {},
          mode: { kind: 'replicated', replicas: 1 },
          task: {
            container: { image: 'nginx:1' },
            networks: targets.map((id) => ({ target: id as NetworkId, aliases: [short, ...more] })),
          },
        }),
      );
  /** Asks the real resolver. The address of a service is its place in the list. */
  const resolveFor = (client: ServiceSpec, all: ServiceSpec[], name: string, only?: string) => {
    const table = (client.task.networks ?? []).map(({ target: network }) => ({
      network,
      entries: all.flatMap(({ name, labels: { [STACK]: stack }, task }, at) =>
        (task.networks ?? [])
          .filter(({ target }) => target === network && target === (only ?? target))
          .map(({ aliases = [] }) => ({
            name,
            aliases,
            addresses: [`10.0.0.${at}`],
            ...(stack && { stack }),
          })),
      ),
    }));
    const found = new NameIndex(table, client.labels[STACK]).lookup(name)?.v4 ?? [];
    return found.map((address) => all[Number(address.slice('10.0.0.'.length))] as ServiceSpec);
  };
  const counts = { refused: 0, shared: 0 };
  const foreign = fc.array(serviceOf(['blog', 'wiki', ''], [proxy, back]), { maxLength: 3 });
  await fc.assert(
    fc.property(foreign, serviceOf(['shop'], [proxy]), async (others, spec) => {
      const rows = others.map((one, at) => serviceObject(`s${at}` as never, one));
      shared.serviceObjects.splice(0, Infinity, ...rows);
      const refusal = await admitService(shared, deployer('network=proxy'), spec, undefined).catch(
        (error) => (error.code === 'API_FORBIDDEN' ? error : Promise.reject(error)),
      );
      if (refusal) return void counts.refused++;
      for (const client of others)
        for (const name of WORDS) {
          const found = resolveFor(client, [...others, spec], name);
          if (!found.includes(spec) || found.length === 1) continue;
          counts.shared++;
          if (!found.every((one) => one.name.endsWith(`_${name}`)))
            throw new Error(`${name} is not the short name of all`);
          if (resolveFor(client, others, name, back).length > 0)
            throw new Error(`${client.name} reaches ${name} on its other network`);
        }
    }),
    { numRuns: 3_000 },
  );
  t.ok(counts.refused > 100 && counts.shared > 5, JSON.stringify(counts));
});

/** Returns `undefined` for a spec that is refused to an admin too. */
async function readValid(json: Json): Promise<ServiceSpec | undefined> {
  // The client's own conversion fails for references of another shape.
  const spec = await swarm.read(json).catch(() => undefined);
  try {
    if (spec) for (const check of [checkServiceSpec, checkStoredSpec]) check(spec);
    return spec;
  } catch (error) {
    if (error instanceof AgentError) return undefined;
    throw error;
  }
}
