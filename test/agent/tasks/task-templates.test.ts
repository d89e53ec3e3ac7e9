import t from 'tap';
import { missingBlobOf, runtimeTaskOf } from '../../../src/agent/tasks/runtime-task.ts';
import type { ConfigId, SecretId } from '../../../src/model/swarm-model.ts';
import { expandContainer } from '../../../src/model/templates.ts';
import { MESH, type TaskOverrides, taskId, taskObject } from '../../support/tasks.ts';

const NODE = { id: 'n1', hostname: 'alpha', os: 'linux', architecture: 'x86_64' };
const NO_BLOBS = { secrets: new Map(), configs: new Map() };
const bytes = (text: string) => new Uint8Array(Buffer.from(text));
const labels = { tier: 'front', 'com.example.zone': 'a' };

const hostnameOf = (hostname: string, overrides: TaskOverrides = {}) =>
  expandContainer(
    taskObject({ serviceLabels: labels, ...overrides, container: { hostname } }),
    NODE,
  ).hostname;

t.test('expands fields of the service, node and task', async (t) => {
  const cases = [
    ['plain', 'plain'],
    ['{{.Service.Name}}-{{.Task.Slot}}', 'web-1'],
    ['{{ .Node.Hostname }}.{{.Node.ID}}', 'alpha.n1'],
    ['{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}', 'linux/x86_64'],
    ['{{.Task.Name}}', `web.1.${taskId('task')}`],
    ['{{.Service.ID}}', taskId('service')],
    ['{{index .Service.Labels "com.example.zone"}}', 'a'],
    ['{{ index .Service.Labels `tier` }}', 'front'],
    ['{{.Service.Labels.tier}}', 'front'],
    ['x{{.Service.Labels.missing}}x', 'xx'],
    ['{{.Service.Labels}}', 'map[com.example.zone:a tier:front]'],
    ['a {{- /* a comment */ -}} b', 'ab'],
    ['{{"{{"}}x}}', '{{x}}'],
  ] as const;
  for (const [template, want] of cases) t.equal(hostnameOf(template), want, template);
  t.equal(hostnameOf('{{.Task.Slot}}', { slot: 0 }), 'n1', 'global services use the node id');
});

// At this size a quadratic scan would not end within the test's time.
t.test('expands in linear time, and to a bounded size', async (t) => {
  const spaces = ' '.repeat(2_000_000);
  t.equal(hostnameOf(`${spaces}x{{.Task.Slot}}`), `${spaces}x1`);
  t.equal(hostnameOf(`{{${spaces}.Task.Slot -}}${spaces}x`), '1x');
  t.throws(() => hostnameOf('{{'.repeat(1_000_000)), /a value is missing/);
  const env = Array.from({ length: 100 }, () => 'ALL={{.Service.Labels}}');
  const task = taskObject({ serviceLabels: { long: 'x'.repeat(100_000) }, container: { env } });
  t.throws(() => expandContainer(task, NODE), /templates insert more than 2097152 characters/);
});

t.test('expands values of variables and mounts, but not names of variables', async (t) => {
  const { env, mounts } = expandContainer(
    taskObject({
      container: {
        env: ['{{.Task.Slot}}=x', 'SLOT={{.Task.Slot}}', 'EMPTY', 'URL=a=b'],
        mounts: [
          {
            type: 'volume',
            source: 'data-{{.Task.Slot}}',
            target: '/var/{{.Service.Name}}',
            volume: {
              labels: { of: '{{.Task.ID}}' },
              driver: { options: { o: '{{.Node.ID}}' } },
            },
          },
          { type: 'tmpfs', target: '/tmp' },
        ],
      },
    }),
    NODE,
  );
  t.strictSame(env, ['{{.Task.Slot}}=x', 'SLOT=1', 'EMPTY', 'URL=a=b']);
  t.match(mounts, [
    {
      source: 'data-1',
      target: '/var/web',
      volume: { labels: { of: taskId('task') }, driver: { options: { o: 'n1' } } },
    },
    { type: 'tmpfs', target: '/tmp' },
  ]);
});

t.test('rejects unknown fields and syntax errors', async (t) => {
  t.throws(() => hostnameOf('{{.Task.Color}}'), {
    message: 'expanding hostname failed: unknown field .Task.Color',
  });
  t.throws(() => hostnameOf('{{if .Task.Slot}}x'), {
    message: 'expanding hostname failed: {{if}} has no {{end}}',
  });
  t.throws(() => hostnameOf('{{.Task.constructor}}'), { message: /unknown field/ });
  t.throws(() => hostnameOf('{{secret "x"}}'), { message: /no function 'secret'/ });
  t.throws(() => hostnameOf('{{.Task.Slot'), { message: /'}}' is missing at the end/ });
});

