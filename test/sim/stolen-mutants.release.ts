/** Removes each check of a worker's claims from a copy of the sources, and expects a simulation to fail. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { stripTypes } from '../../scripts/test-loader/strip.mjs';
import { writeCopy, writeTree } from '../../scripts/test-loader/tree.mjs';
import { runTest } from '../../scripts/test-mutants/run.mjs';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { replaced } from '../support/mutate.ts';

/** By test and source file. */
const REMOVALS: Record<string, Record<string, [find: string, put: string][]>> = {
  'test/sim/stolen-member.test.ts': {
    'src/agent/trust/grant-verifier.ts': [
      ['this.#isSigned(examined) ?', 'true ?'],
      ['!examined.hasOwnIdentity', 'false'],
      ['version !== grant.specVersion', 'false'],
      ["standing === 'withdrawn'", 'false'],
      ["standing === 'stopping'", 'false'],
      ['!isHostnameAllowed(record, grant.hostname)', 'false'],
    ],
    'src/agent/trust/record-keys.ts': [['return verify(statement, signature)', 'return true']],
  },
  'test/sim/stolen-relay.test.ts': {
    'src/gossip/core/rounds.ts': [
      ['isForged ? [] : holding', 'holding'],
      ['tag === undefined || !this', 'tag !== undefined && !this'],
      ["isForged ? 'failed' : verdict", 'verdict'],
      ['if (isForged)', 'if (false)'],
    ],
    'src/gossip/core/round-hop.ts': [['index + proof.index < end', 'true']],
    'src/gossip/core/silent-members.ts': [['incarnation >= INCARNATION_MAX', 'false']],
    'src/gossip/io/answer-tags.ts': [
      ['.update(nonce)', ''],
      ['.update(JSON.stringify(facts))', ''],
    ],
  },
  'test/sim/stolen-reports.test.ts': {
    'src/control/store/core/crowded-pools.ts': [['hasRoom(pools.avoided)', 'true']],
    'src/control/store/core/decide-task.ts': [
      ['row.nodeId !== nodeId) return false', 'false) return false'],
    ],
    'src/control/store/core/pin-claims.ts': [['reported.id === version.id', 'true']],
    'src/control/manager/manager-dispatch.ts': [
      ["isForeignTask(state.row('task', taskId), nodeId)", 'false'],
      ['claimsServiceName(state, attachment)', 'false'],
    ],
    'src/features/volumes/cli/inventory.ts': [
      ['holders[0]?.isUntrusted', 'false'],
      ['!isUntrusted', 'true'],
    ],
    'src/features/backup/restore/core/latest-backup.ts': [['b.run - a.run', 'b.atMs - a.atMs']],
    'src/features/https/core/second-opinion.ts': [['!isBelieved(nodeId)', 'false']],
    'src/features/images/node/authority.ts': [
      ['!mayHave(state, nodeId, image)', 'false'],
      ['await this.reportIfForeign(nodeId, image)', ''],
    ],
    'src/health/problems/core/own-tasks.ts': [
      ['ids.has(id)', 'true'],
      ['ids.has(task)', 'true'],
      ['services.has(service)', 'true'],
    ],
    'src/health/problems/node/swarm-facts.ts': [
      ["isForeignTask(state.row('task', id), nodeId)", 'false'],
    ],
    'src/agent/readiness/evidence-exchange.ts': [
      ['(askingNode ?? task.nodeId) !== task.nodeId', 'false'],
      ['isForeignTask(task, askingNode)', 'false'],
      ['this.#mayBeClient(node, serviceId)', 'true'],
    ],
    'src/dataplane/names/core/name-directory.ts': [
      ['=> !isUntrusted', '=> true'],
      ['Number(!task.isUntrusted)', '0'],
      ['!task.isUntrusted &&', ''],
      ['trusted[0]?.task.isUntrusted', 'false'],
    ],
  },
};

const tree = `js-${process.pid}`;
const options = { tree, limits: { cpuSeconds: 120, wallSeconds: 600 } };
const timeout = 1_800_000;

t.setTimeout(timeout);
t.teardown(() => rmSync(join(packageRoot(), '.tap', tree), { recursive: true, force: true }));
await writeTree(tree);

for (const [test, files] of Object.entries(REMOVALS))
  t.test(test, { timeout }, async (t) => {
    t.has(await runTest(test, options), { outcome: 'passed' }, 'with all checks');
    for (const [file, edits] of Object.entries(files)) {
      const path = join(packageRoot(), file);
      const code = await stripTypes(readFileSync(path, 'utf8'));
      for (const [find, put] of edits) {
        writeCopy(path, replaced(code, { file, find, put }), tree);
        // A crash does not count as detected.
        const failure = /not ok \d+ - (?!Cannot read|.* is not (?:defined|a function))/;
        t.match(
          await runTest(test, options),
          { outcome: 'failed', failure },
          `${file} without ${find}`,
        );
      }
      writeCopy(path, code, tree);
    }
  });
