/** Runs the elections of several nodes on a simulated link, with a model of each host's kernel. */

import { Prng } from '../../src/base/prng.ts';
import type { AddressState } from '../../src/data-process/floating/core/candidate.ts';
import type { Dependencies } from '../../src/data-process/floating/core/dependencies.ts';
import {
  AddressElection,
  type ElectionInput,
} from '../../src/data-process/floating/core/election.ts';
import { TaskProbes } from '../../src/data-process/floating/core/task-probes.ts';
import { LIFETIME_MS } from '../../src/data-process/floating/core/timers.ts';
import {
  decodeFloatingMessage,
  encodeFloatingMessage,
} from '../../src/data-process/floating/wire/messages.ts';

export const STEP_MS = 10;
const RENEW_MS = 2000;
const LINK = 'eth0';
const FOREIGN_MAC = 999;
const TASK = { address: '10.255.0.9', mac: 9, port: 80 };

export class SimHost {
  readonly id: string;
  mac: number;
  /** This is absent while the data process is dead. */
  election: AddressElection | undefined;
  /** The process is stopped, and its frames wait in its sockets. */
  isFrozen = false;
  isPowered = true;
  hasCarrier = true;
  isDrained = false;
  isLeaving = false;
  isBusy = false;
  /** The rows promise this many services. */
  servedCount = 1;
  dependencies: Dependencies | undefined;
  /** No task answers, whatever the rows say. */
  hasStaleRows = false;
  /** The link sends, but receives nothing. */
  isDeaf = false;
  /** The node sends no receipts, as in release 0.5. */
  isOld = false;
  probes = new TaskProbes();
  /** Hosts with the same number hear each other. */
  segment = 0;
  readonly kernel = new Map<
    string,
    { readonly addressState: AddressState; readonly endMs: number }
  >();
  readonly inbox: ElectionInput[] = [];
  reconcileMs = 0;

  constructor(index: number) {
    this.id = `node${index}`;
    this.mac = index;
    this.election = new AddressElection(this.id);
  }

  get isOnLink(): boolean {
    return this.isPowered && this.hasCarrier;
  }

  kill(): void {
    this.election = undefined;
    this.probes = new TaskProbes();
    this.isFrozen = false;
    this.inbox.length = 0;
  }

  powerOff(): void {
    this.kill();
    this.isPowered = false;
    this.kernel.clear();
  }

  start(): void {
    this.isPowered = true;
    this.isFrozen = false;
    this.election ??= new AddressElection(this.id);
    this.reconcileMs = 0;
  }
}

export class FloatingWorld {
  readonly hosts: readonly SimHost[];
  readonly addresses: readonly string[];
  readonly prng: Prng;
  /** A host outside the swarm has these addresses on segment 0. */
  readonly foreign = new Set<string>();
  /** A client on segment 0 has these MACs in its cache. */
  readonly clientCache = new Map<string, number>();
  nowMs = 0;
  lossShare = 0;
  /** A filter on the link drops the nodes' own EtherType. */
  dropsMessages = false;
  frameCount = 0;
  #inFlight: { readonly atMs: number; deliver(): void }[] = [];

  constructor(seed: number, hostCount: number, addresses: readonly string[]) {
    this.prng = new Prng(seed);
    this.hosts = Array.from({ length: hostCount }, (_, index) => new SimHost(index + 1));
    this.addresses = addresses;
  }

  /** Returns the hosts on a segment whose kernel answers for the address. */
  holders(address: string, segment = 0): SimHost[] {
    return this.hosts.filter(
      (host) =>
        host.isOnLink &&
        host.segment === segment &&
        host.kernel.get(address)?.addressState === 'held',
    );
  }

  /** Returns whether the host that the client sends to accepts packets for the address. */
  isReachable(address: string): boolean {
    const host = this.hosts.find(({ mac }) => mac === this.clientCache.get(address));
    return (
      host?.isOnLink === true && !host.isDeaf && host.segment === 0 && host.kernel.has(address)
    );
  }

  /** Returns the hosts that a client's segment passes if none has its connection. */
  listChain(address: string): SimHost[] {
    const chain: SimHost[] = [];
    for (let next = this.clientCache.get(address); chain.length <= this.hosts.length;) {
      const host = this.hosts.find(({ mac, isOnLink }) => mac === next && isOnLink);
      if (!host?.kernel.has(address)) break;
      chain.push(host);
      next = host.election?.candidates.get(address)?.forwardTo;
    }
    return chain;
  }

