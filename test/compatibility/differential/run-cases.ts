/** Runs cases with one build, which supplies both the agents and the CLI. */

import { setTimeout as delay } from 'node:timers/promises';
import pMap from 'p-map';
import { withLab } from '../../chaos/with-lab.ts';
import type { Netns } from '../../e2e/support/netns.ts';
import type { Teardown } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { observeSettled } from './observe.ts';
import type { Baseline, Outcome } from './outcomes.ts';
import type { Case } from './script.ts';
import { openWorkspace, type WorkspaceOptions } from './workspace.ts';

/** Cases mostly wait, so many can run concurrently if their starts are staggered. */
const CONCURRENT_CASES = 32;
const STAGGER_MS = 3000;
const FIRST_PORT = 8000;

export const missingTools = skipUnless(
  'lab',
  'docker',
  'caddy',
  'curl',
  'busybox',
  'perl',
  'unshare',
);

export interface Result {
  readonly outcome: Outcome;
  /** The output of the commands, to explain a difference. */
  readonly log: string;
  /** Why the case could not be completed. */
  readonly error?: string;
}

interface RunOptions {
  /** The build's `main.js`. */
  readonly main: string;
  /** `undefined` while recording. */
  readonly baseline: Baseline | undefined;
  readonly onResult: (one: Case, result: Result) => void;
}

export async function runCases(
  cases: readonly Case[],
  { main, baseline, onResult }: RunOptions,
): Promise<void> {
  const runInLab = async (group: readonly Case[], nodes: number, concurrency: number) => {
    if (group.length === 0) return;
    const agents = { command: [process.execPath, main], extraFlags: ['--allow-faults'] };
    await withLab({ nodes, ...agents, keep: false }, async (lab, owner) => {
      const visitor = await lab.addHost(owner, '10.213.0.200/24');
      await pMap(
        [...group.entries()],
        async ([index, one]) => {
          if (index < concurrency) await delay(index * STAGGER_MS);
          const place = { lab, main, visitor, stack: one.name, port: FIRST_PORT + index };
          onResult(one, await runCase(owner, one, place, baseline?.expect(one.name)));
        },
        { concurrency },
      );
    });
  };
  await Promise.all([
    runInLab(
      cases.filter((one) => !one.isExclusive),
      1,
      CONCURRENT_CASES,
    ),
    runInLab(
      cases.filter((one) => one.isExclusive),
      2,
      1,
    ),
  ]);
}

async function runCase(
  owner: Teardown,
  { name, steps }: Case,
  place: WorkspaceOptions & { readonly visitor: Netns },
  expected: Outcome | undefined,
): Promise<Result> {
  const shell = await openWorkspace(owner, place);
  const outcome: Record<string, string> = {};
  let log = '';
  let commandStartedAtMs = 0;
  try {
    for (const [index, step] of steps.entries()) {
      const key = `${index + 1}. ${step.title}`;
      if (step.kind === 'observation') {
        const service = `${name}_${step.service}`;
        outcome[key] = await observeSettled({
          ...place,
          service,
          path: step.path,
          commandStartedAtMs,
          expected: expected?.[key],
        });
      } else {
        commandStartedAtMs = performance.now();
        const { code, signal, stdout, stderr } = await shell(step.command, step.input);
        outcome[key] =
          `exit ${code ?? signal}${step.keepsOutput && stdout ? `: ${stdout.trim()}` : ''}`;
        log += stdout + stderr;
      }
      log += `[${key}: ${outcome[key]}, after ${Math.round((performance.now() - commandStartedAtMs) / 1000)} s]\n`;
    }
    return { outcome, log };
  } catch (error) {
    return { outcome, log, error: String(error) };
  } finally {
    // Frees reservations and ends crash loops. It fails harmlessly if the case has left no stack.
    await shell('docker stack rm $STACK');
  }
}
