// @covers src/tools/setup docs/install.md README.md
import t from 'tap';
import { createHome, readInstallLine } from '../e2e/support/newcomer.js';
import { toolFolder } from '../support/tools.js';
import { installOptions, reachHttps, runAsUser } from './install.js';

t.test('a git URL and a Node with shared libraries lead to HTTPS', installOptions(), async (t) => {
  const user = await createHome(t, { node: `${toolFolder('node-26')}/bin/node` });
  const url = `git+file://${user.home}/shoal.git`;
  await runAsUser(user, readInstallLine('npm install').replace(/\.$/, url));
  await reachHttps(t, user.exports);
});
