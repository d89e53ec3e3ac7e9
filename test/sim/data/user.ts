import { ApiError } from '../../../src/api/index.ts';
import { CliError } from '../../../src/cli/error.ts';
import { moveVolumes } from '../../../src/features/volumes/cli/move.ts';
import { removeVolumes, setPins } from '../../../src/features/volumes/cli/pins.ts';
import { RemoteVolume } from '../../../src/features/volumes/cli/transfer.ts';
import { prepareService } from '../../../src/features/volumes/node/existing-data.ts';
import { Handover } from '../../../src/features/volumes/node/handover.ts';
import { surveyPins } from '../../../src/features/volumes/node/survey.ts';
import { listData, type PinChange } from '../../../src/model/pins.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import type { NodeId, ServiceId } from '../../../src/model/swarm-model.ts';
import type { SwarmVolumes } from '../../../src/model/volumes.ts';
import type { ClusterWorld } from '../cluster/world.ts';
import type { Checker } from './checker.ts';
import { volumeOf } from './host.ts';
import type { DataNode } from './node.ts';

const refuse = (message: string) => new ApiError({ code: 'API_CONFLICT' }, message);

// The digest of the simulated files is the files, so an archive needs no stream.
RemoteVolume.prototype.copyTo = (target, { digest }, options) =>
  target.import(digest as never, options);

const UNSURVEYED = /may start with empty volumes, because those of (.*) are unknown/;

