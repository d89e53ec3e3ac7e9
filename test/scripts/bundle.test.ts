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
