import t from 'tap';
import { Template } from '../../src/base/template/execute.ts';
import { FUNCTIONS } from '../../src/base/template/functions.ts';
import { TemplateError } from '../../src/base/template/value.ts';
import { nodeType } from '../../src/cli/format/go-types.ts';
import { formatList } from '../../src/cli/format/list.ts';
import { STACK_VIEW } from '../../src/cli/format/views.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

// `docker-parity.test.ts` compares the results of valid templates with docker's.

const data = nodeType({ ID: 'n1', Spec: { Labels: { a: 'b' } }, More: { List: [1, 'x', null] } });
const run = (source: string) => new Template(source).run(data);

t.test('reads what newer versions of Go and of the agent have', async (t) => {
  t.equal(run('{{range 3}}{{.}}{{end}}'), '012');
  t.equal(run('{{with .ManagerStatus}}a{{else with .ID}}{{.}}{{end}}'), 'n1');
  t.equal(run('{{.More}} {{.More.Nope.Deeper}}'), 'map[List:[1 x <nil>]] <no value>');
  t.equal(run("{{'a'}} {{`\\n`}}"), '97 \\n');
});

t.test('names the mistake in a template', async (t) => {
  for (const [source, message] of [
    ['{{.ID', /'}}' is missing at the end/],
    ['{{}}', /a value is missing before '}}'/],
    ['{{ID}}', /no function 'ID': a field begins with a dot/],
    ['{{if .ID}}', /{{if}} has no {{end}}/],
    ['{{end}}', /{{end}} has no if/],
    ['{{break}}', /outside a range/],
    ['{{if 1}}{{$a := 1}}{{end}}{{$a}}', /\$a is not declared/],
    ["{{index .Spec.Labels 'ab'}}", /a string needs double quotes/],
    ['{{"\\q"}}', /not a valid escape sequence/],
    ['{{.Spec.Lables}}', /no field \.Lables: use \.Labels/],
    ['{{.constructor}}', /no field \.constructor/],
    ['{{.ID.length}}', /a string has no field \.length/],
    ['{{.ManagerStatus.Leader}}', /not set: test that with 'if'/],
    ['{{.ID 1}}', /has arguments/],
    ['{{upper 1}}', /upper: a string is needed, not a number/],
    ['{{upper}}', /too few arguments/],
    ['{{eq 1 "1"}}', /cannot be compared/],
    ['{{index .More.List 3}}', /has no index 3/],
    ['{{range .ID}}{{end}}', /range needs a list/],
  ] as const)
    t.throws(() => run(source), message, source);
});

t.test('limits the size, depth, steps and output of a template', async (t) => {
  for (const [source, message] of [
    ['x'.repeat(70_000), /longer than/],
    [`{{${'('.repeat(5000)}`, /nested/],
    ['{{if 1}}'.repeat(5000), /nested/],
    [`{{if 0}}${'{{else if 0}}'.repeat(4000)}{{end}}`, /nested/],
    ['{{range 1e9}}{{range 1e9}}{{end}}{{end}}', /steps/],
    ['{{$a := "x"}}{{range 99}}{{$a = print $a $a}}{{end}}', /characters/],
    [`{{$a := pad "x" 0 9999999}}{{print ${'$a '.repeat(999)}}}`, /characters/],
    ['{{pad "x" 1e12 0}}', /characters/],
    ['{{printf "%*d" 1e12 1}}', /characters/],
    ['{{join (split (pad "x" 0 99999) "") (pad "x" 0 99999)}}', /characters/],
    ['{{split (pad "x" 0 9999999) ""}}', /parts/],
  ] as const)
    t.throws(() => run(source), message, source.slice(0, 50));
  const format = 'table {{pad "x" 0 999999}}\t.{{range 999}}\n\t.{{end}}';
  t.throws(() => formatList(STACK_VIEW, [], { format }), /characters/, 'padding counts too');
});

t.test('any template gives a text or a TemplateError', async (t) => {
  const operand = fc.constantFrom(
    ...[
      '.',
      '.ID',
      '.Spec',
      '.Spec.Labels',
      '.More.List',
      '.CreatedAt',
      '.CreatedAt.Format',
      '$',
      '$a',
    ],
    ...[
      '.ManagerStatus',
      'nil',
      'true',
      '0',
      '-1',
      '2',
      '1.5',
      '""',
      '"a"',
      '"%-5.2q%x%c%g"',
      '"%*.*f"',
      '"\\ud800"',
    ],
  );
  const call = fc
    .tuple(
      fc.oneof(fc.constantFrom(...FUNCTIONS.keys()), operand),
      fc.array(operand, { maxLength: 4 }),
    )
    .map(([first, rest]) => [first, ...rest].join(' '));
  const start = fc.constantFrom(
    '',
    '',
    '- ',
    'if ',
    'with ',
    'range ',
    'range $a, $b := ',
    '$a := ',
    '$a = ',
  );
  const action = fc
    .tuple(start, fc.array(call, { minLength: 1, maxLength: 2 }))
    .map(
      ([word, calls]) =>
        `{{${word}${calls.join(' | ')}}}${/^[iwr]/.test(word) ? '{{.}}{{end}}' : ''}`,
    );
  const noise = fc.constantFrom(...'{{ }} ( ) " \' ` | /* */ - \\ {{else}} {{end}}'.split(' '));
  const source = fc.array(fc.oneof({ arbitrary: action, weight: 6 }, noise, fc.string()), {
    maxLength: 3,
  });
  let results = 0;
  await fc.assert(
    fc.property(source, (parts) => {
      try {
        run(`{{$a := 1}}${parts.join('')}`);
        results += 1;
      } catch (error) {
        if (!(error instanceof TemplateError)) throw error;
      }
    }),
    { numRuns: fuzzRuns(3000) },
  );
  t.ok(results > 100, `${results} templates were valid`);
});
