import { execFileSync } from 'node:child_process';
import t from 'tap';
import { expandTemplate } from '../../src/model/template-dialect.ts';
import { expandForReplica, templateContext } from '../../src/model/templates.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { taskObject } from '../support/tasks.ts';

const NODE = { id: 'n1', hostname: 'alpha', os: 'linux', architecture: 'x86_64' };
const context = templateContext(taskObject({ serviceLabels: { b: '2', 'a\t': '1\n' } }), NODE);
const expand = (source: string) =>
  expandTemplate(source, context, { lookups: { secret: () => 'hunter2' } });

t.test('expands conditions, loops, pipelines and functions', async (t) => {
  for (const [source, expected] of [
    ['{{if eq .Task.Slot "1"}}primary{{else}}replica{{end}}', 'primary'],
    ['{{printf "db-%02s" .Task.Slot}}', 'db-01'],
    ['{{join "-" .Service.Name .Task.Slot}}', 'web-1'],
    ['{{range $k, $v := .Service.Labels}}{{$k}}={{$v}};{{end}}', 'a\t=1\n;b=2;'],
    ['{{or (index .Service.Labels "none") "default"}}', 'default'],
    ['{{with .Node}}{{slice .Hostname 0 2}}{{$.Task.Slot}}{{end}}', 'al1'],
    ['{{secret "key" | print "@" | urlquery}}', '%40hunter2'],
    ['{{print "a"}}', 'a'],
    ['{{"\\x41"}}', 'A'],
    ['{{"}}"}}', '}}'],
  ] as const)
    t.equal(expand(source), expected, source);
  t.throws(
    () => expand('{{upper "a"}}'),
    /unknown function/,
    'swarmkit lacks the functions of the CLI',
  );
});

t.test('keeps the results of stored templates where Go differs', async (t) => {
  for (const [source, expected] of [
    ['{{.Service.Labels.com.example.zone}}', ''],
    ['{{.Service.Labels}}', 'map[a\t:1\n b:2]'],
    ['{{.Node.Platform}}', 'map[Architecture:x86_64 OS:linux]'],
    ['{{index .Task "Slot"}}{{index .Task "None"}}', '1'],
    ['{{ /* a */ b /* c */ }}', ''],
    ['{{"a\\/b"}}', 'a/b'],
    ['a\f{{-\u00a0index\v.Task `Slot`\u00a0-}}\u00a0b', 'a1b'],
    ['{{""}}x'.repeat(60_000), 'x'.repeat(60_000)],
  ] as const)
    t.equal(expand(source), expected, JSON.stringify(source.slice(0, 50)));
});

t.test(
  'the name of a replica’s volume stays a template if it needs the node or task',
  async (t) => {
    for (const [source, expected = source] of [
      ['{{printf "%s-%s" .Service.Name .Task.Slot}}', 'db-2'],
      ['a{{index .Task "ID"}}'],
      ['{{print (index .Task "ID")}}'],
      ['{{if .Node.Hostname}}a{{end}}'],
      ['{{print .Service}}'],
      ['{{range 5000}}{{end}}'],
      ['{{printf "%99999d" 1}}'],
    ] as [string, string?][])
      t.equal(expandForReplica(source, { name: 'db', labels: {} }, 2), expected, source);
  },
);

t.test('expensive templates end within a heap of 128 MiB', async (t) => {
  const [steps, text] = ['templates take too many steps', 'templates process too much text'];
  const large = '{{$a := printf "%999999s" "é"}}';
  const cases = [
    ['{{range 1e9}}{{range 1e9}}{{end}}{{end}}', steps],
    ['{{$a := "x"}}{{range 99}}{{$a = print $a $a}}{{end}}', text],
    ['{{printf "%*d" 6e7 1}}', text],
    [`${large}{{join $a ${'"" '.repeat(999)}}}`, text],
    [`${large}{{urlquery $a}}`, steps],
    [`{{range 9999}}${'x'.repeat(999)}{{end}}`, 'templates insert more than 2097152 characters'],
    [`{{print ${'1 '.repeat(200_000)}}}`, 'invalid argument (hidden, line 1)'],
    [`{{${'('.repeat(500_000)}`, 'syntax error or unknown function (hidden, line 1)'],
    [Array.from({ length: 40_000 }, (_, n) => `{{$v${n} := $}}`).join(''), steps],
  ];
  const script = `import { readFileSync } from 'node:fs';
    import { expandTemplate } from './dist/src/model/template-dialect.js';
    for (const [source] of JSON.parse(readFileSync(0)))
      try { expandTemplate(source, ''); } catch (error) { console.log(error.message); }`;
  const output = execFileSync(
    process.execPath,
    ['--max-old-space-size=128', '--input-type=module', '-e', script],
    { input: JSON.stringify(cases), encoding: 'utf8' },
  );
  t.strictSame(
    output.trim().split('\n'),
    cases.map(([, message]) => message),
  );
});

t.test('any template gives a string, or an error that reveals nothing', async (t) => {
  const word = fc.constantFrom(
    ...'. $ .Task.Slot .Service.Labels .hunter2 hunter2 "hunter2" "%*q" 2 -1 1e9 nil | ( ) " /* */ -'.split(
      ' ',
    ),
    '(secret "a")',
  );
  const start = fc.constantFrom(
    ...',if,with,range,$a :=,printf,print,join,index,slice,len,eq,or,js,secret'.split(','),
  );
  const action = fc
    .tuple(start, fc.array(word, { minLength: 1, maxLength: 3 }))
    .map(
      ([first, rest]) =>
        `{{${first} ${rest.join(' ')}}}${/^(?:if|with|range)/.test(first) ? '{{.}}{{end}}' : ''}`,
    );
  const safe =
    /^(?:templates [\w ]+|(?:unknown field|invalid argument|syntax error or unknown function) \(hidden, line 1\))$/;
  let results = 0;
  await fc.assert(
    fc.property(fc.array(action, { minLength: 1, maxLength: 2 }), (actions) => {
      try {
        expand(actions.join(''));
        results += 1;
      } catch (error) {
        if (!safe.test((error as Error).message)) throw error;
      }
    }),
    { numRuns: fuzzRuns(2000) },
  );
  t.ok(results > 50, `${results} templates were valid`);
});
