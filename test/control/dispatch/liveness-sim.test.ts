import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import {
  Liveness,
  type LivenessInput,
  type MembershipState,
} from '../../../src/control/dispatch/core/liveness.ts';
import {
  MOVE_CONNECT_MS_MAX,
  MOVE_JITTER_MS,
  reconnectMsMax,
  STALE_BEAT_MS,
  STALE_FIRST_MS,
  silenceMsMax,
} from '../../../src/control/dispatch/core/session-timers.ts';
import type { CommandBody } from '../../../src/control/store/core/command.ts';
import { decide } from '../../../src/control/store/core/decide.ts';
import { State } from '../../../src/control/store/core/state.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { scaledToSample, seedCount } from '../../support/seeds.ts';
import { clusterCreate, node, nodeId } from '../support.ts';

const HEARTBEAT_MS = 5_000;

interface Agent {
  readonly id: NodeId;
  alive: boolean;
  diedAtMs: number | undefined;
  number: number;
  manager: Manager | undefined;
  tried: Set<Manager>;
  /** Time of its last heartbeat. */
  beatMs: number;
}

interface Manager {
  readonly id: NodeId;
  up: boolean;
  /** Disconnected from the other managers but not from agents. */
  cut: boolean;
  core: Liveness;
  state: State;
  appliedCount: number;
  sessions: Map<NodeId, number>;
}

/**
 * Simulates managers with a replicated log, agents that reconnect to other managers, and failures, on
 * virtual time.
 */
class World {
  readonly prng: Prng;
  readonly managers: Manager[];
  readonly agents: Agent[];
  readonly trace: string[] = [];
  readonly heartbeatMs: number;
  nowMs = 0;
  /** Committed commands, the same for all managers. */
  readonly #log: CommandBody[] = [];
  readonly #committed = new State();
  #leader: Manager | undefined;
  readonly #queue: { readonly atMs: number; readonly order: number; readonly run: () => void }[] =
    [];
  #order = 0;
  /** Transitions to `down` per node: while it was running, and after it had failed. */
  readonly falseDowns = new Map<NodeId, string[]>();
  readonly trueDowns = new Map<NodeId, number[]>();

