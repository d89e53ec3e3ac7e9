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
          or shoal_problems{severity="note", scope="swarm", code=~"site_offline|update_rolled_back|tasks_unstable"}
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
  # These rules name the node or the service, but repeat what ShoalFailure and ShoalWarning say. Delete this group to get
  # one alert for one cause.
  - name: shoal-details
    rules:
      - alert: ShoalNoLeader
        expr: max by (job) (swarm_manager_leader{job="shoal"} and on (job, instance) swarm_node_info) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The swarm has no leader: changes are refused"
          description: 'Start the missing managers. "shoal recover" shows what each one holds.'
      - alert: ShoalManagerUnreachable
        expr: shoal_manager_connected == 0 and on (job, instance) swarm_node_info
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no session with a manager"
          description: 'Run "shoal doctor" on that node.'
      - alert: ShoalNodesDown
        expr: swarm_manager_nodes{job="shoal", state="down"} > 0 and on (job, instance) swarm_manager_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Nodes that are down: {{ $value }}"
          description: 'See "docker node ls". Start them, or remove them with "docker node rm".'
      - alert: ShoalStateDiffers
        expr: shoal_raft_state_differences > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The state of {{ $labels.instance }} differs from that of another manager"
          description: "Demote and promote the manager that differs from the others."
      - alert: ShoalDiskFull
        expr: shoal_raft_read_only == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: writes are paused"
          description: "Free space on the file system of the data directory."
      - alert: ShoalDiskSlow
        expr: shoal_raft_log{what="flush_ms_p50"} > 100
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | humanize }} ms to flush its log"
          description: "Move the data directory to a faster or less busy disk."
      - alert: ShoalCertificateNotRenewed
        expr: shoal_certificate_remaining_ratio < 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} is overdue for renewal"
          description: 'Run "shoal doctor" on that node: renewal needs a manager and a correct clock.'
      - alert: ShoalHostCertificateExpires
        # Less than a sixth of the lifetime is left, and less than 30 days.
        expr: min by (job, host) (shoal_host_certificate_expiry_timestamp_seconds - time() < clamp_max((shoal_host_certificate_expiry_timestamp_seconds - shoal_host_certificate_start_timestamp_seconds) / 6, 30 * 86400))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.host }} expires soon or has expired"
          description: '"shoal status" on a manager gives the reason and the remedy.'
      - alert: ShoalKernelPathOff
        expr: shoal_data_path_driver{driver!="kernel"} and on (job, instance) max_over_time(shoal_data_path_driver{driver="kernel"}[1d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has left the kernel path"
          description: '"shoal status" gives the reason under dataPath.'
      - alert: ShoalPathBlocked
        expr: count by (job, instance) (shoal_path_changed_timestamp_seconds{cause="port_blocked"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Nodes that {{ $labels.instance }} cannot reach on the data port: {{ $value }}"
          description: '"shoal doctor" on a manager names the direction and the firewall.'
      - alert: ShoalPathLoss
        expr: avg_over_time(shoal_path_loss_ratio[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The path from {{ $labels.instance }} to {{ $labels.peer }} loses {{ $value | humanizePercentage }}"
          description: 'Check the links in between. "shoal bench mesh" compares overlay and underlay.'
      - alert: ShoalPortClosed
        expr: shoal_ingress_port_open == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Port {{ $labels.port }} of {{ $labels.service }} is not open on {{ $labels.instance }}"
          description: '"shoal doctor" names the program that holds the port.'
      - alert: ShoalNoReadyTask
        expr: max by (job, service) (shoal_ingress_backends{state="ready"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.service }} publishes a port but has no ready task"
          description: '"docker service ps --no-trunc" gives the reason.'
      - alert: ShoalConnectsFailing
        expr: sum by (job, service) (rate(shoal_ingress_connects_total{result="failed"}[5m])) / sum by (job, service) (rate(shoal_ingress_connects_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the connections to tasks of {{ $labels.service }} fail"
          description: '"shoal trace" shows where a request ends.'
      - alert: ShoalFlowLimit
        expr: increase(shoal_ingress_flows_total{end="limit"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses clients of {{ $labels.service }} for lack of capacity"
          description: "Spread the clients over more nodes, or raise the limit of open files of the agent."
