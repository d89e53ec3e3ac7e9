import { findFleetRelease } from '../../model/fleets/releases.ts';
import { IMPORT_PENDING_LABEL } from '../../model/import-pin.ts';
import {
  describeChange,
  describeOrigin,
  describeOutcome,
  isGoodRelease,
  type ReleaseSummary,
  type StackHistory,
} from '../../model/releases.ts';
import type { ServiceSpecJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { Stack } from '../compose/convert.ts';
import { refusedWith } from '../error.ts';
import { ago } from '../format/units.ts';
import { formatTable } from '../output.ts';
import { changeStack, type DeployOptions } from './deploy.ts';
import { replaceMissedRun } from './missed-runs.ts';
import { runsOnlyOnce } from './update.ts';

/** @throws CliError if the stack has no releases. */
export function requireReleases(stack: string, history: StackHistory): StackHistory {
  if (history.releases.length > 0) return history;
  throw refusedWith(
    404,
    `stack ${stack} has no releases: the next deployment that changes it creates one`,
  );
}

/** A release takes one line for each change. The image stands beside the service that has got it. */
export function formatReleases({ releases, nowMs }: StackHistory): string {
  const rows = releases.flatMap((release) => {
    const { number, atMs, origin, changes, images } = release;
    const head = [
      `${number}`,
      ago(new Date(atMs).toISOString(), nowMs),
      describeOrigin(origin),
      describeOutcome(release),
    ];
    const lines =
      changes.length > 0
        ? changes.map((change) => [describeChange(change), images[change.service] ?? ''])
        : Object.entries(images);
    return lines.map(([change = '', image = ''], at) => [
      ...head.map((cell) => (at === 0 ? cell : '')),
      change,
      image.replace(/([0-9a-f]{12})[0-9a-f]{52}$/, '$1'),
      (at === 0 && release.cause) || '',
    ]);
  });
  return formatTable(
    ['RELEASE', 'CREATED', 'MADE BY', 'OUTCOME', 'CHANGES', 'IMAGE', 'CAUSE'],
    rows,
  );
}

/** Deploys an earlier release, which makes a new one. */
export async function rollBackStack(
  api: SwarmApi,
  name: string,
  to: number | undefined,
  options: DeployOptions,
): Promise<void> {
  let number = 0;
  const source = async (history: StackHistory) => {
    const kept = requireReleases(name, history);
    const release = chooseRelease(kept, to);
    const fleetRelease = findFleetRelease(kept.releases, release);
    ({ number } = release);
    const stack = await readRelease(api, kept, number);
    options.print(`Returning ${name} to release ${number}`);
    for (const one of stack.untouched ?? []) options.print(`Skipping ${one}: it runs once`);
    return {
      stack,
      origin: { kind: 'rollback', to: number, ...(fleetRelease && { fleetRelease }) } as const,
    };
  };
  if (!(await changeStack(api, name, source, { ...options, prune: true, resolveImage: 'never' })))
    options.print(`${name} already matches release ${number}: select another with --to`);
}

function chooseRelease({ stack, releases }: StackHistory, to: number | undefined): ReleaseSummary {
  const found =
    to === undefined
      ? releases.slice(0, -1).findLast(isGoodRelease)
      : releases.find(({ number }) => number === to);
  if (found !== undefined) return found;
  const lack =
    to === undefined ? 'no earlier release that is known to have worked' : `no release ${to}`;
  throw refusedWith(
    404,
    `stack ${stack} has ${lack}: pass --to with a release number from 'shoal stack history ${stack}'`,
  );
}

/**
 * Returns a release as a stack whose networks, secrets and configs exist already.
 *
 * Services that run once stay as they are: an old migration may fail or do harm on the present data.
 */
async function readRelease(api: SwarmApi, history: StackHistory, number: number): Promise<Stack> {
  const name = history.stack;
  const specs = await api.releaseSpecs(name, number);
  const present = new Map((await api.services(name)).map((one) => [one.Spec.Name, one]));
  const all = [...specs, ...Array.from(present.values(), ({ Spec }) => Spec)];
  const pending = all.find(({ Labels }) => Labels?.[IMPORT_PENDING_LABEL] !== undefined);
  if (pending !== undefined)
    throw refusedWith(
      409,
      `service ${pending.Name} has a pending cutover from Docker, now or in release ${number}: it cannot be rolled back, so deploy a compose file instead`,
    );
  const where = `release ${number}`;
  const tasks = await api.stackTasks(name);
  const wanted: ServiceSpecJson[] = [];
  const untouched: string[] = [];
  for (const spec of specs) {
    const service = present.get(spec.Name);
    const own = tasks.filter(({ ServiceID }) => ServiceID === service?.ID);
    const runsOnce = runsOnlyOnce(spec, own) || runsOnlyOnce(service?.Spec ?? spec, own);
    const chosen = runsOnce
      ? service && (await replaceMissedRun(api, service, history, number))
      : spec;
    if (chosen) wanted.push(chosen);
    else untouched.push(spec.Name);
  }
  const existing = (
    names: (spec: ServiceSpecJson['TaskTemplate']) => readonly string[] | undefined,
  ) =>
    Array.from(new Set(wanted.flatMap(({ TaskTemplate }) => names(TaskTemplate) ?? [])), (one) => ({
      name: one,
      where,
      external: true,
      labels: {},
      body: {},
    }));
  return {
    name,
    isRelease: true,
    networks: existing(({ Networks }) => Networks?.map(({ Target }) => Target)),
    secrets: existing(({ ContainerSpec }) => ContainerSpec.Secrets?.map((one) => one.SecretName)),
    configs: existing(({ ContainerSpec }) => ContainerSpec.Configs?.map((one) => one.ConfigName)),
    services: wanted
      .map((spec) => withPresentPinning(spec, present.get(spec.Name)?.Spec))
      .map((spec) => ({
        name: spec.Name,
        where: `${where}: ${spec.Name}`,
        dependsOn: [],
        runsOnce: false,
        spec,
      })),
    untouched,
  };
}

/** `shoal.volumes=free` deletes the pins that the service has got since the release. */
function withPresentPinning(spec: ServiceSpecJson, present = spec) {
  const { 'shoal.volumes': then, ...labels } = spec.Labels ?? {};
  const now = then === 'free' ? present.Labels?.['shoal.volumes'] : then;
  return { ...spec, Labels: { ...labels, ...(now && { 'shoal.volumes': now }) } };
}
