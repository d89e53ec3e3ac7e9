/** The operator reads the problem of a waiting replica, and takes the way out that keeps the newest data. */

import type { Problem, ProblemList } from '../../../src/health/problems/wire/overview.ts';
import { progress } from '../../support/command-line.ts';
import { until } from '../../support/until.ts';
import { bodyOf, call } from '../api.ts';
import { PATIENCE_MS, type Site, VOLUME } from './site.ts';

async function listProblems(site: Site): Promise<readonly Problem[]> {
  return bodyOf<ProblemList>(await call(site.socket, 'GET', '/shoal/v1/problems'))?.problems ?? [];
}

const findWait = async (site: Site) =>
  (await listProblems(site)).find(
    ({ code, object }) => code === 'volume_waiting' && object.name === site.service,
  );

/** Resolves when the replica waits for that reason, or the checker has found a fault. */
export async function untilWaits(site: Site, reason: RegExp): Promise<void> {
  const isWaiting = async () =>
    site.checker.faults.size > 0 || reason.test((await findWait(site))?.summary ?? '');
  await until(`${site.service} waits: ${reason}`, PATIENCE_MS, isWaiting);
}

async function follow(site: Site, { summary, evidence, remedy }: Problem, backup?: string) {
  const [, node = ''] = /on node (\w+)/.exec(summary) ?? [];
  const pin = `volume pin ${site.service}.1`;
  const [, kind, writer] = /also written by (task|container) (\S+)/.exec(summary) ?? [];
  if (kind === 'container') return site.docker(node, `stop ${writer}`);
  if (kind === 'task') return site.attempt(`service rm ${writer?.replace(/\.1$/, '')}`);
  if (!/^(run 'shoal volume pin|if a node has the data)/.test(remedy)) return;
  const copies = evidence.filter((line) => line.startsWith(`${VOLUME} on `));
  if (copies.some((line) => line.includes('is unknown'))) return;
  const current = copies.find((line) => line.includes('has data'));
  if (backup !== undefined && current?.split(' ')[2] !== node)
    return site.attempt(`volume import --replace --node ${node} ${VOLUME} ${backup}`);
  // The list begins with the copy that was used last. The database can do without its logs.
  const newest = current ?? copies.find((line) => line.includes('is an old copy'));
  if (newest === undefined) return;
  const command = `${pin} ${newest.split(' ')[2]}`;
  return (await site.attempt(command)) || site.attempt(`${command} --force`);
}

/**
 * Resolves when the swarm's only task acknowledges rows, or the checker has found a fault.
 *
 * @param backup An archive that has all rows.
 */
export async function settle(site: Site, backup?: string): Promise<void> {
  const { checker } = site;
  let count = checker.acknowledged.length;
  let seen = '';
  const isSettled = async () => {
    if (checker.faults.size > 0) return true;
    const hasWritten = checker.acknowledged.length > count + 1;
    if (hasWritten) count = checker.acknowledged.length;
    if (hasWritten && (await isLastServerWanted(site))) return true;
    const problem = await findWait(site);
    if (problem === undefined) return false;
    const text = [problem.summary, ...problem.evidence].join('; ');
    if (problem.summary !== seen) progress(`  status: ${text}`);
    seen = problem.summary;
    await follow(site, problem, backup);
    return false;
  };
  await until('the database takes rows', PATIENCE_MS, isSettled).catch(async (error: Error) => {
    const { stdout } = await site.start(`service ps --no-trunc ${site.service}`).finished;
    throw new Error(`${error.message}\n${stdout}${JSON.stringify(await listProblems(site))}`);
  });
}

interface TaskJson {
  readonly DesiredState: string;
  readonly Status: { readonly State: string; readonly ContainerStatus?: { ContainerID: string } };
}

async function isLastServerWanted({ socket, checker, service }: Site): Promise<boolean> {
  const tasks = bodyOf<TaskJson[]>(await call(socket, 'GET', '/tasks')) ?? [];
  const [task, other] = tasks.filter(({ DesiredState }) => /running|ready/.test(DesiredState));
  return (
    other === undefined &&
    task?.Status.State === 'running' &&
    checker.last?.service === service &&
    task.Status.ContainerStatus?.ContainerID === checker.last.id
  );
}
