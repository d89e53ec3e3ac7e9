import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t, { type Test } from 'tap';
import type { Json } from '../../../src/cli/client/docker-json.ts';
import type { Stack } from '../../../src/cli/compose/convert.ts';
import { formatCompose, loadCompose, toStack } from '../../../src/cli/compose/load.ts';
import { checkCompose } from '../../../src/cli/compose/model.ts';
import { parseBytes, parseDuration } from '../../../src/cli/compose/units.ts';
import { CliError } from '../../../src/cli/error.ts';
import { exactly } from '../../support/exactly.ts';
import { fc } from '../../support/properties.ts';

type Files = Readonly<Record<string, string>>;

function stackOf(
  t: Pick<Test, 'testdir'>,
  files: Files,
  options: {
    readonly paths?: readonly string[];
    readonly env?: NodeJS.ProcessEnv;
    readonly profiles?: readonly string[];
  } = {},
): { readonly stack: Stack; readonly warnings: readonly string[]; readonly folder: string } {
  const folder = t.testdir({});
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
  const warnings: string[] = [];
  const warn = (message: string) => warnings.push(message);
  const { paths = ['compose.yml'], env = {}, profiles } = options;
  const loaded = loadCompose({
    paths: paths.map((path) => join(folder, path)),
    env,
    warn,
    ...(profiles && { profiles }),
  });
  return { stack: toStack(loaded, 'st', warn), warnings, folder };
}

function specOf(stack: Stack, name: string): Json {
  const found = stack.services.find((service) => service.name === `st_${name}`);
  if (found === undefined) throw new Error(`no service ${name}`);
  return found.spec;
}

const containerOf = (spec: Json) =>
  (spec['TaskTemplate'] as { readonly ContainerSpec: Json }).ContainerSpec;

const WHOLE = `
version: "3.8"
services:
  web:
    image: dk/busybox:1
    command: httpd -f -h "/var/my www"
    networks: [front, back]
    ports: ["8090:80", "5000-5001:6000-6001/udp", {target: 81, published: 8091, mode: host}]
    environment: {FOO: bar, N: 1, OUTER: }
    secrets: [s]
    configs: [{source: c, target: /etc/c, mode: 0440}]
    healthcheck: {test: wget -q localhost, interval: 1m30s, retries: 2}
    volumes: ["data:/data", "./site:/var/www:ro", {type: tmpfs, target: /t, tmpfs: {size: 1m}}]
    stop_grace_period: 1.5s
    extra_hosts: ["db:10.0.0.9", "six=[fd00::1]"]
    ulimits: {nofile: {soft: 10, hard: 20}, nproc: 5}
    deploy:
      replicas: 2
      labels: [lab=one]
      update_config: {parallelism: 0, delay: 500ms, order: start-first}
      restart_policy: {condition: on-failure, max_attempts: 3}
      resources: {limits: {cpus: "0.50", memory: 50M, pids: 9}}
      placement: {constraints: [node.role==manager], preferences: [{spread: node.labels.zone}]}
  db:
    image: dk/busybox:1
    networks: {back: {aliases: [database]}}
    deploy: {mode: global}
networks:
  front: {driver: overlay, attachable: true}
  back: {internal: true, ipam: {config: [{subnet: 10.66.0.0/24}]}}
volumes: {data: {}}
secrets: {s: {file: ./sec.txt}}
configs: {c: {content: "hello $\${NOT}"}}
`;

