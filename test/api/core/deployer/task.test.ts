/** What a deployer's tasks may have, and which grant allows the rest. */
import t from 'tap';
import { taskViolations } from '../../../../src/api/core/deployer/service.ts';
import type { ContainerSpec, Mount, TaskSpec } from '../../../../src/model/service-model.ts';
import type { ConfigId, NetworkId, SecretId } from '../../../../src/model/swarm-model.ts';
import { blobsOf, inStack, named, needsOf, networksOf, scopeOf, stackRowOf } from './scopes.ts';

type Rows<Value> = readonly (readonly [Value, ...needs: string[]])[];

const FILE = { name: 'key', uid: '0', gid: '0', mode: 0o444 };

function violationsOf(task: Partial<TaskSpec>) {
  const scope = scopeOf({
    networks: networksOf('shop_net', 'blog_net'),
    secrets: blobsOf('shop_key', 'blog_key'),
    configs: blobsOf('shop_site', 'blog_site'),
    stacks: [stackRowOf('shop_x')],
  });
  return taskViolations(scope, {
    ...named('shop_web'),
    task: { container: { image: 'nginx' }, ...task },
  });
}

const withContainer = (more: Partial<ContainerSpec>) => ({
  container: { image: 'nginx', ...more },
});
const withMount = (more: Partial<Mount>) =>
  withContainer({ mounts: [{ type: 'volume', target: '/data', ...more }] });

function checkRows<Value>(
  test: Pick<typeof t, 'strictSame'>,
  toTask: (value: Value) => Partial<TaskSpec>,
  rows: Rows<NoInfer<Value>>,
): void {
  for (const [value, ...needs] of rows)
    test.strictSame(needsOf(violationsOf(toTask(value))), needs, JSON.stringify(value));
}

t.test('ordinary settings need no grant', async (t) => {
  const task: TaskSpec = {
    container: {
      ...{
        image: 'nginx',
        command: ['run'],
        user: 'root',
        readOnly: true,
        capabilityDrop: ['ALL'],
      },
      health: { test: ['NONE'], retries: 3 },
      dns: { nameservers: ['192.0.2.53'], search: ['example.org'], options: ['ndots:1'] },
    },
    resources: {
      limits: { nanoCpus: 1e9, memoryBytes: 1e9, pids: 9 },
      reservations: { nanoCpus: 1 },
    },
    restart: { condition: 'any', maxAttempts: 3 },
    placement: {
      constraints: ['node.role==worker'],
      platforms: [{ architecture: 'arm64', os: 'linux' }],
    },
    forceUpdate: 1,
  };
  t.strictSame(violationsOf(task), []);
});

t.test('a field that is not listed is refused by its path, unless it has no value', async (t) => {
  const withField = (name: string, value: unknown) =>
    violationsOf(withContainer({ [name]: value } as Partial<ContainerSpec>));
  for (const name of ['future', 'constructor', 'isolation'])
    t.strictSame(withField(name, 'x'), [{ what: `the field task.container.${name}`, grants: [] }]);
  t.strictSame(withField('future', undefined), []);
});

t.test("networks, secrets and configs outside the deployer's stacks need a grant", async (t) => {
  checkRows(t, (id: string) => ({ networks: [{ target: id as NetworkId, aliases: ['a'] }] }), [
    ['id-shop_net'],
    ['none'],
    ['id-blog_net', 'network=blog_net'],
    ['host', 'network=host'],
  ]);
  const secret = (id: string) =>
    withContainer({ secrets: [{ secretId: id as SecretId, secretName: 'shop_key', file: FILE }] });
  checkRows(t, secret, [
    ['id-shop_key'],
    ['id-blog_key', 'secret=blog_key'],
    ['unknown', 'secret=unknown'],
  ]);
  const config = (id: string) =>
    withContainer({ configs: [{ configId: id as ConfigId, configName: 'shop_site', file: FILE }] });
  checkRows(t, config, [['id-shop_site'], ['id-blog_site', 'config=blog_site']]);
});

t.test('an attachment has no driver options', async (t) => {
  const attach = (driverOptions: Record<string, string>) => ({
    networks: [{ target: 'id-shop_net' as NetworkId, driverOptions }],
  });
  checkRows(t, attach, [[{}], [{ a: 'b' }, 'admin']]);
});

t.test("a secret's file has only permission bits", async (t) => {
  const secret = { secretId: 'id-shop_key' as SecretId, secretName: 'shop_key' };
  const withMode = (mode: number) =>
    withContainer({ secrets: [{ ...secret, file: { ...FILE, mode } }] });
  checkRows(t, withMode, [[0], [0o777], [0o1000, 'admin'], [0o4755, 'admin'], [-1, 'admin']]);
});

t.test('a bind mount needs a grant, except the read-only time zone', async (t) => {
  const zone = { type: 'bind', source: '/etc/localtime', readOnly: true } as const;
  checkRows(t, withMount, [
    [zone],
    [
      {
        ...zone,
        source: '/etc/timezone',
        bind: { propagation: 'rslave', readOnlyNonRecursive: false },
      },
    ],
    [{ ...zone, readOnly: false }, 'bind=/etc/localtime'],
    [
      { ...zone, bind: { createMountpoint: true } },
      'bind-ro=/etc/localtime or bind=/etc/localtime',
    ],
    [{ ...zone, source: '/srv' }, 'bind-ro=/srv or bind=/srv'],
    [{ ...zone, bind: { propagation: 'rshared' } }, 'privileged'],
    [{ ...zone, bind: { readOnlyNonRecursive: true } }, 'privileged'],
    [{ ...zone, type: 'volume' }, 'admin'],
    [{ type: 'npipe' }, 'admin'],
  ]);
});

