/** The problems of a swarm in which not all nodes run this release. */
import t from 'tap';
import { observeAsLeader } from '../../../src/features/alerts/core/observation.ts';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import {
  describeNodeState,
  evaluateHealth,
  type Facts,
} from '../../../src/health/problems/index.ts';
import { findObstacle } from '../../../src/health/status/command.ts';
import { exactly } from '../../support/exactly.ts';
import { cut, down, makeFacts, reporting } from './facts.ts';

const OUTDATED = { ...down(600), outdatedVersion: '0.6.0+7dee229' };
const evaluate = (facts: Facts) => buildOverview(facts, findProblems(facts).problems);
const codesOf = (facts: Facts) => evaluate(facts).problems.map(({ code }) => code);

t.test('an outdated node gets the command that upgrades it, and no other advice', async (t) => {
  for (const more of [{}, { isForwarding: true }, { isGossiping: true }]) {
    const facts = makeFacts({ 1: reporting({ paths: [cut(4)] }), 4: { ...OUTDATED, ...more } });
    const overview = evaluate(facts);
    t.match(
      overview.problems,
      exactly([
        {
          code: 'node_outdated',
          severity: 'warning',
          object: { kind: /^node$/, name: 'node4' },
          summary: /^node4 runs 0\.6\.0: its tasks keep running, but get no updates$/,
          remedy: /^run 'shoal node upgrade node4', which restarts its tasks once$/,
        },
      ]),
    );
    t.equal(overview.nodes.map(describeNodeState)[3], 'outdated');
    t.equal(evaluateHealth(overview), 'degraded');
    t.equal(
      observeAsLeader(facts, overview.problems, 'warning', []).problems.length,
      1,
      'an alert',
    );
  }
});

t.test('outdated nodes are no partition, and hide no other loss', async (t) => {
  t.strictSame(codesOf(makeFacts({ 4: OUTDATED, 5: OUTDATED })), [
    'node_outdated',
    'node_outdated',
  ]);
  t.strictSame(codesOf(makeFacts({ 4: OUTDATED, 5: down(600) })), [
    'node_unreachable',
    'node_outdated',
  ]);
  t.strictSame(codesOf(makeFacts({ 4: { ...OUTDATED, hasLeft: true } })), ['node_unreachable']);
});

t.test('a manager that returns on the previous release is told to upgrade', async (t) => {
  const cutOff = reporting({ cutOff: { since: { ageMs: 60_000 }, error: 'no leader' } });
  for (const state of [cutOff, { ...down(600), isGossiping: true }]) {
    const facts = makeFacts({ 3: { ...state, previousVersion: '0.9.0+958272f' } });
    t.match(
      evaluate(facts).problems,
      exactly([
        {
          code: 'node_outdated',
          severity: 'warning',
          summary: /^the manager node3 runs 0\.9\.0, and cannot vote/,
          remedy: "run 'shoal node upgrade node3'",
        },
      ]),
    );
  }
  const isOff = { ...down(600), previousVersion: '0.9.0' };
  t.strictSame(codesOf(makeFacts({ 3: isOff })), ['node_unreachable'], 'one that is off is lost');
});

t.test('workers on the previous release are one note', async (t) => {
  const previous = { previousVersion: '0.9.0' };
  const overview = evaluate(makeFacts({ 4: previous, 5: previous }));
  t.match(
    overview.problems,
    exactly([{ severity: 'note', summary: 'node4 and node5 still run the previous release' }]),
  );
  t.equal(evaluateHealth(overview), 'healthy');
});

t.test('paused changes are a warning, which does not stop the upgrade', async (t) => {
  const obstacle = 'manager node2 runs 0.9.0';
  const overview = evaluate(makeFacts({}, { upgradeObstacles: [obstacle] }));
  t.match(
    overview.problems,
    exactly([
      {
        code: 'upgrade_incomplete',
        severity: 'warning',
        evidence: [obstacle],
        remedy: "run 'shoal node upgrade'",
      },
    ]),
  );
  t.equal(findObstacle(overview, true), undefined);
  t.strictSame(codesOf(makeFacts({}, { upgradeObstacles: [] })), []);
});
