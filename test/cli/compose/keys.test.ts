import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { parse } from 'yaml';
import type { Json } from '../../../src/cli/client/docker-json.ts';
import { formatCompose, loadCompose, toStack } from '../../../src/cli/compose/load.ts';
import { isTree } from '../../../src/cli/compose/merge.ts';
import { CliError } from '../../../src/cli/error.ts';
import { exactly } from '../../support/exactly.ts';
import { emptyEachScalar } from './empty-scalars.ts';

const folder = t.testdir({
  'a.env': 'A="1"',
  'a.labels': 'from=file\nown=file',
  'profile.json': '{"defaultAction": "SCMP_ACT_ALLOW"}',
  'part.yml': 'services: {part: {image: x, user: "${A:-}", volumes: ["./p:/p"]}}',
  named: { '.env': 'COMPOSE_PROJECT_NAME=given' },
});

function load(text: string, more: { stack?: string; path?: string } = { stack: 'st' }) {
  const path = join(folder, more.path ?? 'compose.yml');
  writeFileSync(path, text);
  const warnings: string[] = [];
  const warn = (message: string) => warnings.push(message);
  const loaded = loadCompose({ paths: [path], env: {}, profiles: [], warn, ...more });
  return { file: loaded.file, stack: toStack(loaded, 'st', warn), warnings };
}

/** The spec of a service with the given keys. */
function convert(keys: string, rest = '') {
  const { stack, warnings } = load(`services: {a: {image: x, ${keys}}}\n${rest}`);
  const spec = stack.services[0]?.spec as Json;
  const task = spec['TaskTemplate'] as Json;
  return { stack, spec, task, container: task['ContainerSpec'] as Json, warnings };
}

const UPDATE =
  '{parallelism: 2, delay: 1s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.5, order: start-first}';
const REFERENCE = '{source: file, target: t, uid: "1", gid: "1", mode: "0400"}';