t.test('expands secrets and configs that are templates', async (t) => {
  const secretId = 's1' as SecretId;
  const otherId = 's2' as SecretId;
  const configId = 'c1' as ConfigId;
  const file = (name: string) => ({ name, uid: '0', gid: '0', mode: 0o444 });
  const task = taskObject({
    networks: MESH,
    container: {
      env: ['A=1'],
      secrets: [
        { secretId, secretName: 'key', file: file('key') },
        { secretId: otherId, secretName: 'raw', file: file('raw') },
      ],
      configs: [{ configId, configName: 'conf', file: file('/etc/conf') }],
    },
  });
  const golang = { name: 'golang' };
  const blobs = {
    secrets: new Map([
      [secretId, { data: bytes('hidden') }],
      [otherId, { data: bytes('{{.Task.Slot}}') }],
    ]),
    configs: new Map([
      [
        configId,
        {
          templating: golang,
          data: bytes('{{secret "key"}} {{env "A"}}{{env "B"}} {{.Task.Slot}}'),
        },
      ],
    ]),
  };
  const { secrets, configs, network, hosts, labels } = runtimeTaskOf(task, NODE, blobs);
  t.equal(Buffer.from(secrets.get(secretId) ?? []).toString(), 'hidden');
  t.equal(Buffer.from(secrets.get(otherId) ?? []).toString(), '{{.Task.Slot}}', 'not a template');
  t.equal(Buffer.from(configs.get(configId) ?? []).toString(), 'hidden 1 1');
  t.equal(network, 'resolver');
  t.strictSame(hosts, [{ address: '10.0.1.5', name: '' }]);
  t.equal(labels['com.docker.swarm.service.name'], 'web');

  t.equal(missingBlobOf(task, NO_BLOBS), 'waiting for secret key from a manager');
  t.equal(missingBlobOf(task, blobs), undefined);
  t.throws(() => runtimeTaskOf(task, NODE, NO_BLOBS), { message: 'secret key is missing' });
  const bad = {
    ...blobs,
    configs: new Map([[configId, { templating: golang, data: bytes('{{secret "x"}}') }]]),
  };
  t.throws(() => runtimeTaskOf(task, NODE, bad), {
    message: 'failed to expand templated config conf: secret target (hidden, line 1) not found',
  });
  for (const [action, fault] of [
    ['{{hunter2}}', 'syntax error or unknown function (hidden, line 3)'],
    ['{{.hunter2}}', 'unknown field (hidden, line 3)'],
    ['{{"hunter2\\x"}}', 'syntax error or unknown function (hidden, line 3)'],
    ['{{index .Task.ID "hunter2"}}', 'invalid argument (hidden, line 3)'],
    ['{{hunter2', 'syntax error or unknown function (hidden, line 3)'],
  ] as const) {
    const text = `{{.Task.Slot -}}\n\npassword=${action}\n`;
    const secrets = new Map(blobs.secrets).set(secretId, {
      templating: golang,
      data: bytes(text),
    } as never);
    const withVariable = taskObject({ container: { env: [`A=${text}`] } });
    for (const [start, expand] of [
      [
        'failed to expand templated secret key',
        () => runtimeTaskOf(task, NODE, { ...blobs, secrets }),
      ],
      ['expanding env failed: A', () => runtimeTaskOf(withVariable, NODE, blobs)],
    ] as const) {
      const { message } = t.throws(expand) as Error;
      t.match(message, `${start}: ${fault}`);
      t.notMatch(message, 'hunter2');
    }
  }
  const odd = {
    ...blobs,
    configs: new Map([[configId, { templating: { name: 'perl' }, data: bytes('') }]]),
  };
  t.throws(() => runtimeTaskOf(task, NODE, odd), {
    message: 'config conf: no such template driver: perl',
  });
});

t.test('appends variables for assigned resources', async (t) => {
  const task = taskObject({
    container: { env: ['A={{.Task.Slot}}'] },
    assignedResources: [
      { kind: 'named', name: 'gpu', value: 'UUID1' },
      { kind: 'discrete', name: 'ssd', value: 3 },
      { kind: 'named', name: 'gpu', value: 'UUID2' },
    ],
  });
  t.strictSame(runtimeTaskOf(task, NODE, NO_BLOBS).container.env, [
    'A=1',
    'DOCKER_RESOURCE_GPU=UUID1,UUID2',
    'DOCKER_RESOURCE_SSD=3',
  ]);
});

t.test('uses predefined networks without a resolver', async (t) => {
  const networkOf = (target: string | undefined) =>
    runtimeTaskOf(
      taskObject({
        spec: {
          container: { image: 'host' },
          ...(target && { networks: [{ target: target as never }] }),
        },
      }),
      NODE,
      NO_BLOBS,
    ).network;
  t.equal(networkOf('host'), 'host');
  t.equal(networkOf('none'), 'isolated');
  t.equal(networkOf(undefined), 'isolated');
});