t.test("converts a stack to Docker's API", async (t) => {
  const { stack, folder, warnings } = stackOf(
    t,
    { 'compose.yml': WHOLE },
    { env: { OUTER: 'out' } },
  );
  const web = specOf(stack, 'web');
  t.strictSame(warnings, []);
  t.strictSame(web['Labels'], {
    lab: 'one',
    'com.docker.stack.namespace': 'st',
    'com.docker.stack.image': 'dk/busybox:1',
  });
  t.strictSame(containerOf(web), {
    Image: 'dk/busybox:1',
    Labels: { 'com.docker.stack.namespace': 'st' },
    Args: ['httpd', '-f', '-h', '/var/my www'],
    Env: ['FOO=bar', 'N=1', 'OUTER=out'],
    Mounts: [
      {
        Type: 'volume',
        Target: '/data',
        Source: 'st_data',
        VolumeOptions: { Labels: { 'com.docker.stack.namespace': 'st' } },
      },
      { Type: 'bind', Source: join(folder, 'site'), Target: '/var/www', ReadOnly: true },
      { Type: 'tmpfs', Target: '/t', TmpfsOptions: { SizeBytes: 1 << 20 } },
    ],
    StopGracePeriod: 1.5e9,
    Healthcheck: { Test: ['CMD-SHELL', 'wget -q localhost'], Interval: 90e9, Retries: 2 },
    Hosts: ['10.0.0.9 db', 'fd00::1 six'],
    Secrets: [{ File: { Name: 's', UID: '0', GID: '0', Mode: 0o444 }, SecretName: 'st_s' }],
    Configs: [{ File: { Name: '/etc/c', UID: '0', GID: '0', Mode: 0o440 }, ConfigName: 'st_c' }],
    Ulimits: [
      { Name: 'nofile', Soft: 10, Hard: 20 },
      { Name: 'nproc', Soft: 5, Hard: 5 },
    ],
  });
  t.match(web['EndpointSpec'], {
    Ports: exactly([
      { Protocol: /^tcp$/, TargetPort: 80, PublishedPort: 8090, PublishMode: 'ingress' },
      { Protocol: 'udp', TargetPort: 6000, PublishedPort: 5000, PublishMode: 'ingress' },
      { Protocol: 'udp', TargetPort: 6001, PublishedPort: 5001, PublishMode: 'ingress' },
      { Protocol: /^tcp$/, TargetPort: 81, PublishedPort: 8091, PublishMode: 'host' },
    ]),
  });
  t.match(web['TaskTemplate'], {
    Networks: exactly([
      { Target: 'st_back', Aliases: exactly(['web']) },
      { Target: 'st_front', Aliases: exactly(['web']) },
    ]),
    Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 50 << 20, Pids: 9 } },
  });
  t.match(web['UpdateConfig'], { Parallelism: 0, Delay: 5e8, Order: 'start-first' });
  t.strictSame(specOf(stack, 'db')['Mode'], { Global: {} });
  t.strictSame(
    stack.networks.map(({ name }) => name),
    ['st_back', 'st_front'],
  );
  t.match(
    stack.configs,
    exactly([{ name: 'st_c', content: { kind: 'text', text: 'hello ${NOT}' } }]),
  );
  t.match(stack.secrets, exactly([{ content: { kind: 'file', path: join(folder, 'sec.txt') } }]));
});

t.test('prefers environment variables to .env', async (t) => {
  const { stack } = stackOf(
    t,
    {
      '.env': 'TAG=2\nREPO=dk\nBOTH=file\nFULL=${REPO}/x',
      'compose.yml': 'services: {a: {image: "${REPO}/b:${TAG}", hostname: "$BOTH", user: $FULL}}',
    },
    { env: { BOTH: 'shell' } },
  );
  t.match(containerOf(specOf(stack, 'a')), {
    Image: 'dk/b:2',
    Hostname: 'shell',
    User: 'dk/x',
  });
});

t.test('extends services of other files, with paths relative to their file', async (t) => {
  const { stack, folder } = stackOf(t, {
    'base/common.yml': `services:
  root: {image: one, environment: {A: 1, B: 2}, volumes: ["./here:/here"], depends_on: [db]}
  mid: {extends: root, cap_add: [NET_ADMIN]}`,
    'compose.yml': `services:
  db: {image: db}
  web:
    extends: {file: base/common.yml, service: mid}
    environment: ["B=3"]
    volumes: ["./mine:/mine", "./other:/here"]`,
  });
  t.match(containerOf(specOf(stack, 'web')), {
    Image: 'one',
    Env: exactly(['A=1', 'B=3']),
    CapabilityAdd: exactly(['NET_ADMIN']),
    Mounts: exactly([
      { Source: join(folder, 'other'), Target: '/here' },
      { Source: join(folder, 'mine'), Target: '/mine' },
    ]),
  });
  t.strictSame(stack.services[1]?.dependsOn, [{ service: 'st_db', condition: 'service_started' }]);
});

t.test('merges several and included files', async (t) => {
  const { stack } = stackOf(
    t,
    {
      'compose.yml': `include: [parts/db.yml]
services: {web: {image: a, ports: ["80:80"], command: [one], labels: {k: 1}}}`,
      'over.yml': 'services: {web: {image: b, ports: ["81:81"], command: [two], labels: ["k=2"]}}',
      'parts/db.yml': 'services: {db: {image: db, env_file: [{path: ./db.env}]}}',
      'parts/db.env': 'PASS=word',
    },
    { paths: ['compose.yml', 'over.yml'] },
  );
  const web = specOf(stack, 'web');
  t.match(containerOf(web), { Image: 'b', Args: exactly(['two']), Labels: { k: '2' } });
  t.match(web['EndpointSpec'], { Ports: exactly([{ TargetPort: 80 }, { TargetPort: 81 }]) });
  t.match(containerOf(specOf(stack, 'db')), { Env: exactly(['PASS=word']) });
});