/** Every key of the Compose specification but `version` and `name`, none with its default value. */
const EVERY_KEY = `
include: [{path: part.yml, env_file: a.env, project_directory: named}]
models: {m: {model: x}}
services:
  base: {image: x, gpus: [{device_ids: [a], capabilities: [tpu]}]}
  heir: {extends: {file: part.yml, service: part}}
  off: {image: x, profiles: [p]}
  short: {image: x, scale: 2, restart: "no", network_mode: host, cpus: 1, mem_limit: 1g, mem_reservation: 9m, pids_limit: 9, healthcheck: {disable: true}}
  global: {image: x, deploy: {mode: global, endpoint_mode: dnsrr}}
  honoured:
    image: x
    cap_add: [A]
    cap_drop: [B]
    command: c
    configs: [${REFERENCE}]
    depends_on: {base: {condition: service_healthy, restart: true}, absent: {condition: service_started, required: false}}
    deploy:
      replicas: 2
      labels: [a]
      update_config: ${UPDATE}
      rollback_config: ${UPDATE}
      restart_policy: {condition: none, delay: 1s, max_attempts: 1, window: 1s}
      placement: {constraints: [a==b], preferences: [{spread: s}], max_replicas_per_node: 1}
      resources:
        limits: {cpus: 1, memory: 1g, pids: 1}
        reservations: {cpus: 1, memory: 1g, devices: [{driver: nvidia, count: 1, options: [o]}], generic_resources: [{discrete_resource_spec: {kind: k, value: 1}}]}
    devices: [{source: /dev/a, target: /dev/b, permissions: r}]
    gpus: all
    privileged: true
    dns: 192.0.2.1
    dns_opt: [o]
    dns_search: s
    entrypoint: e
    env_file: [{path: a.env, format: raw}, {path: absent.env, required: false}]
    environment: [B=1]
    extra_hosts: ["h:192.0.2.1"]
    group_add: [g]
    healthcheck: {test: t, interval: 1s, timeout: 1s, retries: 1, start_period: 1s, start_interval: 1s}
    hostname: h
    init: true
    isolation: process
    label_file: a.labels
    labels: [l]
    logging: {driver: d, options: [o]}
    mem_swappiness: 1
    memswap_limit: 2g
    networks:
      outer:
      local:
      own: {aliases: [a], driver_opts: [o], interface_name: i, ipv4_address: a, ipv6_address: a, link_local_ips: [a], mac_address: a, priority: 1, gw_priority: -1}
    oom_score_adj: 1
    ports: [{name: n, mode: host, host_ip: 127.0.0.1, target: 1, published: 2, protocol: udp, app_protocol: dns}]
    read_only: true
    secrets: [${REFERENCE}]
    security_opt: [no-new-privileges, "seccomp:profile.json"]
    shm_size: 1g
    stdin_open: true
    stop_grace_period: 1s
    stop_signal: HUP
    sysctls: [a=1]
    tmpfs: /tmp
    tty: true
    ulimits: {nofile: {soft: 1, hard: 2}}
    user: u
    volumes:
      - {type: bind, source: /s, target: /b, read_only: true, consistency: cached, bind: {propagation: shared, create_host_path: true, recursive: disabled, selinux: z}}
      - {type: volume, source: own, target: /v, volume: {labels: [m], nocopy: true, subpath: s}, image: {}}
      - {type: tmpfs, target: /t, tmpfs: {size: 1m, mode: "0700"}}
      - outer:/o
    working_dir: /w
  ignored:
    image: x
${`annotations attach blkio_config build cgroup cgroup_parent container_name cpu_count cpu_percent cpu_period cpu_quota
  cpu_rt_period cpu_rt_runtime cpu_shares cpuset credential_spec develop device_cgroup_rules domainname expose
  external_links ipc links mac_address models oom_kill_disable pid platform post_start pre_start pre_stop
  provider pull_policy pull_refresh_after runtime storage_opt use_api_socket userns_mode uts volumes_from`
  .split(/\s+/)
  .map((key) => `    ${key}: value`)
  .join('\n')}
  overruled:
    image: x
    scale: 3
    restart: always
    network_mode: host
    networks: [own]
    cpus: 2
    mem_limit: 2g
    mem_reservation: 2g
    pids_limit: 2
    shm_size: 1m
    tmpfs: /dev/shm
    deploy: {replicas: 2, restart_policy: {delay: 1s}, resources: {limits: {cpus: 1, memory: 1g, pids: 1}, reservations: {memory: 1g}}}
networks:
  outer: {external: true, driver: overlay, labels: [l]}
  local: {driver: macvlan, driver_opts: [parent=eth0], ipam: {}}
  own:
    name: n
    driver_opts: [o]
    internal: true
    attachable: true
    enable_ipv4: false
    enable_ipv6: true
    labels: [l]
    ipam: {driver: d, options: [o], config: [{subnet: s, ip_range: r, gateway: g, aux_addresses: [a]}]}
volumes:
  outer: {external: {name: o}, driver: d}
  own: {name: n, driver: d, driver_opts: [o], labels: [l]}
secrets:
  file: {name: n, file: a.env, labels: [l], template_driver: golang, driver_opts: [o]}
  variable: {environment: A}
  outer: {external: true, file: a.env}
configs:
  file: {name: n, file: a.env, labels: [l], template_driver: golang}
  variable: {environment: A}
  text: {content: c}
  outer: {external: true}
`;

/** For each key at any depth, its path and the value without it. */
function* withoutEachKey(value: unknown, path = ''): Generator<readonly [string, unknown]> {
  if (Array.isArray(value))
    for (const [at, item] of value.entries())
      for (const [key, less] of withoutEachKey(item, `${path}[${at}]`))
        yield [key, value.with(at, less)];
  if (!isTree(value)) return;
  for (const [name, inner] of Object.entries(value)) {
    const { [name]: _, ...others } = value;
    yield [`${path}.${name}`, others];
    if (`${path}.${name}` !== '.models')
      for (const [key, less] of withoutEachKey(inner, `${path}.${name}`))
        yield [key, { ...value, [name]: less }];
  }
}

