import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readServiceSpec } from '../../../src/api/index.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { loadCompose, toStack } from '../../../src/cli/compose/load.ts';
import { listServiceMistakes } from '../../../src/model/service-mistakes.ts';
import { exactly } from '../../support/exactly.ts';

const folder = t.testdir({});
const SERVICE = 'services:\n  web:\n    image: nginx\n';

/** Completes an example that shows only a part of a file. Returns `undefined` for YAML of another kind. */
function completeFile(block: string): string | undefined {
  if (/^(?:#.*\n)*services:/.test(block))
    return /\b(?:image|build):/.test(block) ? block : undefined;
  if (block.startsWith('        ')) return `${SERVICE}    deploy:\n      labels:\n${block}`;
  return /^(?: {4}\w|networks:)/.test(block) ? SERVICE + block : undefined;
}

function listWarnings(text: string): string[] {
  const path = join(folder, 'compose.yml');
  writeFileSync(path, text);
  for (const [, name = ''] of text.matchAll(/\bfile: ([\w./]+)/g))
    writeFileSync(join(folder, name), 'content');
  const warnings: string[] = [];
  const warn = (message: string) => warnings.push(message);
  const env = { DB_PASSWORD: 'given' };
  const loaded = loadCompose({ paths: [path], env, warn, stack: 'shop' });
  const mistakes = toStack(loaded, 'shop', warn).services.flatMap(({ spec }) =>
    listServiceMistakes(readServiceSpec(spec)),
  );
  // An excerpt need not show the port or the name to which its labels apply.
  for (const { kind, describe } of mistakes)
    if (kind !== 'idle' || !text.startsWith(SERVICE)) warnings.push(describe());
  return warnings;
}

t.test("the manual's compose files are read without an error or a warning", async (t) => {
  const pages = readdirSync(join(packageRoot(), 'docs'), { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join('docs', name));
  const examples = ['README.md', ...pages].flatMap((page) =>
    Array.from(readFileSync(join(packageRoot(), page), 'utf8').matchAll(/^```yaml\n([^`]*)/gm))
      .flatMap(([, block = '']) => completeFile(block) ?? [])
      .map((text) => ({ page, text })),
  );
  t.ok(examples.length > 25, 'examples are found');
  for (const { page, text } of examples) t.strictSame(listWarnings(text), [], page);
  t.match(
    listWarnings(completeFile('        shoal.htp.host: a.example.org\n') ?? ''),
    exactly([/unknown/]),
  );
});