t.test('orders services by dependency', async (t) => {
  const { stack } = stackOf(t, {
    'compose.yml': `services:
  web: {image: a, depends_on: {db: {condition: service_healthy}, cache: {condition: service_started}}}
  db: {image: a, depends_on: [disk]}
  cache: {image: a}
  disk: {image: a}`,
  });
  t.strictSame(
    stack.services.map(({ name }) => name),
    ['st_disk', 'st_db', 'st_cache', 'st_web'],
  );
  t.strictSame(stack.services.at(-1)?.dependsOn, [
    { service: 'st_db', condition: 'service_healthy' },
    { service: 'st_cache', condition: 'service_started' },
  ]);
});

t.test('drops services of inactive profiles', async (t) => {
  const file = { 'compose.yml': 'services: {a: {image: x}, b: {image: x, profiles: [debug]}}' };
  const names = (stack: Stack) => stack.services.map(({ name }) => name);
  t.strictSame(names(stackOf(t, file).stack), ['st_a']);
  t.strictSame(names(stackOf(t, file, { profiles: ['debug'] }).stack), ['st_a', 'st_b']);
});

t.test('warns about unsupported keys', async (t) => {
  const { warnings } = stackOf(t, {
    'compose.yml':
      'services: {a: {image: x, userns_mode: host, container_name: me, ports: ["127.0.0.1:80:80"]}}',
  });
  t.match(
    warnings.toSorted(),
    exactly([
      /^ignored, and not needed in a swarm: container_name/,
      /a\.ports: published only on 127\.0\.0\.1 of each node, by the label shoal\.bind/,
      /a\.userns_mode is ignored: not supported for services/,
    ]),
  );
});

t.test('binds published ports to the addresses in the file', async (t) => {
  const published = (ports: string, labels = '{}') => {
    const text = `services: {a: {image: x, ports: [${ports}], deploy: {labels: ${labels}}}}`;
    const spec = specOf(stackOf(t, { 'compose.yml': text }).stack, 'a');
    const { Ports } = spec['EndpointSpec'] as { readonly Ports: readonly Json[] };
    const { 'shoal.bind': bind } = spec['Labels'] as Record<string, string>;
    return [bind, ...Ports.map((one) => `${one['PublishedPort']}:${one['TargetPort']}`)];
  };
  const rows = [
    ['"127.0.0.1:27017:27017"', ['127.0.0.1', '27017:27017']],
    ['{target: 80, published: 81, host_ip: 10.0.0.1, mode: host}', ['10.0.0.1', '81:80']],
    ['"127.0.0.1:80:80", "[::1]:80:80"', ['127.0.0.1,::1', '80:80']],
    ['"127.0.0.1:80:80", "127.0.0.1:81:81"', ['127.0.0.1', '80:80', '81:81']],
    ['"0.0.0.0:80:80"', ['0.0.0.0', '80:80']],
    ['"0.0.0.0:80:80", "81:81"', [undefined, '80:80', '81:81']],
    ['"80:80"', [undefined, '80:80']],
    ['":81:80"', [undefined, '81:80']],
    ['"::1:81:80"', ['::1', '81:80']],
    ['"8000-8002:80"', [undefined, '8000:80', '8001:80', '8002:80']],
  ] as const;
  for (const [ports, want] of rows) t.strictSame(published(ports), want, ports);
  t.throws(() => published('"127.0.0.1:80:80", "443:443"'), {
    message: /services\.a\.ports: published on 127\.0\.0\.1 and all addresses, but .* shoal\.bind/,
  });
  t.strictSame(published('"127.0.0.1:80:80", "443:443"', '{shoal.bind: eth1}'), [
    'eth1',
    '80:80',
    '443:443',
  ]);
});

