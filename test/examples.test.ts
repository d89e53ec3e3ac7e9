import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.ts';
import { makeProgram } from '../src/commands.ts';

/** Every example is safe to paste on a public host. */

const ANYWHERE = String.raw`(?:tcp://)?(?:0\.0\.0\.0|\[::\])`;

/** Each kind has a test, and texts that it must find. It is applied to single lines and to whole code blocks. */
const UNSAFE: Readonly<Record<string, readonly [(text: string) => boolean, ...string[]]>> = {
  'serves a folder': [
    (text) =>
      /http\.server|SimpleHTTPServer|busybox httpd|php -S|http-server|npx serve|file-server|-run -e httpd/.test(
        text,
      ),
    'shoal run --network mesh -- python3 -m http.server 80',
    'busybox httpd -f',
  ],
  'publishes a host task that runs as root': [
    (text) =>
      [
        ...text.split('\n').filter((line) => /service create\b.* host\b/.test(line)),
        ...text.split(/^ {2}(?=[\w-]+:)/m).filter((service) => /image: ["']?host\b/.test(service)),
      ].some(
        (service) =>
          /\s(?:-p|--publish)[ =]|\bports:/.test(service) &&
          /(?:--user[ =]| -u |\buser: )["']?(?:root|0)\b/.test(service),
      ),
    'shoal service create --user root --publish 80:80 host server',
    'services:\n  a:\n    user: nobody\n  b:\n    image: host\n    user: "0"\n    ports: ["80:80"]',
  ],
  'opens an API, metrics or a page without login on all addresses': [
    (text) =>
      new RegExp(`(?:metrics|tcp)-address"?[ =:]+"?${ANYWHERE}`).test(text) ||
      /agent .*--tcp-insecure|"tcp-insecure": *true|dockerd .*-H[ =]tcp:/.test(text) ||
      new RegExp(`(?:--no-tls|--classic-plain|shoal ui ).*${ANYWHERE}`).test(text) ||
      new RegExp(`${ANYWHERE}.*(?:--no-tls|--classic-plain)`).test(text) ||
      /--api\.insecure|ssh .*-L ?(?:0\.0\.0\.0|\*):/.test(text),
    'shoal agent --metrics-address 0.0.0.0:9477',
    '{"tcp-address": "[::]:2375"}',
    'shoal agent --tcp-address 192.0.2.1:2375 --tcp-insecure',
    'shoal swarm manage -H tcp://0.0.0.0:3376 --no-tls',
  ],
  'sets a secret that every reader knows': [
    (text) =>
      /(?:PASSWORD|PASSWD|SECRET|TOKEN|(?:API|ACCESS|SECRET)_KEY)(?:=|: )["']?[a-z\d]/.test(text) ||
      /--password[ =][a-z\d]+\b(?<!-stdin)|(?:echo|printf) [^|$]*\| *docker secret create/.test(
        text,
      ) ||
      /SWM(?:TKN|KEY)-1-\w{8}/.test(text),
    'docker service create -e POSTGRES_PASSWORD=example postgres',
    'environment:\n  API_TOKEN: "abc"',
    'echo hunter2 | docker secret create db -',
  ],
};

function helpTexts(command: Command): { source: string; text: string }[] {
  let text = '';
  command.configureOutput({ writeOut: (part) => (text += part) }).outputHelp();
  return [{ source: `${command.name()} --help`, text }, ...command.commands.flatMap(helpTexts)];
}

/** The source has the texts that commands print, and the scripts have those of the man page. */
function fileTexts(): { source: string; text: string }[] {
  const root = packageRoot();
  const below = (folder: string) =>
    readdirSync(join(root, folder), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name));
  const pages = ['.', 'bench']
    .flatMap((folder) => readdirSync(join(root, folder)).map((name) => join(root, folder, name)))
    .filter((path) => path.endsWith('.md') && !path.endsWith('CHANGELOG.md'));
  return [...pages, ...['docs', 'examples', 'packaging', 'scripts/package'].flatMap(below)]
    .concat(join(root, 'src/model/problem-texts.ts'))
    .concat(
      'agent bench cli faults features gameday health lab setup'
        .split(' ')
        .flatMap((name) => below(`src/${name}`)),
    )
    .map((source) => ({ source, text: readFileSync(source, 'utf8') }));
}

const texts = [...fileTexts(), ...helpTexts(await makeProgram(['help', 'agent']))];
const examples = texts.flatMap(({ source, text }) => {
  const blocks = /\.ya?ml$/.test(source)
    ? [text]
    : text.split(/^```.*$/m).filter((_, i) => i % 2 === 1);
  return [...text.replaceAll('\\\n', '').split('\n'), ...blocks].map((text) => ({ source, text }));
});

t.test('the examples of pages and help texts are found', async (t) => {
  const sources = examples.filter(({ text }) => text.endsWith('host shoal hello'));
  for (const name of ['README.md', 'install.md', 'create --help'])
    t.ok(
      sources.some(({ source }) => source.endsWith(name)),
      name,
    );
});

for (const [kind, [isUnsafe, ...samples]] of Object.entries(UNSAFE))
  t.test(`no example ${kind}`, async (t) => {
    for (const sample of samples) t.ok(isUnsafe(sample), sample);
    t.strictSame(
      examples.filter(({ text }) => isUnsafe(text)),
      [],
    );
  });
