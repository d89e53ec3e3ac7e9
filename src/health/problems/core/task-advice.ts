/** Chooses the remedy for a task that has failed. The logs are empty if its program never ran or was killed. */

import type { TaskObject } from '../../../model/service-model.ts';
import { readCauses, type TaskCause } from '../../../model/task-causes.ts';

const MIB = 2 ** 20;

/** `update` returns the quoted command that gives the service these flags. */
type Advice = (update: (flags: string) => string, task: TaskObject, service: string) => string;

const quoteUpdate = (service: string) => (flags: string) =>
  `'shoal service update ${flags} ${service}'`;

export function adviseOnMemory(service: string, { spec }: TaskObject): string {
  const update = quoteUpdate(service);
  const limit = spec.resources?.limits?.memoryBytes;
  return limit
    ? `raise the memory limit, for example with ${update(`--limit-memory ${Math.ceil((2 * limit) / MIB)}M`)}`
    : `free memory on the node, or state what a task needs with ${update('--reserve-memory SIZE --limit-memory SIZE')}`;
}

/** The first match applies. */
const ADVICE: readonly (readonly [readonly TaskCause[], Advice])[] = [
  [
    ['builtImageLost'],
    () =>
      "run 'shoal stack deploy STACK' again where the image's source is, which sends it to the swarm",
  ],
  [
    ['wrongPlatform'],
    (update) =>
      `set build.platforms to that of the nodes, or run ${update('--constraint-add node.platform.arch==ARCH')}`,
  ],
  [
    ['notReady'],
    (update) =>
      `correct what the error names, or allow for a slow start with ${update('--label-add shoal.ready-timeout=10m')}`,
  ],
  [
    ['unhealthy'],
    (update) =>
      `correct the health check with ${update('--health-cmd COMMAND')}, or allow for a slow start with --health-start-period`,
  ],
  [
    ['deviceDriver'],
    () =>
      "the device's CDI file has hooks, so the engine must read it too: use Docker 28.2 or later, or enable the feature cdi in Docker 25 or later",
  ],
  [
    ['engineStopped', 'engineRestarted'],
    () => "unless someone stopped it or restarted the engine, read the engine's log",
  ],
  [
    ['endedUnseen'],
    (update, { spec }) =>
      `a restart of the engine may have stopped it: ${(spec.restart?.condition ?? 'any') === 'any' ? "read the engine's log" : `if it must always run, run ${update('--restart-condition any')}`}`,
  ],
  [['outOfMemory'], (_, task, service) => adviseOnMemory(service, task)],
  [
    ['diskFull'],
    () => "free space or inodes on the task's node, in the directories of Shoal and the engine",
  ],
  [
    ['deniedToNobody', 'rootVolume'],
    (update) =>
      `give the user nobody access, or run the task as root with ${update('--user root')}`,
  ],
  [
    ['commandNotFound', 'notExecutable', 'noCommand'],
    (update, { spec }) =>
      `install the program, or correct the command with ${update(`${spec.container.command?.length ? '--entrypoint' : '--args'} COMMAND`)}`,
  ],
  [['noUser'], (update) => `name a user that exists with ${update('--user USER')}`],
  [
    ['noGroup'],
    (update) => `name a group that exists with ${update('--user USER:GROUP')}, or use --group-rm`,
  ],
  [
    ['workingDirectory'],
    (update) => `name a directory that exists with ${update('--workdir PATH')}`,
  ],
  [
    ['noBindSource'],
    (update) =>
      `create the path on the nodes, or run ${update('--mount-rm TARGET')}; --mount-add gives another mount`,
  ],
  [
    ['imageNotFound', 'imageRefused', 'imageUnresolved'],
    (update) =>
      `correct the image with ${update('--image IMAGE')}; a private one needs --with-registry-auth`,
  ],
  [
    ['imageUnsupplied'],
    (update) =>
      `make the registry reachable, or name another image with ${update('--image IMAGE')}`,
  ],
  [
    ['mount'],
    (update) =>
      `replace the mount with ${update('--mount-add MOUNT')}, or remove it with --mount-rm`,
  ],
];

/** Returns whether the program itself gave up or never became ready, as it may if a dependency is down. */
export function isProgramFailure({ status }: TaskObject): boolean {
  const isOfProgram = (code: TaskCause) =>
    code === 'unhealthy' || code === 'notReady' || !ADVICE.some(([codes]) => codes.includes(code));
  return status.state === 'failed' && readCauses(status).every(isOfProgram);
}

export function adviseOnTask(service: string, task: TaskObject): string {
  const update = quoteUpdate(service);
  const { state, error } = task.status;
  if (state === 'complete' && error === undefined)
    return `a server must stay in the foreground: read 'shoal service logs --tail 20 ${service}'; give a worker that exits by design its interval with ${update('--restart-delay DURATION')}, and create one-off work with --mode replicated-job`;
  const causes = readCauses(task.status);
  const advice = ADVICE.find(([codes]) => codes.some((code) => causes.includes(code)))?.[1];
  if (advice !== undefined) return advice(update, task, service);
  return state === 'rejected'
    ? `correct the setting that the error names; 'shoal service update --help' lists the flags`
    : `read 'shoal service logs --tail 20 ${service}', and correct the service`;
}
