import t from 'tap';
import { readCheck } from '../../src/model/check-labels.ts';
import { labelRefusal } from '../../src/model/label-problems.ts';
import { exactly } from '../support/exactly.ts';
import { fc } from '../support/properties.ts';

const PORTS = [
  { protocol: 'udp', targetPort: 53 },
  { protocol: 'tcp', targetPort: 8080 },
];

t.test('parses a check; the default port is the first published TCP port', async (t) => {
  t.equal(readCheck({}, PORTS), undefined);
  t.strictSame(readCheck({ 'shoal.check': 'tcp' }, PORTS), {
    kind: 'tcp',
    port: 8080,
    path: '/',
    status: [[200, 399]],
    intervalMs: 5000,
    timeoutMs: 2000,
    rise: 2,
    fall: 3,
  });
  const labels = {
    'shoal.check': 'http',
    'shoal.check.port': '81',
    'shoal.check.path': '/health?full',
    'shoal.check.status': '200, 301-303',
    'shoal.check.interval': '250ms',
    'shoal.check.timeout': '1s',
    'shoal.check.rise': '1',
    'shoal.check.fall': '10',
  };
  t.match(readCheck(labels, []), {
    port: 81,
    path: '/health?full',
    status: exactly([exactly([200, 200]), exactly([301, 303])]),
    fall: 10,
  });
});

t.test('reports each invalid label in one sentence', async (t) => {
  for (const [name, text, sentence] of [
    ['', 'udp', 'label shoal.check=udp is not valid: it must be tcp or http'],
    ['.port', '0', 'label shoal.check.port=0 is not valid: it must be a port number'],
    ['.path', 'x', 'a path that starts with /, such as /healthz'],
    ['.path', '/a b', 'a path that starts with /, such as /healthz'],
    ['.status', '200-100', 'status codes, such as 200,300-399'],
    ['.status', '600', 'status codes, such as 200,300-399'],
    ['.interval', '10ms', 'a duration from 100ms to 1h'],
    ['.timeout', '2m', 'a duration from 10ms to 1m'],
    ['.rise', '0', 'a number from 1 to 100'],
    ['.fall', '101', 'a number from 1 to 100'],
  ] as const) {
    const labels = { 'shoal.check': 'http', [`shoal.check${name}`]: text };
    t.match(labelRefusal('service', labels), sentence);
    t.equal(readCheck(labels, PORTS), undefined);
  }
  t.equal(readCheck({ 'shoal.check': 'tcp' }, []), undefined, 'without a port');
});

t.test('never throws', async () => {
  await fc.assert(
    fc.property(fc.string(), (text) => {
      for (const name of ['', '.port', '.path', '.status', '.interval', '.rise'])
        readCheck({ [`shoal.check${name}`]: text }, PORTS);
    }),
  );
});
