import t from 'tap';
import { readServiceSpec } from '../../../src/api/wire/service-requests.js';
import { describeChangedDefaults } from '../../../src/tools/setup/core/changed-defaults.js';

const SITE = { 'shoal.http.host': 'shop.test' };
const OFFICE = { 'shoal.allow-from': '192.0.2.0/24' };
const DIGEST = `web:1@sha256:${'a'.repeat(64)}`;
const IMMEDIATE = { 'shoal.replace-after': '0' };
const inStack = (image: string) => ({ 'com.docker.stack.image': image });
const specOf = (Labels: object, service: object = {}, container: object = {}, task: object = {}) =>
  readServiceSpec({
    Name: 'web',
    Labels,
    TaskTemplate: { ContainerSpec: { Image: 'web:1', ...container }, ...task },
    ...service,
  });

t.test('each affected service is listed with its setting', async (t) => {
  const [order, action] = ['order: stop-first', 'failure_action: pause'];
  const restart = (Delay: number) => specOf({}, {}, {}, { RestartPolicy: { Delay } });
  for (const [what, spec, settings] of [
    ['a plain service', specOf({}), []],
    ['a site', specOf(SITE), [order, action]],
    [
      'a config that 0.5 completed',
      specOf(SITE, { UpdateConfig: { Order: 'stop-first', FailureAction: 'pause' } }),
      [order, action],
    ],
    [
      'a site with data',
      specOf(SITE, {}, { Mounts: [{ Type: 'volume', Source: 'a', Target: '/a' }] }),
      [action],
    ],
    ['a restricted port', specOf(OFFICE), []],
    ['that beside a site', specOf({ ...SITE, ...OFFICE }), ['remove that label', order, action]],
    ['start-first', specOf({}, { UpdateConfig: { Order: 'start-first' } }), [order]],
    ['a bare tag', specOf(inStack('web:1')), []],
    ['a resolved tag', specOf(inStack('web:1'), {}, { Image: DIGEST }), ['--resolve-image never']],
    ['a digest in the file', specOf(inStack(DIGEST), {}, { Image: DIGEST }), []],
    ['day and weekday', specOf({ 'shoal.schedule': '0 3 */2 * 0' }), ['1-31/2']],
    ['only a day', specOf({ 'shoal.schedule': '0 3 */2 * *' }), []],
    ['a delay of 5 s', restart(5e9), ['5001ms']],
    ['that in a stack', specOf(inStack('web:1'), {}, {}, { RestartPolicy: { Delay: 5e9 } }), []],
    ['another delay', restart(4e9), []],
    [
      'a long monitor period',
      specOf(inStack('web:1'), { UpdateConfig: { Monitor: 600e9 } }),
      ['monitor'],
    ],
  ] as const) {
    const shown = describeChangedDefaults(8, [spec], IMMEDIATE).filter((line) =>
      line.startsWith('    '),
    );
    t.equal(shown.length, settings.length, what);
    t.match(shown, settings, what);
    t.strictSame(describeChangedDefaults(9, [spec], {}), [], 'nothing changes after 0.6');
  }
});

t.test('services with the same change share its lines', async (t) => {
  const specs = [specOf({}), specOf({}, { Name: 'api' }), specOf(IMMEDIATE, { Name: 'db' })];
  t.strictSame(describeChangedDefaults(8, specs, {}), [
    'Changed defaults affect these services:',
    '  api, web: the tasks of a lost node will be replaced after 20 s',
    "    to replace them immediately, run 'shoal swarm update --label-add shoal.replace-after=0'",
  ]);
});
