import type { Correction } from './outcomes.js';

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
];
