// @covers src/dataplane/paths src/data-process/peer-keys.ts
import t from 'tap';
import { testUpgrade } from './support/upgrade.ts';

// 0.7 is the last release whose keys every member can derive.
testUpgrade(t, '0.7', [{ name: 'release', failed: 0, replaced: 0 }], '--encrypted');
// 0.8 is the last one whose keys need the ring.
testUpgrade(t, '0.8', [{ name: 'release', failed: 0, replaced: 0 }], '--encrypted');