t.test('reports errors with their path', async (t) => {
  const service = (text: string) => ({ 'compose.yml': `services: {web: {image: x, ${text}}}` });
  const rows = [
    [
      'no image',
      { 'compose.yml': 'services: {web: {}}' },
      /services\.web: image or build is required/,
    ],
    ['unknown key', service('imagge: y'), /services\.web\.imagge: unknown key/],
    ['wrong form', service('deploy: {replicas: many}'), /services\.web\.deploy\.replicas: /],
    ['port', service('ports: ["99999:80"]'), /ports\[0\]: invalid port '99999'/],
    ['address', service('ports: ["host:80:80"]'), /'host' is not an IP address/],
    [
      'check',
      service('healthcheck: {test: ["false"]}'),
      /healthcheck\.test: a list must start with CMD/,
    ],
    ['ranges', service('ports: ["1-2:1-3"]'), /both port ranges must have the same length/],
    ['no unit', service('stop_grace_period: 10'), /period: must be a duration with a unit/],
    ['no unit, nested', service('healthcheck: {interval: 5}'), /interval: must be a duration/],
    ['misplaced key', service('replicas: 2'), /replicas: unknown key: move it under 'deploy'$/],
    ['inherited name', service('toString: 2'), /toString: unknown key: check its spelling/],
    ['duration', service('stop_grace_period: soon'), /stop_grace_period: invalid duration 'soon'/],
    ['size', service('deploy: {resources: {limits: {memory: lots}}}'), /invalid size 'lots'/],
    ['network', service('networks: [nope]'), /no network 'nope' is defined/],
    ['secret', service('secrets: [nope]'), /secrets\[0\]: no secret 'nope' is defined/],
    ['volume', service('volumes: ["nope:/x"]'), /volumes\[0\]: no volume 'nope' is defined/],
    ['mode', service('deploy: {mode: globl}'), /deploy\.mode: invalid mode 'globl'/],
    ['dependency', service('depends_on: [nope]'), /no service 'nope' is defined/],
    ['circle', service('depends_on: [web]'), /circular dependency: web -> web/],
    ['extends', service('extends: web'), /circular reference/],
    ['env file', service('env_file: nope.env'), /nope\.env: no such file/],
    ['quotes', service(`command: "say 'x"`), /unbalanced quotes in /],
    ['yaml', { 'compose.yml': 'services: [\n' }, /compose\.yml:2: invalid YAML/],
    ['list', { 'compose.yml': '- a' }, /the file must be a mapping/],
    [
      'include',
      { 'compose.yml': 'include: [compose.yml]' },
      /include is nested more than 32 levels deep/,
    ],
    [
      'blob',
      { 'compose.yml': 'secrets: {s: {}}' },
      /secrets\.s: exactly one of file, environment, content or external is required/,
    ],
  ] as const;
  for (const [name, files, want] of rows)
    t.throws(() => stackOf(t, files), { name: 'CliError', message: want }, name);
});

t.test('parses durations and sizes like docker', async (t) => {
  t.equal(parseDuration('1h2m3.5s', ''), (3600 + 120 + 3.5) * 1e9);
  t.equal(parseDuration('0', ''), 0);
  t.equal(parseDuration('100us', ''), 1e5);
  t.equal(parseBytes('1.5g', ''), 1.5 * 2 ** 30);
  t.equal(parseBytes('64kB', ''), 65_536);
  t.equal(parseBytes('12', ''), 12);
});

t.test('accepts or rejects any tree with a message', async () => {
  const key = fc.constantFrom(
    'services',
    'web',
    'image',
    'ports',
    'deploy',
    'networks',
    'x-a',
    'q',
  );
  const { tree } = fc.letrec((tie) => ({
    tree: fc.oneof(
      { maxDepth: 6 },
      fc.string(),
      fc.integer(),
      fc.constant(null),
      fc.array(tie('tree'), { maxLength: 3 }),
      fc.dictionary(key, tie('tree'), { maxKeys: 4 }),
    ),
  }));
  await fc.assert(
    fc.property(tree, (value) => {
      try {
        checkCompose(value);
        return true;
      } catch (error) {
        return error instanceof CliError && error.message !== '';
      }
    }),
  );
});

const SERVICE = 'services:\n  web:\n    image: host\n    command: sleep 9\n';

t.test('reads files as editors and systems save them', async (t) => {
  const folder = t.testdir({});
  const path = join(folder, 'compose.yml');
  const load = () => {
    const warnings: string[] = [];
    const { file } = loadCompose({ paths: [path], env: {}, warn: (text) => warnings.push(text) });
    return { services: Object.keys(file.services), warnings };
  };
  writeFileSync(path, `\ufeff${SERVICE.replaceAll('\n', '\r\n')}`);
  t.same(load(), { services: ['web'], warnings: [] });
  writeFileSync(path, `${SERVICE}---\n${SERVICE.replace('web', 'db')}`);
  t.same(load(), {
    services: ['web'],
    warnings: [`${relative('.', path)}: only the first of several YAML documents is used`],
  });
  writeFileSync(path, Buffer.from(`${SERVICE}    labels: {a: é}\n`, 'latin1'));
  t.throws(load, { message: /compose\.yml: not UTF-8 text: save it as UTF-8/ });
  writeFileSync(path, SERVICE, 'utf16le');
  t.throws(load, { message: /compose\.yml: not UTF-8 text .*UTF-16/ });
  for (const text of ['', '# nothing\n', '---\n']) {
    writeFileSync(path, text);
    t.throws(load, { message: /the file is empty: it must define services/ }, JSON.stringify(text));
  }
});

