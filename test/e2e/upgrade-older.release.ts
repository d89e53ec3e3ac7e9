// @covers src/control/wire src/control/store src/gossip/wire src/data-process src/agent/swarm scripts/releases.mjs
import t from 'tap';
import { testUpgrade } from './support/upgrade.ts';

testUpgrade(t, '0.1', [
  { name: 'release, managers', failed: 0 },
  { name: 'release, worker', replaced: 0 },
]);
testUpgrade(t, '0.5', [{ name: 'release', order: 'stop-first', failed: 0, replaced: 0 }]);
testUpgrade(t, '0.6', [{ name: 'release', order: 'start-first', failed: 0, replaced: 0 }]);
testUpgrade(t, '0.7', [{ name: 'release', order: 'start-first', failed: 0, replaced: 0 }]);
