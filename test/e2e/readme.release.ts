/**
 * Runs the README's root commands in order, and compares their output with the page. The commands for real hosts
 * are covered by first-stack.release.ts and tutorial.test.ts.
 */

import t from 'tap';
import { selectApps } from '../apps/catalog.ts';
import { importStandIn, listImages, listNeeds } from '../apps/images.ts';
import { TestEngine } from '../support/engine.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { openShell, readSteps } from './support/readme.ts';

t.test(
  'the lab, the fleet and the overlay',
  { skip: skipUnless('lab', 'curl', 'script') },
  async (t) => {
    const headings = [
      'Try it on one machine',
      'Deploy one file to many sites',
      'Attach and benchmark an overlay network',
    ];
    await openShell(t).runSteps(headings.flatMap(readSteps));
  },
);

const apps = selectApps(['redis-sentinel']);

t.test('the partition test', { skip: skipUnless(...listNeeds(apps), 'script') }, async (t) => {
  const [pull, ...steps] = readSteps('Test an application under partitions');
  // The tests run offline, so the image is built from Debian's Redis instead of pulled.
  const engine = await TestEngine.up(t);
  const image = pull?.command.replace('docker pull ', '') ?? '';
  t.ok(listImages(apps).includes(image), 'the example uses the image that the README pulls');
  await importStandIn([engine.socket], image, { isSelfContained: true });
  await openShell(t, { SHOAL_BUILDER: `unix://${engine.socket}` }).runSteps(steps);
});
