import { Orchestrator } from '../../../src/control/orchestrate/core/orchestrator.ts';
import type { ServiceSpec, TaskObject, UpdateConfig } from '../../../src/model/service-model.ts';
import {
  NODE_SHUT_DOWN_MESSAGE,
  type NodeId,
  type ServiceId,
} from '../../../src/model/swarm-model.ts';
import { nodeOf } from '../../control/orchestrate/objects.ts';
import { ClusterWorld } from './world.ts';

/**
 * Orchestration scenarios as text. One command per line, `#` starts a comment, times are in seconds:
 *
 *   nodes a b c [zone=x]           adds ready nodes
 *   service web replicas=3 …       or `global`; image=good:1, parallelism=2, order=start-first, action=rollback,
 *                                  constraint=node.labels.zone==x, condition=none, host-port=80, max-per-node=1
 *                                  volume=data, nfs=data, reads=data, bind=/srv/data
 *   at 5 COMMAND                   schedules a command:
 *     lose a, return a             the node crashes, and recovers
 *     restart a, shutdown a        only its agent is away until `cut` or `return`; it reports that its host shuts down
 *     cut a, leave a               the node is cut off until `return`; it leaves the swarm
 *     cluster shoal.replace-after=1m        sets labels; also an option of `service`
 *     drain a, pause a, activate a
 *     update web image=bad:2       scale web 5     rollback web     remove web
 *     move web 1 b                 starts a successor of the slot's running task on the node
 *     forget a, release db 1       removes the node; releases the slot's pin
 *     leader                       elects another leader
 *   run 20                         runs until this time
 *   expect web: 1@a running 2@b running         tasks desired to run
 *   expect history web 1: running/running@b running/shutdown@a    observed/desired state, newest first
 *   expect update web: paused update paused due to …
 *   expect pins web: 1@a
 *   expect waiting web: no suitable node (…)
 *   expect gone web
 */
export interface Outcome {
  readonly line: string;
  readonly isMet: boolean;
  readonly found: string;
}

const NO_FAULTS = {
  timing: { stepMs: [10, 10], stopMs: [50, 50], runMs: [500, 500] },
  delayMs: [1, 1],
  lossChance: 0,
  repeatChance: 0,
  commitMs: [1, 1],
  detectionMs: [1_000, 1_000],
  electionMs: [300, 300],
  skewMs: 0,
} as const;