  constructor(seed: number, managerCount: number, agentCount: number, heartbeatMs = HEARTBEAT_MS) {
    this.heartbeatMs = heartbeatMs;
    this.prng = new Prng(seed);
    this.managers = Array.from({ length: managerCount }, (_, n) => this.#newManager(`m${n}`));
    this.agents = Array.from({ length: agentCount }, (_, n) => ({
      id: nodeId(`a${n}`),
      alive: true,
      diedAtMs: undefined,
      number: 0,
      manager: undefined,
      tried: new Set<Manager>(),
      beatMs: 0,
    }));
    this.#commit(clusterCreate());
    for (const { id } of this.agents)
      this.#commit({ kind: 'node_create', node: { ...node(id), state: 'unknown' } });
    this.#elect(this.managers[0]);
    for (const agent of this.agents)
      this.after(this.prng.nextBelow(1_000), () => this.#connect(agent));
  }

  after(delayMs: number, run: () => void): void {
    this.#queue.push({ atMs: this.nowMs + delayMs, order: this.#order++, run });
  }

  runUntil(endMs: number): void {
    for (;;) {
      this.#queue.sort((a, b) => a.atMs - b.atMs || a.order - b.order);
      const next = this.#queue[0];
      if (next === undefined || next.atMs > endMs) break;
      this.#queue.shift();
      this.nowMs = next.atMs;
      next.run();
    }
    this.nowMs = endMs;
  }

  get leader(): Manager | undefined {
    return this.#leader;
  }

  /** The committed row. */
  row(id: NodeId) {
    return this.#committed.row('node', id);
  }

  get commits(): number {
    return this.#log.length;
  }

  kill(manager: Manager): void {
    this.trace.push(`${this.nowMs} ${manager.id} fails`);
    manager.up = false;
    manager.sessions.clear();
    // A killed process closes its connections, a host without power does not.
    this.#dropAgents(manager, this.prng.chance(0.3));
    this.#quorumChanged();
  }

  /** The sessions with the manager fall silent, although it keeps its quorum and gossip sees all nodes. */
  hideFromAgents(manager: Manager): void {
    const states = new Map<string, MembershipState>(this.agents.map(({ id }) => [id, 'alive']));
    for (const one of this.managers) this.#step(one, { kind: 'membership', states });
    this.#dropAgents(manager, false);
  }

  #dropAgents(manager: Manager, isReset: boolean): void {
    const { prng, heartbeatMs, nowMs } = this;
    for (const agent of this.agents) {
      if (agent.manager !== manager) continue;
      agent.manager = undefined;
      agent.tried = new Set([manager]);
      // It has received the answer to its last heartbeat, or assignments just now.
      const receivedMs = prng.chance(0.5) ? agent.beatMs : nowMs;
      // An agent of release 0.5 notices the silence only at its next heartbeat.
      const lateMs = prng.chance(0.3) ? prng.nextBelow(heartbeatMs) : 0;
      const leaveMs = isReset ? nowMs : receivedMs + silenceMsMax(heartbeatMs) + lateMs;
      this.after(leaveMs - nowMs + prng.nextBelow(MOVE_JITTER_MS), () => this.#connect(agent));
    }
  }

  restart(manager: Manager): void {
    this.trace.push(`${this.nowMs} ${manager.id} starts`);
    Object.assign(manager, this.#newManager(''), { id: manager.id });
    manager.core = new Liveness(manager.id, this.heartbeatMs);
    this.#applyLater(manager);
    this.#quorumChanged();
  }

  /** Its agents are notified, and leave it within two heartbeats. */
  cut(manager: Manager): void {
    this.trace.push(`${this.nowMs} ${manager.id} is cut off`);
    manager.cut = true;
    for (const agent of this.agents)
      if (agent.manager === manager)
        this.after(3_000 + this.prng.nextBelow(6_000), () => {
          if (agent.manager === manager && manager.cut) this.leave(agent);
        });
    this.#quorumChanged();
  }

  heal(manager: Manager): void {
    this.trace.push(`${this.nowMs} ${manager.id} is back`);
    manager.cut = false;
    this.#applyLater(manager);
    this.#quorumChanged();
  }

  killAgent(agent: Agent): void {
    this.trace.push(`${this.nowMs} ${agent.id} fails, served by ${agent.manager?.id}`);
    agent.alive = false;
    agent.diedAtMs = this.nowMs;
    const { manager, number } = agent;
    agent.manager = undefined;
    // A killed process closes its connection, a host without power does not.
    if (manager && this.prng.chance(0.5)) this.#close(manager, agent.id, number);
    if (this.prng.chance(0.5)) {
      this.after(500 + this.prng.nextBelow(1_500), () => this.#gossip('suspect'));
      // The longest suspicion of SWIM.
      this.after(26_000, () => this.#gossip('dead'));
    }
    if (this.prng.chance(0.7))
      this.after(2_000 + this.prng.nextBelow(4_000), () => this.#gossip('dead'));
  }

  /** Gossip reports failed nodes, and sometimes suspects a running one. */
  #gossip(state: MembershipState): void {
    const falsely = this.agents[this.prng.nextBelow(this.agents.length * 2)];
    const states = new Map<string, MembershipState>(falsely && [[falsely.id, 'suspect']]);
    for (const { id, alive } of this.agents) if (!alive) states.set(id, state);
    for (const one of this.managers) this.#step(one, { kind: 'membership', states });
    if (falsely?.alive !== true) return;
    states.delete(falsely.id);
    // The node refutes the suspicion in time.
    this.after(1 + this.prng.nextBelow(1_500), () => {
      for (const one of this.managers) this.#step(one, { kind: 'membership', states });
    });
  }

  /** Makes the agent switch to another manager. */
  leave(agent: Agent): void {
    const { manager, number } = agent;
    if (manager === undefined) return;
    agent.manager = undefined;
    // A manager without quorum is not tried again in the same round.
    if (manager.cut) agent.tried.add(manager);
    else agent.tried = new Set([manager]);
    this.after(this.prng.nextBelow(100), () => this.#close(manager, agent.id, number));
    this.after(this.prng.nextBelow(200), () => this.#connect(agent));
  }

  #newManager(name: string): Manager {
    const id = nodeId(name);
    const core = new Liveness(id, this.heartbeatMs);
    const state = new State();
    return { id, up: true, cut: false, core, state, appliedCount: 0, sessions: new Map() };
  }

  #connect(agent: Agent): void {
    if (!agent.alive || agent.manager !== undefined) return;
    let left = this.managers.filter((manager) => !agent.tried.has(manager));
    if (left.length === 0) {
      agent.tried.clear();
      left = this.managers;
    }
    const manager = left[this.prng.nextBelow(left.length)] as Manager;
    agent.tried.add(manager);
    if (!manager.up) {
      this.after(this.prng.chance(0.5) ? 5 : MOVE_CONNECT_MS_MAX, () => this.#connect(agent));
      return;
    }
    const number = ++agent.number;
    agent.manager = manager;
    manager.sessions.set(agent.id, number);
    this.#step(manager, { kind: 'session_open', nodeId: agent.id, number });
    this.#register(manager, agent.id, number);
    this.#beat(agent, manager, number);
    if (manager.cut)
      this.after(
        STALE_FIRST_MS + STALE_BEAT_MS,
        () => agent.manager === manager && manager.cut && this.leave(agent),
      );
  }

  #register(manager: Manager, id: NodeId, number: number): void {
    if (!manager.up || manager.sessions.get(id) !== number) return;
    const session = { manager: manager.id, number };
    const observation = { state: 'ready', stateMessage: '', session } as const;
    this.#propose(manager, { kind: 'node_observe', nodeId: id, observation }, () =>
      this.after(1_000, () => this.#register(manager, id, number)),
    );
  }

  #beat(agent: Agent, manager: Manager, number: number): void {
    if (!agent.alive || agent.manager !== manager || agent.number !== number) return;
    this.#step(manager, { kind: 'received', nodeId: agent.id, number });
    agent.beatMs = this.nowMs;
    this.after(this.heartbeatMs * (0.75 + this.prng.nextFloat() / 4), () =>
      this.#beat(agent, manager, number),
    );
  }

  #close(manager: Manager, id: NodeId, number: number): void {
    if (manager.sessions.get(id) !== number) return;
    manager.sessions.delete(id);
    this.#step(manager, { kind: 'session_close', nodeId: id, number });
  }

  #step(manager: Manager, input: LivenessInput): void {
    if (!manager.up) return;
    manager.core.step(input, this.nowMs);
    const { reports, closes, probes } = manager.core.takeReady();
    for (const { nodeId: id, state, message: stateMessage, ifSession } of reports)
      this.#propose(manager, {
        kind: 'node_observe',
        nodeId: id,
        observation: { state, stateMessage },
        ifSession,
      });
    for (const { nodeId: id, number } of closes) {
      manager.sessions.delete(id);
      const agent = this.agents.find((one) => one.id === id);
      if (agent?.manager === manager && agent.number === number) this.leave(agent);
    }
    for (const id of probes) {
      const agent = this.agents.find((one) => one.id === id);
      if (agent?.manager === manager)
        this.after(20, () =>
          this.#step(manager, { kind: 'received', nodeId: id, number: agent.number }),
        );
    }
    const deadlineMs = manager.core.nextDeadlineMs();
    const { core } = manager;
    if (deadlineMs !== undefined && input.kind !== 'received')
      this.after(Math.max(1, deadlineMs - this.nowMs), () => {
        if (manager.core === core) this.#step(manager, { kind: 'timeout' });
      });
  }

