import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';

export interface Recipe {
  /** The commands of the `console` blocks, except `init`. */
  readonly script: string;
  /** The commands from `shoal swarm init` on. */
  readonly init: string;
  /** The text of the `nft` block. */
  readonly ruleset: string;
}

/** Reads the code blocks under a heading of docs/firewalls.md. */
export function readRecipe(heading: string): Recipe {
  const page = readFileSync(join(packageRoot(), 'docs/firewalls.md'), 'utf8');
  const section = page.split(/^#{2,3} /m).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`docs/firewalls.md has no section '${heading}'`);
  const textOf = (language: string) =>
    section
      .split('```')
      .filter((block) => block.startsWith(`${language}\n`))
      .map((block) => block.slice(language.length + 1))
      .join('');
  const commands = textOf('console').replace(/^# /gm, '');
  const [script = '', init = ''] = `\n${commands}`.split(/^(?=shoal swarm init)/m);
  return { script, init, ruleset: textOf('nft') };
}
