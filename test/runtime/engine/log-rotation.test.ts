import t from 'tap';
import {
  type LogDriver,
  mayBeUnbounded,
  withDockerRotation,
  withPodmanLimit,
} from '../../../src/runtime/engine/wire/log-rotation.ts';

const UNSET = { name: '' };
const jsonFile = (options = {}) => ({ name: 'json-file', options });
const rotated = (options = {}) => jsonFile({ 'max-size': '20m', 'max-file': '5', ...options });

t.test('Docker gets a limit only if neither the service nor the engine has one', async (t) => {
  const limit = { 'max-size': '1g' };
  const cases: [service: LogDriver, engine: LogDriver, changed?: LogDriver][] = [
    [UNSET, jsonFile(), rotated()],
    [jsonFile({ tag: 'a' }), jsonFile({ tag: 'b' }), rotated({ tag: 'a' })],
    [UNSET, jsonFile({ 'max-file': '9' }), rotated({ 'max-file': '9' })],
    [jsonFile(), { name: 'local', options: limit }, rotated()],
    [UNSET, jsonFile(limit)],
    [jsonFile(), jsonFile(limit)],
    [jsonFile(limit), jsonFile()],
    [UNSET, { name: 'journald' }],
    [{ name: 'none' }, jsonFile()],
  ];
  for (const [service, engine, expected = service] of cases)
    t.strictSame(withDockerRotation(service, engine), expected, JSON.stringify([service, engine]));
  t.strictSame([UNSET, jsonFile(limit), { name: 'syslog' }].map(mayBeUnbounded), [
    true,
    false,
    false,
  ]);
});

t.test('podman gets a limit unless containers.conf has one', async (t) => {
  const limitWith = (config: string) => withPodmanLimit(UNSET, ['', config]).options?.['max-size'];
  for (const config of ['', '[containers]\n#log_size_max = -1', 'events_log_size_max = 1'])
    t.equal(limitWith(config), '100m', config);
  for (const config of [
    '[containers]\r\n\tlog_size_max=-1\r\n',
    '\ufeffcontainers.log_size_max = 9',
  ])
    t.equal(limitWith(config), undefined, config);
});
