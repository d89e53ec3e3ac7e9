import t from 'tap';
import { createHome, readInstallLine } from '../e2e/support/newcomer.ts';
import { toolFolder } from '../support/tools.ts';
import { installOptions, reachHttps, runAsUser } from './install.ts';

t.test('a git URL and a Node with shared libraries lead to HTTPS', installOptions(), async (t) => {
  const user = await createHome(t, { node: `${toolFolder('node-26')}/bin/node` });
  const url = `git+file://${user.home}/shoal.git`;
  await runAsUser(user, readInstallLine('npm install').replace(/\.$/, url));
  await reachHttps(t, user.exports);
});