t.test('env_file values follow the Compose specification, or are raw', async (t) => {
  const files = {
    'a.env': `\ufeffHASH=pass#word\nSINGLE='$literal'\nBARE\nUNSET\nNEXT=1\n`,
    'b.env': `RAW="quoted" # kept\nBARE\n`,
    'compose.yml': `${SERVICE}    env_file: [a.env, {path: b.env, format: raw}]\n`,
  };
  const { stack, warnings } = stackOf(t, files, { env: { BARE: 'outer' } });
  t.same((containerOf(specOf(stack, 'web'))['Env'] as string[]).toSorted(), [
    'BARE=outer',
    'HASH=pass#word',
    'NEXT=1',
    'RAW="quoted" # kept',
    'SINGLE=$literal',
  ]);
  t.match(warnings, exactly([/a\.env: 'docker stack deploy' reads SINGLE literally/]));
});

/** Task template of a service with the given keys. */
function templateOf(t: Test, keys: string, rest = ''): Json {
  const { stack } = stackOf(t, { 'compose.yml': `services: {a: {image: x, ${keys}}}\n${rest}` });
  return specOf(stack, 'a')['TaskTemplate'] as Json;
}

t.test('translates restart unless there is a restart policy', async (t) => {
  const rows = [
    ['restart: always', { Condition: 'any' }],
    ['restart: unless-stopped', { Condition: 'any' }],
    ['restart: no', { Condition: 'none' }],
    ['restart: on-failure', { Condition: 'on-failure' }],
    ['restart: on-failure:3', { Condition: 'on-failure', MaxAttempts: 3 }],
    ['restart: no, deploy: {restart_policy: {delay: 1s}}', { Delay: 1e9 }],
  ] as const;
  for (const [keys, want] of rows) t.strictSame(templateOf(t, keys)['RestartPolicy'], want, keys);
  t.throws(() => templateOf(t, 'restart: never'), { message: /invalid policy 'never'/ });
});

t.test('uses the default network unless the service names another or none', async (t) => {
  for (const keys of ['network_mode: service:b', 'network_mode: bridge', 'networks: []'])
    t.strictSame(templateOf(t, keys)['Networks'], [{ Target: 'st_default', Aliases: ['a'] }], keys);
  t.strictSame(templateOf(t, 'network_mode: none')['Networks'], [{ Target: 'none', Aliases: [] }]);
  t.strictSame(templateOf(t, 'network_mode: host')['Networks'], [{ Target: 'host', Aliases: [] }]);
  t.strictSame(
    templateOf(t, 'networks: [h]', 'networks: {h: {external: {name: host}}}')['Networks'],
    [{ Target: 'host', Aliases: [] }],
  );
});

t.test('converts memswap_limit and options of tmpfs', async (t) => {
  const swap = (limit: string) =>
    (
      templateOf(t, `memswap_limit: ${limit}, deploy: {resources: {limits: {memory: 1g}}}`)[
        'Resources'
      ] as Json
    )['SwapBytes'];
  t.strictSame(['3g', '1g', '-1', '0'].map(swap), [2 ** 31, 0, -1, undefined]);
  t.throws(() => swap('1m'), { message: /at least the memory limit/ });
  t.strictSame(templateOf(t, 'memswap_limit: 1g')['Resources'], {});
  const { Mounts } = templateOf(t, 'tmpfs: [/a, "/b:ro,nosuid,exec,size=1k,mode=755,uid=9"]')[
    'ContainerSpec'
  ] as Json;
  t.strictSame(Mounts, [
    { Type: 'tmpfs', Target: '/a' },
    {
      Type: 'tmpfs',
      Target: '/b',
      ReadOnly: true,
      TmpfsOptions: { SizeBytes: 1024, Mode: 0o755, Options: [['exec'], ['uid', '9']] },
    },
  ]);
  t.throws(() => templateOf(t, 'tmpfs: "/a:big"'), { message: /invalid option 'big'/ });
});