t.test('each key changes the stack or is named in a warning', async (t) => {
  const whole = load(JSON.stringify(parse(EVERY_KEY)));
  const silent: string[] = [];
  let count = 0;
  for (const [path, less] of withoutEachKey(parse(EVERY_KEY))) {
    count += 1;
    try {
      const { stack, warnings } = load(JSON.stringify(less));
      const name = path.slice(path.lastIndexOf('.') + 1);
      const isNamed = whole.warnings.some((one) => one.includes(name) && !warnings.includes(one));
      if (!isNamed && isDeepStrictEqual(stack, whole.stack)) silent.push(path);
    } catch (error) {
      // A key that is required has an effect.
      if (!(error instanceof CliError)) throw error;
    }
  }
  // The file itself asks to leave these out: an inactive profile, and an optional dependency.
  t.strictSame(silent, [
    '.services.off',
    '.services.off.image',
    '.services.honoured.depends_on.absent',
  ]);
  t.ok(count > 250, `${count} keys`);
  t.strictSame(load(formatCompose(whole.file, true)).stack, whole.stack, 'also once printed');
});

t.test('each key with an empty value is absent or refused, or has its own meaning', async (t) => {
  const read = (tree: unknown) => {
    try {
      return { ...load(JSON.stringify(tree)).stack, volumesWithEmptyName: undefined };
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      return undefined;
    }
  };
  const meaningful: string[] = [];
  for (const { at, emptied, removed } of emptyEachScalar(parse(EVERY_KEY))) {
    // An entry of a list has no key.
    const stack = /\.\d+$/.test(at) ? undefined : read(emptied);
    if (stack && !isDeepStrictEqual(stack, read(removed))) meaningful.push(at);
  }
  t.strictSame(meaningful, [
    ...[
      'deploy.placement.preferences.0.spread',
      'deploy.resources.reservations.generic_resources.0.discrete_resource_spec.kind',
      'devices.0.source',
      'entrypoint',
      'env_file.1.path',
      'healthcheck.test',
    ].map((key) => `.services.honoured.${key}`),
    '.volumes.outer.external.name',
    '.configs.text.content',
  ]);
});

t.test('an empty override resets a key, except the image, mode and CPUs', async (t) => {
  const keys = (image: string, mode: string, cpus: string, text: string) =>
    `image: "${image}", user: "${text}", environment: {image: "${text}"}, deploy: {mode: "${mode}", resources: {limits: {cpus: "${cpus}"}}}`;
  const { file } = load(
    `services: {a: {${keys('x', 'global', '2', 'u')}}, b: {extends: {file: "", service: a}, ${keys('', '', '', '')}}}`,
  );
  const { image, user, environment, deploy } = file.services['b'] ?? {};
  t.strictSame(
    [image, user, environment, deploy],
    ['x', undefined, { image: '' }, { mode: 'global', resources: { limits: { cpus: 2 } } }],
  );
});

t.test("a restart condition may have compose's spelling", async (t) => {
  for (const [given, Condition] of Object.entries({
    always: 'any',
    'unless-stopped': 'any',
    no: 'none',
  }))
    t.strictSame(convert(`deploy: {restart_policy: {condition: ${given}}}`).task['RestartPolicy'], {
      Condition,
    });
});

t.test('harmless keys get one line for the file', async (t) => {
  const service = '{image: x, container_name: c, expose: [80]}';
  t.match(load(`services: {a: ${service}, b: ${service}}`).warnings, {
    length: 1,
    0: /not needed in a swarm: container_name, expose/,
  });
});

t.test('the only TCP port of expose is offered to a host name', async (t) => {
  for (const [expose, labels, port] of [
    ['[3000, 3000/tcp, 53/udp]', '', '3000'],
    ['[3000, 3001]', '', undefined],
    ['[3000-3001]', '', undefined],
    ['[70000, x, {}, null]', '', undefined],
    ['[3000]', 'shoal.http.port: 81', undefined],
  ] as const) {
    const deploy = `{labels: {shoal.http.host: shop.test, ${labels}}}`;
    const { stack, warnings } = load(
      `services: {a: {image: x, expose: ${expose}, deploy: ${deploy}}}`,
    );
    const found = stack?.services[0]?.spec['Labels'] as Record<string, string>;
    t.equal(found['shoal.http.exposed'], port, expose);
    t.equal(warnings.length, port ? 0 : 1);
  }
});

