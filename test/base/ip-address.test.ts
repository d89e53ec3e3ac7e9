import ipaddr from 'ipaddr.js';
import t from 'tap';
import { canonicalAddress, isDottedDecimal, withoutZone } from '../../src/base/ip-address.ts';

t.test('gives equal addresses equal text', async (t) => {
  const cases = [
    ['10.0.0.1', '10.0.0.1'],
    ['::ffff:10.0.0.1', '10.0.0.1'],
    ['::ffff:0a00:0001', '10.0.0.1'],
    ['FD00:0:0::1', 'fd00::1'],
    ['fd00::0001', 'fd00::1'],
    ['2001:db8:0:1:1:1:1:1', '2001:db8:0:1:1:1:1:1'],
    ['2001:0:0:1:0:0:0:1', '2001:0:0:1::1'],
    ['fe80::1%eth0', 'fe80::1%eth0'],
    ['010.0.0.1', undefined],
    ['10.1', undefined],
    ['10.0.0.256', undefined],
    ['10.0.0.1 ', undefined],
    ['host', undefined],
    ['', undefined],
    ['1:2', undefined],
  ] as const;
  for (const [text, want] of cases) t.equal(canonicalAddress(text), want, text);
});

t.test('removes a zone', async (t) => {
  t.equal(withoutZone('fe80::1%eth0'), 'fe80::1');
  t.equal(withoutZone('10.0.0.1'), '10.0.0.1');
});

t.test('recognizes the same dotted decimals as ipaddr.js', async (t) => {
  const parts = [
    ...Array(300).keys(),
    '',
    '00',
    '01',
    '0x1',
    '1.',
    '1.1',
    '1\n',
    ' 1',
    '-1',
    '1000',
  ];
  const texts = parts.flatMap((n) => [
    `${n}.2.3.4`,
    `1.${n}.3.4`,
    `1.2.3.${n}`,
    `1.2.${n}`,
    `${n}`,
  ]);
  t.strictSame(
    texts.filter(isDottedDecimal),
    texts.filter((text) => ipaddr.IPv4.isValidFourPartDecimal(text)),
  );
});
