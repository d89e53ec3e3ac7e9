/** A newcomer tries a fleet in the lab, with the README's commands. */
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { openShell, readSteps } from './support/readme.ts';

const WAIT = { timeoutMs: 120_000, pollMs: 1_000 };

t.test("the README's fleet", { skip: skipUnless('lab', 'curl'), timeout: 420_000 }, async (t) => {
  const startLab = readSteps('Try it on one machine').slice(0, 2);
  const steps = [...startLab, ...readSteps('Deploy one file to many sites')];
  t.ok(steps.length < 10, 'it takes under ten commands');
  const { runSteps, type } = openShell(t);
  const shown = (await runSteps(steps)).join('\n');
  // The comparison with the page ignores numbers.
  t.match(shown, /^paris +1 +pending.*release 2.*\nberlin +2 +serving/m);
  t.match(shown, /^Bonjour \(v1\) from/m);

  // On a machine that knows another swarm, each command notes that it uses the lab.
  const read = async (command: string) => (await type(`${command} 2>/dev/null`)).text.trim();
  await until('both shops serve release 2', WAIT, async () => {
    const text = await read('shoal stack sites shop');
    return /^berlin +2 +serving\nparis +2 +serving$/m.test(text);
  });
  for (const [n, site, greeting] of [
    [2, 'berlin', 'Hallo'],
    [3, 'paris', 'Bonjour'],
  ] as const) {
    const page = await read(`shoal lab exec node${n} -- curl -s 10.213.0.1${n}:8000`);
    t.match(page, `${greeting} (v2) from task shop-${site}_web.1 on node${n}.`);
    const key = await read(`shoal service exec shop-${site}_sync cat /run/secrets/api_key`);
    t.equal(key, `placeholder for the key of ${site}`);
    const log = await read(`shoal stack logs --raw --site ${site} shop sync`);
    t.strictSame([...new Set(log.split('\n'))], [`sent the sales of ${site}`]);
  }
});
