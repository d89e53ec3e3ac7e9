# Prometheus alert rules. They expect the agents in a scrape job named "shoal", and one swarm in that job.
groups:
  - name: shoal
    rules:
      # These two show the list of problems (docs/problems.md). The other nodes' lists count only while no manager answers.
      - alert: ShoalFailure
        expr: >-
          max by (job, code) (shoal_problems{severity="failure", scope="swarm"}
          or (shoal_problems{severity="failure"} unless on (job) shoal_problems_unanswered_nodes{scope="swarm"}))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The swarm has the problem {{ $labels.code }}"
          description: '"shoal status" on a manager names the objects, the evidence and the remedy.'
      - alert: ShoalWarning
        expr: >-
          max by (job, code) (shoal_problems{severity="warning", scope="swarm"}
          or (shoal_problems{severity="warning"} unless on (job) shoal_problems_unanswered_nodes{scope="swarm"}))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The swarm has the problem {{ $labels.code }}"
          description: '"shoal status" on a manager names the objects, the evidence and the remedy.'
      # Only Prometheus knows that a scrape fails, and how counters develop.
      - alert: ShoalAgentDown
        expr: up{job="shoal"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The agent on {{ $labels.instance }} does not answer"
          description: 'Run "shoal doctor" on that host; it works without the agent.'
      - alert: ShoalFrequentElections
        expr: max by (job) (changes(shoal_raft_term[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "The managers keep electing leaders"
          description: 'Run "shoal doctor" to find slow disks and broken paths.'
      - alert: ShoalOverlayDrops
        expr: rate(shoal_overlay_drops_total[5m]) > 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops overlay packets: {{ $labels.reason }}"
          description: 'Run "shoal doctor", and "shoal capture" to see the packets.'
      - alert: ShoalChangesUnconfirmed
        expr: increase(shoal_acknowledgements_expired_total[10m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "Other nodes are slow to confirm the task changes of {{ $labels.instance }}"
          description: 'Look for an overloaded node, and run "shoal doctor".'
