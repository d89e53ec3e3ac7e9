import type { AssertionVerdict, Measurements } from './core/assertions.ts';
import type { Recording, TaskLog } from './core/recording.ts';
import type { Scenario } from './scenario.ts';

/** The result of one scenario, from which all reports are made. */
export interface ScenarioOutcome {
  readonly scenario: Scenario;
  /** The URL of the HTTP load; empty without one. */
  readonly url: string;
  /** What `recording.requests` measured. `built-in` is Shoal's own test service, not the user's application. */
  readonly requestsTo: 'url' | 'command' | 'built-in' | 'none';
  /** What `recording.writes` measured. `control-plane` is Shoal's own store, not the user's application. */
  readonly writesTo: 'application' | 'control-plane' | 'none';
  readonly recording: Recording;
  readonly measurements: Measurements;
  /** Assertions, checks and faults that had to take effect. */
  readonly verdicts: readonly AssertionVerdict[];
  readonly warnings: readonly string[];
  /** A scenario in YAML that repeats the steps of a random schedule. */
  readonly replay?: string;
  /** Empty unless the scenario failed. */
  readonly logs: readonly TaskLog[];
  /** Why the scenario did not run to its end. After a failed deployment the recording is empty. */
  readonly stoppedBy: string | undefined;
}
