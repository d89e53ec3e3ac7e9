import t from 'tap';
import { recordFigure } from '../support/figures.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TestLab } from './support/lab.ts';
import { checkRuleChanges } from './support/rule-changes.ts';

const skip = skipUnless('lab', 'ping', 'docker');

t.test('a changed rule holds on ten nodes', { skip, timeout: 300_000 }, async (t) => {
  const medianMs = await checkRuleChanges(t, await TestLab.up(t, { nodes: 10 }));
  recordFigure(t, 'median policy change on ten nodes, ms', medianMs);
});
