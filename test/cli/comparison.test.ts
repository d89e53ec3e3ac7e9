import t from 'tap';
import { parseExpectations } from '../../src/bench/cli/expect.ts';
import { BENCHES } from '../../src/bench/core/metrics.ts';
import { CliError } from '../../src/cli/error.ts';
import { evaluateAssertion, parseAssertion } from '../../src/gameday/core/assertions.ts';

const PARSERS = {
  benchmark: (rest: string) => parseExpectations(`p99${rest}`, BENCHES.mesh)[0]!,
  'game day': (rest: string) => {
    const assertion = parseAssertion(`healed${rest}`);
    return { holds: (healed: number) => evaluateAssertion(assertion, { healed }, []).passed };
  },
};

for (const [name, parse] of Object.entries(PARSERS))
  t.test(`the assertions of a ${name} have all operators`, async (t) => {
    const passing = {
      '<2ms': [1],
      ' <= 2ms': [1, 2],
      ' within 2 ms': [1, 2],
      '=2ms': [2],
      ' == 2000us': [2],
      '>=0.002s': [2, 3],
      ' > 2ms ': [3],
    };
    for (const [rest, want] of Object.entries(passing))
      t.strictSame([1, 2, 3].filter(parse(rest).holds), want, rest);
    for (const rest of ['', '<', ' 2ms', '=>2ms', '<>2ms', '===2ms', '< <2ms', 'within 2ms', '<2'])
      t.throws(() => parse(rest), CliError, `'${rest}'`);
  });
