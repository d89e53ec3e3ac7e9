import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Scenario } from './scenario.ts';
import { formatScenario, parseScenario } from './transcript.ts';

/**
 * Scenarios of a few members, as tests and documentation. UPDATE_SCENARIOS=1 rewrites the transcripts, for review as a
 * diff.
 */
const isUpdate = process.env['UPDATE_SCENARIOS'] === '1';
const folder = fileURLToPath(new URL('../../scenarios/raft/', import.meta.url));

for (const file of readdirSync(folder).filter((name) => name.endsWith('.txt'))) {
  t.test(`scenario ${file}`, async (t) => {
    const text = readFileSync(`${folder}${file}`, 'utf8');
    const scenario = new Scenario();
    const played = parseScenario(text).map((step) => {
      const expected = scenario.play(step.command);
      if (!isUpdate) t.strictSame(expected, step.expected, step.command);
      return { ...step, expected };
    });
    if (isUpdate) writeFileSync(`${folder}${file}`, formatScenario(played));
    else t.equal(formatScenario(played), text, 'the file is formatted');
    t.ok(played.length > 3, 'the scenario has several steps');
  });
}

t.test('detects a different transcript', async (t) => {
  const [step] = parseScenario('# comment\n> group 1\n1: happy\n');
  t.strictSame(step, { before: ['# comment'], command: 'group 1', expected: ['1: happy'] });
  t.notSame(new Scenario().play('group 1'), ['1: happy']);
  t.throws(() => new Scenario().play('levitate 1'), { message: 'no such command: levitate' });
  t.throws(() => parseScenario('text without a command'));
});
