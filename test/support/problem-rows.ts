/** Words each row of each table of problems with many sets of sample fields, to find the remedies that it can have. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { Prng } from '../../src/base/prng.ts';
import { PROBLEM_TABLES } from '../../src/model/problem-texts.ts';
import { CAUSES, DATA_WAITS, OBSTACLES, type Wording } from '../../src/model/task-reasons.ts';

/** A row gets this many sets of fields for each remedy that it turns out to have. */
const ROUNDS = 30;
const ROUNDS_MAX = 600;
const source = join(packageRoot(), 'src');
export const files = readdirSync(source, { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts'))
  .map((name) => ({ name, text: readFileSync(join(source, name), 'utf8') }));
export const withTables = files.filter(({ text }) => text.includes('defineProblems('));
for (const { name } of withTables) await import(`../../src/${name.replace(/ts$/, 'js')}`);

const errors = Object.values<Wording>({ ...CAUSES, ...DATA_WAITS }).flatMap(({ text, foreign }) =>
  [text?.replaceAll(/\{\w+\}/g, 'x'), foreign?.source.split('|')[0]].filter(Boolean),
);
const OPTIONAL = Symbol('any value');

/** The values of the fields that choose between wordings. Any other field is a sample that serves as every type. */
const CHOICES: Readonly<Record<string, readonly unknown[]>> = {
  error: errors,
  obstacles: [[], ...Object.keys(OBSTACLES).map((code) => [code])],
  kind: ['service', 'node', 'swarm', 'network'],
  scope: ['swarm', 'node'],
  role: ['manager', 'worker'],
  state: ['down', 'paused', 'complete', 'rejected', 'failed'],
  use: ['node', 'root', 'api', 'data', 'gossip', 'control'],
  reason: [
    'writer',
    'restoring',
    'unmounted',
    'unknown',
    'swapped',
    'superseded',
    'missing',
    'rateLimited',
  ],
  outcome: ['unreachable', 'no_task', 'denied', 'limited', 'blocked', 'silent'],
  protocol: ['tcp', 'udp'],
  mode: ['link', 'routed'],
  name: ['web', 'shoal-http'],
  keys: [['a', 'b']],
  listensOn: [[], [80]],
  onLoopback: [[], [80]],
  // These rows repeat the remedy of a firewall's rule, of an update's verdict or of another row.
  remedy: [OPTIONAL, "run 'nft COMMAND'"],
  commands: ['iptables COMMAND', undefined],
  port: [OPTIONAL, 'tcp/80', 'udp/53'],
  ...Object.fromEntries(
    ['drop', 'wait', 'mismatch', 'stored', 'limit', 'limits'].map((name) => [
      name,
      [OPTIONAL, undefined],
    ]),
  ),
};

/** Returns a value that is an object with every field, a list, a function, the number 1 and the word `1`. */
function makeSample(prng: Prng): unknown {
  const fields = new Map<string | symbol, unknown>();
  const choose = (key: string | symbol): unknown => {
    if (key === Symbol.toPrimitive || key === 'toString') return () => '1';
    if (key === 'length') return 1;
    if (key in Array.prototype && !Object.hasOwn(CHOICES, key)) {
      const list = [makeSample(prng)];
      return Reflect.get(list, key).bind?.(list);
    }
    if (typeof key === 'symbol') return undefined;
    if (/^(?:is|has|are)[A-Z]/.test(key)) return prng.chance(0.5);
    const values = (Object.hasOwn(CHOICES, key) && CHOICES[key]) || [OPTIONAL];
    const value = values.find((_, at) => prng.chance(1 / (values.length - at)));
    return value === OPTIONAL ? makeSample(prng) : value;
  };
  return new Proxy(() => {}, {
    apply: () => makeSample(prng),
    ownKeys: () => ['isPublic', 'scope', 'warnings', 'keys', 'margin'],
    getOwnPropertyDescriptor: () => ({ enumerable: true, configurable: true }),
    get(_, key) {
      if (!fields.has(key)) fields.set(key, choose(key));
      return fields.get(key);
    },
  });
}

/** A set of fields that a row cannot word does not have its type. */
function listRemedies(row: (fields: never) => { remedy: string }): string[] {
  const prng = new Prng(1);
  const remedies = new Set<string>();
  for (let round = 0; round < Math.min(ROUNDS * (remedies.size || 10), ROUNDS_MAX); round++)
    try {
      remedies.add(String(row(makeSample(prng) as never).remedy));
    } catch (error) {
      if (!(error instanceof TypeError || error instanceof RangeError)) throw error;
    }
  return [...remedies];
}

export const rows = PROBLEM_TABLES.flatMap((table) =>
  Object.entries(table).map(([key, row]) => ({ key, remedies: row ? listRemedies(row) : [] })),
);