  /** @param onStep Called after each step, to check an invariant. */
  run(durationMs: number, onStep?: () => void): void {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs;) {
      this.nowMs += STEP_MS;
      const due = this.#inFlight.filter(({ atMs }) => atMs <= this.nowMs);
      this.#inFlight = this.#inFlight.filter(({ atMs }) => atMs > this.nowMs);
      for (const { deliver } of due) deliver();
      for (const host of this.hosts) this.#runHost(host);
      onStep?.();
    }
  }

  /** @returns The time until the condition held, or `Infinity` after a minute. */
  until(holds: () => boolean): number {
    const startMs = this.nowMs;
    while (!holds() && this.nowMs - startMs < 60_000) this.run(STEP_MS);
    return holds() ? this.nowMs - startMs : Infinity;
  }

  #runHost(host: SimHost): void {
    for (const [address, { endMs }] of host.kernel)
      if (endMs <= this.nowMs) host.kernel.delete(address);
    const { election } = host;
    if (election === undefined || host.isFrozen) return;
    for (const input of host.inbox.splice(0)) this.#step(host, election, input);
    this.#probe(host);
    if (this.nowMs >= host.reconcileMs) this.#reconcile(host, election);
    if (this.nowMs >= (election.nextDeadlineMs() ?? Infinity))
      this.#step(host, election, { kind: 'timeout' });
  }

  #probe(host: SimHost): void {
    const { probes } = host;
    const before = probes.reachOf('');
    const isWatched = [...(host.election?.candidates.values() ?? [])].some(({ need }) => need);
    const services = [{ id: '', hasUdp: false, isWatched, listTargets: () => [TASK] }];
    probes.step({ kind: 'services', services }, this.nowMs);
    for (const target of probes.takeReady())
      if (!host.hasStaleRows && !this.prng.chance(this.lossShare))
        probes.step({ kind: 'answer', ...target, isAccepted: true }, this.nowMs);
    if (probes.reachOf('') !== before) host.reconcileMs = 0;
  }

  #reconcile(host: SimHost, election: AddressElection): void {
    const { isDrained, isLeaving, isBusy } = host;
    const reach = host.probes.reachOf('');
    const servedCount = reach === 'silent' ? 0 : host.servedCount;
    host.reconcileMs = this.nowMs + RENEW_MS;
    const allInputs = this.addresses.map((address) => ({
      address,
      isDrained,
      isLeaving,
      isBusy,
      servedCount,
      dependencies: host.dependencies,
      mode: 'link' as const,
      link: host.hasCarrier ? LINK : undefined,
      mac: String(host.mac),
      isUnplugged: !host.hasCarrier,
      isConfirmed: reach !== 'unknown',
      addressState: host.kernel.get(address)?.addressState ?? 'none',
    }));
    this.#step(host, election, { kind: 'inputs', allInputs });
    for (const [address, { wanted }] of election.candidates)
      if (wanted === 'none') host.kernel.delete(address);
      else host.kernel.set(address, { addressState: wanted, endMs: this.nowMs + LIFETIME_MS });
  }

  #step(host: SimHost, election: AddressElection, input: ElectionInput): void {
    election.step(input, this.nowMs);
    const { entries, announcements, probes, receipts } = election.takeReady();
    const hasMessage = entries.length > 0 || (receipts.length > 0 && !host.isOld);
    for (const { wanted, inputs } of election.candidates.values())
      if (wanted !== inputs.addressState)
        host.reconcileMs = Math.min(host.reconcileMs, this.nowMs + this.prng.nextBelow(40));
    if (!host.isOnLink) return;
    const { mac, segment } = host;
    const message = decodeFloatingMessage(encodeFloatingMessage({ node: host.id, entries }));
    if (message !== undefined && hasMessage && !this.dropsMessages)
      this.#broadcast(host, (to) =>
        this.#receive(to, { kind: 'message', link: LINK, mac, message }),
      );
    for (const address of announcements) {
      this.#broadcast(host, (to) =>
        this.#receive(to, { kind: 'answer', link: LINK, mac, address }),
      );
      if (segment === 0) this.#carry(() => this.clientCache.set(address, mac));
    }
    for (const address of probes) {
      const answer = (from: number) =>
        this.#carry(() => this.#receive(host, { kind: 'answer', link: LINK, mac: from, address }));
      this.#broadcast(
        host,
        (to) => to.kernel.get(address)?.addressState === 'held' && answer(to.mac),
      );
      if (segment === 0 && this.foreign.has(address)) this.#carry(() => answer(FOREIGN_MAC));
    }
  }

  #broadcast(from: SimHost, deliver: (to: SimHost) => unknown): void {
    this.frameCount += 1;
    for (const to of this.hosts)
      if (to !== from && to.segment === from.segment)
        this.#carry(() => to.isOnLink && !to.isDeaf && deliver(to));
  }

  #carry(deliver: () => void): void {
    if (!this.prng.chance(this.lossShare))
      this.#inFlight.push({ atMs: this.nowMs + this.prng.nextBelow(2 * STEP_MS), deliver });
  }

  #receive(host: SimHost, input: ElectionInput): void {
    if (host.election !== undefined && !host.isDeaf) host.inbox.push(input);
  }
}
