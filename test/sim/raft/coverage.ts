/** Events that must occur in the runs, so that they test enough. */
export const COVERED_EVENTS = [
  'election',
  'log_cut',
  'proposal_lost',
  'read_at_follower',
  'torn_write',
  'disk_full',
  'disk_failed',
  'own_snapshot',
  'snapshot_on_demand',
  'snapshot_restored',
  'snapshot_resumed',
  'snapshot_interrupted',
  'learner_added',
  'learner_promoted',
  'member_removed',
  'leader_removed',
  'handed_over',
  'rest_heartbeat',
  'ended_midway',
] as const;

export type CoveredEvent = (typeof COVERED_EVENTS)[number];

/** Number of occurrences of each event. */
export class Coverage {
  readonly counts = new Map<CoveredEvent, number>(COVERED_EVENTS.map((event) => [event, 0]));

  see(event: CoveredEvent, times = 1): void {
    this.counts.set(event, (this.counts.get(event) ?? 0) + times);
  }
}