  /** Fails without a leader and sometimes with one; a failed proposal may still be committed. */
  #propose(manager: Manager, command: CommandBody, failed: () => void = () => {}): void {
    const reaches = () =>
      this.#leader !== undefined && (manager === this.#leader || (manager.up && !manager.cut));
    this.after(1 + this.prng.nextBelow(50), () => {
      const lost = !reaches() || this.prng.chance(0.05);
      if (!lost) this.#commit(command);
      if (lost || this.prng.chance(0.05)) failed();
    });
  }

  #commit(command: CommandBody): void {
    const { changes } = decide(this.#committed, { ...command, atMs: this.nowMs });
    this.#committed.commit(changes);
    this.#log.push(command);
    for (const change of changes) {
      if (change.table !== 'node' || change.after?.state !== 'down') continue;
      if (change.before?.state === 'down') continue;
      const { id, stateMessage } = change.after;
      const agent = this.agents.find((one) => one.id === id);
      this.trace.push(`${this.nowMs} ${id} marked as down: ${stateMessage}`);
      if (agent?.alive) listAt(this.falseDowns, id).push(`${this.nowMs} ${stateMessage}`);
      else listAt(this.trueDowns, id).push(this.nowMs);
    }
    for (const manager of this.managers) this.#applyLater(manager);
  }

  #applyLater(manager: Manager): void {
    this.after(this.prng.nextBelow(manager === this.#leader ? 5 : 300), () => {
      if (!manager.up || manager.cut) return;
      for (; manager.appliedCount < this.#log.length; manager.appliedCount++) {
        const command = this.#log[manager.appliedCount] as CommandBody;
        manager.state.commit(decide(manager.state, { ...command, atMs: 0 }).changes);
      }
      this.#step(manager, { kind: 'nodes', nodes: manager.state.rows('node') });
    });
  }

  #quorumChanged(): void {
    const usable = this.managers.filter(({ up, cut }) => up && !cut);
    const hasQuorum = usable.length > this.managers.length / 2;
    if (this.#leader && (!usable.includes(this.#leader) || !hasQuorum)) this.#elect(undefined);
    this.after(500 + this.prng.nextBelow(1_500), () => this.#settle());
  }

  /** Some time after a change: elects a leader if there is none, and updates the reachable managers. */
  #settle(): void {
    const usable = this.managers.filter(({ up, cut }) => up && !cut);
    if (usable.length <= this.managers.length / 2) return;
    if (this.#leader === undefined)
      this.#elect(usable[this.prng.nextBelow(usable.length)] as Manager);
    else this.#updateManagers();
  }

  changeLeader(): void {
    const usable = this.managers.filter(({ up, cut }) => up && !cut);
    if (this.#leader !== undefined) this.#elect(usable[this.prng.nextBelow(usable.length)]);
  }

  #elect(leader: Manager | undefined): void {
    this.trace.push(`${this.nowMs} ${leader?.id ?? 'none'} is leader`);
    this.#leader = leader;
    this.#updateManagers();
  }

  #updateManagers(): void {
    const reachable = new Set(
      this.managers.filter(({ up, cut }) => up && !cut).map(({ id }) => id),
    );
    for (const manager of this.managers) {
      // A disconnected leader keeps its role for a while, but cannot commit anything.
      this.#step(manager, { kind: 'quorum', hasQuorum: !manager.cut });
      this.#step(manager, { kind: 'managers', leading: manager === this.#leader, reachable });
    }
  }
}

