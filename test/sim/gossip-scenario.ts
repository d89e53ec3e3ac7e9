import type { Incarnation, MemberId, MemberState } from '../../src/gossip/wire/update.ts';
import { everyMs, QUIET, SwimWorld } from './swim-world.ts';

/**
 * Runs scenarios written as text, with one command per line and comments after `#`:
 *
 *   members a b c            start, join through the first one and converge; this is time 0
 *   loss 5%                  loss rate of datagrams from now on
 *   at 500 COMMAND           run a command at this time in milliseconds:
 *     partition a b | c      split the network; members that are not named form another group
 *     heal                   end the partition
 *     kill a                 end the process; its host refuses connections
 *     poweroff a             stop the host; it does not reply
 *     stall a 3000           pause the process for this time
 *     start a [via b] [at 10.9.9.9]   restart, with a seed and an address
 *     leave a
 *     a reports b suspect 7  a sends this update to all members it can reach
 *   run 3000                 run until this time
 *   expect a: b alive 8      state of b on a, optionally with its incarnation; `all`: on all other
 *                            running members
 *   expect never b dead      no member observed this state since time 0
 *   expect b dead within 400..3000   all running members observed it in this period
 */
export interface Outcome {
  readonly line: string;
  readonly isMet: boolean;
  readonly found: string;
}

export function playScenario(text: string, seed: number): Outcome[] {
  const scenario = new Scenario(seed);
  for (const raw of text.split('\n')) {
    const line = raw.replace(/#.*$/, '').trim();
    if (line !== '') scenario.play(line);
  }
  return scenario.outcomes;
}

class Scenario {
  readonly outcomes: Outcome[] = [];
  readonly #world: SwimWorld;
  #startMs = 0;

  constructor(seed: number) {
    this.#world = new SwimWorld({ ...QUIET, seed });
  }

  play(line: string): void {
    const [verb = '', ...words] = line.split(/\s+/);
    if (verb === 'members') this.#settle(words);
    else if (verb === 'loss') this.#world.loss = Number.parseFloat(words[0] ?? '') / 100;
    else if (verb === 'at') {
      this.#world.at(this.#startMs + numberOf(words[0]), () => this.#act(words.slice(1)));
    } else if (verb === 'run') this.#world.run(this.#startMs + numberOf(words[0]));
    else if (verb === 'expect') this.outcomes.push({ line, ...this.#expect(words) });
    else throw new Error(`unknown command: ${line}`);
  }

  #settle(ids: string[]): void {
    const world = this.#world;
    const [first = '', ...others] = ids;
    world.start(first, []);
    for (const id of others) world.start(id, [first]);
    if (
      !world.run(
        30_000,
        everyMs(world, 20, () => world.isConverged()),
      )
    ) {
      throw new Error('the members did not settle');
    }
    world.run(world.nowMs + 3_000);
    world.seen.length = 0;
    this.#startMs = world.nowMs;
  }

  #act(words: string[]): void {
    const world = this.#world;
    const [a = '', b = '', c = '', d = '', e = ''] = words;
    if (a === 'partition') {
      const groups = words.slice(1).join(' ').split('|');
      world.partition(groups.map((group) => group.trim().split(/\s+/)));
    } else if (a === 'heal') world.heal();
    else if (a === 'kill') world.kill(b);
    else if (a === 'poweroff') world.powerOff(b);
    else if (a === 'stall') world.stall(b, numberOf(c));
    else if (a === 'leave') world.leave(b);
    else if (a === 'start') {
      const options = new Map([
        [c, d],
        [e, words[5] ?? ''],
      ]);
      const seed = options.get('via');
      world.start(b, seed === undefined ? [] : [seed], options.get('at'));
    } else if (b === 'reports') this.#update(a, c, d as MemberState, numberOf(e));
    else throw new Error(`unknown command: ${words.join(' ')}`);
  }

  #update(by: string, about: string, state: MemberState, incarnation: number): void {
    const reporter = this.#world.node(by);
    const { id: member, endpoint } = this.#world.node(about);
    const own = this.#world.view(by, by)?.incarnation ?? 0;
    for (const node of this.#world.up) {
      const packet = {
        from: reporter.id,
        incarnation: own as Incarnation,
        messages: [
          {
            kind: 'update' as const,
            update: {
              member,
              state,
              incarnation: incarnation as Incarnation,
              endpoint,
              reporter: reporter.id as MemberId,
            },
          },
        ],
      };
      if (node !== reporter && this.#world.isReachable(by, node.id)) {
        this.#world.input(node.id, { kind: 'packet', source: reporter.endpoint, packet });
      }
    }
  }

  #expect(words: string[]): Omit<Outcome, 'line'> {
    const [a = '', b = '', c = '', d] = words;
    if (a === 'never') return this.#expectNever(b, c as MemberState);
    if (c === 'within') return this.#expectWithin(a, b as MemberState, d ?? '');
    const by = a.replace(':', '');
    const observers = by === 'all' ? this.#world.up.map(({ id }) => id as string) : [by];
    const wrong: string[] = [];
    for (const observer of observers) {
      if (observer === b && by === 'all') continue;
      const view = this.#world.view(observer, b);
      const isIncarnation = d === undefined || view?.incarnation === Number(d);
      if (c === 'unknown' ? view === undefined : view?.state === c && isIncarnation) continue;
      wrong.push(`${observer}: ${view?.state} ${view?.incarnation}`);
    }
    return { isMet: wrong.length === 0, found: wrong.join(', ') };
  }

  #expectNever(member: string, to: MemberState): Omit<Outcome, 'line'> {
    const found = this.#world.seen.filter((seen) => seen.member === member && seen.to === to);
    return {
      isMet: found.length === 0,
      found: found.map(({ by, atMs }) => `${by} at ${Math.round(atMs - this.#startMs)}`).join(', '),
    };
  }

  #expectWithin(member: string, to: MemberState, range: string): Omit<Outcome, 'line'> {
    const [fromMs = 0, toMs = 0] = range.split('..').map(Number);
    const times = this.#world.up
      .filter(({ id }) => id !== member)
      .map(({ id }) => {
        const seen = this.#world.seen.find(
          (one) => one.by === id && one.member === member && one.to === to,
        );
        return (seen?.atMs ?? Number.POSITIVE_INFINITY) - this.#startMs;
      });
    const first = Math.min(...times);
    const last = Math.max(...times);
    return { isMet: first >= fromMs && last <= toMs, found: `${first}..${last}` };
  }
}

function numberOf(word: string | undefined): number {
  const value = Number(word);
  if (word === undefined || !Number.isFinite(value)) throw new Error(`not a number: ${word}`);
  return value;
}
