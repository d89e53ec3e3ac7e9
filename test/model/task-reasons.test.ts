import t from 'tap';
import { readSentence, writeSentence } from '../../src/base/sentence.ts';
import { publicReason } from '../../src/health/page/core/disclosure.ts';
import { redactObject, redactStatus } from '../../src/health/report/core/redact.ts';
import {
  CAUSES,
  DATA_WAITS,
  findCauses,
  OBSTACLES,
  type ObstacleCode,
  readUnplaced,
  type Wording,
  writeNoNode,
  writeObstacle,
  writeReason,
} from '../../src/model/task-reasons.ts';

/** Every field that a user can influence is filled with `§`. */
const fill = (template: string) => template.replace(/\{\w+\}/g, '§');
const FIELDS = { count: 7, label: 'shoal.devices', name: '§' };
const obstacleCodes = Object.keys(OBSTACLES) as ObstacleCode[];

/** Returns what the page and the report show for the error of a task. */
function disclose(error: string): string[] {
  const status = redactStatus({ serviceProblems: { web: error } });
  return [
    publicReason(error),
    (redactObject({ Err: error }) as { Err: string }).Err,
    (status as { serviceProblems: { web: string } }).serviceProblems.web,
  ];
}

t.test('a template reads what it writes, and nothing else', async (t) => {
  const template = 'node {node} is {state} (now)';
  const fields = { node: '{state} $&', state: 'up (now) is' };
  t.strictSame(readSentence(template, writeSentence(template, fields)), fields);
  for (const text of ['', 'node a is (now)', 'node a is up (now).', 'a node a is up (now)'])
    t.equal(readSentence(template, text), undefined, text);
  t.equal(readSentence('started', 'started twice'), undefined);
});

t.test("each of the scheduler's reasons is public, without a user's text", async (t) => {
  for (const code of obstacleCodes) {
    const { text, shown = text }: Wording & { text: string } = OBSTACLES[code];
    const obstacle = writeObstacle(code, FIELDS)(2);
    const expected = writeSentence(shown, { ...FIELDS, nodes: '2 nodes' });
    t.notMatch(expected, '§', code);
    const noNode = writeNoNode(obstacle);
    const forms = {
      [obstacle]: expected,
      [noNode]: `no suitable node (${expected})`,
      [writeReason('blocked', {
        error: noNode,
        blockers: '§',
      })]: `no suitable node (${expected})`,
      [writeReason('dataNodeUnfit', {
        node: '§',
        obstacles: obstacle,
      })]: `waits for its data on a node that is not suitable (${expected})`,
    };
    for (const [error, form] of Object.entries(forms))
      t.strictSame(disclose(error), [form, form, form], error);
  }
  const all = obstacleCodes.map((code) => writeObstacle(code, FIELDS)(1)).join('; ');
  t.strictSame(
    readUnplaced(writeNoNode(all))?.obstacles.map(({ code }) => code),
    obstacleCodes,
  );
});

t.test('a field of an obstacle is shown only if it is a number', async (t) => {
  for (const code of obstacleCodes) t.notMatch(publicReason(fill(OBSTACLES[code].text)), '§', code);
  t.equal(
    publicReason(writeObstacle('full', { count: 9 })(1)),
    'limit of 9 tasks reached on 1 node',
  );
});

t.test('each wait for data is read back, and is public without its names', async (t) => {
  for (const [code, { text, shown }] of Object.entries(DATA_WAITS)) {
    t.equal(readUnplaced(fill(text))?.code, code);
    const form = writeSentence(shown, { obstacles: 'for another reason' });
    t.strictSame(disclose(fill(text)), [form, form, form]);
  }
});

t.test('each cause is read back, and has a public form without fields', async (t) => {
  for (const [code, { text, shown = text }] of Object.entries<Wording>(CAUSES)) {
    t.match(shown, /^[^{]+$/, code);
    if (text === undefined) continue;
    t.equal(findCauses(fill(text))[0], code);
    t.strictSame(disclose(fill(text)), [shown, shown, shown]);
  }
});