function listAt<Key, Value>(map: Map<Key, Value[]>, key: Key): Value[] {
  const list = map.get(key) ?? [];
  map.set(key, list);
  return list;
}

/** Number of managers that may fail without losing the quorum. */
const minority = (world: World) => Math.floor((world.managers.length - 1) / 2);
const gone = (world: World) => world.managers.filter(({ up, cut }) => !up || cut);
const pick = <T>(world: World, from: readonly T[]): T | undefined =>
  from[world.prng.nextBelow(Math.max(1, from.length))];

const NEMESIS: readonly ((world: World) => void)[] = [
  (world) => {
    const victim = pick(
      world,
      world.managers.filter(({ up, cut }) => up && !cut),
    );
    if (victim && gone(world).length < minority(world)) world.kill(victim);
  },
  (world) => {
    if (world.leader && gone(world).length < minority(world)) world.kill(world.leader);
  },
  (world) => {
    const victim = pick(
      world,
      world.managers.filter(({ up, cut }) => up && !cut),
    );
    if (victim && gone(world).length < minority(world)) world.cut(victim);
  },
  (world) => {
    for (const manager of gone(world))
      if (manager.up) world.heal(manager);
      else world.restart(manager);
  },
  (world) => world.changeLeader(),
  (world) => {
    const agent = pick(
      world,
      world.agents.filter(({ alive }) => alive),
    );
    if (agent) world.leave(agent);
  },
  (world) => {
    for (const agent of world.agents) if (world.prng.chance(0.3)) world.leave(agent);
  },
];

function check(world: World): string[] {
  const wrong: string[] = [];
  for (const [id, whens] of world.falseDowns)
    wrong.push(`${id} is running but was marked as down: ${whens}`);
  for (const agent of world.agents) {
    const { id, alive, manager, number, diedAtMs = 0 } = agent;
    const row = world.row(id);
    const downs = world.trueDowns.get(id) ?? [];
    if (alive && row?.state !== 'ready') wrong.push(`${id} is running but ${row?.state}`);
    if (alive && (row?.session?.number !== number || row.session.manager !== manager?.id))
      wrong.push(
        `${id} is served by ${manager?.id} #${number}, not ${JSON.stringify(row?.session)}`,
      );
    if (alive && manager?.sessions.get(id) !== number)
      wrong.push(`${id} has a session that its manager does not have`);
    if (!alive && row?.state !== 'down') wrong.push(`${id} has failed but is ${row?.state}`);
    if (!alive && downs.length !== 1) wrong.push(`${id} was marked as down ${downs.length} times`);
    // Three heartbeats for its manager, then an election and an agent's time to move, plus retries.
    const tookMs = (downs[0] ?? 0) - diedAtMs;
    if (!alive && tookMs > 3 * HEARTBEAT_MS + reconnectMsMax(HEARTBEAT_MS) + 12_000)
      wrong.push(`${id}: down after ${tookMs} ms`);
  }
  return wrong;
}

