import { isDeepStrictEqual } from 'node:util';
import { Emitter } from '../../base/emitter.ts';
import type { Logger } from '../../base/logger.ts';
import { START_FAULT_CHARS_MAX } from '../../model/node-schemas.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { formatProblem } from '../../model/problem-texts.ts';
import { findFaultAmong, type StartFault } from '../../model/start-faults.ts';
import type { Runtime } from '../../runtime/index.ts';

/**
 * Whether this node can start tasks (ADR 120). Each detector sets and clears its own fault. The node's description,
 * its problems and its task worker all read them here.
 */
export class StartCondition {
  readonly #log: Logger;
  readonly #bySource = new Map<string, { fault: StartFault; problem: DetectedProblem }>();
  readonly #changed = new Emitter();
  readonly onChange = this.#changed.on;

  constructor(log: Logger) {
    this.#log = log;
  }

  get faults(): readonly StartFault[] {
    return Array.from(this.#bySource.values(), ({ fault }) => fault);
  }

  get problems(): readonly DetectedProblem[] {
    return Array.from(this.#bySource.values(), ({ problem }) => problem);
  }

  find(runtime: Runtime['kind']): StartFault | undefined {
    return findFaultAmong(this.faults, runtime);
  }

  /**
   * @param source Names the detector.
   * @param problem `undefined` clears its fault.
   * @param runtime The only runtime that the fault affects.
   */
  set(source: string, problem: DetectedProblem | undefined, runtime?: Runtime['kind']): void {
    if (isDeepStrictEqual(problem, this.#bySource.get(source)?.problem)) return;
    if (problem === undefined) {
      this.#bySource.delete(source);
      this.#log.info({ source }, 'start fault has ended');
    } else {
      const evidence = problem.text.slice(0, START_FAULT_CHARS_MAX);
      const fault = { code: problem.code, evidence, ...(runtime && { runtime }) };
      this.#bySource.set(source, { fault, problem });
      this.#log.warn({ source, runtime, problem: formatProblem(problem) }, 'cannot start tasks');
    }
    this.#changed.emit();
  }
}
