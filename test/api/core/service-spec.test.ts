import t from 'tap';
import { checkServiceSpec } from '../../../src/api/core/service-spec.ts';
import type { ContainerSpec, ServiceSpec } from '../../../src/model/service-model.ts';

const task = (over: object, container: object = {}): ServiceSpec => ({
  name: 'web',
  labels: {},
  mode: { kind: 'global' },
  task: { container: { image: 'host', ...container } as ContainerSpec, ...over },
});

const labelled = (labels: Readonly<Record<string, string>>): ServiceSpec => ({
  ...task({}),
  labels,
});

const cases: readonly (readonly [string, ServiceSpec, string])[] = [
  [
    'a constraint without an operator',
    task({ placement: { constraints: ['node.role'] } }),
    'constraint expected one operator from ==, !=',
  ],
  [
    'a constraint with an invalid key',
    task({ placement: { constraints: ['a b==c'] } }),
    "key 'a b' is invalid",
  ],
  [
    'a constraint without a value',
    task({ placement: { constraints: ['node.role=='] } }),
    "value '' is invalid",
  ],
  [
    'a missing credential spec',
    task({}, { privileges: { CredentialSpec: { Config: 'c' } } }),
    "CredentialSpec references config 'c', but that config isn't in config references with RuntimeTarget",
  ],
  [
    'an invalid allow-list',
    labelled({ 'shoal.allow-from': '10.0.0.0/8,office' }),
    'label shoal.allow-from=10.0.0.0/8,office is not valid: it must be 1 to 256 addresses and CIDRs, such as 10.0.0.0/8,2001:db8::/32',
  ],
  [
    'an invalid listen address',
    labelled({ 'shoal.bind': '10.0.0' }),
    'label shoal.bind=10.0.0 is not valid: it must be 1 to 256 addresses, CIDRs and interface names, such as 10.0.0.0/8,::1,eth1',
  ],
  [
    'a check of an unpublished port',
    labelled({ 'shoal.check': 'tcp' }),
    'label shoal.check=tcp needs shoal.check.port: the service publishes no TCP port',
  ],
  [
    'a rate without a unit of time',
    labelled({ 'shoal.rate': '5' }),
    'label shoal.rate=5 is not valid: it must be new flows per second as N/s, with N from 1 to 999999',
  ],
  [
    'a negative parallelism',
    { ...task({}), update: { parallelism: -1 } },
    'TaskSpec: update-parallelism cannot be negative',
  ],
  [
    'a hostname with an unknown template field',
    task({}, { hostname: '{{.Node.Colour}}' }),
    'expanding hostname failed: unknown field .Node.Colour',
  ],
  [
    'a variable with an unterminated template',
    task({}, { env: ['GOOD={{.Task.Slot}}', 'BAD={{.Task.Slot'] }),
    'expanding env failed: BAD: syntax error or unknown function (hidden, line 1)',
  ],
  [
    'a mount with an unknown template field',
    task({}, { mounts: [{ type: 'volume', source: '{{end}}', target: '/x' }] }),
    'expanding mounts failed: {{end}} has no if, with or range: remove it, or add the opening action',
  ],
  [
    'a template with an invalid escape',
    task({}, { hostname: '{{"\\q"}}' }),
    'expanding hostname failed: \\q is not a valid escape sequence',
  ],
];

for (const [name, wrong, words] of cases) {
  t.test(`refuses ${name} with the control plane's message`, async (t) => {
    try {
      checkServiceSpec(wrong);
      t.fail('it was not refused');
    } catch (error) {
      t.match(error, { message: words, detail: { code: 'API_CONTROL_REFUSED' } });
    }
  });
}

t.test('accepts valid specs, including preferences', async (t) => {
  const constraints = [
    ...[
      'node.labels.zone == a b',
      'node.id!=x',
      'node.hostname==web*',
      'node.labels.a==/node[12]/',
    ],
    ...['node.labels.disk==~ssd', 'engine.labels.os !=~(?i)debian'],
  ];
  t.doesNotThrow(() => checkServiceSpec(task({ placement: { constraints } })));
  const privileges = { CredentialSpec: { Config: 'c' } };
  const configs = [{ configId: 'c', configName: 'c', runtime: true }];
  t.doesNotThrow(() => checkServiceSpec(task({}, { privileges, configs })));
  const templates = {
    hostname: '{{.Node.Hostname}}-{{.Service.Name}}.{{.Task.Slot}}',
    env: ['A={{index .Service.Labels "none"}}{{.Service.Labels.none}}', '{{=x', 'PLAIN'],
    mounts: [{ type: 'volume', source: '{{.Task.ID}}', target: '/{{.Node.Platform.OS}}' }],
  };
  t.doesNotThrow(() => checkServiceSpec(task({}, templates)));
});