t.test('under any failures running nodes are never marked as down, failed ones once', async (t) => {
  let downs = 0;
  let moves = 0;
  for (let seed = 0; seed < seedCount(90); seed++) {
    const world = new World(seed, seed % 2 ? 3 : 5, 12);
    world.runUntil(10_000);
    for (let act = 0; act < 12; act++) {
      // Failures are spaced by more than one grace period.
      const nemesis = NEMESIS[world.prng.nextBelow(NEMESIS.length)];
      nemesis?.(world);
      if (world.prng.chance(0.3)) {
        const agent = pick(
          world,
          world.agents.filter(({ alive }) => alive),
        );
        if (agent) world.killAgent(agent);
      }
      world.runUntil(
        world.nowMs + reconnectMsMax(HEARTBEAT_MS) + 5_000 + world.prng.nextBelow(20_000),
      );
    }
    for (const manager of gone(world))
      if (manager.up) world.heal(manager);
      else world.restart(manager);
    world.runUntil(world.nowMs + 90_000);
    const wrong = check(world);
    downs += world.trueDowns.size;
    moves += world.agents.reduce((sum, { number }) => sum + number, 0);
    if (wrong.length > 0)
      t.fail(`seed ${seed}: ${wrong.join('; ')}`, { trace: world.trace.slice(-60) });
    if (world.commits > 2_000) t.fail(`seed ${seed}: ${world.commits} commits`);
    if (wrong.length > 0) break;
  }
  t.ok(downs > scaledToSample(110), `${downs} nodes failed`);
  t.ok(moves > scaledToSample(2_200), `${moves} sessions`);
});

t.test('no phase of the timers lets the loss of a manager mark another node as down', async (t) => {
  for (let seed = 0; seed < seedCount(45); seed++) {
    const heartbeatMs = [1_000, 5_000, 20_000][seed % 3] ?? 0;
    const world = new World(seed, 5, 12, heartbeatMs);
    // An agent on its way may meet this one too.
    if (seed % 2) world.cut(world.managers[4] as Manager);
    world.runUntil(20_000 + world.prng.nextBelow(heartbeatMs));
    const victim = world.managers[world.prng.nextBelow(4)] as Manager;
    if (seed % 5 === 0) world.hideFromAgents(victim);
    else world.kill(victim);
    world.runUntil(world.nowMs + 2 * reconnectMsMax(heartbeatMs));
    const wrong = check(world);
    if (wrong.length > 0) t.fail(`seed ${seed}: ${wrong.join('; ')}`, { trace: world.trace });
  }
  t.pass('all nodes stayed');
});

t.test('the leader reports a node that fails together with its manager', async (t) => {
  for (let seed = 0; seed < 20; seed++) {
    const world = new World(seed, 3, 6);
    world.runUntil(10_000);
    const agent = world.agents.find(({ manager }) => manager !== world.leader);
    if (agent?.manager === undefined) continue;
    const { manager } = agent;
    world.killAgent(agent);
    world.kill(manager);
    world.runUntil(70_000);
    t.strictSame(check(world), []);
    t.equal(world.trueDowns.get(agent.id)?.length, 1);
  }
});

t.test('without a quorum no state changes; afterwards all states are correct', async (t) => {
  for (let seed = 0; seed < 20; seed++) {
    const world = new World(seed, 3, 6);
    world.runUntil(10_000);
    const [first, second] = world.managers as [Manager, Manager];
    world.kill(first);
    world.kill(second);
    world.runUntil(12_000);
    const { commits } = world;
    const dead = world.agents[0] as Agent;
    world.killAgent(dead);
    world.runUntil(200_000);
    t.equal(world.commits, commits);
    world.restart(first);
    world.runUntil(300_000);
    t.strictSame(
      check({ ...world, agents: world.agents.slice(1), row: world.row.bind(world) } as World),
      [],
    );
    t.equal(world.row(dead.id)?.state, 'down');
    t.equal(world.trueDowns.get(dead.id)?.length, 1);
  }
});