t.test('warns of each value that has no effect', async (t) => {
  const rows = [
    ['volumes: ["/etc:/a:z"]', /volumes\[0\]: the SELinux option 'z' is ignored: .*break the host/],
    ['volumes: ["/a:/a,b:z"]', /option 'z' is ignored: .*commas/],
    ['volumes: ["v:/a:ro,Z"]', /option 'Z' is ignored/],
    ['volumes: ["/a:/a:nocopy"]', /option 'nocopy' is ignored/],
    ['volumes: ["v:/a:rshared"]', /option 'rshared' is ignored/],
    ['volumes: ["/a:/a:cached", "/b:/b:cached"]', /option 'cached' is ignored/],
    ['volumes: ["/dev/ttyUSB0:/dev/ttyUSB0"]', /\/dev\/ttyUSB0 is mounted, but .* devices/],
    ['volumes: ["/dev/:/dev"]', /\/dev is mounted/],
    ['entrypoint: []', /entrypoint is ignored/],
    ['command: []', /command is ignored/],
    ['security_opt: ["apparmor=mine"]', /security_opt\[0\] is ignored: .*'apparmor=mine'/],
    ['security_opt: ["systempaths=unconfined"]', /security_opt\[0\] is ignored/],
    ['network_mode: "service:b"', /network_mode is ignored/],
    ['network_mode: host, ports: ["80:80"]', /ports is ignored/],
    ['network_mode: none, ports: ["80:80"]', /ports is ignored: .* have no network/],
  ] as const;
  for (const [keys, warning] of rows)
    t.match(convert(keys, 'volumes: {v: }').warnings, { length: 1, 0: warning }, keys);
  const usual = '"/dev/shm:/dev/shm:rw", "/dev/urandom:/dev/random:ro", "/devel:/d:rslave"';
  t.strictSame(convert(`volumes: [${usual}]`).warnings, []);
});

t.test('refuses a mount option that is unknown, or contradicts another', async (t) => {
  for (const [options = '', message = ''] of [
    ...['readonly', 'read-only', 'read_only', 'RO', 'ro=true'].map((one) => [one, 'mean ro?']),
    ['no-copy', 'did you mean nocopy?'],
    ['noexec', 'use ro, rw, z'],
    ['ro,rw', 'ro and rw contradict'],
    ['Z,z', 'z and Z contradict'],
  ])
    t.throws(() => convert(`volumes: ["/a:/a:${options}"]`), { message }, options);
  t.match(convert('volumes: ["/a:/a:ro,ro"]').container['Mounts'], [{ ReadOnly: true }]);
});

t.test('converts :z and :Z to a label', async (t) => {
  const long = '{type: bind, source: /c, target: /c, bind: {selinux: Z}}';
  const { container, warnings } = convert(
    `volumes: ["/a:/a:z,rslave", "/b:/b", ${long}, "v:/v:z"]`,
    'volumes: {v: }',
  );
  t.equal((container['Labels'] as Json)['shoal.relabel'], '/a:z,/c:Z');
  t.match(container['Mounts'], { 0: { BindOptions: { Propagation: 'rslave' } } });
  t.strictSame(warnings, []);
  t.notOk((convert('volumes: ["/etc:/a:z"]').container['Labels'] as Json)['shoal.relabel']);
});