t.test('reads all spellings of booleans, long numbers and empty sections', async (t) => {
  const container = (keys: string) =>
    templateOf(t, keys, 'networks:\nvolumes:')['ContainerSpec'] as Json;
  for (const word of ['True', 'yes', 'ON', '"true"', 'y'])
    t.equal(container(`init: ${word}`)['Init'], true, word);
  for (const word of ['FALSE', 'No', 'off', '"False"'])
    t.equal(container(`init: ${word}`)['Init'], false, word);
  t.strictSame(container('environment: {A: yes, B: 123456789012345678901}')['Env'], [
    'A=yes',
    'B=123456789012345678901',
  ]);
});

t.test(
  '!override replaces and !reset removes values of earlier files and extended services',
  async (t) => {
    const base = '{image: x, user: u, dns: [a], cap_add: [A], environment: [A=1, B=2]}';
    const keys =
      'user: !reset null, dns: !override [b], cap_add: !reset [], environment: {A: !reset null}';
    const files = {
      'compose.yml': `services: {a: ${base}, b: ${base}, base: ${base}, gone: {image: x}, c: {extends: base, ${keys}}}`,
      'over.yml': `services: {a: &a {${keys}}, b: {<<: *a}, gone: !reset null}`,
    };
    const { stack } = stackOf(t, files, { paths: Object.keys(files) });
    for (const name of ['a', 'b', 'c']) {
      const { Labels: _, ...container } = containerOf(specOf(stack, name));
      t.strictSame(
        container,
        { Image: 'x', Env: ['B=2'], DNSConfig: { Nameservers: ['b'] } },
        name,
      );
    }
    t.equal(stack.services.length, 4);
  },
);

t.test(
  "a later file keeps definitions that it only names, and uses the first file's folder",
  async (t) => {
    const files = {
      'compose.yml': 'services: {a: {image: x, volumes: ["v:/v"]}}\nvolumes: {v: {external: true}}',
      'prod/over.yml': 'services: {a: {volumes: ["./d:/d"]}}\nvolumes: {v: }',
    };
    const { stack, folder } = stackOf(t, files, { paths: Object.keys(files) });
    const mounts = containerOf(specOf(stack, 'a'))['Mounts'] as Json[];
    t.strictSame(
      mounts.map(({ Source }) => Source),
      ['v', join(folder, 'd')],
    );
  },
);

t.test('an included file has its own .env, below the variables of the including one', async (t) => {
  const part = (name: string) =>
    `services: {${name}: {image: x, environment: [OWN, "V=\${OWN:-}-$BOTH"]}}`;
  const { stack } = stackOf(t, {
    'compose.yml': `include: [p/b.yml, {path: p/c.yml, env_file: c.env}, {path: p/d.yml, project_directory: d}]\n${part('a')}`,
    'p/b.yml': part('b'),
    'p/c.yml': part('c'),
    'p/d.yml': part('d'),
    '.env': 'BOTH=top',
    'p/.env': 'OWN=b\nBOTH=b',
    'c.env': 'OWN=c',
    'd/.env': 'OWN=d',
  });
  t.strictSame(containerOf(specOf(stack, 'a'))['Env'], ['OWN', 'V=-top']);
  for (const name of ['b', 'c', 'd'])
    t.strictSame(containerOf(specOf(stack, name))['Env'], [`OWN=${name}`, `V=${name}-top`]);
});

t.test('references in env files see the shell, then earlier lines and files', async (t) => {
  const files = {
    'a.env': 'A=1\nA=${A}2\nS=file',
    'b.env': 'B=$A-$S',
    'compose.yml': `${SERVICE}    env_file: [a.env, b.env]`,
  };
  const { stack } = stackOf(t, files, { env: { S: 'shell' } });
  t.strictSame(containerOf(specOf(stack, 'web'))['Env'], ['A=12', 'B=12-shell', 'S=file']);
});

t.test('skips an optional dependency that is not defined', async (t) => {
  const text = `${SERVICE}    depends_on: {db: {condition: service_started, required: false}}`;
  t.strictSame(stackOf(t, { 'compose.yml': text }).stack.services[0]?.dependsOn, []);
});

t.test('warns about ignored volumes, runtimes and addresses', async (t) => {
  const text =
    'services: {a: {image: x, volumes_from: [b], runtime: nvidia, networks: {default: {ipv4_address: 10.0.0.9}}}}';
  t.match(
    stackOf(t, { 'compose.yml': text }).warnings,
    exactly([
      /runtime is ignored: .* use gpus/,
      /volumes_from is ignored/,
      /ipv4_address is ignored/,
    ]),
  );
});

