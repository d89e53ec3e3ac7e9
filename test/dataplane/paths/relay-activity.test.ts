import t from 'tap';
import { RelayActivity } from '../../../src/dataplane/paths/core/relay-activity.js';

t.test('a relay is busy from its first megabyte until ten minutes after its last', async (t) => {
  const activity = new RelayActivity();
  for (const [bytes, minutes, change] of [
    [999_999, 0, undefined],
    [1_000_000, 1, true],
    [2_000_000, 5, undefined],
    [2_500_000, 14, undefined],
    [2_500_000, 15, false],
    [2_500_000, 16, undefined],
    [3_000_000, 17, true],
  ] as const)
    t.equal(activity.update(bytes, minutes * 60_000), change, `after ${minutes} minutes`);
});
