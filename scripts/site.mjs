// `npm run site [-- FOLDER]`: builds the manual as a static site, with mdBook. docs/README.md and docs/internals/README.md give the navigation.
import { spawnSync } from 'node:child_process';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { root, setup } from './setup.mjs';
import { toolFolder } from './tool-paths.mjs';

const BOOK = `[book]
title = "Shoal"
language = "en"

[build]
create-missing = false

[output.html]
no-section-label = true
smart-punctuation = false
additional-css = ["site.css"]
additional-js = ["diagrams.js"]
fold = { enable = true, level = 0 }
print = { enable = false }
`;

/** The pictures are drawn for a white page, and a phone has no room for wide margins in tables. */
const STYLE = `main img, .mermaid { background: white; border-radius: 4px; }
main table { margin: 0; }
main table td, main table thead th { padding: 4px 8px; text-align: left; vertical-align: top; }
main :not(pre) > code { overflow-wrap: break-word; }
`;

/** Only a page with a diagram loads the library. */
const DIAGRAMS = `const blocks = document.querySelectorAll('code.language-mermaid');
for (const { parentElement, textContent } of blocks)
  parentElement.replaceWith(Object.assign(document.createElement('div'), { className: 'mermaid', textContent }));
if (blocks.length > 0)
  document.head.append(Object.assign(document.createElement('script'), { src: path_to_root + 'mermaid.js', onload: () => mermaid.run() }));
`;

/** @param {string} path */
const read = (path) => readFileSync(join(root, path), 'utf8');

/** @param {string} folder @param {string} text */
const listLinks = (folder, text) =>
  Array.from(text.matchAll(/\[([^\]]+)\]\(([^#:)]+)[#)]/g), ([, title, file = '']) => ({
    title,
    path: join(folder, file),
  }));

/**
 * An item without a link becomes a heading that folds its pages. The decisions stand below their index.
 *
 * @param {string} index
 */
function listItems(index) {
  return read(index)
    .split('\n')
    .flatMap((line) => {
      if (line.startsWith('## ')) return [`\n${line.slice(1)}\n`];
      const [, bullet, text = ''] = /^( *- )(.*)/.exec(line) ?? [];
      if (bullet === undefined) return [];
      const [{ title, path } = { title: text, path: '' }] = listLinks(dirname(index), text);
      const below = path === 'docs/adr/README.md' ? listLinks('docs/adr', read(path)) : [];
      const heading = (/** @type {string} */ file) => read(file).split('\n', 1)[0]?.slice(2);
      return [
        `${bullet}[${title}](${path})`,
        ...below.map((page) => `  - [${heading(page.path)}](${page.path})`),
      ];
    });
}

/** mdBook renders only the pages of its summary, so the contributors' pages are folded into one last entry. */
function formatSummary() {
  const internals = 'docs/internals/README.md';
  return [
    '[Shoal](README.md)',
    '[Contents](docs/README.md)',
    ...listItems('docs/README.md'),
    '\n# For contributors\n',
    `- [Internals](${internals})`,
    ...listItems(internals).map((item) => `  ${item}`),
    '',
  ].join('\n');
}

/** Copies the pages and the files to which they link, to the places that they have in the checkout. @param {string} target */
function copySources(target) {
  const pages = readdirSync(join(root, 'docs'), { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join('docs', name));
  for (const page of [
    'README.md',
    'ARCHITECTURE.md',
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    'SECURITY.md',
    'bench/README.md',
    ...listLinks('docs/internals', read('docs/internals/README.md'))
      .map(({ path }) => path)
      .filter((path) => path.startsWith('src/')),
    ...pages,
  ]) {
    const text = read(page);
    const prose = text.replace(/^```.*?^```/gms, '').replace(/`[^`\n]*`/g, 'code');
    for (const { path } of listLinks(dirname(page), prose))
      if (!path.endsWith('.md')) cpSync(join(root, path), join(target, path), { recursive: true });
    mkdirSync(dirname(join(target, page)), { recursive: true });
    // mdBook renames README.md to index.html, but not in links.
    writeFileSync(join(target, page), text.replace(/(\]\([\w./-]*)README\.md/g, '$1index.md'));
  }
}

await setup('tools');
const output = resolve(process.argv[2] ?? join(root, 'build/site'));
const book = mkdtempSync(join(tmpdir(), 'shoal-site-'));
try {
  copySources(join(book, 'src'));
  cpSync(
    join(root, 'node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js'),
    join(book, 'src/mermaid.js'),
  );
  const files = {
    'book.toml': BOOK,
    'site.css': STYLE,
    'diagrams.js': DIAGRAMS,
    'src/SUMMARY.md': formatSummary(),
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(book, name), text);
  const installed = toolFolder('mdbook');
  const program = installed === undefined ? 'mdbook' : join(installed, 'bin/mdbook');
  const { error, status } = spawnSync(program, ['build', book], { stdio: 'inherit' });
  if (error) process.stderr.write("mdbook is missing: install it, or run 'npm run test:tools'\n");
  process.exitCode = status ?? 1;
  if (status === 0) {
    // mdBook would empty the folder, which may have other files.
    cpSync(join(book, 'book'), output, { recursive: true });
    process.stdout.write(`${join(output, 'index.html')}\n`);
  }
} finally {
  rmSync(book, { recursive: true });
}
