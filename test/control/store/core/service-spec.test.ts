/** The boundaries of what a stored spec may contain. `service.test.ts` has the wording of the refusals. */
import t from 'tap';
import { checkStoredSpec } from '../../../../src/control/store/core/service-spec.ts';
import { isImageReference } from '../../../../src/model/image-reference.ts';
import type {
  ContainerSpec,
  HealthConfig,
  PortConfig,
  ServiceSpec,
  TaskSpec,
  UpdateConfig,
} from '../../../../src/model/service-model.ts';
import { networkId } from '../../support.ts';
import { configId, serviceSpec } from './commands.ts';
import { refusalOf } from './test-store.ts';

type Part = Partial<ServiceSpec>;
const check = (part: Part) => refusalOf(() => checkStoredSpec(serviceSpec('web', part)));
const task = (more: Partial<TaskSpec>): Part => ({
  task: { container: { image: 'host' }, ...more },
});
const container = (more: Partial<ContainerSpec>) => task({ container: { image: 'host', ...more } });
const update = (more: Partial<UpdateConfig>): Part => ({ update: { parallelism: 1, ...more } });
const port = (more: Partial<PortConfig>, mode: 'vip' | 'dnsrr' = 'vip'): Part => ({
  endpoint: {
    mode,
    ports: [{ protocol: 'tcp', targetPort: 80, publishedPort: 0, publishMode: 'ingress', ...more }],
  },
});
const networks = (length: number) =>
  task({ networks: Array.from({ length }, (_, n) => ({ target: networkId(n) })) });

t.test('each numeric setting is accepted up to its bounds, and refused beyond', async (t) => {
  const MIB = 1 << 20;
  const health = (config: HealthConfig) => container({ health: config });
  const cases: readonly (readonly [(value: number) => Part, number[], number[], RegExp])[] = [
    [(length) => ({ name: 'a'.repeat(length) }), [1, 63], [64], /63 characters or fewer/],
    [networks, [64], [65], /at most 64 networks/],
    [(windowMs) => task({ restart: { windowMs } }), [0, 1], [-1], /restart-window/],
    [(nanoCpus) => task({ resources: { limits: { nanoCpus } } }), [0, 1e6], [1e6 - 1], /cpu value/],
    [
      (memoryBytes) => task({ resources: { limits: { memoryBytes } } }),
      [0, 4 * MIB],
      [4 * MIB - 1],
      /memory value/,
    ],
    [(intervalMs) => health({ intervalMs }), [0, 1], [0.9], / Interval in HealthConfig/],
    [(timeoutMs) => health({ timeoutMs }), [0, 1], [0.9], / Timeout in HealthConfig/],
    [(startPeriodMs) => health({ startPeriodMs }), [0, 1], [0.9], / StartPeriod in HealthConfig/],
    [
      (startIntervalMs) => health({ startIntervalMs }),
      [0, 1],
      [0.9],
      / StartInterval in HealthConfig/,
    ],
    [(retries) => health({ retries }), [0, 1], [-1], / Retries in HealthConfig/],
    [(monitorMs) => update({ monitorMs }), [0, 1], [-1], /update-monitor/],
    [(maxFailureRatio) => update({ maxFailureRatio }), [0, 1], [-0.1, 1.1], /maxfailureratio/],
    [(targetPort) => port({ targetPort }), [1, 65_535], [0, -1, 1.5, 65_536], /invalid port/],
    [(publishedPort) => port({ publishedPort }), [0, 65_535], [-1, 1.5, 65_536], /invalid port/],
  ];
  for (const [build, accepted, refused, message] of cases) {
    for (const value of accepted) t.equal(check(build(value)), undefined, `${message}: ${value}`);
    for (const value of refused) t.match(check(build(value)), message, `${message}: ${value}`);
  }
});

t.test('a name has letters and digits, with dashes and underscores only inside', async (t) => {
  for (const name of ['a', '9', 'Web1', 'shop_web', 'a-_-b'])
    t.equal(check({ name }), undefined, name);
  for (const name of ['-a', 'a-', '_a', 'a_', 'a.b', 'a b'])
    t.equal(check({ name }), 'name must be valid as a DNS name component', name);
});

t.test('a config reference needs a name, and a file unless it is for the runtime', async (t) => {
  const reference = { configId: configId(1), configName: 'a' };
  const noTarget = 'malformed config reference, no target provided';
  for (const [more, expected] of [
    [{ runtime: true }, undefined],
    [{ runtime: false }, noTarget],
    [{}, noTarget],
    [{ runtime: true, configName: '' }, 'malformed config reference'],
  ] as const)
    t.equal(check(container({ configs: [{ ...reference, ...more }] })), expected);
});

t.test('DNS round robin allows ports in host mode', async (t) => {
  t.equal(check(port({ publishMode: 'host' }, 'dnsrr')), undefined);
  t.match(check(port({ publishMode: 'ingress' }, 'dnsrr')), /can't be used with dnsrr mode/);
});

t.test('each part of an image reference follows the grammar of registries', async (t) => {
  const hex = (length: number) => 'a'.repeat(length);
  const cases: readonly (readonly [string, (part: string) => string, string[], string[]])[] = [
    [
      'path',
      (path) => path,
      ['a', 'ab.cd', 'a_b/c', 'a__b', 'a---b', hex(63), hex(65), hex(255)],
      ['A', '.a', 'a.', 'a..b', 'a___b', 'a+b', hex(64), hex(256)],
    ],
    [
      'domain',
      (domain) => `${domain}/app`,
      ['localhost', 'Registry', 'a.b', 'my-own.example', 'a:5000', '[::1]', '[::1]:5000'],
      ['-a.b', 'a-.b', 'a.-b', 'a..b', 'A_b', 'a:', 'a:b', '[x]'],
    ],
    [
      'tag',
      (tag) => `app:${tag}`,
      ['1', '_', 'V1.2-rc_3', hex(128)],
      ['', '.1', '-1', '1+2', hex(129)],
    ],
    [
      'digest algorithm',
      (algorithm) => `app@${algorithm}:${hex(32)}`,
      ['s', 'sha256', 'multihash+base58', 'a.b-c_d'],
      ['', '256', '2sha', 'sha+', 'sha+256', 'a/b'],
    ],
    [
      'digest',
      (digest) => `app@sha256:${digest}`,
      [hex(32), 'F0'.repeat(32)],
      [hex(31), `${hex(32)}g`, `${hex(32)}@sha256:${hex(32)}`],
    ],
  ];
  for (const [label, build, valid, invalid] of cases) {
    const accepted = [...valid, ...invalid].filter((part) => isImageReference(build(part)));
    t.strictSame(accepted, valid, label);
  }
});