export function playScenario(text: string): Outcome[] {
  const scenario = new Scenario();
  for (const raw of text.split('\n')) {
    const line = raw.replace(/#.*$/, '').trim();
    if (line !== '') scenario.play(line);
  }
  return scenario.outcomes;
}

class Scenario {
  readonly outcomes: Outcome[] = [];
  readonly #world = new ClusterWorld(1, { orchestrator: Orchestrator, conditions: NO_FAULTS });

  constructor() {
    this.#world.changeLeader(1);
  }

  play(line: string): void {
    const [verb = '', ...args] = line.split(/\s+/);
    if (verb === 'nodes') this.#nodes(args);
    else if (verb === 'service') this.#service(args);
    else if (verb === 'at') this.#world.time.at(seconds(args[0]), () => this.#act(args.slice(1)));
    else if (verb === 'run') this.#world.time.run(seconds(args[0]));
    else if (verb === 'expect') this.#expect(line, line.slice('expect'.length).trim());
    else throw new Error(`unknown command: ${line}`);
  }

  #nodes(args: readonly string[]): void {
    const labels = Object.fromEntries(args.filter(isPair).map(pairOf));
    for (const id of args.filter((word) => !isPair(word)))
      this.#world.addNode(nodeOf(id, { labels }));
  }

  #service([name = '', ...args]: readonly string[]): void {
    const options = new Map(args.filter(isPair).map(pairOf));
    const update = {
      parallelism: Number(options.get('parallelism') ?? 1),
      monitorMs: 2_000,
      order: options.get('order') ?? 'stop-first',
      failureAction: options.get('action') ?? 'pause',
    } as UpdateConfig;
    const constraint = options.get('constraint');
    const source = ['volume', 'nfs', 'reads', 'bind'].map((key) => options.get(key)).find(Boolean);
    const type = options.has('bind') ? 'bind' : 'volume';
    const access = options.has('reads') && { readOnly: true };
    const remote = options.has('nfs') && {
      volume: { driver: { name: 'local', options: { type: 'nfs' } } },
    };
    const port = Number(options.get('host-port') ?? 0);
    const spec: ServiceSpec = {
      name,
      labels: labelsOf(args),
      mode: args.includes('global')
        ? { kind: 'global' }
        : { kind: 'replicated', replicas: Number(options.get('replicas') ?? 1) },
      task: {
        container: {
          image: options.get('image') ?? 'good:1',
          ...(source && { mounts: [{ type, source, target: '/data', ...remote, ...access }] }),
        },
        restart: { condition: (options.get('condition') ?? 'any') as 'any', delayMs: 1_000 },
        placement: {
          constraints: constraint === undefined ? [] : [constraint],
          maxReplicas: Number(options.get('max-per-node') ?? 0),
        },
      },
      ...(port > 0 && {
        endpoint: {
          mode: 'vip',
          ports: [{ protocol: 'tcp', publishMode: 'host', publishedPort: port, targetPort: port }],
        },
      }),
      update,
      rollback: { parallelism: 1, monitorMs: 2_000 },
    };
    this.#world.commit(() => [{ kind: 'service_create', id: idOf(name), spec }]);
  }

  #act([verb = '', target = '', ...args]: readonly string[]): void {
    const world = this.#world;
    const node = world.nodes.get(target as NodeId);
    const availability = { drain: 'drain', pause: 'pause', activate: 'active' } as const;
    if (verb === 'leader') world.changeLeader();
    else if (verb === 'move') world.move(idOf(target), Number(args[0]), args[1] as NodeId);
    else if (verb === 'cluster') world.commit(() => [world.store.withLabels(labelsOf([target]))]);
    else if (verb === 'forget')
      world.commit(() => [{ kind: 'node_remove', nodeId: target as NodeId, force: true }]);
    else if (verb === 'release')
      world.commit(() => [{ kind: 'volume_pin', service: target, slot: Number(args[0]) }]);
    else if (verb === 'leave')
      world.commit(() => [{ kind: 'node_leave', nodeId: target as NodeId }]);
    else if (verb === 'restart' || verb === 'shutdown') {
      const observation =
        verb === 'restart'
          ? ({ state: 'disconnected' } as const)
          : ({ state: 'down', stateMessage: NODE_SHUT_DOWN_MESSAGE } as const);
      if (verb === 'shutdown') node?.crash();
      world.commit(() => [{ kind: 'node_observe', nodeId: target as NodeId, observation }]);
    } else if (verb === 'cut' && node !== undefined) {
      node.isPartitioned = true;
      world.detect(node.id);
    } else if (verb === 'lose') {
      node?.crash();
      world.detect(target as NodeId);
    } else if (verb === 'return' && node !== undefined) {
      node.isUp = true;
      node.isPartitioned = false;
      world.detect(node.id);
    } else if (verb === 'remove')
      world.commit(() => [{ kind: 'service_remove', id: idOf(target) }]);
    else if (verb === 'update' || verb === 'scale' || verb === 'rollback')
      this.#change(target, verb, args);
    else if (verb in availability)
      world.commit(() => {
        const row = world.store.node(target as NodeId);
        if (row === undefined) return [];
        const spec = { ...row.spec, availability: availability[verb as keyof typeof availability] };
        return [{ kind: 'node_update', nodeId: row.id, version: row.version, spec }];
      });
    else throw new Error(`unknown command: ${verb}`);
  }

  #change(name: string, verb: string, args: readonly string[]): void {
    this.#world.commit(() => {
      const row = this.#world.store.service(idOf(name));
      if (row === undefined) return [];
      const image = new Map(args.filter(isPair).map(pairOf)).get('image');
      const spec: ServiceSpec = {
        ...row.spec,
        labels: { ...row.spec.labels, ...labelsOf(args) },
        ...(verb === 'scale' && { mode: { kind: 'replicated', replicas: Number(args[0]) } }),
        ...(image !== undefined && {
          task: { ...row.spec.task, container: { ...row.spec.task.container, image } },
        }),
      };
      const { id, version } = row;
      const as = verb === 'rollback' ? {} : { spec };
      return [{ kind: 'service_update', id, version, authFrom: 'spec', ...as }];
    });
  }

  #expect(line: string, text: string): void {
    const [head = '', want = ''] = text.split(/: (.*)/s);
    const found = this.#found(head.split(' '));
    const isMet = head.startsWith('update') ? found.startsWith(want) : found === want;
    this.outcomes.push({ line, isMet, found });
  }

  #found(args: readonly string[]): string {
    const [verb = '', name = verb, slot = ''] = args;
    const id = idOf(args.length === 1 ? verb : name);
    const service = this.#world.store.service(id);
    const tasks = [...this.#world.store.tasksOfService(id)];
    if (verb === 'gone') return service === undefined && tasks.length === 0 ? '' : 'exists';
    if (verb === 'update') {
      const { state = 'none', message = '' } = service?.updateStatus ?? {};
      return `${state} ${message}`;
    }
    if (verb === 'pins')
      return (this.#world.store.pinsOf(name)?.pins ?? [])
        .map((pin) => `${pin.slot}@${pin.nodeId}`)
        .join(' ');
    if (verb === 'waiting')
      return tasks.find(({ nodeId }) => nodeId === undefined)?.status.error ?? '';
    if (verb === 'history')
      return tasks
        .filter((task) => String(task.slot || task.nodeId) === slot)
        .toSorted((a, b) => b.createdAtMs - a.createdAtMs)
        .map(
          (task) =>
            `${task.status.state}/${task.desiredState}${task.nodeId ? `@${task.nodeId}` : ''}`,
        )
        .join(' ');
    return tasks
      .filter(({ desiredState }) => desiredState === 'running')
      .toSorted((a, b) => positionOf(a).localeCompare(positionOf(b)))
      .map((task) => `${positionOf(task)} ${task.status.state}`)
      .join(' ');
  }
}

const positionOf = ({ slot, nodeId }: TaskObject) =>
  slot > 0 ? `${slot}@${nodeId ?? '?'}` : `@${nodeId}`;
const idOf = (name: string) => `${name}x`.padEnd(25, '0') as ServiceId;
const seconds = (text: string | undefined) => Number(text) * 1_000;
const labelsOf = (words: readonly string[]) =>
  Object.fromEntries(words.filter((word) => word.startsWith('shoal.')).map(pairOf));
const isPair = (word: string) => /^[a-z-]+=/.test(word);

function pairOf(word: string): readonly [string, string] {
  const at = word.indexOf('=');
  return [word.slice(0, at), word.slice(at + 1)];
}
