import { readFileSync } from 'node:fs';
import t from 'tap';

/** Returns a bundled program with all the chunks that it can load. */
function filesOf(program: string): Map<string, string> {
  const files = new Map([[program, '']]);
  for (const name of files.keys()) {
    const text = readFileSync(`dist/${name}`, 'utf8');
    files.set(name, text);
    for (const [chunk] of text.matchAll(/chunk-\w{8}\.js/g))
      if (!files.has(chunk)) files.set(chunk, '');
  }
  return files;
}

t.test('V8 can keep the sources of lasting programs with one byte a character', async (t) => {
  for (const program of ['main.js', 'shoal-proxy.js', 'dataplane-worker.js', 'swim-worker.js']) {
    const wide = [...filesOf(program)].flatMap(([name, text]) => {
      const at = text.search(/[\u0100-\uffff]/);
      return at === -1 ? [] : `${name}: ${text.slice(Math.max(0, at - 40), at + 20)}`;
    });
    t.same(wide, [], `${program}: write such characters of a regular expression as escapes`);
  }
});

t.test('a dynamic import of a CommonJS package uses no named export', async (t) => {
  const files = filesOf('main.js');
  const uses = [...files.values()].flatMap((text) =>
    // The bundler breaks long lines at any place.
    [...text.replaceAll('\n', '').matchAll(/(.{0,40})import\("\.\/(chunk-\w{8}\.js)"\)(.{0,9})/g)]
      .filter(([, , chunk = '']) => /export default\s+require_/.test(files.get(chunk) ?? ''))
      .map(([, before, , after]) => `${before}IMPORT${after}`),
  );
  t.not(uses.length, 0, 'the test finds such imports');
  const isSafe = (use: string) => /IMPORT\)\.default|[{;]await IMPORT;|\{default:\w+\}=/.test(use);
  t.strictSame(
    uses.filter((use) => !isSafe(use)),
    [],
  );
});
