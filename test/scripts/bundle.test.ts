import { readFileSync } from 'node:fs';
import t from 'tap';

const readBundle = (program: string) => readFileSync(`dist/${program}.cjs`, 'utf8');

t.test('V8 can keep the sources of lasting programs outside its heap', async (t) => {
  for (const program of [
    'run-agent',
    'run-cli',
    'run-common',
    'run-lab',
    'shoal-proxy',
    'dataplane-worker',
    'swim-worker',
  ]) {
    const text = readBundle(program);
    const wide = Array.from(text.matchAll(/[\u0080-\uffff]/g), ({ index }) =>
      text.slice(Math.max(0, index - 40), index + 20),
    );
    t.same(wide, [], `${program}: write such characters of a regular expression as escapes`);
  }
});

t.test('a dynamic import of a CommonJS package uses no named export', async (t) => {
  // The bundler breaks long lines at any place.
  const text = readBundle('run-cli').replaceAll('\n', '');
  const imports = /Promise\.resolve\(\)\.then\(\(\)=>__toESM\(require_\w+\(\)(?:,1)?\)\)/g;
  const uses = Array.from(text.matchAll(imports), ({ 0: { length }, index }) => {
    const end = index + length;
    return `${text.slice(index - 40, index)}IMPORT${text.slice(end, end + 9)}`;
  });
  t.not(uses.length, 0, 'the test finds such imports');
  const isSafe = (use: string) => /IMPORT\)\.default|[{;]await IMPORT;|\{default:\w+\}=/.test(use);
  t.strictSame(
    uses.filter((use) => !isSafe(use)),
    [],
  );
});