/** Runs the product's `shoal volume` commands and its handover against the simulated swarm. */
export class User {
  /** The hosts of which the last deployment has warned that their volumes may be missed. */
  unsurveyed: string[] = [];
  readonly #world: ClusterWorld;
  readonly #checker: Checker;
  readonly #handover = new Handover(async (id, volume, request) =>
    (await this.#reach(id)).volumes.mark(volume, request),
  );
  readonly #client = {
    call: (_method: string, _path: string, changes: PinChange[]) =>
      this.#handover.changePins(this.#manager, changes),
    find: async () => ({}),
    upload: async (path: string, rows: string) => ({ result: await this.#operate(path, rows) }),
  } as never;
  readonly #manager = {
    cluster: () => this.#world.store.cluster,
    services: () => [...this.#world.store.services()].filter((one) => !one.pendingDelete),
    tasksOfService: (id: ServiceId) => [...this.#world.store.tasksOfService(id)],
    serviceNamed: (name: string) =>
      [...this.#world.store.services()].find((one) => !one.pendingDelete && one.spec.name === name),
    nodes: () => [...this.#world.store.nodes()],
    isAllowed: () => true,
    node: (id: NodeId) => this.#world.store.node(id),
    pins: () => [...this.#world.store.allPins()],
    pinsOf: (name: string) => this.#world.store.pinsOf(name),
    changePins: (changes: PinChange[]) => this.#changePins(changes),
  } as never;

  constructor(world: ClusterWorld, checker: Checker) {
    this.#world = world;
    this.#checker = checker;
  }

  supersede(): Promise<void> {
    return this.#handover.supersede(this.#manager);
  }

  /** Does what the API does before it writes a spec, and returns whether the spec is accepted. */
  async prepare(spec: ServiceSpec): Promise<boolean> {
    try {
      const warnings = await prepareService(this.#manager, spec, () => this.#survey());
      for (const warning of warnings) this.#world.trace(warning);
      const [, hosts = ''] = UNSURVEYED.exec(warnings.join('\n')) ?? [];
      this.unsurveyed = hosts.match(/h\d/g) ?? [];
      return true;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      this.#world.trace(`refused: ${error.message}`);
      return false;
    }
  }

  move(replica: string, to: string) {
    return this.#run(`move ${replica} ${to}`, (all) =>
      moveVolumes(this.#client, all, [replica, to], { replace: true }),
    );
  }

  pin(replica: string, to: string) {
    return this.#run(`pin ${replica} ${to}`, (all) =>
      setPins(this.#client, all, [replica, to], { force: true }),
    );
  }

  remove(volume: string, node: string) {
    return this.#run(`rm ${volume} ${node}`, (all) =>
      removeVolumes(this.#client, all, [[volume]], { node }),
    );
  }

  async #run(line: string, command: (all: SwarmVolumes) => Promise<void>): Promise<void> {
    this.#world.trace(`$ volume ${line}`);
    try {
      await command(await this.#survey());
      this.#world.trace(`done: ${line}`);
      this.#checker.count(`volume ${line.split(' ')[0]}`);
    } catch (error) {
      if (!(error instanceof CliError || error instanceof ApiError)) throw error;
      this.#world.trace(`refused: ${line}: ${error.message}`);
    }
  }

  async #survey(): Promise<SwarmVolumes> {
    const pins = surveyPins(this.#manager);
    const nodes = [...this.#world.store.nodes()].map(async ({ id, description: { hostname } }) => {
      const node = await this.#reach(id).catch(() => undefined);
      const listed = await node?.volumes.list();
      return { id, hostname, ...(listed ?? { volumes: [], runtimes: [], error: 'no answer' }) };
    });
    return { pins, nodes: await Promise.all(nodes) };
  }

  async #reach(id: string): Promise<DataNode> {
    const { time, nodes } = this.#world;
    await new Promise<void>((done) => time.after(this.#world.within([1, 200]), done));
    const node = nodes.get(id as NodeId) as DataNode | undefined;
    if (node?.isReachable) return node;
    throw refuse(`${id} does not answer`);
  }

  async #operate(path: string, rows: string) {
    const [, id = '', name = '', verb] = /nodes\/(\w+)\/.*engine\/(.+)\/(\w+)/.exec(path) ?? [];
    const { volumes, host } = await this.#reach(id);
    const listed = (await volumes.list()).volumes.find((one) => one.name === name);
    if (listed?.users.length) throw refuse(`${name} is in use`);
    if (verb === 'archive') {
      host.copies.set(name, { rows: JSON.parse(rows) });
      return {};
    }
    const copy = host.copies.get(name);
    if (copy === undefined) throw refuse(`there is no ${name}`);
    if (verb === 'summary') return { digest: JSON.stringify(copy.rows), files: 1, bytes: 1 };
    const before = this.#listServed();
    await volumes.remove({ name, runtime: 'engine' });
    const after = this.#listServed();
    for (const replica of before.filter((one) => !after.includes(one)))
      this.#checker.fail(
        `volume rm of ${name} on ${host.name} has deleted the last write of ${replica}`,
      );
    return {};
  }

  /** Returns the pinned replicas whose last write is on some disk. */
  #listServed(): string[] {
    const nodes = [...this.#world.nodes.values()] as DataNode[];
    const copies = nodes.flatMap(({ host }) => [...host.copies.values()]);
    return surveyPins(this.#manager)
      .map(({ service, slot }) => `${service}.${slot}`)
      .filter((replica) => copies.some((copy) => this.#checker.hasOwnLastRow(replica, copy)));
  }

  #changePins(changes: readonly PinChange[]): Promise<void> {
    const commands = changes.map((one) => ({ kind: 'volume_pin' as const, ...one }));
    return new Promise((resolve, reject) =>
      this.#world.commit(
        () => commands,
        (refusal) => {
          if (refusal !== undefined) return reject(refuse(refusal));
          for (const { service, slot } of changes) this.#checker.onPinChanged(`${service}.${slot}`);
          // A pin that a deployment sets without naming copies is no choice of the user.
          for (const change of changes.filter(({ volumes }) => volumes !== undefined))
            if (change.copiedVersion === undefined) this.#choose(change);
            else this.#checkReset(change);
          resolve();
        },
      ),
    );
  }

  #checkReset({ service, slot, volumes = [] }: PinChange): void {
    const nodes = [...this.#world.nodes.values()] as DataNode[];
    const copies = nodes.flatMap(({ host }) => host.listCopies());
    for (const { name, isOpen } of volumes)
      if (isOpen) this.#checker.onReset(`${service}.${slot}`, name, copies);
  }

  /** `volume pin` is the user's consent to the data that the node has. A move is none. */
  #choose({ service, slot, nodeId }: PinChange): void {
    const { store, nodes } = this.#world;
    const chosen = (nodes.get(nodeId as NodeId) as DataNode | undefined)?.host;
    const spec = [...store.services()].find(
      (one) => one.spec.name === service && !one.pendingDelete,
    )?.spec;
    const pin = store.pinsOf(service)?.pins.find((one) => one.slot === slot);
    const [volume = ''] = spec ? listData(spec, slot) : (pin?.data ?? []);
    const pinned = surveyPins(this.#manager).map((one) => `${one.service}.${one.slot}`);
    this.#checker.forgetUnpinned(volume, pinned);
    for (const row of store.allPins())
      for (const other of row.pins)
        if (other.data.includes(volume) && other.hostname !== chosen?.name)
          this.#checker.onForked(`${row.service}.${other.slot}`, volume, other.hostname);
    this.#checker.onChosen(`${service}.${slot}`, volume, chosen?.copies.get(volume));
    for (const node of nodes.values() as Iterable<DataNode>)
      for (const task of node.listTasks()) {
        const isOnChosen = node.host === chosen && volumeOf(task) === volume;
        if (task.serviceName === service && task.slot === slot && !isOnChosen)
          this.#checker.abandon(task.id);
      }
  }
}
