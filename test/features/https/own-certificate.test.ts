import { execFileSync } from 'node:child_process';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import {
  coversHost,
  readOwnCertificate,
} from '../../../src/features/https/manager/own-certificate.ts';
import { issue } from '../../support/certificates.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('openssl');
if (skip) t.plan(0, skip);
else {
  const folder = t.testdir();
  const root = issue(folder, 'root');
  const middle = issue(folder, 'middle', { by: root });
  const leaf = issue(folder, 'leaf', { by: middle, names: ['Shop.example', '*.apps.example'] });
  const rsa = issue(folder, 'rsa', { by: middle, names: ['a.example'], key: 'rsa:2048' });

  const read = (...files: (string | Buffer)[]) =>
    readOwnCertificate(files.map((one) => Buffer.from(one)));
  const openssl = (...args: string[]) => execFileSync('openssl', args, { stdio: 'pipe' });
  const keyOf = ({ path }: typeof leaf, ...args: string[]) =>
    openssl('pkey', '-in', `${path}.key`, ...args);
  const pfx = () =>
    openssl(
      'pkcs12',
      '-export',
      '-in',
      `${leaf.path}.crt`,
      '-inkey',
      `${leaf.path}.key`,
      '-passout',
      'pass:',
    );

  t.test('every usual encoding gives the same chain and key', async (t) => {
    for (const own of [leaf, rsa]) {
      const { certificate, key } = own;
      const all = certificate + middle.certificate + key;
      const der = openssl('x509', '-in', `${own.path}.crt`, '-outform', 'DER');
      const parameters = openssl('ecparam', '-name', 'prime256v1');
      for (const [name, files] of Object.entries({
        'one file': [all],
        'key first, chain reversed': [key + middle.certificate + certificate],
        'a duplicate, and a stranger': [certificate, all, issue(folder, 'other').certificate],
        'no line end between blocks': [certificate.trim() + middle.certificate.trim() + key.trim()],
        'CRLF with a mark': [`\ufeff${all.replaceAll('\n', '\r\n')}`],
        'UTF-16': [Buffer.from(`\ufeff${all}`, 'utf16le')],
        'UTF-8 joined with both orders of UTF-16': [
          Buffer.concat([
            Buffer.from(certificate),
            Buffer.from(`\ufeff${key}`, 'utf16le'),
            Buffer.from(`\ufeff${middle.certificate}`, 'utf16le').swap16(),
          ]),
        ],
        'indented, with text': [`Bag Attributes {env.HOME}\n${all.replaceAll('\n', '\n  ')}`],
        'escaped line ends': [all.replaceAll('\n', '\\n')],
        'traditional key': [
          certificate,
          middle.certificate,
          parameters,
          keyOf(own, '-traditional'),
        ],
        DER: [der, middle.certificate, keyOf(own, '-outform', 'DER')],
      }))
        t.has(read(...files), { chainPem: certificate + middle.certificate, keyPem: key }, name);
    }
  });

  t.test('a fault names its remedy', async (t) => {
    const { certificate, key } = leaf;
    const secret = ['-aes128', '-passout', 'pass:abcd'];
    const ed448 = issue(folder, 'ed448', { by: middle, names: ['a.example'], key: 'ed448' });
    t.match(read(certificate, rsa.key), 'does not match');
    t.match(read(certificate), 'no private key');
    t.match(read(key), 'no certificate');
    t.match(read(pfx()), 'openssl pkcs12');
    t.match(read(certificate, keyOf(leaf, ...secret)), 'is encrypted');
    t.match(read(certificate, keyOf(leaf, '-traditional', ...secret)), 'is encrypted');
    t.match(read(ed448.certificate, ed448.key), 'type ed448');
    t.match(read(certificate.repeat(40), key), 'more than 32');
  });

  t.test('a wildcard covers one label', async (t) => {
    const own = read(leaf.certificate, leaf.key);
    const hosts = ['shop.example', 'a.apps.example', '*.apps.example'];
    const others = ['apps.example', 'a.b.apps.example', '*.example', 'leaf'];
    t.strictSame(
      [...hosts, ...others].filter((host) => typeof own !== 'string' && coversHost(own, host)),
      hosts,
    );
  });

  t.test('damaged files never throw', async (t) => {
    const prng = new Prng(58);
    const kinds = new Set<string>();
    for (let round = 0; round < 200; round++) {
      const file = Buffer.from(leaf.certificate + leaf.key + middle.certificate);
      file[prng.nextBelow(file.length)] = prng.nextBelow(256);
      kinds.add(
        typeof read(file.subarray(0, prng.chance(0.2) ? prng.nextBelow(file.length) : undefined)),
      );
    }
    t.strictSame([...kinds].sort(), ['object', 'string']);
  });
}
