import t from 'tap';
import { formatHostFacts } from '../../src/cli/host.ts';

const item = {
  kind: 'link',
  isOfTask: false,
  state: 'present',
  repairs: 0,
  isContested: false,
} as const;

t.test('host show hides only the items of tasks that were never touched', async (t) => {
  const items = [
    { ...item, owner: 'egress', name: 'shoal-out', repairs: 14, isContested: true },
    { ...item, owner: 'egress', name: 'shoal-o1', isOfTask: true },
    {
      ...item,
      owner: 'egress',
      name: 'shoal-o2',
      isOfTask: true,
      state: 'missing',
      error: 'EPERM',
    },
  ] as const;
  const lines = (showsAll: boolean) =>
    formatHostFacts({ items, notes: ['A note.'] }, showsAll)
      .replaceAll(/ {2,}/g, '|')
      .split('\n');
  t.strictSame(lines(false), [
    'FOR|KIND|NAME|REPAIRS|STATE',
    'egress|link|shoal-out|14|present: another program keeps undoing it',
    'egress|link|shoal-o2|0|missing: EPERM',
    '',
    '1 of 3 items are missing. --all also lists the 1 that belong to single tasks.',
    'A note.',
  ]);
  t.match(lines(true).join('\n'), /shoal-o1.*missing\.\n/s);
});