t.test('converts security_opt', async (t) => {
  const profile = btoa('{"defaultAction": "SCMP_ACT_ALLOW"}');
  const rows = [
    ['no-new-privileges', { NoNewPrivileges: true }],
    ['no-new-privileges:true', { NoNewPrivileges: true }],
    ['no-new-privileges=true, no-new-privileges=false', { NoNewPrivileges: false }],
    ['seccomp:unconfined', { Seccomp: { Mode: 'unconfined' } }],
    ['seccomp=./profile.json', { Seccomp: { Mode: 'custom', Profile: profile } }],
    ['apparmor=unconfined', { AppArmor: { Mode: 'disabled' } }],
    ['label:disable', { SELinuxContext: { Disable: true } }],
    ['label=type:t, label:level:s0:c1', { SELinuxContext: { Type: 't', Level: 's0:c1' } }],
  ] as const;
  for (const [options, want] of rows)
    t.strictSame(convert(`security_opt: [${options}]`).container['Privileges'], want, options);
  for (const [option, message] of [
    ['no-new-privileges:ture', /security_opt\[0\]: invalid value 'ture'/],
    ['seccomp=absent.json', /security_opt\[0\]: .*absent\.json: no such file/],
    ['seccomp=a.env', /must be JSON/],
  ] as const)
    t.throws(() => convert(`security_opt: [${option}]`), { message });
});

t.test("converts Compose's own spellings", async (t) => {
  for (const entrypoint of ['[]', '""']) {
    const { Command, Args } = convert(`entrypoint: ${entrypoint}, command: a b`).container;
    t.strictSame([Command, Args], [['a', 'b'], undefined]);
  }
  t.strictSame(
    convert('cpus: 0.5, mem_limit: 1g, mem_reservation: 8m, memswap_limit: 3g').task['Resources'],
    {
      Limits: { NanoCPUs: 5e8, MemoryBytes: 2 ** 30 },
      Reservations: { MemoryBytes: 8 << 20 },
      SwapBytes: 2 ** 31,
    },
  );
  t.strictSame(convert('cpus: "", mem_limit: "", shm_size: ""').task['Resources'], {});
  t.match(convert('label_file: a.labels, labels: [own=key]').container['Labels'], {
    from: 'file',
    own: 'key',
  });
  t.match(convert('ports: ["53:53/UDP", {target: 1, protocol: Tcp}]').spec['EndpointSpec'], {
    Ports: exactly([{ Protocol: /^udp$/ }, { Protocol: /^tcp$/ }]),
  });
});

t.test('a network with a local driver becomes an overlay', async (t) => {
  const keys = 'driver_opts: {parent: eth0}, ipam: {config: [{subnet: 192.0.2.0/24}]}';
  const rows = [
    ['bridge', [{ Subnet: '192.0.2.0/24' }], /driver bridge: .* overlay, without its driver_opts$/],
    ['macvlan', undefined, /driver macvlan: .* overlay, without its driver_opts and ipam$/],
  ] as const;
  for (const [driver, addresses, warning] of rows) {
    const { stack, warnings } = convert('', `networks: {default: {driver: ${driver}, ${keys}}}`);
    const { Driver, Options, IPAM } = stack.networks[0]?.body ?? {};
    t.strictSame(
      [Driver, Options, (IPAM as Json | undefined)?.['Config']],
      ['overlay', undefined, addresses],
    );
    t.match(warnings, exactly([warning]));
  }
  const bridge = (option: string) =>
    convert('', `networks: {default: {driver: bridge, driver_opts: {${option}}}}`);
  const prefix = 'com.docker.network.bridge';
  for (const option of [
    'host_binding_ipv4: 127.0.0.1',
    'enable_icc: false',
    'enable_ip_masquerade: 0',
  ])
    t.throws(() => bridge(`${prefix}.${option}`), { message: /restricts only a bridge/ }, option);
  t.throws(() => bridge('encrypted: true'), { message: /needs 'driver: overlay'/ });
  for (const option of ['name: br0', 'enable_icc: true'])
    t.doesNotThrow(() => bridge(`${prefix}.${option}`), option);
});

