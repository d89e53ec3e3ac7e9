import type { ChangeName } from '../../../src/setup/core/changes/table.ts';
import type { Correction } from './outcomes.ts';

/**
 * The only permitted differences from the recorded release. A reason must say why the old result was wrong: a better
 * default is a breaking change, not a correction. Recording the next release makes all entries obsolete.
 * `change` names the row that tells users, in the changelog and before an upgrade.
 */
export const CORRECTIONS: readonly (Correction & { readonly change: ChangeName })[] = [
  {
    change: 'prepared_first',
    reason:
      'A task that could not be prepared took the place of one that served. The old task now keeps running.',
    cases: {
      'missing-bind-source': { '4. observe web': '200 from v1; spec v1; paused; running v1@node1' },
    },
  },
  {
    change: 'paused_update_keeps_version',
    reason:
      'A crash moved a replica to the version whose update was paused. It now keeps its version.',
    cases: {
      'paused-then-replica-crashes': {
        '6. observe web': '200 from v1; spec v2; paused; running v1@node1',
      },
    },
  },
  {
    change: 'one_off_verdict',
    reason:
      "A one-off task that had succeeded made the swarm unhealthy. Docker's field is unchanged.",
    cases: {
      'repeated-job': {
        "3. sleep 15; shoal service inspect -f '{{.UpdateStatus.State}} {{.UpdateStatus.Verdict.State}}' $WEB":
          'exit 0: paused completed',
      },
    },
  },
  {
    change: 'label_patterns',
    reason: 'A pattern for the value of a label selected nodes that lack the label.',
    cases: { 'glob-without-label': { '2. observe web': 'down; spec v1; no update; running none' } },
  },
];
