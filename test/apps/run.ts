/** `npm run test:apps -- [--on shoal|docker] [APPLICATION|GROUP…]` */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { type App, selectApps } from './catalog.ts';
import { runApps } from './driver.ts';
import { listNeeds } from './images.ts';
import {
  formatResults,
  listFailures,
  ORCHESTRATORS,
  type Orchestrator,
  type Result,
} from './results.ts';

const { values, positionals } = parseArgs({
  options: { on: { type: 'string' } },
  allowPositionals: true,
});
const orchestrators = ORCHESTRATORS.filter((name) => name === (values.on ?? name));
if (orchestrators.length === 0) throw new Error(`--on takes ${ORCHESTRATORS.join(' or ')}`);
const runsOn = (name: Orchestrator, { shoalOnly }: App) => name === 'shoal' || !shoalOnly;
const apps = selectApps(positionals).filter((app) =>
  orchestrators.some((name) => runsOn(name, app)),
);
if (apps.length === 0) throw new Error('these applications run only on Shoal: omit --on');
const missing = skipUnless(...listNeeds(apps));
if (missing) throw new Error(`the suite ${missing}: run 'npm run test:tools -- --release'`);

const logs = join(packageRoot(), '.shoal/apps', `${process.pid}`);
process.env['SHOAL_TEST_LOGS'] = logs;
const print = (text: string) => process.stdout.write(`${text}\n`);
const log = (line: string) => print(`${process.uptime().toFixed().padStart(4)} s  ${line}`);

const results: Result[] = [];
for (const group of new Set(apps.map((app) => app.group))) {
  const members = apps.filter((app) => app.group === group);
  // Concurrently, so that both orchestrators see the same machine load.
  const runs = await Promise.all(
    orchestrators.map((name) =>
      runApps(
        name,
        members.filter((app) => runsOn(name, app)),
        log,
      ),
    ),
  );
  results.push(...runs.flat());
}
const failures = listFailures(results, apps, orchestrators);
print(['', formatResults(results), '', ...failures, `logs: ${logs}`].join('\n'));
process.exitCode = failures.length === 0 ? 0 : 1;
