// @covers src/data-process src/control/transport
/** Release 0.8 runs on Node 20, so its upgrade mixes two versions of V8 and OpenSSL, also on one host. */
import t from 'tap';
import { toolFolder } from '../support/tools.ts';
import { testUpgrade } from './support/upgrade.ts';

const folder = toolFolder('node-20');

t.test('from Node 20', { skip: !folder && 'needs node-20' }, async (t) => {
  const flags = ['--encrypted', '--from-node', `${folder}/bin/node`];
  testUpgrade(t, '0.8', [{ name: 'release', failed: 0, replaced: 0 }], ...flags);
});