t.test('errors name the file and line of the key', async (t) => {
  const rows = [
    ['    prots: []', /compose\.yml:5: services\.web\.prots: unknown key/],
    ['    ports:\n    - 80\n    - x', /compose\.yml:7: services\.web\.ports\[1\]: /],
    ['    labels:\n      a.b: ${X:?}', /compose\.yml:6: services\.web\.labels\.a\.b: required/],
    ['    environment:', /compose\.yml:5: services\.web\.environment: must be a mapping or a list/],
    ['    user:\u00a0a\n    tty: true', /compose\.yml:5: .*an ordinary space/],
    ['    init: maybe', /compose\.yml:5: services\.web\.init: must be true or false/],
    ['    networks: [n]', /compose\.yml:5: services\.web\.networks: /],
    ['    env_file: bad.env', /compose\.yml:5: services\.web\.env_file: \S+bad\.env:3: /],
    [
      '    extends: {file: other.yml, service: b}',
      /other\.yml:4: services\.web\.scale: must be a whole/,
    ],
    ['include: [other.yml]', /other\.yml:4: services\.b\.scale: /],
    ['\tuser: a', /compose\.yml:\d: indented with a tab/],
    ['    image: b', /compose\.yml:5: duplicate key/],
    ['    user: *nope', /compose\.yml:5: no anchor &nope/],
    ['    user: !secret', /compose\.yml:5: unknown tag/],
    ['    hostname: {{.Node.ID}}', /compose\.yml:5: .*quote a value/],
    ['x-a: &a [*a]', /compose\.yml:5: too many or too deeply nested/],
  ] as const;
  const others = {
    'other.yml': 'services:\n  b:\n    image: x\n    scale: x',
    'bad.env': 'A="\n"\n?',
  };
  for (const [text, message] of rows)
    t.throws(() => stackOf(t, { ...others, 'compose.yml': SERVICE + text }), { message }, text);
});

t.test('the printed configuration gives the same stack', async (t) => {
  const more = `services:
  more: {image: x, profiles: [p], extends: db, env_file: a.env, networks: [old], labels: {v: $V, p: pa$$word}}
  db: {}
networks: {old: {external: {name: outer}}}`;
  const folder = t.testdir({ 'a.yml': WHOLE, 'b.yml': more, 'a.env': "A='$x'" });
  const warn = () => {};
  const printed = join(folder, 'printed.yml');
  const value = fc.string({ unit: fc.constantFrom(...'$${}a07:#"\'\\ \n\r!*é') });
  const property = fc.property(value, (V) => {
    const first = loadCompose({
      paths: [join(folder, 'a.yml'), join(folder, 'b.yml')],
      profiles: ['p'],
      env: { V, OUTER: V },
      warn,
    });
    writeFileSync(printed, formatCompose(first.file, true));
    const second = loadCompose({ paths: [printed], env: {}, warn });
    return isDeepStrictEqual(toStack(second, 'st', warn), toStack(first, 'st', warn));
  });
  await t.resolves(fc.assert(property, { seed: 1, examples: [['0755'], ['no']] }));
});

t.test('loads or refuses any damaged compose or env file with a message', async (t) => {
  const folder = t.testdir({});
  const path = join(folder, 'compose.yml');
  const pieces = [
    '!reset ',
    '!override ',
    '&a ',
    '*a ',
    '<<: ',
    'extends: ',
    'A=',
    '${',
    ...'\n :,[]{}"\'\\$#',
  ];
  const damage = fc.string({ unit: fc.constantFrom(...pieces), maxLength: 4 });
  const property = fc.property(fc.nat(WHOLE.length), damage, damage, (at, text, env) => {
    writeFileSync(path, WHOLE.slice(0, at) + text + WHOLE.slice(at));
    writeFileSync(join(folder, '.env'), `A=${env}`);
    try {
      toStack(loadCompose({ paths: [path, path], env: {}, warn: () => {} }), 'st', () => {});
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
    }
  });
  await t.resolves(fc.assert(property, { seed: 1 }));
});

