import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { oneLine } from '../conformance/docker/expect.ts';
import { ownProcesses } from '../support/cleanup/index.ts';
import { skipUnless } from '../support/prerequisites.ts';

t.test(
  'the docker CLI works with a swarm as documented',
  { skip: skipUnless('lab', 'docker', 'curl') },
  (t) => assertStatements(t, '--no-classic', 30),
);

/** Takes a minute, with three Docker engines. */
t.test(
  'the docker CLI works with a classic swarm as documented',
  { skip: skipUnless('engine') },
  (t) => assertStatements(t, '--only-classic', 15),
);

/** Runs `test/conformance/docker` and makes each statement an assertion. */
async function assertStatements(t: Test, flag: string, least: number): Promise<void> {
  const json = join(t.testdir({}), 'results.json');
  const argv = [
    builtProgram('test/conformance/docker/conformance.js'),
    flag,
    '--no-engine',
    '--json',
    json,
  ];
  ownProcesses();
  const child = spawn(process.execPath, argv, { stdio: 'ignore' });
  await new Promise((resolve) => child.once('close', resolve));
  const labs = JSON.parse(readFileSync(json, 'utf8')) as {
    readonly results: Readonly<Record<string, string>>;
  }[];
  const results = labs.flatMap((lab) => Object.entries(lab.results));
  t.ok(results.length > least, `${results.length} statements`);
  // The summary of a run has only the name of a failed assertion.
  for (const [id, result] of results) t.equal(result, 'as said', `${id}: ${oneLine(result)}`);
}
