// @covers src/control/wire src/control/store src/gossip/wire src/data-process src/agent/swarm scripts/releases.mjs
import t from 'tap';
import { testUpgrade } from './support/upgrade.ts';

// The newest release. upgrade-older.release.ts has the others.
testUpgrade(t, '0.9', [{ name: 'release', order: 'start-first', failed: 0, replaced: 0 }]);