t.test('an override that names an address never leaves a port public', async (t) => {
  const long = '{target: 80, published: 8087, host_ip: 127.0.0.1}';
  const rows = [
    ['"8087:80"', '"127.0.0.1:8087:80"', '127.0.0.1'],
    ['"8087:80/tcp"', long, '127.0.0.1'],
    ['"0.0.0.0:8087:80"', '"127.0.0.1:8087:80"', '127.0.0.1'],
    ['"[::]:8087:80"', '"[::1]:8087:80"', '::1'],
    ['"8087:80"', '"127.0.0.1:8087:80", "[::1]:8087:80"', '127.0.0.1,::1'],
    ['"127.0.0.1:8087:80"', '"8087:80"', 'public'],
    ['"8087-8088:80-81"', '"127.0.0.1:8087:80"', 'refused'],
    ['"[::]:8087:80", "81:81"', '"127.0.0.1:8087:80"', 'refused'],
  ] as const;
  for (const [base, override, bind] of rows)
    for (const isExtended of [false, true]) {
      const extension = isExtended ? 'extends: {file: base.yml, service: a}, ' : '';
      const files = {
        'base.yml': `services: {a: {image: x, ports: [${base}]}}`,
        'compose.yml': `services: {a: {${extension}ports: [${override}]}}`,
      };
      const load = () => stackOf(t, files, isExtended ? {} : { paths: Object.keys(files) });
      const about = `${base} and ${override}`;
      if (bind === 'refused' || bind === 'public') {
        const message =
          bind === 'public'
            ? /8087 would be published on all addresses/
            : /a service has one set of addresses/;
        t.throws(load, { message }, about);
        continue;
      }
      const { stack, warnings } = load();
      t.equal((specOf(stack, 'a')['Labels'] as Json)['shoal.bind'], bind, about);
      t.match(warnings, { length: 1, 0: `published only on ${bind} ` }, about);
    }
});

t.test('an override replaces the mount at its target, however that is spelt', async (t) => {
  const long = '{type: bind, source: /v2, target: /v/}';
  for (const override of ['/v2:/v/:ro', '/v2://v', '/v2:/v/.', '/v2:/w/../v', long]) {
    const files = {
      'a.yml': 'services: {a: {image: x, volumes: ["/v1:/v"]}}',
      'b.yml': `services: {a: {volumes: [${override}]}}`,
    };
    const { stack } = stackOf(t, files, { paths: Object.keys(files) });
    t.match(
      containerOf(specOf(stack, 'a'))['Mounts'],
      { length: 1, 0: { Source: '/v2' } },
      override,
    );
  }
});

t.test('refuses mount targets with which no task can start', async (t) => {
  const rows = [
    ['volumes: ["/anon:ro"]', /volumes\[0\]: the target 'ro' is not an absolute path/],
    ['volumes: [/a, data]', /volumes\[1\]: the target 'data' is not/],
    ['volumes: [{type: tmpfs, target: t}]', /volumes\[0\]: the target 't' is not/],
    ['tmpfs: [run]', /tmpfs\[0\]: the target 'run' is not/],
    ['volumes: ["/a:/v", "/b:/v/"]', /volumes\[1\]: another mount has the target/],
    ['volumes: ["/a:/v"], tmpfs: [/v]', /tmpfs\[0\]: another mount has the target/],
  ] as const;
  for (const [keys, message] of rows) t.throws(() => templateOf(t, keys), { message }, keys);
});

t.test('an image that a variable leaves invalid names that variable', async (t) => {
  const file = (image: string, more = '') => `services:\n  web:\n    image: "${image}"\n${more}`;
  const env = { TAG: '' };
  const reference = (name: string) => `$\{${name}}`;
  for (const [image, effect] of [
    [`web:${reference('TAG')}`, "'web:' is invalid"],
    [`${reference('HOST:-a.example')}/$TAG/web`, "'a.example//web' is invalid"],
    ['$TAG', 'is empty'],
  ] as const)
    t.throws(() => stackOf(t, { 'compose.yml': file(image) }, { env }), {
      message: `compose.yml:3: services.web.image: variable TAG has no value, so the image ${effect}`,
    });
  const included = { 'compose.yml': 'include: [a.yml]', 'a.yml': file('web:$TAG') };
  t.throws(() => stackOf(t, included, { env }), /variable TAG has no value/);

  const overridden = { 'compose.yml': file('web:$TAG'), 'b.yml': file('web:1') };
  t.doesNotThrow(() => stackOf(t, overridden, { paths: Object.keys(overridden), env }));
  for (const text of [
    file('web$TAG'),
    file('$TAG', '    build: .'),
    file('web:$TAG', '    profiles: [x]\n  db: {image: db}'),
  ])
    t.doesNotThrow(() => stackOf(t, { 'compose.yml': text }, { env }), text);
});
