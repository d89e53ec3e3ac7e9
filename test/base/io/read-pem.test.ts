import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readPem } from '../../../src/base/io/read-pem.ts';

const PEM = '-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n';

t.test('a PEM file is read as editors save it, or refused by name', async (t) => {
  const path = join(t.testdir(), 'ca.pem');
  const read = (content: string | Buffer) => {
    writeFileSync(path, content);
    return readPem(path);
  };
  for (const end of ['\n', '\r\n', '\r']) t.equal(read(`\ufeff${PEM.replaceAll('\n', end)}`), PEM);
  t.throws(() => read(Buffer.from(PEM, 'utf16le')), /ca\.pem is not UTF-8 text/);
  t.throws(() => read(''), /ca\.pem has no line that starts with -----BEGIN/);
});