t.test("a volume is anonymous, or has a name that can only be the stack's", async (t) => {
  const labelled = { volume: { noCopy: true, labels: inStack('shop') } };
  checkRows(t, withMount, [
    [{}],
    [{ source: 'shop_data' }],
    [{ source: 'data' }, 'volume=data'],
    [{ source: 'blog_data' }, 'volume=blog_data'],
    [{ source: 'shop_db_data', ...labelled }],
    [{ source: 'shop_db_data' }, 'volume=shop_db_data'],
    [{ source: 'shop_x_data', ...labelled }, 'volume=shop_x_data'],
    [{ source: 'shop_data', volume: { labels: inStack('blog') } }, 'admin'],
    [{ source: '{{.Service.Name}}-{{.Task.Slot}}-{{.Task.ID}}' }],
    [{ source: '{{ .Service.Name }}-{{ .Node.Hostname }}-{{.Service.ID}}-data' }],
    [{ source: 'shop_{{.Node.Hostname}}_data', ...labelled }, 'admin'],
    [{ source: 'shop_{{.Service.Labels.a}}' }, 'admin'],
  ]);
});

t.test('a volume driver or its options need a grant', async (t) => {
  checkRows(t, withMount, [
    [{ volume: { driver: {} } }],
    [{ volume: { driver: { name: 'local', options: {} } } }],
    [{ volume: { driver: { name: 'nfs' } } }, 'volume-driver=nfs'],
    [{ volume: { driver: { options: { device: '/' } } } }, 'volume-driver=local'],
  ]);
});

t.test('a tmpfs has no source, and only harmless options', async (t) => {
  checkRows(t, withMount, [
    [{ type: 'tmpfs', tmpfs: { sizeBytes: 1, mode: 0o1777 } }],
    [{ type: 'tmpfs', source: 'shop_data' }, 'admin'],
  ]);
  checkRows(t, (option: string[]) => withMount({ type: 'tmpfs', tmpfs: { options: [option] } }), [
    [['nosuid']],
    [['size', '64m']],
    [['uid', '1000']],
    [['suid'], 'admin'],
    [['dev,ro'], 'admin'],
    [['size', '1m,dev'], 'admin'],
  ]);
});

t.test('a path has nothing that an engine would read as a further option', async (t) => {
  t.strictSame(violationsOf(withMount({ target: '/my data/{{.Task.Slot}}' })), []);
  for (const path of ['/a,ro', '/a:b', '/a"b', '/a\nb', '/{{.Service.Labels.a}}'])
    checkRows(t, withMount, [
      [{ target: path }, 'admin'],
      [{ volume: { subpath: path } }, 'admin'],
    ]);
});

t.test("settings that reach the host's kernel or engine need a grant", async (t) => {
  const ulimit = (name: string) => ({ ulimits: [{ name, soft: 1, hard: 1 }] });
  checkRows(t, withContainer, [
    [{ image: 'host' }, 'host'],
    [{ labels: { 'shoal.privileged': 'true' } }, 'privileged'],
    [{ env: ['A=*', 'A*=b', 'A'] }],
    [{ env: ['AWS_*', '*'] }, 'admin', 'admin'],
    [{ privileges: { NoNewPrivileges: true, CredentialSpec: null, Seccomp: { Mode: 'default' } } }],
    [{ privileges: { NoNewPrivileges: false } }],
    [{ privileges: { Seccomp: { Mode: 'unconfined' }, Future: true } }, 'privileged', 'privileged'],
    [{ oomScoreAdj: 0 }],
    [{ oomScoreAdj: -1 }, 'privileged'],
    [{ capabilityAdd: ['CAP_CHOWN', 'net_bind_service', 'SETUID'] }],
    [
      { capabilityAdd: ['cap_sys_admin', 'X_KILL', 'KILL_X'] },
      'cap=SYS_ADMIN',
      'cap=X_KILL',
      'cap=KILL_X',
    ],
    [{ sysctls: { 'net.core.somaxconn': '1', 'net.ipv4.tcp_keepalive_time': '1' } }],
    ...['kernel.core_pattern', 'x.net.core.somaxconn', 'net.core.somaxconn.x'].map(
      (name) => [{ sysctls: { [name]: '1' } }, `sysctl=${name}`] as const,
    ),
    [ulimit('nofile')],
    ...['rtprio', 'xcore', 'corex'].map((name) => [ulimit(name), `ulimit=${name}`] as const),
  ]);
});

t.test('only the local log drivers, with their size and format options, are free', async (t) => {
  checkRows(t, (logDriver: NonNullable<TaskSpec['logDriver']>) => ({ logDriver }), [
    [{ name: 'none' }],
    [{ name: 'json-file', options: { 'max-size': '1m', tag: 'a' } }],
    [{ name: 'local', options: { 'env-regex': '.' } }, 'log-driver=local'],
    [{ name: '', options: { 'x-mode': 'a' } }, 'log-driver=default'],
    [{ name: 'syslog' }, 'log-driver=syslog'],
  ]);
});
