import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch, shoalCommand } from '../shoal.ts';

/** The slowest case takes about 4 s of processor time, which depends little on the machine's load. */
const CAPS = ['--core=0', '--cpu=20', '--data=1500000000'];
const TOO_LARGE = /expands to more than/;
const MIB = 'x'.repeat(1 << 20);
const HEAD = 'services:\n  a:\n    image: x\n';

const lines = (count: number, line: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join('');
const services = (count: number, keys: (at: number) => string) =>
  `services:\n${lines(count, (at) => `  s${at}: {image: x, ${keys(at)}}`)}`;

interface Case {
  /** The compose file, and other files by name. */
  readonly text?: string;
  readonly files?: Readonly<Record<string, string>>;
  /** A shell command in which `"$@"` is shoal. */
  readonly command?: string;
  /** Part of standard error; absent if the file is accepted without a word. */
  readonly says?: RegExp;
}

const CASES: Readonly<Record<string, Case>> = {
  'many keys': { text: `${HEAD}    environment:\n${lines(50_000, (at) => `      K${at}: v`)}` },
  'many aliases': { text: `${HEAD}x-a: &a v\nx-b: [${'*a,'.repeat(40_000)}]` },
  'many tokens': { text: `x-a: [${'a,'.repeat(2_000_000)}]`, says: /YAML tokens/ },
  'many syntax errors': { text: `x-a: [${','.repeat(900_000)}]`, says: /invalid YAML/ },
  'many wrong values': {
    text: `${HEAD}    ports: [${'[],'.repeat(200_000)}]`,
    says: /ports\[0\]: /,
  },
  'many stray brackets': { text: ']\n'.repeat(450_000), says: /invalid YAML/ },
  'many documents': { text: '---\n'.repeat(1_000_000), says: TOO_LARGE },
  'deep brackets': { text: `x-a: ${'['.repeat(4_000_000)}`, says: /too deeply nested/ },
  'deep lists': { text: '- '.repeat(2_000_000), says: /too deeply nested/ },
  'aliases of a long text': {
    text: `x-a: &a ${MIB}\n${HEAD}    command: [${'*a,'.repeat(2_000)}]`,
    says: TOO_LARGE,
  },
  'merges of merges': {
    text: `x-0: &a0 {}\n${lines(30, (at) => `x-${at + 1}: &a${at + 1} {<<: [*a${at}, *a${at}]}`)}`,
    says: TOO_LARGE,
  },
  'a long key': { text: `? ${MIB}\n: [${'a,'.repeat(1_000)}]`, says: /a key can have at most/ },
  'a long path': {
    text: `${HEAD}    volumes: ['.${'/a'.repeat(400_000)}${'/b/..'.repeat(400_000)}:/v']`,
    says: /has more than 4096 characters/,
  },
  'many reset keys': {
    text: `${HEAD}    labels:\n${lines(15_000, (at) => `      k${at}: v\n      r${at}: !reset`)}`,
    command: '"$@" stack config -c compose.yml -c compose.yml',
  },
  'files that include the next twice': {
    files: Object.fromEntries(
      Array.from({ length: 25 }, (_, at) => [
        at === 0 ? 'compose.yml' : `${at}.yml`,
        at === 24 ? HEAD : `include: [${at + 1}.yml, ${at + 1}.yml]`,
      ]),
    ),
    says: TOO_LARGE,
  },
  'one file named many times': {
    text: `include: [{path: [${'b.yml,'.repeat(20_000)}]}]`,
    files: { 'b.yml': `${HEAD}    environment: [${'A,'.repeat(20_000)}]` },
    says: TOO_LARGE,
  },
  'many services that extend one': {
    text: services(2_000, (at) => (at === 0 ? 'user: u' : 'extends: s0')),
  },
  'extends of a large service': {
    text: services(1_000, (at) => (at === 0 ? `dns: [${'a,'.repeat(20_000)}]` : 'extends: s0')),
    says: TOO_LARGE,
  },
  'a long chain of extends': {
    text: services(100, (at) => `extends: s${at + 1}`),
    says: /nested more than 32 levels/,
  },
  'a long chain of dependencies': {
    text: services(4_000, (at) => (at === 3_999 ? '' : `depends_on: [s${at + 1}]`)),
  },
  'a long variable, used often': {
    text: `${HEAD}    user: ${'$A'.repeat(500_000)}`,
    files: { '.env': `A=${MIB.slice(10)}` },
    says: TOO_LARGE,
  },
  'variables that double': {
    text: HEAD,
    files: { '.env': `A=x\n${'A=$A$A\n'.repeat(19)}${lines(50_000, (at) => `B${at}=$A`)}` },
    says: TOO_LARGE,
  },
  'nested defaults': { text: `${HEAD}    user: ${'${A:-'.repeat(500_000)}`, says: /nested more/ },
  'an env file in many services': {
    text: services(1_000, () => 'env_file: a.env'),
    files: { 'a.env': lines(50_000, (at) => `A${at}=1`) },
    says: TOO_LARGE,
  },
  'comments in an env file': {
    text: HEAD,
    files: { '.env': `A=${' #'.repeat(200_000)}\u2028x\nB="${'\\"'.repeat(200_000)}"` },
  },
  'port ranges': {
    text: `${HEAD}    ports: [${'1-16000,'.repeat(50_000)}]`,
    says: TOO_LARGE,
  },
  'mounts of a volume with many labels': {
    text: `${HEAD}    volumes: [${'"v:/v",'.repeat(20_000)}]\nvolumes:\n  v:\n    labels:\n${lines(20_000, (at) => `      k${at}: v`)}`,
    says: TOO_LARGE,
  },
  'many options of a mount': {
    text: `${HEAD}    tmpfs: /t:${'exec,'.repeat(200_000)}`,
    says: TOO_LARGE,
  },
  'digits that are no number': {
    text: `${HEAD}    deploy: {resources: {limits: {cpus: ${'1'.repeat(1 << 20)}x}}}`,
    says: /must be a number/,
  },
  'a long quoted command': {
    text: `${HEAD}    command: a "${'$A'.repeat(7)}"`,
    files: { '.env': `A=${MIB.slice(10)}` },
  },
  'an error below a long path': {
    text: `${HEAD}    networks:\n      ${'a.'.repeat(500)}: {aliases: 1}`,
    says: /compose\.yml:5: /,
  },
  'an endless pipe': {
    command: `yes '# comment' | "$@" stack config -c -`,
    says: /standard input: the file is larger than 4194304 bytes/,
  },
  'a device': { command: '"$@" stack config -c /dev/zero', says: /larger than/ },
  'a device as env file': { text: `${HEAD}    env_file: /dev/zero`, says: /larger than/ },
  'variables of a game day': {
    text: `variables: {a: ${'x'.repeat(4_000)}}\nsteps:\n${lines(250, () => `- {run: "${'{a}'.repeat(1_300)}"}`)}`,
    command: '"$@" gameday compose.yml',
    says: TOO_LARGE,
  },
};

for (const [name, { text, files, command, says }] of Object.entries(CASES))
  t.test(`reads or refuses within the caps: ${name}`, async (t) => {
    const folder = scratch(t);
    for (const [file, content] of Object.entries({ 'compose.yml': text ?? '', ...files }))
      writeFileSync(join(folder, file), content);
    const { status, stderr } = spawnSync(
      'prlimit',
      [...CAPS, 'sh', '-c', command ?? '"$@" stack config -c compose.yml', 'sh', ...shoalCommand],
      {
        cwd: folder,
        env: { ...process.env, SHOAL_SOCKET: join(folder, 'absent.sock') },
        stdio: ['ignore', 'ignore', 'pipe'],
        encoding: 'utf8',
        maxBuffer: 16 << 20,
      },
    );
    t.match(stderr.slice(0, 2_000), says ?? /^$/);
    // `stack config` only warns of what cannot be converted.
    t.equal(status, says === undefined || stderr.startsWith('warning: ') ? 0 : 1);
  });
