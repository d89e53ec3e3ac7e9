import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { DSCP_OPTION } from '../../src/model/dscp.ts';
import { ENCRYPTION_OPTION } from '../../src/model/encryption.ts';
import { labelRefusal } from '../../src/model/label-problems.ts';
import {
  isLabelName,
  LABEL_NAMES,
  LABELS,
  type Label,
  type LabelScope,
  lowerKeywords,
  readLabel,
} from '../../src/model/labels.ts';
import { MULTICAST_OPTION } from '../../src/model/multicast-limit.ts';

const SCOPES: readonly LabelScope[] = [
  'service',
  'container',
  'node',
  'agent',
  'swarm',
  'network',
  'secret',
  'config',
];
const TABLE = LABEL_NAMES.map((name) => ({ name, ...(LABELS[name] as Label) }));

function readFiles(folder: string, ending: string): string[] {
  const path = join(packageRoot(), folder);
  return readdirSync(path, { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith(ending))
    .map((name) => readFileSync(join(path, name), 'utf8'));
}

const findCode = (cell: string) => [...cell.matchAll(/`([^`]+)`/g)].map(([, code = '']) => code);
const manual = readFiles('docs', '.md').join('\n');

t.test('the manual has one row for each label, which agrees with the table', async (t) => {
  const rows = [...manual.matchAll(/^\| `(shoal\.[^`]+)` \| (.*) \|$/gm)].map(
    ([, name, rest = '']) => ({ name, cells: rest.split(' | ') }),
  );
  const networkOptions = [DSCP_OPTION, MULTICAST_OPTION];
  t.strictSame(rows.map(({ name }) => name).sort(), [...LABEL_NAMES, ...networkOptions].sort());
  for (const { name, syntax, help, scopes, default: fallback } of TABLE) {
    const [values = '', ofDefault = '', meaning = '', places] =
      rows.find((row) => row.name === name)?.cells ?? [];
    t.equal(meaning.replace(/\]\([^)]*\)|[[`]/g, ''), help, `${name}: meaning`);
    t.strictSame(
      findCode(values).filter((text) => syntax.parse(text) === undefined),
      [],
      `${name}: examples`,
    );
    if (syntax.words) t.strictSame(findCode(values).sort(), [...syntax.words].sort(), name);
    if (fallback !== undefined) {
      t.strictSame(findCode(ofDefault), [fallback], `${name}: default`);
      t.not(readLabel(name), undefined, `${name}: the default is valid`);
    }
    if (places !== undefined) t.equal(places, scopes.join(', '), `${name}: scopes`);
  }
});

t.test('every label that the source or the manual names is in the table', async (t) => {
  const source = readFiles('src', '.ts').join('\n');
  const names = [
    ...source.matchAll(/'(shoal\.[a-z.-]*[a-z])'/g),
    ...manual.matchAll(/[` ](shoal\.[a-z.-]*[a-z])[`=]/g),
  ];
  const others = new Set(names.map(([, name = '']) => name).filter((name) => !isLabelName(name)));
  for (const known of [
    'shoal.service',
    'shoal.sock',
    'shoal.invalid',
    'shoal.alow-from',
    MULTICAST_OPTION,
    DSCP_OPTION,
    ENCRYPTION_OPTION,
  ])
    others.delete(known);
  t.strictSame([...others], []);
  t.ok(names.length > 2 * LABEL_NAMES.length);
});

t.test(
  'each label is refused in a wrong place, misspelt or invalid, unless it is stored',
  async (t) => {
    const check = (scope: LabelScope, key: string, value: string, text: string) => {
      const labels = { [key]: value };
      t.match(labelRefusal(scope, labels, { [key]: 'other' }), text, `${key} on ${scope}`);
      t.equal(labelRefusal(scope, { ...labels, team: 'a' }, labels), undefined);
    };
    for (const { name, scopes, syntax, default: valid } of TABLE) {
      for (const scope of SCOPES.filter((one) => !scopes.includes(one)))
        check(scope, name, valid ?? '?', `label ${name} has no effect on`);
      for (const scope of scopes) {
        if (valid !== undefined) t.equal(labelRefusal(scope, { [name]: ` ${valid} ` }), undefined);
        const invalid = ['?', ''].find((one) => syntax.parse(one) === undefined);
        if (invalid !== undefined)
          check(scope, name, invalid, syntax.explain?.(invalid) ?? `it must be ${syntax.wanted}`);
        for (const typo of [name.slice(0, -1), name.toUpperCase(), `${name.replaceAll('-', '_')}_`])
          check(scope, typo, '', `did you mean ${name} (`);
      }
    }
  },
);

t.test('every keyword is taken in any case, and other values stay as they are', async (t) => {
  for (const { name, syntax } of TABLE) {
    const words = syntax.words ?? syntax.wanted.match(/\b(off|none|never|true|false|all|auto)\b/g);
    for (const word of words ?? [])
      t.strictSame(
        readLabel(name, lowerKeywords({ [name]: ` ${word.toUpperCase()}` })),
        syntax.parse(word),
        `${name}=${word}`,
      );
  }
  const kept = {
    'shoal.accept': 'Web',
    'shoal.http.certificate': 'Shop',
    'shoal.volumes': 'Pinned',
    'shoal.drain': '1M',
    'shoal.policy': 'Mine',
    'shoal.http.image': 'caddy:RC',
    a: 'Off',
  };
  t.strictSame(lowerKeywords(kept), kept);
  const stored = { 'shoal.address.mode': 'Routed' };
  t.equal(readLabel('shoal.address.mode', stored), 'link', 'the store decides as that of 0.5');
});

t.test('each refusal names its remedy', async (t) => {
  for (const [scope, key, value, refusal] of [
    [
      'service',
      'shoal.outlier',
      'false',
      'label shoal.outlier=false is not valid: it must be on or off',
    ],
    [
      'swarm',
      'shoal.strategy',
      'pack',
      'label shoal.strategy=pack is not valid: it must be spread, binpack or random',
    ],
    [
      'service',
      'shoal.restart-grace',
      '1m',
      'label shoal.restart-grace has no effect on a service: set it on a node or an agent',
    ],
    [
      'node',
      'shoal.rates',
      '1/s',
      'label shoal.rates is unknown: did you mean shoal.rate (rate limit: new flows per second for each client, port and node, with a burst of N)? If so, set it on a service',
    ],
    [
      'service',
      'shoal.constructor',
      '',
      'label shoal.constructor is unknown: remove it, or give it another prefix than shoal.',
    ],
    [
      'network',
      MULTICAST_OPTION,
      '500',
      "label shoal.multicast-mbit has no effect: it is an option of a network, so set it with '--opt' or under 'driver_opts' in a compose file",
    ],
  ] as const)
    t.equal(labelRefusal(scope, { [key]: value }), refusal);
  const foreign = { 'com.docker.shoal.task': '', shoal: '', 'shoals.x': '' };
  t.equal(labelRefusal('service', foreign), undefined);
});

t.test('a misspelt prefix is refused, and that of another program is not', async (t) => {
  for (const name of LABEL_NAMES)
    for (const prefix of ['shaol.', 'shol.', 'shoall.', 'Shoel.', 'shoal-', 'shoal_', 'SHOAL/']) {
      const typo = name.replace('shoal.', prefix);
      t.match(labelRefusal('service', { [typo]: '' }), `did you mean ${name} (`, typo);
    }
  for (const key of ['shop.rate', 'local.bind', 'goal.check', 'shaol.team', 'bind', '.bind'])
    t.equal(labelRefusal('service', { [key]: '' }), undefined, key);
});

t.test('a refusal is short and printable', async (t) => {
  const keys = Array.from({ length: 5000 }, (_, i) => `shoal.\x1b\ud800${i}${'%'.repeat(200)}`);
  const refusal = labelRefusal('node', Object.fromEntries(keys.map((key) => [key, '']))) ?? '';
  t.match(refusal, /^label shoal.\?\?0%.*; and 4990 more$/);
  t.ok(refusal.length < 4096);
});

t.test(
  'the first object that has a label decides, and an invalid value gives the safe one',
  async (t) => {
    const name = 'shoal.replace-after';
    t.equal(readLabel(name, {}, {}), 20_000);
    t.equal(readLabel(name, {}, { [name]: 'never' }), Infinity);
    t.equal(readLabel(name, { [name]: '0' }, { [name]: 'never' }), 0);
    t.equal(readLabel(name, { [name]: 'soon' }, { [name]: '1m' }), 60_000);
    t.equal(readLabel('shoal.secret-storage', { 'shoal.secret-storage': 'no' }), 'memory');
  },
);

t.test('refuses values beside the valid ones', async (t) => {
  for (const [name, values] of Object.entries({
    'replace-after': ['', '5', '-1s', '481h', 'nevermore'],
    'on-return': ['', 'keep'],
    'secret-storage': ['false'],
    'reserved-subnets': [
      '10.0.0.0',
      '10.0.0/24',
      '10.0.0.0./24',
      '10.0.0.256/24',
      '10.0.0.0/33',
      '10.0.0.0/8,',
      'fd00::/8',
    ],
  }))
    for (const value of values)
      t.match(
        labelRefusal('swarm', { [`shoal.${name}`]: value }),
        `shoal.${name}=${value} is not valid`,
      );
});
