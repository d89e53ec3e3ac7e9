import type { Command } from 'commander';
import t from 'tap';
import { parseDaysFlag, parseWaitTimeout } from '../../src/cli/flags.ts';
import { makeProgram } from '../../src/commands.ts';

t.test('flags that took only a number also take a duration', async (t) => {
  t.strictSame(
    ['25', '25s', '1m30s', '999999'].map(parseWaitTimeout),
    [25_000, 25_000, 90_000, 999_999_000],
  );
  for (const text of ['', '0', '0s', '-1', '5x', '1000h'])
    t.throws(() => parseWaitTimeout(text), /--wait-timeout must be a duration/, text);
  t.strictSame(['30', '30d', '720h'].map(parseDaysFlag), [30, 30, 30]);
  for (const text of ['', 'd', '0', '1.5', '36h', '-1d'])
    t.throws(() => parseDaysFlag(text), /whole number of days/, text);
});

t.test('every flag for a time span is declared as a duration', async (t) => {
  const flagsOf = ({ options, commands }: Command): string[] => [
    ...options.map(({ flags }) => flags),
    ...commands.flatMap(flagsOf),
  ];
  const spans = flagsOf(await makeProgram([])).filter((flags) =>
    /(?:timeout|delay|period|window|expiry|seconds) <|<(?:s|ms|seconds|minutes)>/.test(flags),
  );
  t.ok(spans.includes('--wait-timeout <duration>'));
  t.strictSame(
    spans.filter((flags) => !flags.endsWith('<duration>')),
    [],
  );
});
