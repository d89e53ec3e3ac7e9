import t from 'tap';
import { createHome, readInstallLine } from '../e2e/support/newcomer.ts';
import { installOptions, reachHttps, runAsUser } from './install.ts';

t.test('a fresh clone leads to HTTPS', installOptions(), async (t) => {
  const user = await createHome(t);
  const line = `git clone -q shoal.git; cd shoal; ${readInstallLine('./install.sh')}`;
  t.match(await runAsUser(user, `${line}; cd ..; rm -rf shoal`), /^Installed shoal /);
  await reachHttps(t, user.exports);
});
