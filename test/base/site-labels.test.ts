import t from 'tap';
import { readSiteLabels } from '../../src/base/site-labels.js';

t.test('invalid labels are named', async (t) => {
  for (const [name, values] of Object.entries({
    'replace-after': ['', '5', '-1s', '481h', 'Never'],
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
      t.match(readSiteLabels({ [`shoal.${name}`]: value }).problems, [
        `shoal.${name}=${value} is not valid`,
      ]);
  t.equal(
    readSiteLabels({ 'shoal.secret-storage': 'no' }).secretStorage,
    'memory',
    'the safe choice',
  );
});
