import type { Correction } from './outcomes.js';

const rolledBack = (body = 'v1') =>
  `200 from ${body}; spec v1; rollback_completed; running v1@node1`;

/**
 * The only permitted differences from the recorded release. A reason must say why the old result was wrong: a better
 * default is a breaking change, not a correction. Recording the next release makes all entries obsolete.
 */
export const CORRECTIONS: readonly Correction[] = [
  {
    reason:
      'A command for an address that leads nowhere, such as a dead tunnel, ran on another swarm.',
    cases: {
      'connect-dead-tunnel': {
        '3. laptop DOCKER_HOST=unix://$DEAD shoal stack rm $STACK': 'exit 1',
        '4. observe web': '200 from v1; spec v1; no update; running v1@node1',
      },
      'connect-dead-context': {
        "2. laptop shoal node ls --format '{{.Hostname}}'": 'exit 1',
        "3. laptop DOCKER_CONTEXT=other shoal node ls --format '{{.Hostname}}'": 'exit 1',
      },
    },
  },
  {
    reason:
      'A service that was scaled to zero blocked a task that fitted nowhere else. It ran on 0.6.',
    cases: {
      'pin-stopped-reservation': {
        '5. observe next': '200 from v2 data=v2; spec v2; no update; running v2@node1',
      },
    },
  },
  {
    reason: 'A game day that 0.6 accepted was rejected.',
    cases: { 'gameday-without-port': { '2. shoal gameday': 'exit 0' } },
  },
  {
    reason: 'A version that requires a login works, but was treated as broken. 0.6 deployed it.',
    cases: {
      'site-401': {
        '3. deploy v2 401 (wait)': 'exit 0',
        '4. observe web': '401 from v2; spec v2; completed; running v2@node1',
      },
      'volume-401': {
        '3. deploy v2 401 (wait)': 'exit 0',
        '4. observe web': '401 from v2 data=v1+v2; spec v2; completed; running v2@node1',
      },
    },
  },
  {
    reason:
      "An idle version that responds with 500 stayed, although 'service inspect' showed the failure action rollback.",
    cases: {
      'stop-first-500': { '4. observe web': rolledBack() },
      'volume-500': { '4. observe web': rolledBack('v1 data=v1+v2') },
    },
  },
  {
    reason:
      "An explicit 'failure_action: rollback' was ignored for an overdue, idle task, so the service stayed down.",
    cases: {
      'volume-rollback-404': { '4. observe web': rolledBack('v1 data=v1+v2') },
      'volume-rollback-500': { '4. observe web': rolledBack('v1 data=v1+v2') },
      'volume-rollback-503': { '4. observe web': rolledBack('v1 data=v1+v2') },
      'volume-rollback-silent': { '4. observe web': rolledBack('v1 data=v1') },
      'port-volume-rollback-silent': { '4. observe web': rolledBack('v1 data=v1') },
      'port-rollback-silent': { '4. observe web': rolledBack() },
    },
  },
  {
    reason: 'After a broken version, the next broken one was reported as deployed.',
    cases: {
      'paused-then-silent': {
        '5. deploy v3 silent (wait)': 'exit 1',
        '6. observe web': 'down; spec v3; updating; running none',
      },
    },
  },
  {
    reason: 'A rollback went to a version that had never served, and left the service down.',
    cases: {
      'held-timeout-off-rollback': { '8. observe web': rolledBack() },
      'rollback-twice-after-pause': { '8. observe web': rolledBack() },
      'rollback-after-two-crashes': {
        '7. shoal service rollback $WEB': 'exit 0',
        '8. observe web': rolledBack(),
      },
    },
  },
];
