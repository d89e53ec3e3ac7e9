import t from 'tap';
import { formatHostPort, parseHostPort, splitHostPort } from '../../src/base/host-port.ts';
import { fc } from '../support/properties.ts';

t.test('splits a host from its optional port', async (t) => {
  const valid = {
    'a.example:80': { address: 'a.example', port: 80 },
    '[fd00::1]:65535': { address: 'fd00::1', port: 65_535 },
    ':0': { address: '', port: 0 },
    eth0: { address: 'eth0' },
    '[fe80::1%eth0]': { address: 'fe80::1%eth0' },
    'fd00::1:80': { address: 'fd00::1:80' },
  };
  for (const [text, want] of Object.entries(valid)) t.strictSame(splitHostPort(text), want, text);
  for (const text of ['a:', 'a:b', 'a:65536', 'a:-1', 'a: 1', 'a:0x10', '[::1]:', '[::1]:1:2'])
    t.equal(splitHostPort(text), undefined, text);
});

t.test('parseHostPort needs a port, and a host or its default', async (t) => {
  t.strictSame(parseHostPort(':80', '::1'), { address: '::1', port: 80 });
  t.strictSame(parseHostPort('a:80', '::1'), { address: 'a', port: 80 });
  t.equal(parseHostPort(':80'), undefined);
  for (const text of ['', '80', 'a', '[::1]', '::1:80'])
    t.equal(parseHostPort(text, '::1'), undefined, `'${text}'`);
});

t.test('parses what it formats', async (t) => {
  const pairs = fc.tuple(fc.oneof(fc.ipV4(), fc.ipV6(), fc.domain()), fc.nat(65_535));
  for (const [address, port] of await fc.sample(pairs, { seed: 1, numRuns: 100 }))
    t.strictSame(parseHostPort(formatHostPort({ address, port })), { address, port }, address);
});
