import { Violation } from '../raft/violation.ts';
import { Chain, type ChainOptions, OutageClock, type Shape, siteService } from './chain.ts';
import { BOOT_MS, type Flaw, imageOf } from './node.ts';

export const FAULTS = ['cut', 'kill', 'reboot', 'cut+kill', 'cut+reboot'] as const;
export const DOWNLOAD_MS = 90_000;
const OFFLINE_MS = 300_000;
/** A switch on a live link takes a stop and a start, and after a crash also a round trip to the leader. */
const SWITCH_MS = 8000;

export interface Case {
  readonly shape: Shape;
  readonly flaw: Flaw | undefined;
  readonly fault: (typeof FAULTS)[number];
  /** The fault follows this many steps of the update on the site's node. */
  readonly step: number;
  readonly orchestrator?: ChainOptions['orchestrator'];
  /** The managers' wall clocks step by this much before the update. The leader's own clock does not follow. */
  readonly clockStepMs?: number;
}

/**
 * Updates a site's only replica with `failure_action: rollback`, and injects one fault.
 * @returns False if the update has fewer steps.
 * @throws Violation
 */
export function runCase(
  { shape, flaw, fault, step, orchestrator, clockStepMs }: Case,
  trace?: (line: string) => void,
) {
  const chain = new Chain(step, {
    sites: { paris: ['till'] },
    downloadMs: DOWNLOAD_MS,
    orchestrator,
    trace,
  });
  const [node] = chain.nodes as [Chain['nodes'][number]];
  const serves = (image: string) => () => node.listRunning('shop').map(imageOf).join() === image;
  chain.deploy(siteService('shop', shape, 'node.labels.site==paris', 'rollback'));
  chain.expect('v1 serves', 2 * DOWNLOAD_MS, serves('v1'));
  chain.pass(10_000);
  chain.world.stampStepMs = clockStepMs;

  const outage = new OutageClock(chain, () => node.listServing('shop').length === 0);
  node.onProcess = () => {
    outage.update();
    if (shape !== 'start-first' && node.listRunning('shop').length > 1)
      throw new Violation('two tasks of a stop-first replica run at once');
  };
  let steps = 0;
  node.onStep = () => {
    if (steps++ !== step) return;
    chain.world.time.after(0, () => {
      if (fault.includes('cut')) chain.setLink('paris', false);
      if (fault.includes('kill')) node.restartAgent();
      if (fault.includes('reboot')) chain.powerCycle(node);
    });
  };
  const image = flaw ? `v2:${flaw}` : 'v2';
  chain.update('shop', image);
  chain.world.time.run(chain.nowMs + 3 * DOWNLOAD_MS, () => steps > step, 500);
  if (steps <= step) return false;

  chain.pass(OFFLINE_MS);
  const [running, ...others] = node.listRunning('shop');
  if (running === undefined || others.length > 0 || node.flawOf(running))
    throw new Violation(`the site runs "${node.listRunning('shop').map(imageOf)}"`);
  const offlineMs = outage.update().totalMs;
  chain.setLink('paris', true);
  chain.pass(3 * DOWNLOAD_MS);

  const { updateStatus, spec } = chain.service('shop');
  const outcome = `${spec.task.container.image} ${updateStatus?.state}`;
  // The loss of a new task within its monitor period fails the update, whatever the cause.
  const mayRollBack = flaw !== undefined || fault.includes('reboot');
  const isExpected =
    outcome === 'v1 rollback_completed' ? mayRollBack : outcome === 'v2 completed' && !flaw;
  if (!isExpected) throw new Violation(`the update has ended as "${outcome}"`);
  if (!serves(spec.task.container.image)())
    throw new Violation(
      `after "${outcome}" the site runs "${node.listRunning('shop').map(imageOf)}"`,
    );
  chain.checkReports('shop');

  // A node needs 25 s to find itself without managers. None of these limits leaves room for the download.
  const faultMs = { cut: 30_000, kill: 3000, reboot: BOOT_MS + 15_000 };
  const allowedMs = fault
    .split('+')
    .reduce((sum, one) => sum + faultMs[one as keyof typeof faultMs], SWITCH_MS);
  const hangMs = flaw === 'hang' ? (fault === 'cut' ? 120_000 : 240_000) : 0;
  if (outage.update().totalMs > allowedMs + hangMs || outage.longestMs > allowedMs + hangMs)
    throw new Violation(`the site was down for ${Math.round(outage.longestMs / 1000)} s`);
  const isDone = imageOf(running) === 'v2' && outcome === 'v2 completed';
  if (isDone && outage.totalMs > offlineMs)
    throw new Violation('the site was interrupted when its link returned');
  return true;
}
