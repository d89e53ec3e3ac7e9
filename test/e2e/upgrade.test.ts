// @covers src/control/wire src/migrate src/previous src/control/store src/gossip/wire src/data-process src/agent/swarm scripts/releases.mjs
import t from 'tap';
import { testUpgrade } from './support/upgrade.ts';

testUpgrade(t, '0.9', [{ name: 'release', failed: 0, replaced: 0 }]);