t.test('COMPOSE_PROJECT_NAME is the name of the stack unless it is set', async (t) => {
  const text = 'services: {a: {image: x, user: $COMPOSE_PROJECT_NAME}}';
  const nameOf = (...args: Parameters<typeof load>) => {
    const { file, warnings } = load(...args);
    return [file.services['a']?.user, warnings.length];
  };
  t.strictSame(nameOf(`name: file\n${text}`, { stack: 'st' }), ['st', 0]);
  t.strictSame(nameOf(text, { stack: 'st', path: 'named/c.yml' }), ['given', 0]);
  t.strictSame(nameOf(`name: \${N:-My.App}\n${text}`, {}), ['myapp', 1], 'without a stack');
  t.match(nameOf(text, {}), exactly([/keys/, 1]), "else the folder's name");
});

t.test('a service whose completion is awaited is not restarted after it', async (t) => {
  const rows = [
    ['', { Condition: 'none' }, 0],
    ['restart: on-failure:2', { Condition: 'on-failure', MaxAttempts: 2 }, 0],
    ['deploy: {restart_policy: {delay: 1s}}', { Delay: 1e9, Condition: 'on-failure' }, 0],
    ['restart: always', { Condition: 'on-failure' }, 1],
    ['deploy: {update_config: {failure_action: rollback}}', { Condition: 'none' }, 1],
  ] as const;
  for (const [keys, RestartPolicy, warningCount] of rows) {
    const { stack, warnings } = load(`services:
  a: {image: x, ${keys}}
  b: {image: x, depends_on: {a: {condition: service_completed_successfully}}}`);
    const [a, b] = stack.services.map(({ spec }) => spec);
    t.match(
      a,
      { TaskTemplate: { RestartPolicy }, UpdateConfig: { FailureAction: 'continue' } },
      keys,
    );
    t.notMatch(JSON.stringify(b), 'RestartPolicy');
    t.equal(warnings.length, warningCount);
  }
});

t.test('devices, privileged and GPUs become labels of the container', async (t) => {
  const labelsOf = (keys: string) =>
    Object.entries(convert(keys).container['Labels'] as Json)
      .filter(([name]) => name.startsWith('shoal.'))
      .map(([name, value]) => `${name.slice('shoal.'.length)}=${value}`)
      .join(' ');
  const reserve = (entries: string) =>
    `deploy: {resources: {reservations: {devices: [${entries}]}}}`;
  for (const [keys, labels] of [
    ['privileged: false, devices: []', ''],
    ['privileged: "Yes", gpus: all', 'privileged=true gpus=all'],
    [
      'devices: ["/dev/a:/dev/b:r", {source: /dev/c, permissions: w}, {source: a.b/c=d, target: a.b/c=d}]',
      'devices=/dev/a:/dev/b:r,/dev/c:w,a.b/c=d',
    ],
    [reserve('{capabilities: [gpu]}'), 'gpus=all'],
    [reserve('{driver: nvidia, count: 2}'), 'gpus=2 gpus.kind=nvidia.com/gpu'],
    [reserve('{driver: amd, device_ids: [0, "3"]}'), 'gpus=device=0,3 gpus.kind=amd.com/gpu'],
    [reserve('{driver: cdi, device_ids: [a.b/c=d]}'), 'gpus=device=d gpus.kind=a.b/c'],
    ['gpus: 1, labels: [shoal.gpus=2]', 'gpus=2'],
  ] as const)
    t.equal(labelsOf(keys), labels, keys);
  for (const [keys, error] of [
    ['devices: [ttyUSB0]', /devices\[0\]: invalid device 'ttyUSB0'/],
    ['gpus: some', /must be a number or all/],
    [reserve('{driver: nvida}'), /unknown driver 'nvida'/],
    [reserve('{count: 1, device_ids: [0]}'), /are mutually exclusive/],
    [reserve('{device_ids: [a.b/c=d, e.f/g=h]}'), /devices of a single kind/],
    [reserve('{count: 1}, {count: 2}'), /can reserve only one kind of device/],
  ] as const)
    t.throws(() => convert(keys), error, keys);
});

t.test('a cluster volume is refused by name', async (t) => {
  t.throws(
    () => convert('volumes: [{type: cluster, source: "group:g", target: /d}]'),
    /cluster volumes \(CSI\) are not supported/,
  );
});
