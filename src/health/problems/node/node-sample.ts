import type { NodeEntry } from '../../../control/index.ts';
import { severityOf } from '../../../model/problem-codes.ts';
import { spreadSample } from '../../../model/sample.ts';
import type { SurveyAnswer } from './survey.ts';

/** A manager asks all nodes of a swarm up to this size. */
const ASKED_MAX = 256;
/** In a larger one it asks this many in turn, and at most as many again that had trouble. */
const SAMPLED = 64;
const TURN_MS = 60_000;

type Node = Pick<NodeEntry, 'id' | 'role'>;

/** Chooses the nodes to ask. One that has reported trouble is asked until that ends, so its problems stay listed. */
export class NodeSample {
  readonly #troubled = new Set<string>();

  choose<One extends Node>(nodes: readonly One[], nowMs: number): readonly One[] {
    if (nodes.length <= ASKED_MAX) return nodes;
    const managers = nodes.filter(({ role }) => role === 'manager');
    const troubled = nodes.filter(({ id }) => this.#troubled.has(id)).slice(0, SAMPLED);
    const turn = spreadSample(nodes, SAMPLED, Math.floor(nowMs / TURN_MS));
    return [...new Set([...managers, ...troubled, ...turn])];
  }

  note(answers: ReadonlyMap<string, SurveyAnswer>): void {
    for (const [id, { report }] of answers) {
      const { notices, deafTasks, failingTasks, faults, oomKills } = report ?? {};
      const failed = report?.outcomes?.filter(({ slices }) => slices.length > 0);
      const lists = [
        // A whole fleet may have the same note, which must not take the places of nodes in trouble.
        notices?.filter((notice) => severityOf(notice) !== 'note'),
        failed,
        deafTasks,
        failingTasks,
        faults,
        oomKills,
        report?.staleAddresses,
      ];
      if (report === undefined || report.cutOff || lists.some((list) => list?.length))
        this.#troubled.add(id);
      else this.#troubled.delete(id);
    }
  }
}
